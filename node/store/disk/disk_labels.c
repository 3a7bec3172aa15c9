/* Labels: each segment names the channels whose messages it holds, so that it can be read without the index (L33).
 * This runs in the writer thread, which may read the catalog because that does not change while a group is open. */
#include <stdlib.h>

#include "node/store/disk/disk_internal.h"

#define LABELS 3u                                                               /* of one channel, at most */
#define CHANNEL_BOUND (LABELS * (TF_RECORD_HEADER + 24u) + TF_CHANNEL_NAME_MAX) /* their bytes */

size_t tf_disk_labels_bound(const tf_store_op *op, const tf_store_op *before)
{
    bool is_same = before != NULL && before->kind == TF_STORE_APPEND && before->channel == op->channel;
    return op->kind == TF_STORE_APPEND && !is_same ? CHANNEL_BOUND : 0;
}

bool tf_disk_labels_prepare(tf_disk_store *store, const tf_store_op *ops, size_t count, size_t bytes)
{
    tf_disk_labels *labels = &store->labels;
    size_t room = bytes + tf_record_bound(&(tf_store_op){.name.len = TF_CHANNEL_NAME_MAX});
    if (room > labels->room) {
        free(labels->bytes);
        labels->bytes = malloc(room);
        labels->room = labels->bytes == NULL ? 0 : room;
    }
    labels->ops = ops;
    labels->count = labels->bytes == NULL ? 0 : count;
    return labels->bytes != NULL;
}

/* Appends the labels of a channel at `len`, and returns the new length. */
static size_t describe(tf_disk_store *store, const tf_store_channel *channel, size_t len)
{
    const tf_disk_labels *labels = &store->labels;
    uint64_t key = tf_commit_log_key(store->log);
    uint64_t lsn = tf_commit_log_next_lsn(store->log) | TF_RECORD_LABEL;
    bool is_mirror = channel->keys_since_ms == TF_STORE_NO_KEYS;
    const bool is_needed[LABELS] = {true, channel->first > 1, channel->keys_since_ms != 0 && !is_mirror};
    tf_store_op ops[LABELS] = {
        {.kind = TF_STORE_CREATE, .name = channel->name, .epoch = channel->epoch, .is_mirror = is_mirror},
        {.kind = TF_STORE_TRIM, .seq = channel->first},
        {.kind = TF_STORE_FORGET, .time_ms = channel->keys_since_ms}};
    for (size_t i = 0; i < LABELS; i++) {
        ops[i].channel = channel->number;
        len += is_needed[i] ? tf_record_write(labels->bytes + len, labels->room - len, key, lsn, &ops[i]) : 0;
    }
    return len;
}

tf_slice tf_disk_labels_write(void *ctx, bool is_first)
{
    tf_disk_store *store = ctx;
    tf_disk_labels *labels = &store->labels;
    uint64_t previous = 0;
    size_t len = 0;
    labels->round += is_first ? 1 : 0;
    for (size_t i = 0; i < labels->count; i++) {
        const tf_store_op *op = &labels->ops[i];
        if (op->kind != TF_STORE_APPEND || op->outcome != TF_REFUSAL_NONE || op->channel == previous) {
            continue;
        }
        previous = op->channel;
        const tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, op->channel);
        if (tf_tail_of(channel)->labelled != labels->round) {
            tf_tail_of(channel)->labelled = labels->round;
            len = describe(store, &channel->state, len);
        }
    }
    return tf_slice_of(labels->bytes, len);
}
