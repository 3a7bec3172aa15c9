/* The disk store's key filter never calls a stored key new, and shrinks when keys are forgotten (P4, P7). */
#include "node/base/name.h"
#include "node/lab/sim/support.h"
#include "node/store/disk/disk_internal.h"
#include "node/sys/edge_mem.h"
#include "tests/support/check_main.h"
#include "tests/support/remove_tree.h"
#include "tests/unit/store_lookup.h"

#define GROUP 1000u
#define KEPT 10000u
#define KEYS 240000u

static const tf_node_id origin = {{1}};
static tf_store store;

static void commit(tf_store_op *ops, size_t count)
{
    tf_store_group group = {ops, count};
    tf_store_event_type type = TF_STORE_READ_READY;
    store.table->submit(store.ctx, &group);
    while (!store.table->poll(store.ctx, &type) || type != TF_STORE_GROUP_DONE) {
        (void)sched_yield();
    }
    ck_assert(ops[count - 1].outcome == TF_REFUSAL_NONE);
}

/* One id in ten is generated, by one of two senders that share a slot of the filter. */
static tf_slice id_of(uint64_t seq, uint8_t out[TF_CLIENT_ID_MAX])
{
    return tf_slice_of(out, seq % 10 == 0 ? tf_client_id_make(seq % 70 == 0 ? 1u << 30 : 0, seq / 10, out)
                                          : tf_decimal(seq, out));
}

static bool is_stored(uint64_t seq)
{
    uint8_t id[TF_CLIENT_ID_MAX];
    tf_store_key key;
    return lookup_key(store, 1, &origin, id_of(seq, id), &key) == TF_OK && key.seq == seq;
}

static void append_group(uint64_t head)
{
    static tf_store_op ops[GROUP];
    static uint8_t ids[GROUP][TF_CLIENT_ID_MAX];
    for (uint64_t i = 0, seq = head + 1; i < GROUP; i++, seq++) {
        tf_stored message = {
            .seq = seq, .timestamp_ms = (int64_t)seq, .origin = origin, .client_id = id_of(seq, ids[i])};
        ops[i] = (tf_store_op){.kind = TF_STORE_APPEND, .channel = 1, .message = message};
    }
    commit(ops, GROUP);
}

static tf_disk_store *open_store(char *path)
{
    char why[TF_WHY_MAX];
    tf_disk_store *disk = NULL;
    tf_disk_store_config config = {.directory = mkdtemp(path),
                                   .mem = tf_edge_mem(),
                                   .rand = tf_edge_rand(),
                                   .segment_size = TF_LOG_SEGMENT_SIZE_MIN,
                                   .segments_max = 8,
                                   .tail_bytes = 1};
    ck_assert(tf_disk_store_open(&disk, &config, why) == TF_OK);
    store = tf_disk_store_get(disk);
    commit(&(tf_store_op){.kind = TF_STORE_CREATE, .name = tf_slice_str("c")}, 1);
    return disk;
}

START_TEST(o1_filter_stays_exact_and_small_while_keys_expire)
{
    char path[] = "/tmp/twofold-filter-XXXXXX";
    tf_disk_store *disk = open_store(path);
    for (uint64_t head = 0; head < KEYS; head += GROUP) {
        uint64_t oldest = head > KEPT ? head - KEPT : 0;
        ck_assert(!is_stored(head + 10));
        append_group(head);
        commit(&(tf_store_op){.kind = TF_STORE_FORGET, .channel = 1, .time_ms = (int64_t)oldest}, 1);
        for (uint64_t seq = oldest + 10; seq <= head + GROUP; seq += GROUP) {
            ck_assert(is_stored(seq) && is_stored(seq + 1));
        }
        while (atomic_load(&disk->filter.fill) == TF_FILL_RUNNING) {
            (void)sched_yield();
        }
    }
    ck_assert(disk->filter.recent.count <= 1 && disk->filter.built.count == 1 && !disk->filter.built.saturated);
    tf_disk_store_close(disk);
    ck_assert(tf_test_remove_tree(path) == 0);
}
END_TEST

enum { SENDERS = 8, COUNTERS = 1500, RUNS = 3, RUN = 20 };

/* Looks up a run of ids, compares each answer with `seqs`, and adds the new ones to the group. The bits of the sender
 * choose the channel, the origin and the instance. */
static void send_run(tf_store_group *group, uint64_t sender, uint64_t counter)
{
    static uint64_t seqs[SENDERS][COUNTERS + RUN];
    static uint64_t heads[2];
    static uint8_t ids[RUNS * RUN][TF_CLIENT_ID_MAX];
    for (uint64_t end = counter + RUN; counter < end; counter++) {
        tf_store_op op = {.kind = TF_STORE_APPEND, .channel = 1 + sender % 2, .message.origin = {{sender & 2}}};
        tf_store_key key = {0};
        op.message.client_id =
            tf_slice_of(ids[group->count], tf_client_id_make(sender & 4, counter, ids[group->count]));
        tf_err err = lookup_key(store, op.channel, &op.message.origin, op.message.client_id, &key);
        ck_assert_uint_eq(err == TF_ERR_CLOSED ? 0 : key.seq, seqs[sender][counter]);
        if (err == TF_ERR_CLOSED) {
            op.message.seq = seqs[sender][counter] = ++heads[sender % 2];
            group->ops[group->count++] = op;
        }
    }
}

START_TEST(s3_runs_of_generated_ids_are_found_exactly_in_any_order)
{
    char path[] = "/tmp/twofold-filter-XXXXXX";
    tf_disk_store *disk = open_store(path);
    tf_test_random random;
    tf_test_random_init(&random, 1);
    commit(&(tf_store_op){.kind = TF_STORE_CREATE, .name = tf_slice_str("d")}, 1);
    for (unsigned round = 0; round < 300; round++) {
        static tf_store_op ops[RUNS * RUN];
        tf_store_group group = {ops, 0};
        uint64_t sender = tf_test_random_below(&random, SENDERS);
        uint64_t counter = 1 + tf_test_random_below(&random, COUNTERS - RUNS * RUN);
        for (uint64_t i = 0; i < RUNS; i++) {
            send_run(&group, sender, counter + i * RUN);
            sender ^= tf_test_random_below(&random, 5);
        }
        if (group.count > 0) {
            commit(ops, group.count);
        }
    }
    tf_disk_store_close(disk);
    ck_assert(tf_test_remove_tree(path) == 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {o1_filter_stays_exact_and_small_while_keys_expire,
                                  s3_runs_of_generated_ids_are_found_exactly_in_any_order, NULL};
    return tf_test_run_waiting("node/store/disk filter", tests);
}
