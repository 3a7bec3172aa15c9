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
    [WRONG_TIME] = "a message has a wrong time although a clock that counts was right",
    [EXPIRED_DELIVERED] = "an expired message is delivered",
    [EXPIRED_TICKET_ADMITS] = "an expired ticket admits a key",
    [UNAUTHORIZED] = "a message flows without a right",
    [WRONG_REGISTRY] = "an enrollment differs from what the operator ordered",
    [CLONE_UNNOTICED] = "two machines use one key without a warning",
    [FALSE_CONFLICT] = "a key conflict is reported without a clone",
    [STAYS_FULL] = "a store stays full",
    [QUIET_REFUSED] = "a vehicle does not store a quiet channel's message",
    [CONNECTED_REFUSES] = "a connected vehicle refuses a message instead of deleting sent ones",
    [CARD_TAKEN] = "a connected vehicle's store leaves no room for another program",
    [WRONG_VALUE] = "a retained value is wrong after the faults have ended",
    [UNREAD_DELETED] = "a message that a reader waits for is deleted despite keep_unread",
    [READER_NOT_NAMED] = "the status does not name a reader that holds space",
    [READ_NOT_DELETED] = "a channel exceeds its limit although nobody waits for it",
    [NOT_CONVERGED] = "the fleet does not recover by itself",
};

void found(symptom what, circumstances given, const char *format, ...)
{
    char details[2048];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(details, sizeof(details), format, arguments);
    va_end(arguments);
    world_fail("%s: %s\ncircumstances: %s", texts[what], details, plan_describe(given));
}
