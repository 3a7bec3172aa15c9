/* node/rpc/batch: each parser refuses the input, or what it read survives writing and reading again. */
#include "tests/fuzz/fuzz.h"
#include "tests/support/batch_trip.h"

static void check_outcome(const tf_outcome *outcome)
{
    uint8_t bytes[2 * TF_OUTCOME_MAX];
    uint8_t id[TF_ACTIVITY_ID_MAX];
    tf_outcome again;
    tf_writer w;
    TF_ASSERT(outcome->count > 0 && outcome->index + outcome->count <= TF_BATCH_ITEMS);
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_outcome_write(&w, outcome);
    TF_ASSERT(tf_outcome_read(tf_slice_of(bytes, tf_wr_len(&w)), &again) == TF_OK);
    TF_ASSERT(again.index == outcome->index && again.count == outcome->count);
    TF_ASSERT(again.is_refusal == outcome->is_refusal);
    tf_result_ack last = tf_outcome_ack(outcome, outcome->count - 1, id);
    TF_ASSERT(last.seq >= outcome->ack.seq && last.id.len <= TF_ACTIVITY_ID_MAX);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice in = tf_slice_of(data, size);
    tf_sends sends;
    tf_activities activities;
    tf_outcome outcome;
    if (tf_sends_read(in, &sends) == TF_OK) {
        (void)trip_sends(&sends, TF_BATCH_SMALL);
    }
    if (tf_activities_read(tf_slice_str("activities"), in, &activities) == TF_OK) {
        (void)trip_activities(&activities, TF_BATCH_SMALL);
    }
    if (tf_outcome_read(in, &outcome) == TF_OK) {
        check_outcome(&outcome);
    }
    return 0;
}
