/* Keys of generated client ids are exact, small and freed (S2). */
#include <sqlite3.h>
#include <stdlib.h>

#include "node/base/name.h"
#include "node/store/index/db_care.h"
#include "tests/unit/db_world.h"

#define INSTANCES 3u
#define COUNTERS 400u

static const tf_node_id origin = {{1}};
static tf_check_report report;

static int64_t time_of(uint64_t seq)
{
    return WORLD_TIME + (int64_t)seq * 1000;
}

static void append(uint64_t seq, uint64_t instance, uint64_t counter)
{
    uint8_t *id = world_made[world_made_count++].client_id;
    tf_stored message = {.seq = seq, .timestamp_ms = time_of(seq), .origin = origin, .epoch = seq / 100000};
    message.client_id = tf_slice_of(id, tf_client_id_make(instance, counter, id));
    world_apply(&(tf_store_op){.kind = TF_STORE_APPEND, .channel = 1, .message = message});
}

/* The seq of the key, or 0. */
static uint64_t find(uint64_t instance, uint64_t counter)
{
    uint8_t id[TF_CLIENT_ID_MAX];
    tf_store_key key;
    tf_err err = tf_db_find_key(world_db, 1, &origin, tf_slice_of(id, tf_client_id_make(instance, counter, id)), &key);
    ck_assert(err == TF_ERR_CLOSED || (err == TF_OK && key.timestamp_ms == time_of(key.seq)));
    return err == TF_OK ? key.seq : 0;
}

static uint64_t collected_size(bool is_full)
{
    for (bool more = true; more;) {
        ck_assert((is_full ? tf_db_reclaim : tf_db_collect)(world_db, 8, &more) == TF_OK);
    }
    return world_get_stats().bytes;
}

static size_t findings(void)
{
    memset(&report, 0, sizeof(report));
    ck_assert(tf_db_check(world_db, &report) == TF_OK);
    return report.count;
}

static void repair(void)
{
    ck_assert(world_repair(&report) == TF_OK);
}

START_TEST(only_the_exact_generated_form_is_split)
{
    static const char *const others[] = {
        "0123456789abcdef-",  "0123456789abcdef-0", "0123456789abcdef-07", "0123456789ABCDEF-7",
        "0123456789abcdeg-7", "0123456789abcdef_7", "0123456789abcdef-7:", "0123456789abcdef-18446744073709551623"};
    uint64_t instance = 0;
    uint64_t counter = 0;
    ck_assert(tf_client_id_split(tf_slice_str("0123456789abcdef-70"), &instance, &counter));
    ck_assert(instance == 0x0123456789abcdef && counter == 70);
    for (size_t i = 0; i < sizeof(others) / sizeof(*others); i++) {
        ck_assert(!tf_client_id_split(tf_slice_str(others[i]), &instance, &counter));
    }
}
END_TEST

START_TEST(an_instance_is_sixteen_lower_case_hex_digits)
{
    for (size_t at = 0; at < 16; at++) {
        for (unsigned byte = 0; byte < 256; byte++) {
            char id[] = "f0e1d2c3b4a59687-1";
            uint8_t again[TF_CLIENT_ID_MAX];
            uint64_t instance = 0;
            uint64_t counter = 0;
            id[at] = (char)byte;
            bool is_hex = strspn(id, "0123456789abcdef") == 16;
            ck_assert(tf_client_id_split(tf_slice_of(id, 18), &instance, &counter) == is_hex);
            ck_assert(!is_hex || instance == strtoull(id, NULL, 16));
            ck_assert(!is_hex || (tf_client_id_make(instance, counter, again) == 18 && memcmp(again, id, 18) == 0));
        }
    }
}
END_TEST

