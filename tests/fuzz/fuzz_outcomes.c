/* node/cli/command_record and node/cli/outcomes: records come from vehicles, which can publish anything. A record that
 * was read is written and read back unchanged. Whatever one vehicle publishes, each of its commands has one state, and
 * the states of another vehicle stay the same.
 * Input: the bodies of one vehicle's records, one on each line. */
#include "node/cli/outcomes.h"
#include "tests/fuzz/fuzz.h"

#define COMMANDS 4u
#define SENT_MS 1000u

static void check_round_trip(tf_slice body)
{
    tf_command_record record;
    tf_command_record again;
    char text[TF_COMMAND_RECORD_MAX];
    if (!tf_command_record_read(body, &record)) {
        return;
    }
    TF_ASSERT(tf_command_record_read(tf_command_record_write(&record, text), &again));
    TF_ASSERT(tf_command_record_matches(&record, &again) && record.source_hash == again.source_hash);
    TF_ASSERT(record.state == again.state && record.exit == again.exit);
    TF_ASSERT(strcmp(record.follows, again.follows) == 0);
}

static bool count_row(void *ctx, const tf_outcome *row)
{
    unsigned *rows = ctx;
    const bool is_quiet = tf_slice_eq(row->vehicle, tf_slice_str("quiet"));
    TF_ASSERT(is_quiet ? row->state == TF_COMMAND_WAITING : row->state != TF_COMMAND_READY);
    TF_ASSERT(row->command->seq == ++rows[is_quiet]);
    return true;
}

static void add_commands(tf_outcomes *outcomes, const char *channel)
{
    for (uint64_t seq = 1; seq <= COMMANDS; seq++) {
        const tf_activity command = {.seq = seq, .timestamp_ms = SENT_MS, .body = tf_slice_str("stop")};
        TF_ASSERT(tf_outcomes_add_command(outcomes, channel, &command, true) == TF_OK);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_outcomes *outcomes = tf_outcomes_new("cmd/*", "ops/*/results");
    TF_ASSERT(outcomes != NULL);
    add_commands(outcomes, "cmd/noisy");
    add_commands(outcomes, "cmd/quiet");
    TF_ASSERT(tf_outcomes_add_results(outcomes, "ops/noisy/results") == TF_OK);
    TF_ASSERT(tf_outcomes_add_results(outcomes, "ops/quiet/results") == TF_OK);
    tf_slice input = tf_slice_of(data, size);
    for (uint64_t seq = 1; input.len > 0; seq++) {
        const uint8_t *end = memchr(input.data, '\n', input.len);
        const tf_slice body = tf_fuzz_bytes(&input, end != NULL ? (size_t)(end - input.data) + 1 : input.len);
        const tf_activity record = {.seq = seq, .timestamp_ms = SENT_MS + seq, .body = body};
        check_round_trip(body);
        TF_ASSERT(tf_outcomes_add_record(outcomes, "ops/noisy/results", &record) == TF_OK);
    }
    unsigned rows[2] = {};
    tf_outcomes_visit(outcomes, SENT_MS, count_row, rows);
    TF_ASSERT(rows[0] == COMMANDS && rows[1] == COMMANDS);
    tf_outcomes_free(outcomes);
    return 0;
}
