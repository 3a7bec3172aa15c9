#include "tests/sim/fleet/findings.h"

#include <stdarg.h>

static const char *const texts[] = {
    [REPEATED] = "a message is repeated",
    [REORDERED] = "a message is out of order",
    [ALTERED] = "a message is altered",
    [OLD_COMMAND] = "a confirmed command is fetched again",
    [LATE] = "a message is late although a route could carry it",
    [NOT_STORED] = "an acked message is missing from its target channel",
    [LOSS_NOT_REPORTED] = "the receiving end is not told of a loss",
    [NOT_DELIVERED] = "a subscriber has missed a message",
    [SESSION_LOST] = "a persistent MQTT session is lost",
    [SESSION_ENDED] = "a healthy vehicle's session has ended",
    [COSTLY_WAIT] = "waiting costs more than twice the idle traffic",
    [COSTLY_AFTERWARDS] = "idle traffic stays high after the faults",
    [WRONG_TIME] = "a message has a wrong time although the clock was right",
    [EXPIRED_DELIVERED] = "an expired message is delivered",
    [EXPIRED_TICKET_ADMITS] = "an expired ticket admits a key",
    [UNAUTHORIZED] = "a message flows without a right",
    [WRONG_REGISTRY] = "an enrollment differs from what the operator ordered",
    [CLONE_UNNOTICED] = "two machines use one key without a warning",
    [FALSE_CONFLICT] = "a key conflict is reported without a clone",
    [STAYS_FULL] = "a store stays full",
    [NOT_CONVERGED] = "the fleet does not recover by itself",
};

static uint64_t matches;
static const expected_failure *forbidden;

static bool is_expected_by(const expected_failure *entry, symptom what, circumstances given)
{
    for (const signature *s = entry->signatures; s < entry->signatures + COUNT(entry->signatures); s++) {
        const bool is_used = (s->all | s->any) != 0;
        if (is_used && s->symptom == what && (given & s->all) == s->all && (s->any == 0 || (given & s->any) != 0)) {
            return true;
        }
    }
    return false;
}

void found(symptom what, circumstances given, const char *format, ...)
{
    char details[2048];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(details, sizeof(details), format, arguments);
    va_end(arguments);
    for (const expected_failure *entry = expected_failures; entry->name != NULL; entry++) {
        if (entry != forbidden && is_expected_by(entry, what, given)) {
            world_log("expected failure %s: %s: %s", entry->name, texts[what], details);
            matches |= BIT(entry - expected_failures);
            return;
        }
    }
    world_fail("%s: %s\ncircumstances: %s", texts[what], details, plan_describe(given));
}

void findings_forbid(const expected_failure *entry)
{
    forbidden = entry;
}

uint64_t findings_take_matches(void)
{
    const uint64_t taken = matches;
    matches = 0;
    return taken;
}
