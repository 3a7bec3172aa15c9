#include "tests/harness/path_command.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/lab/trace_file.h"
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

/* Takes the recording, and frees the previous one. */
static tf_trace adopt(tf_recording *kept, tf_recording recording)
{
    free(kept->times);
    *kept = recording;
    return (tf_trace){.recording = kept};
}

/* Applies a `trace`, `profile` or `offset` command to the trace of one way. False: the error was written to out. */
static bool change_trace(tf_trace *trace, tf_path_traces *traces, unsigned way, const tf_command *c, FILE *out)
{
    tf_recording recording;
    tf_recording_error error;
    uint64_t offset = 0;
    if (tf_command_is(c, 0, "offset")) {
        if (!tf_command_number(c, TF_RECORDING_MS_MAX, 1, &offset)) {
            (void)fprintf(out, "error: expected an offset of 0 to %u ms\n", TF_RECORDING_MS_MAX);
            return false;
        }
        trace->offset_ms = (uint32_t)offset;
    } else if (tf_command_is(c, 0, "profile")) {
        *trace = (tf_trace){.profile = tf_profile_find(c->word[1]), .seed = traces->seed, .way = way};
        if (trace->profile == NULL) {
            (void)fputs("error: expected the profile " TF_PROFILE_NAMES "\n", out);
            return false;
        }
    } else if (tf_command_is(c, 1, "0")) {
        *trace = (tf_trace){0};
    } else if (tf_trace_file_read(&recording, c->word[1], &error)) {
        *trace = adopt(&traces->recordings[way], recording);
    } else {
        (void)fputs("error: ", out);
        tf_trace_file_print_error(out, c->word[1], &error);
        return false;
    }
    return true;
}

/* All queues start empty, or new packets would wait behind those in a gap of the previous trace. */
static void restart(tf_fault_way *faults, const tf_trace *trace)
{
    tf_fault_way fresh = {0};
    memcpy(fresh.value, faults->value, sizeof(fresh.value));
    tf_trace_play(&fresh.replay, trace, tf_path_now());
    *faults = fresh;
}

static bool replay(tf_path *path, tf_path_traces *traces, const tf_command *c, FILE *out)
{
    unsigned directions = tf_command_directions(c, TF_CARRIER_PATH);
    if (c->count < 2 || directions == 0) {
        return false;
    }
    for (unsigned i = 0; i < TF_PATH_WAYS; i++) {
        tf_fault_way *faults = &path->ways[i].faults;
        tf_trace trace = faults->replay.trace;
        if ((directions & (1u << i)) == 0) {
            continue;
        }
        if (!change_trace(&trace, traces, i, c, out)) {
            return true;
        }
        if (tf_command_is(c, 0, "profile")) {
            tf_fault_set_profile(faults->value, trace.profile, i);
        }
        restart(faults, &trace);
    }
    (void)fputs("ok\n", out);
    return true;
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

bool tf_path_command(tf_path *path, tf_path_traces *traces, char *line, FILE *out)
{
    tf_command c = tf_command_split(line);
    if (c.count == 1 && tf_command_is(&c, 0, "stats")) {
        answer_stats(path->ways, out);
        return true;
    }
    if (tf_command_is(&c, 0, "trace") || tf_command_is(&c, 0, "profile") || tf_command_is(&c, 0, "offset")) {
        return replay(path, traces, &c, out);
    }
    if (c.count == 1 && tf_command_is(&c, 0, "rebind")) {
        tf_path_nat_rebind(&path->nat);
    } else if (!set(path->ways, &c)) {
        return false;
    }
    (void)fputs("ok\n", out);
    return true;
}
