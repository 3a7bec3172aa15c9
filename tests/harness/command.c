#include "tests/harness/command.h"

#include <errno.h>
#include <stdlib.h>

tf_command tf_command_split(char *line)
{
    tf_command c = {.count = 0};
    char *rest = NULL;
    for (char *at = strtok_r(line, " \t\r\n", &rest); at != NULL; at = strtok_r(NULL, " \t\r\n", &rest)) {
        if (c.count == TF_COMMAND_WORDS_MAX) {
            return (tf_command){.count = 0};
        }
        c.word[c.count++] = at;
    }
    return c;
}

bool tf_command_is(const tf_command *c, size_t at, const char *text)
{
    return at < c->count && strcmp(c->word[at], text) == 0;
}

bool tf_command_number(const tf_command *c, double max, double scale, uint64_t *value)
{
    if (c->count < 2) {
        return false;
    }
    char *end = NULL;
    errno = 0;
    double number = strtod(c->word[1], &end);
    if (errno != 0 || end == c->word[1] || *end != '\0' || !(number >= 0 && number <= max)) {
        return false;
    }
    *value = (uint64_t)(number * scale + 0.5);
    return true;
}

unsigned tf_command_directions(const tf_command *c, tf_carrier carrier)
{
    bool is_path = carrier == TF_CARRIER_PATH;
    if (c->count < 3) {
        return 3;
    }
    return tf_command_is(c, 2, is_path ? "ab" : "up") ? 1 : tf_command_is(c, 2, is_path ? "ba" : "down") ? 2 : 0;
}

unsigned tf_command_fault(const tf_command *c, tf_carrier carrier, tf_scenario_fault *fault, uint64_t *value)
{
    static const struct {
        const char *names[TF_CARRIER_COUNT];
        double max;
        double scale;
    } rows[TF_FAULT_COUNT] = {
        [TF_FAULT_DELAY] = {{"delay", "udp-delay", "tcp-delay"}, TF_COMMAND_MS_MAX, 1e3},
        [TF_FAULT_JITTER] = {{"jitter", "udp-jitter", "tcp-jitter"}, TF_COMMAND_MS_MAX, 1e3},
        [TF_FAULT_LOSS] = {{"loss", "udp-drop", "tcp-drop"}, 100, 1e4},
        [TF_FAULT_BURST] = {{"burst", "udp-burst", "tcp-burst"}, 1000, 1},
        [TF_FAULT_REPEAT] = {{"repeat", "udp-repeat"}, 100, 1e4},
        [TF_FAULT_RATE] = {{"rate", "udp-rate", "tcp-rate"}, 1e8, 1e3},
        [TF_FAULT_QUEUE] = {{"queue", "udp-queue", "tcp-queue"}, 64u << 20, 1},
        [TF_FAULT_BLOAT] = {{"bloat", "udp-bloat", "tcp-bloat"}, TF_COMMAND_MS_MAX, 1e3},
        [TF_FAULT_MTU] = {{"mtu", "udp-mtu"}, 65535, 1},
        [TF_FAULT_BLACKHOLE] = {{"hole"}, 1, 1},
    };
    for (tf_scenario_fault i = 0; i < TF_FAULT_COUNT; i++) {
        const char *name = rows[i].names[carrier];
        if (name != NULL && tf_command_is(c, 0, name) && tf_command_number(c, rows[i].max, rows[i].scale, value)) {
            *fault = i;
            return tf_command_directions(c, carrier);
        }
    }
    return 0;
}
