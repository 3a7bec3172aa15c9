#include "tests/sim/fleet/ledger.h"

#include "tests/sim/fleet/findings.h"

#define BODY_MAX 200000u
#define OFFSETS 4096u

const stream streams[STREAM_COUNT] = {
    [ALARM] = {"alarm/door", UP, ALARMS, 2, .size = 16, .period = 5 * TF_SECOND},
    [POSITION] = {"data/position", UP, DATA, 1, .size = 60, .period = 3 * TF_SECOND},
    [SPEED] = {"data/speed", UP, DATA, 1, .size = 16, .period = 10 * TF_SECOND, .expires = true},
    [DEBUG] = {"data/debug", UP, DATA, 1, .size = 16, .period = 20 * TF_SECOND, .only_in = BIT(REFUSED_TOPIC)},
    [ENGINE] = {"parts/engine", UP, MERGED, 1, .size = 12000, .period = 30 * TF_SECOND}, /* it travels in parts */
    [TIRES] = {"parts/tires", UP, MERGED, 1, .size = 16, .period = 10 * TF_SECOND},
    [PHOTO] = {"photo/front", UP, IMAGES, 1, .size = BODY_MAX, .period = TF_SECOND, .only_in = BIT(PHOTOS)},
    [COUNTER] = {"counter/ticks", UP, COUNTERS, 1, .size = 8, .period = TF_SECOND, .only_in = BIT(FLOOD)},
    [COMMAND] = {"agent/cmd/lock", DOWN, COMMANDS, 2, .size = 16, .period = 5 * TF_SECOND},
    [RECALL] = {"agent/cmd/recall", DOWN, COMMANDS, 1, .size = 16, .period = 10 * TF_SECOND, .expires = true},
    [ORDER] = {"agent/cmd/order", DOWN, COMMANDS, 1, .size = 200, .period = 10 * TF_SECOND},
    [CABIN] = {"agent/cabin", LOCAL, LOCAL_TOPICS, 1, .size = 16, .period = 5 * TF_SECOND},
    [FRAME] = {"camera", LOCAL, LOCAL_TOPICS, 0, .size = 100000, .period = TF_SECOND, .only_in = BIT(CAMERA)},
    [VIDEO] = {"video/rear", UP, VIDEOS, 1, .size = 64000, .period = 150 * TF_MS, .only_in = WITH_VIDEO,
               .fills_shift = true},
    [SCAN] = {"data/scan", UP, DATA, 1, .size = 40000, .period = 4 * TF_SECOND, .only_in = BIT(BROKER_RESETS),
              .fills_shift = true},
    [TRACE] = {"data/trace", UP, DATA, 1, .size = 300, .period = TF_SECOND, .only_in = BIT(LONG_OUTAGE)},
    [MARK] = {"video/mark", UP, VIDEOS, 1, .size = 16, .period = 5 * TF_SECOND, .only_in = WITH_VIDEO,
              .fills_shift = true},
    [DOOR] = {"data/door", UP, DATA, 1, .size = 16, .period = 15 * TF_SECOND},
    [TRUNK] = {"data/trunk", UP, DATA, 1, .size = 16, .period = 60 * TF_SECOND},
    [LIMIT] = {"agent/cmd/limit", DOWN, COMMANDS, 1, .size = 16, .period = 15 * TF_SECOND},
    [UNLOCK] = {"agent/cmd/unlock", DOWN, COMMANDS, 1, .size = 16, .period = 60 * TF_SECOND},
};

/* What follows the number in a body. It compresses to about a half. */
static const uint8_t *filler(uint32_t number)
{
    static uint8_t letters[BODY_MAX + OFFSETS];
    if (letters[0] == 0) {
        tf_test_random random;
        tf_test_random_init(&random, 1);
        for (size_t i = 0; i < sizeof(letters); i++) {
            letters[i] = (uint8_t)('a' + tf_test_random_below(&random, 16));
        }
    }
    return letters + number % OFFSETS;
}

tf_slice ledger_add(ledger *l, const message *m)
{
    static uint8_t body[BODY_MAX];
    const uint32_t number = ++l->last;
    REQUIRE(number < MESSAGES_MAX);
    l->messages[number] = *m;
    if (m->size > 0) {
        memcpy(body, &number, sizeof(number));
        memcpy(body + sizeof(number), filler(number), m->size - sizeof(number));
    }
    return tf_slice_of(body, m->size);
}

uint32_t ledger_identify(const ledger *l, tf_slice body)
{
    uint32_t number = 0;
    if (body.len >= sizeof(number)) {
        memcpy(&number, body.data, sizeof(number));
    }
    if (number == 0 || number > l->last || body.len != l->messages[number].size ||
        memcmp(body.data + sizeof(number), filler(number), body.len - sizeof(number)) != 0) {
        found(ALTERED, 0, "nobody published these %zu bytes", body.len);
    }
    return number;
}

const char *ledger_describe(const ledger *l, uint32_t number)
{
    static char text[128];
    const message *m = &l->messages[number];
    FORMAT(text, "%s %u (car%u, %s, sent at %.3f)", m->size > 0 ? "message" : "clearing", number, m->name,
           streams[m->stream].topic, (double)m->sent_at / TF_SECOND);
    return text;
}
