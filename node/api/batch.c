#include "node/api/batch.h"

#include "node/api/error.h"
#include "node/runtime/spools.h"

/* A batch that does not fit is halved. A single message then makes room, waits or fails with its own cause. */
tf_err tf_batch_send(const tf_peer *peer, tf_batch_sender *send, const void *ctx, size_t count, size_t *handled)
{
    tf_spools *spools = tf_peer_spools(peer);
    while (spools != NULL && count > 1) {
        char why[TF_WHY_MAX] = "";
        *handled = 0;
        tf_spools_begin(spools);
        while (*handled < count && send(ctx, *handled) == TF_OK) {
            ++*handled;
        }
        const tf_err err = tf_spools_commit(spools, why);
        if (err == TF_ERR_IO) { /* they may have reached the disk, so they must not be written again */
            return tf_fail(err, "spool: %s", why);
        }
        if (err == TF_OK && *handled > 0) {
            return TF_OK;
        }
        count = *handled / 2;
    }
    *handled = 1;
    return send(ctx, 0);
}

typedef struct item_batch {
    tf_peer *peer;
    const char *channel;
    const tf_batch_item *items;
} item_batch;

static tf_err send_item(const void *ctx, size_t index)
{
    const item_batch *batch = ctx;
    const tf_batch_item *item = &batch->items[index];
    return tf_peer_send(batch->peer, batch->channel, item->body, item->len, item->options, item->cookie);
}

tf_err tf_peer_send_batch(tf_peer *peer, const char *channel, const tf_batch_item *items, size_t count, size_t *handled)
{
    if (handled == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    if (peer == NULL || items == NULL || count == 0) {
        *handled = count;
        return tf_fail(TF_ERR_USAGE, "a batch needs a peer and at least one message");
    }
    return tf_batch_send(peer, send_item, &(item_batch){peer, channel, items}, count, handled);
}
