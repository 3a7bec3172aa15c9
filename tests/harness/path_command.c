#include "tests/harness/path_command.h"

#include <inttypes.h>

#include "tests/harness/command.h"

static bool set(tf_path_way ways[TF_PATH_WAYS], const tf_command *c)
{
    tf_scenario_fault fault = TF_FAULT_DELAY;
    uint64_t value = 0;
    unsigned directions = tf_command_fault(c, TF_CARRIER_PATH, &fault, &value);
    for (unsigned i = 0; i < TF_PATH_WAYS; i++) {
        if ((directions & (1u << i)) == 0) {
            continue;
        }
        ways[i].faults.value[fault] = value;
        if (fault == TF_FAULT_JITTER) { /* here it goes both ways about the delay */
            ways[i].faults.value[fault] = 2 * value;
            ways[i].early = value * TF_FAULT_NS_PER_US;
        }
    }
    return directions != 0;
}

static void answer_stats(const tf_path_way ways[TF_PATH_WAYS], FILE *out)
{
    static const char *const names[TF_PATH_WAYS] = {"ab", "ba"};
    for (size_t i = 0; i < TF_PATH_WAYS; i++) {
        const tf_path_way *way = &ways[i];
        const struct {
            const char *name;
            uint64_t value;
        } rows[] = {
            {"in", way->in},
            {"out", way->out},
            {"lost", way->fates[TF_FATE_LOST]},
            {"repeated", way->repeated},
            {"holed", way->fates[TF_FATE_HOLE]},
            {"too_long", way->fates[TF_FATE_TOO_LONG]},
            {"overflow", way->overflow},
            {"unmapped", way->unmapped},
            {"waiting", way->count},
            {"udp", way->udp},
            {"udp_bytes", way->udp_bytes},
            {"tcp", way->tcp},
            {"tcp_bytes", way->tcp_bytes},
            {"syns", way->syns},
        };
        for (size_t row = 0; row < sizeof(rows) / sizeof(rows[0]); row++) {
            const char *before = i + row == 0 ? "" : " ";
            (void)fprintf(out, "%s%s_%s=%" PRIu64, before, names[i], rows[row].name, rows[row].value);
        }
    }
    (void)fputc('\n', out);
}

bool tf_path_command(tf_path *path, char *line, FILE *out)
{
    tf_command c = tf_command_split(line);
    if (c.count == 1 && tf_command_is(&c, 0, "stats")) {
        answer_stats(path->ways, out);
        return true;
    }
    if (c.count == 1 && tf_command_is(&c, 0, "rebind")) {
        tf_path_nat_rebind(&path->nat);
    } else if (!set(path->ways, &c)) {
        return false;
    }
    (void)fputs("ok\n", out);
    return true;
}
