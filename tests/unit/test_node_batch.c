/* node/rpc/batch: the encoding of batches (C26 to C29). */
#include "node/base/name.h"
#include "node/lab/sim/support.h"
#include "tests/support/batch_trip.h"
#include "tests/support/check_main.h"
#include "tests/support/protocol_md.h"

static uint8_t bytes[256];

static tf_slice example(const char *name)
{
    size_t len = 0;
    ck_assert(tf_doc_block(name, bytes, sizeof(bytes), &len));
    return tf_slice_of(bytes, len);
}

START_TEST(c27_c28_examples_mean_what_the_specification_says)
{
    tf_sends sends;
    tf_outcome outcome;
    uint8_t id[TF_ACTIVITY_ID_MAX];
    ck_assert_int_eq(tf_sends_read(example("batch sends"), &sends), TF_OK);
    ck_assert(sends.count == 3 && tf_slice_eq(sends.items[2].client_id, tf_slice_str("c-11")));
    ck_assert(sends.items[1].meta.len == 0 && tf_slice_eq(sends.items[2].meta, tf_slice_str("m")));
    ck_assert_int_eq(tf_outcome_read(example("batch outcome"), &outcome), TF_OK);
    tf_result_ack last = tf_outcome_ack(&outcome, outcome.count - 1, id);
    ck_assert(last.seq == 101 && last.timestamp_ms == 7 && tf_slice_eq(last.id, tf_slice_str("e-101")));
}
END_TEST

START_TEST(c26_malformed_sends_are_refused)
{
    /* Offset and value: wrong counts, a follower too short or too long, more shared bytes than there are. */
    static const uint8_t changes[][2] = {{2, 1}, {2, 2}, {2, 4}, {2, 65}, {26, 0x92}, {26, 0x96}, {27, 4}};
    tf_sends sends;
    for (size_t len = example("batch sends").len; len > 0; len--) {
        ck_assert_int_eq(tf_sends_read(tf_slice_of(bytes, len - 1), &sends), TF_ERR_PEER_SYNTAX);
    }
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        tf_slice in = example("batch sends");
        bytes[changes[i][0]] = changes[i][1];
        ck_assert_int_eq(tf_sends_read(in, &sends), TF_ERR_PEER_SYNTAX);
    }
}
END_TEST

static size_t rarely(tf_test_random *random, uint64_t bound)
{
    return tf_test_random_chance(random, 1, 4) ? (size_t)tf_test_random_below(random, bound) : 0;
}

START_TEST(c26_random_batches_are_read_as_they_were_written)
{
    static tf_activities run = {.count = TF_BATCH_ITEMS};
    static tf_sends sends = {.count = TF_BATCH_ITEMS};
    tf_test_random random;
    tf_test_random_init(&random, 21);
    random.rand.fill(random.rand.ctx, bytes, sizeof(bytes));
    for (uint64_t round = 1; round <= 200; round++) {
        for (size_t i = 0; i < TF_BATCH_ITEMS; i++) {
            tf_activity *a = &run.items[i];
            a->seq = round + i;
            a->id = tf_slice_of(run.ids[i], tf_client_id_make(7, a->seq, run.client_ids[i]));
            memcpy(run.ids[i], run.client_ids[i], a->id.len);
            a->client_id.data = bytes + rarely(&random, 2);
            a->client_id.len = TF_CLIENT_ID_MAX - rarely(&random, TF_CLIENT_ID_MAX);
            a->body = tf_slice_of(bytes + i, rarely(&random, 190));
            a->meta = tf_slice_of(bytes + 2 * i, rarely(&random, 20));
            a->expires_ms = rarely(&random, 100000);
            a->timestamp_ms = i == 0 ? round : a[-1].timestamp_ms + rarely(&random, 1000);
            a->sender.bytes[31] = (uint8_t)rarely(&random, 3);
            sends.items[i] = (tf_args_send){
                .client_id = a->client_id, .body = a->body, .meta = a->meta, .expires_ms = a->expires_ms, .hops = 2};
        }
        size_t size = round % 2 == 0 ? TF_BATCH_SMALL : TF_BATCH_LARGE;
        ck_assert_uint_ge(trip_activities(&run, size), 2);
        ck_assert_uint_ge(trip_sends(&sends, size), 2);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {c27_c28_examples_mean_what_the_specification_says, c26_malformed_sends_are_refused,
                                  c26_random_batches_are_read_as_they_were_written, NULL};
    return tf_test_run("node/rpc/batch", tests);
}
