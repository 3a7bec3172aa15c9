/* node/mqtt/records: a table that refuses, loses and delays requests, compared with the history of the changes. */
#include <stdlib.h>
#include <xxhash.h>

#include "node/lab/sim/support.h"
#include "node/mqtt/records/records_rows.h"
#include "tests/support/check_main.h"

#define KEYS 6
#define CHANGES_MAX 512
#define QUEUE_MAX 512
#define KIND TF_MQTT_RECORD_WILL

typedef struct request {
    uint64_t ticket;
    size_t len;
    uint8_t bytes[TF_TABLE_REQUEST_MAX];
} request;

/* For each key, the number of the change that put it; 0: none. */
typedef struct state {
    uint32_t versions[KEYS];
} state;

static struct {
    tf_test_random random;
    tf_test_heap heap;
    tf_rows *rows;
    tf_mqtt_records *records;
    tf_time now;
    request queue[QUEUE_MAX];
    size_t first, end;
    request late; /* it has timed out, and may still be applied */
    state history[CHANGES_MAX];
    uint32_t made, stored, versions;
    tf_mqtt_waiter waiter;
    uint32_t awaited;
    size_t commits, give_ups;
} w;

static uint8_t noise[TF_MQTT_RECORD_VALUE_MAX + 1];

static size_t below(size_t bound)
{
    return (size_t)tf_test_random_below(&w.random, bound);
}

static tf_slice key_of(size_t index)
{
    static const size_t lengths[KEYS] = {0, 1, TF_MQTT_SHORT_KEY_MAX, TF_MQTT_SHORT_KEY_MAX + 1, 4096, 4097};
    return tf_slice_of(noise, lengths[index]);
}

static tf_slice value_of(uint32_t version)
{
    static const size_t lengths[] = {8, 9, 40, 40, TF_MQTT_PIECE_MAX, TF_MQTT_PIECE_MAX + 1, 5000};
    return tf_slice_of(noise + version, lengths[version % 7]);
}

static const tf_rows *rows(void *ctx)
{
    (void)ctx;
    return w.rows;
}

static tf_err take_request(void *ctx, tf_slice bytes, uint64_t ticket)
{
    (void)ctx;
    ck_assert(w.end - w.first < QUEUE_MAX && bytes.len <= TF_TABLE_REQUEST_MAX);
    request *r = &w.queue[w.end++ % QUEUE_MAX];
    r->ticket = ticket;
    r->len = bytes.len;
    memcpy(r->bytes, bytes.data, bytes.len);
    return TF_OK;
}

static void digest(tf_slice key, uint8_t out[TF_MQTT_DIGEST_LEN])
{
    uint64_t hash = XXH3_64bits(key.data, key.len);
    memcpy(out, &hash, sizeof(hash));
}

static void wake(void *ctx)
{
    (void)ctx;
}

static tf_mqtt_records *open_as(uint8_t relay)
{
    tf_mqtt_records *records = NULL;
    tf_mqtt_records_config config = {&w.heap.mem,           {{relay}}, wake, NULL, {rows, take_request, digest, NULL},
                                     .is_sole_relay = false};
    ck_assert(tf_mqtt_records_new(&records, &config) == TF_OK);
    return records;
}

static void begin(uint64_t seed)
{
    memset(&w, 0, sizeof(w));
    tf_test_random_init(&w.random, 1);
    w.random.rand.fill(w.random.rand.ctx, noise, 16384);
    tf_test_random_init(&w.random, seed);
    tf_test_heap_init(&w.heap);
    w.rows = tf_rows_new(tf_test_mem(), seed, 0);
    w.records = open_as(1);
}

static void end(void)
{
    tf_mqtt_waiter_cancel(&w.waiter);
    tf_mqtt_records_free(w.records);
    tf_rows_free(w.rows);
    ck_assert_uint_eq(w.heap.live_blocks, 0);
}

static tf_err note_record(void *ctx, tf_slice key, tf_slice value)
{
    state *found = ctx;
    size_t index = 0;
    uint32_t version = w.versions;
    while (index < KEYS && !tf_slice_eq(key_of(index), key)) {
        index++;
    }
    while (version > 0 && !tf_slice_eq(value_of(version), value)) {
        version--;
    }
    TF_ASSERT(index < KEYS && version > 0 && found->versions[index] == 0);
    found->versions[index] = version;
    return TF_OK;
}

