/* Long backlogs are read whole from the disk store, a lone reader does not fill its cache, and the index rests. */
#include <sched.h>
#include <stdlib.h>

#include "node/base/name.h"
#include "node/store/disk/disk_internal.h"
#include "node/sys/edge_mem.h"
#include "tests/support/check_main.h"
#include "tests/support/remove_tree.h"

enum { GROUP = 1000, MESSAGES = 60000 };

static tf_disk_store *disk;
static tf_store store;

static void open_store(const char *path)
{
    char why[TF_WHY_MAX];
    const tf_disk_store_config config = {
        .directory = path, .mem = tf_edge_mem(), .rand = tf_edge_rand(), .segment_size = 256u << 10, .tail_bytes = 1};
    ck_assert(tf_disk_store_open(&disk, &config, why) == TF_OK);
    store = tf_disk_store_get(disk);
}

static void await(tf_store_event_type wanted)
{
    tf_store_event_type type = wanted;
    while (!store.table->poll(store.ctx, &type) || type != wanted) {
        (void)sched_yield();
    }
}

static void commit(tf_store_op *ops, size_t count)
{
    tf_store_group group = {ops, count};
    store.table->submit(store.ctx, &group);
    await(TF_STORE_GROUP_DONE);
    ck_assert(ops[count - 1].outcome == TF_REFUSAL_NONE);
}

static void fill(void)
{
    tf_store_op *ops = calloc(GROUP, sizeof(*ops));
    static uint8_t ids[GROUP][TF_CLIENT_ID_MAX];
    ck_assert_ptr_nonnull(ops);
    commit(&(tf_store_op){.kind = TF_STORE_CREATE, .name = tf_slice_str("c")}, 1);
    for (uint64_t seq = 1; seq <= MESSAGES;) {
        for (size_t i = 0; i < GROUP; i++, seq++) {
            tf_stored message = {.seq = seq, .client_id = tf_slice_of(ids[i], tf_client_id_make(1, seq, ids[i]))};
            ops[i] = (tf_store_op){.kind = TF_STORE_APPEND, .channel = 1, .message = message};
        }
        commit(ops, GROUP);
    }
    free(ops);
    tf_disk_hurry(disk);
    while (atomic_load(&disk->applied_lsn) <= MESSAGES) {
        (void)sched_yield();
    }
    commit(&(tf_store_op){.kind = TF_STORE_CREATE, .name = tf_slice_str("d")}, 1); /* empties the tail */
}

static bool reads_right(uint64_t seq)
{
    uint8_t id[TF_CLIENT_ID_MAX];
    tf_stored message;
    tf_store_presence presence = TF_STORE_LATER;
    while ((presence = store.table->read(store.ctx, 1, seq, &message)) == TF_STORE_LATER) {
        await(TF_STORE_READ_READY);
    }
    return presence == TF_STORE_HERE && message.seq == seq &&
           tf_slice_eq(message.client_id, tf_slice_of(id, tf_client_id_make(1, seq, id)));
}

START_TEST(only_a_lone_reader_gives_up_the_blocks_that_it_has_passed)
{
    char path[] = "/tmp/twofold-scan-XXXXXX";
    bool is_right = true;
    open_store(mkdtemp(path));
    fill();
    for (uint64_t seq = 1; seq <= MESSAGES; seq++) {
        is_right = reads_right(seq) && is_right;
    }
    size_t after_one = disk->cached_bytes;
    for (uint64_t seq = 1; seq <= MESSAGES; seq++) {
        is_right = reads_right(seq) && (seq <= GROUP || reads_right(seq - GROUP)) && is_right;
    }
    ck_assert(is_right);
    ck_assert_uint_lt(after_one, disk->cached_bytes / 2);
    tf_disk_store_close(disk);
    ck_assert(tf_test_remove_tree(path) == 0);
}
END_TEST

START_TEST(index_rests_after_an_urgent_batch_under_steady_load)
{
    char path[] = "/tmp/twofold-scan-XXXXXX";
    open_store(mkdtemp(path));
    tf_disk_hurry(disk);
    commit(&(tf_store_op){.kind = TF_STORE_CREATE, .name = tf_slice_str("c")}, 1);
    for (uint64_t seq = 1; seq <= GROUP && atomic_load(&disk->applied_lsn) == 0; seq++) {
        uint8_t id[TF_CLIENT_ID_MAX];
        const tf_stored message = {.seq = seq, .client_id = tf_slice_of(id, tf_client_id_make(1, seq, id))};
        commit(&(tf_store_op){.kind = TF_STORE_APPEND, .channel = 1, .message = message}, 1);
        (void)pthread_mutex_lock(&disk->mutex);
        disk->to_apply_since_ms -= seq == 1 ? TF_DISK_APPLY_DELAY_MS : 0; /* the batch starts amid these commits */
        (void)pthread_cond_signal(&disk->to_applier);
        (void)pthread_mutex_unlock(&disk->mutex);
    }
    while (atomic_load(&disk->applied_lsn) == 0) {
        (void)sched_yield();
    }
    ck_assert(!disk->is_urgent);
    tf_disk_store_close(disk);
    ck_assert(tf_test_remove_tree(path) == 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {only_a_lone_reader_gives_up_the_blocks_that_it_has_passed,
                                  index_rests_after_an_urgent_batch_under_steady_load, NULL};
    return tf_test_run_waiting("node/store/disk_scan", tests);
}