/* Counters come in runs, out of order, and again after they were forgotten. */
static void run_seed(uint64_t seed)
{
    uint64_t model[INSTANCES * COUNTERS] = {0};
    const size_t count = sizeof(model) / sizeof(*model);
    uint64_t head = 0;
    uint64_t kept = 1;
    tf_test_random random;
    tf_test_random_init(&random, seed);
    world_set_up();
    world_create(1);
    for (unsigned batch = 1; batch <= 60; batch++) {
        uint64_t at = tf_test_random_below(&random, count);
        world_begin();
        for (uint64_t left = tf_test_random_below(&random, 120); left > 0; left--) {
            at = (at + 1 + tf_test_random_below(&random, 1 + seed)) % count;
            if (model[at] < kept) {
                append(model[at] = ++head, at / COUNTERS, 1 + at % COUNTERS);
            }
        }
        world_commit();
        if (batch % 8 == 0) {
            kept += tf_test_random_below(&random, head + 1 - kept);
            world_do(&(tf_store_op){.kind = TF_STORE_FORGET, .channel = 1, .time_ms = time_of(kept)});
            world_do(&(tf_store_op){.kind = TF_STORE_TRIM, .channel = 1, .seq = head});
            (void)collected_size(batch % 16 == 0);
        }
    }
    for (unsigned round = 0; round < 2; round++) {
        for (size_t at = 0; at < count; at++) {
            ck_assert(find(at / COUNTERS, 1 + at % COUNTERS) == (model[at] < kept ? 0 : model[at]));
        }
        ck_assert(findings() == 0);
        repair();
    }
    world_tear_down();
}

START_TEST(keys_match_a_model_through_forgetting_and_repair)
{
    for (uint64_t seed = 0; seed < 6; seed++) {
        run_seed(seed);
    }
}
END_TEST

/* The hard case: 100 slow senders, so that every span grows by one key at a time. */
START_TEST(o1_a_key_takes_at_most_24_bytes_until_its_channel_is_deleted)
{
    const uint64_t keys = 24000;
    world_set_up();
    world_create(1);
    uint64_t empty = collected_size(false);
    for (uint64_t seq = 0; seq < keys;) {
        world_begin();
        for (uint64_t instance = 0; instance < 100; instance++, seq++) {
            append(seq + 1, instance, seq / 100 + 1);
        }
        world_commit();
    }
    world_do(&(tf_store_op){.kind = TF_STORE_TRIM, .channel = 1, .seq = keys + 1});
    ck_assert_uint_le(collected_size(false) - empty, 24 * keys);
    world_do(&(tf_store_op){.kind = TF_STORE_DELETE, .channel = 1});
    ck_assert_uint_eq(collected_size(false), empty);
    world_tear_down();
}
END_TEST

START_TEST(damaged_span_is_reported_and_repaired)
{
    sqlite3 *raw = NULL;
    tf_store_key key;
    const uint64_t late = (uint64_t)1 << 40; /* a channel number after many deletes */
    world_set_up();
    world_create(1);
    world_create(2);
    world_create(late);
    world_begin();
    append(1, 0, 5);
    world_commit();
    world_store(2, 1, 5, 10);
    world_do(&(tf_store_op){.kind = TF_STORE_DELETE, .channel = 2});
    ck_assert(sqlite3_open(world_path, &raw) == SQLITE_OK);
    ck_assert(sqlite3_exec(raw, "UPDATE key_spans SET data = zeroblob(90)", NULL, NULL, NULL) == SQLITE_OK);
    ck_assert(sqlite3_close(raw) == SQLITE_OK);
    ck_assert(tf_db_find_key(world_db, 1, &origin, tf_slice_str("0000000000000000-5"), &key) == TF_ERR_DAMAGED);
    ck_assert(findings() == 1);
    repair();
    tf_store_channel channel;
    ck_assert(findings() == 0 && find(0, 5) == 1);
    ck_assert(tf_db_channel_get(world_db, 2, &channel) == TF_ERR_CLOSED);
    ck_assert(tf_db_channel_get(world_db, late, &channel) == TF_OK);
    world_tear_down();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {only_the_exact_generated_form_is_split,
                                  an_instance_is_sixteen_lower_case_hex_digits,
                                  keys_match_a_model_through_forgetting_and_repair,
                                  o1_a_key_takes_at_most_24_bytes_until_its_channel_is_deleted,
                                  damaged_span_is_reported_and_repaired,
                                  NULL};
    return tf_test_run_waiting("node/store/db_spans", tests);
}
