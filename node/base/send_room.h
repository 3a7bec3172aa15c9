/* How the channels of one sender share queue memory and the send window, so that busy ones leave room for quiet ones.
 * Pure. */
#ifndef TF_NODE_BASE_SEND_ROOM_H
#define TF_NODE_BASE_SEND_ROOM_H

#include "proto/types.h"

#define TF_SEND_RESERVE_PART 32u /* of a window that a peer enforces, kept for quiet channels */

typedef struct tf_send_load {
    uint64_t count;
    uint64_t bytes;
} tf_send_load;

static inline void tf_send_load_add(tf_send_load *load, tf_send_load more)
{
    load->count += more.count;
    load->bytes += more.bytes;
}

static inline void tf_send_load_remove(tf_send_load *load, tf_send_load less)
{
    load->count -= less.count;
    load->bytes -= less.bytes;
}

/* What one channel may queue while all channels together have `total`. The first gets `limit`, later ones the rest of
 * twice that, and then a small part of the rest of four times that. */
static inline uint64_t tf_send_share(uint64_t limit, uint64_t total)
{
    if (total <= limit) {
        return limit;
    }
    uint64_t least = total < 4 * limit ? (4 * limit - total) / 128 : 0;
    return total + least < 2 * limit ? 2 * limit - total : least;
}

/* Whether a channel that has `own` may queue one more send. An empty channel may exceed its share. */
static inline bool tf_send_has_room(tf_send_load limit, tf_send_load total, tf_send_load own, size_t size)
{
    if (own.count == 0) {
        return total.count == 0 || (total.count < 4 * limit.count && total.bytes + 2 * size <= 4 * limit.bytes);
    }
    return own.count < tf_send_share(limit.count, total.count) &&
           own.bytes + size <= tf_send_share(limit.bytes, total.bytes);
}

/* Whether a channel with `own` of the `total` sends in flight may add one. The last `reserve` places of the window are
 * for channels that have few, and each of those takes at most a fifth of the places that are left. */
static inline bool tf_send_window_has_room(uint64_t window, uint64_t reserve, uint64_t total, uint64_t own)
{
    return total < window && (window - total > reserve || 4 * own < window - total);
}

#endif