/* The rows must be a state of the history, and never an earlier one than before. */
static uint32_t apply(const request *r)
{
    state found = {{0}};
    uint32_t outcome = tf_mqtt_request_apply(w.rows, tf_slice_of(r->bytes, r->len), 0);
    TF_ASSERT(tf_mqtt_records_each(w.records, KIND, note_record, &found) == TF_OK);
    while (memcmp(&found, &w.history[w.stored], sizeof(found)) != 0) {
        TF_ASSERT(++w.stored <= w.made);
    }
    return outcome;
}

static void serve(bool may_fail)
{
    const request *r = &w.queue[w.first++ % QUEUE_MAX];
    size_t fate = may_fail ? below(12) : 3;
    uint32_t outcome = fate >= 2 ? apply(r) : 0;
    w.late = fate == 1 ? *r : w.late;
    tf_mqtt_records_answer(w.records, r->ticket,
                           fate == 0 ? TF_TABLE_STORE_FULL : (fate <= 2 ? TF_TABLE_UNAVAILABLE : TF_TABLE_APPLIED),
                           outcome);
}

static void change(void)
{
    size_t index = below(KEYS);
    uint32_t version = below(4) == 0 ? 0 : ++w.versions;
    tf_test_heap_fail_at(&w.heap, below(16), false);
    tf_err err = version == 0 ? tf_mqtt_records_remove(w.records, KIND, key_of(index))
                              : tf_mqtt_records_put(w.records, KIND, key_of(index), value_of(version));
    tf_test_heap_fail_never(&w.heap);
    if (err == TF_OK) {
        w.history[w.made + 1] = w.history[w.made];
        w.history[++w.made].versions[index] = version;
    }
}

static void done(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)waiter;
    bool is_stored = false;
    for (uint32_t i = w.awaited; i <= w.made; i++) { /* states can repeat */
        is_stored = is_stored || memcmp(&w.history[w.stored], &w.history[i], sizeof(state)) == 0;
    }
    ck_assert(is_committed ? is_stored : tf_mqtt_records_are_stalled(w.records));
    w.commits += is_committed;
    w.give_ups += !is_committed;
}

static void crash(void)
{
    tf_mqtt_waiter_cancel(&w.waiter);
    tf_mqtt_records_free(w.records);
    w.records = open_as(1);
    w.made = w.stored;
    w.first = w.end;
    w.late.len = 0;
}

static void step(void)
{
    size_t choice = below(100);
    if (choice < 12) {
        change();
    } else if (choice < 75 && w.first < w.end) {
        serve(true);
    } else if (choice >= 75 && choice < 80 && w.late.len > 0) {
        (void)apply(&w.late);
    } else if (choice == 80) {
        crash();
    } else if (choice > 90 && !tf_mqtt_waiter_is_waiting(&w.waiter)) {
        w.awaited = w.made;
        tf_mqtt_records_wait(w.records, &w.waiter, (tf_mqtt_patience)below(2), done);
    } else {
        (void)tf_mqtt_records_run(w.records, w.now += 200 * TF_MS);
    }
}

static void settle(tf_mqtt_records *records)
{
    for (size_t i = 0; tf_mqtt_records_backlog(records) > 0; i++) {
        TF_ASSERT(i < 100);
        (void)tf_mqtt_records_run(records, w.now += TF_SECOND);
        for (; w.first < w.end; w.first++) {
            const request *r = &w.queue[w.first % QUEUE_MAX];
            tf_mqtt_records_answer(records, r->ticket, TF_TABLE_APPLIED,
                                   tf_mqtt_request_apply(w.rows, tf_slice_of(r->bytes, r->len), 0));
        }
    }
}

START_TEST(table_holds_a_prefix_of_the_changes_through_refusals_timeouts_and_crashes)
{
    size_t commits = 0;
    size_t give_ups = 0;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        state found = {{0}};
        begin(seed);
        for (size_t i = 0; i < 1000; i++) {
            step();
        }
        tf_mqtt_waiter_cancel(&w.waiter);
        settle(w.records);
        ck_assert(tf_mqtt_records_each(w.records, KIND, note_record, &found) == TF_OK);
        ck_assert_msg(memcmp(&found, &w.history[w.made], sizeof(found)) == 0, "seed %u", (unsigned)seed);
        for (size_t i = 0; i < KEYS; i++) {
            ck_assert(tf_mqtt_records_remove(w.records, KIND, key_of(i)) == TF_OK);
        }
        settle(w.records);
        ck_assert(tf_rows_bytes(w.rows) < 32 && tf_mqtt_records_waiting(w.records) == 0); /* no part is left behind */
        commits += w.commits;
        give_ups += w.give_ups;
        end();
    }
    ck_assert(commits > 50 && give_ups > 50);
}
END_TEST

static tf_err add_length(void *ctx, tf_slice key, tf_slice value)
{
    *(size_t *)ctx += key.len + value.len;
    return TF_OK;
}

static size_t stored_bytes(const tf_mqtt_records *records)
{
    size_t bytes = 0;
    ck_assert(tf_mqtt_records_each(records, KIND, add_length, &bytes) == TF_OK);
    return bytes;
}

START_TEST(full_backlog_refuses_puts_but_not_removals)
{
    const tf_slice largest = tf_slice_of(noise, TF_MQTT_RECORD_VALUE_MAX);
    begin(1);
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(1), tf_slice_of(noise, sizeof(noise))) == TF_ERR_LIMIT_BYTES);
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(0), largest) == TF_OK);
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(4), largest) == TF_OK);
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(1), value_of(1)) == TF_ERR_LIMIT_BYTES);
    ck_assert(tf_mqtt_records_remove(w.records, KIND, key_of(0)) == TF_OK);
    settle(w.records);
    ck_assert_uint_eq(stored_bytes(w.records), key_of(4).len + largest.len);
    end();
}
END_TEST

START_TEST(relays_of_one_store_have_their_own_records)
{
    uint64_t relay = 0;
    size_t bytes = 0;
    begin(1);
    tf_mqtt_records *other = open_as(2);
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(0), tf_slice_of(noise, 3000)) == TF_OK);
    settle(w.records);
    ck_assert(tf_mqtt_records_put(other, KIND, key_of(0), tf_slice_of(noise, 5000)) == TF_OK);
    settle(other);
    ck_assert(stored_bytes(w.records) == 3000 && stored_bytes(other) == 5000);
    ck_assert(tf_mqtt_records_find_others(other, KIND, key_of(0), &relay, add_length, &bytes) == TF_OK);
    ck_assert_uint_eq(bytes, 3000);
    tf_mqtt_records_free(other);
    end();
}
END_TEST

START_TEST(late_request_of_an_earlier_process_does_not_displace_a_change)
{
    begin(1);
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(0), tf_slice_of(noise, 10)) == TF_OK);
    (void)tf_mqtt_records_run(w.records, 0);
    request late = w.queue[0];
    crash();
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(0), tf_slice_of(noise, 20)) == TF_OK);
    (void)tf_mqtt_records_run(w.records, 0);
    ck_assert(tf_mqtt_request_apply(w.rows, tf_slice_of(late.bytes, late.len), 0) == TF_MQTT_REQUEST_APPLIED);
    settle(w.records);
    ck_assert_uint_eq(stored_bytes(w.records), 20);
    end();
}
END_TEST

START_TEST(one_timeout_is_no_lasting_stall)
{
    begin(1);
    ck_assert(tf_mqtt_records_put(w.records, KIND, key_of(0), value_of(1)) == TF_OK);
    for (tf_time failures = 0; failures < 8; failures++) {
        const tf_time now = failures * 60 * TF_SECOND;
        (void)tf_mqtt_records_run(w.records, now);
        tf_mqtt_records_answer(w.records, w.queue[w.first++ % QUEUE_MAX].ticket, TF_TABLE_UNAVAILABLE, 0);
        (void)tf_mqtt_records_run(w.records, now);
        ck_assert(tf_mqtt_records_are_stalled(w.records));
        ck_assert(tf_mqtt_records_stay_stalled(w.records) == (failures >= 2));
    }
    end();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {table_holds_a_prefix_of_the_changes_through_refusals_timeouts_and_crashes,
                                  full_backlog_refuses_puts_but_not_removals,
                                  relays_of_one_store_have_their_own_records,
                                  late_request_of_an_earlier_process_does_not_displace_a_change,
                                  one_timeout_is_no_lasting_stall,
                                  NULL};
    return tf_test_run_waiting("mqtt/records", tests);
}
