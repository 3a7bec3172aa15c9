/* Decides what gives way when a store is short of space, and which channels count as large. Pure.
 *
 * The headroom is the free space that a relay tries to keep. Room is the free space plus what may be deleted. */
#ifndef TF_NODE_ROOM_PLAN_H
#define TF_NODE_ROOM_PLAN_H

#include "proto/types.h"

/* A channel. Sizes are estimates of the space in the store. */
typedef struct tf_room_share {
    uint64_t size;
    uint64_t arriving;  /* being committed, and not in `size` yet */
    uint64_t keys;      /* for deduplication, as far as they are known */
    uint64_t growth;    /* until it reaches the limit of its retention; UINT64_MAX: it has none */
    uint64_t unclaimed; /* the part of `size` that may be deleted */
    uint64_t low;       /* the part of `size` and `arriving` that is unread, if it is pulled with low priority */
    uint64_t taken;     /* out: the part of `unclaimed` that is to be deleted */
    bool is_sent;       /* when_full = delete_sent applies */
    bool is_bounded;    /* out: it reaches that limit before the store is full, so it need not refuse */
} tf_room_share;

/* What cannot be deleted. */
static inline uint64_t tf_room_held(const tf_room_share *share)
{
    return share->size - share->unclaimed + share->arriving + share->keys;
}

typedef struct tf_room_facts {
    uint64_t size;         /* of the file system, or store_bytes */
    uint64_t free;         /* less the bytes that are being committed */
    uint64_t overrun;      /* beyond max_size, which unlike a disk can be passed */
    uint64_t freeing;      /* deleted recently, and not free yet */
    uint64_t left_before;  /* `left` of the last plan, while the store is still deleting; otherwise 0 */
    uint64_t segment_size; /* 0 in a memory store */
    bool deletes_sent;
    bool was_refused; /* by the store, whatever its free space; a quota has this effect */
    bool is_rising;   /* the free space has grown since the last plan, and little of that was used again */
} tf_room_facts;

typedef struct tf_room_plan {
    uint64_t room;
    uint64_t headroom;    /* that the room is compared with; less than tf_room_headroom on a disk full of other files */
    uint64_t large_above; /* a channel with more bytes that cannot be deleted is large */
    uint64_t taken;       /* from all channels */
    uint64_t left;        /* what could also have been taken */
    uint64_t for_low;     /* what pulls with low priority may still store */
    bool wants_space;
    bool is_exhausted; /* deleting messages is not enough, so keys should go too */
} tf_room_plan;

uint64_t tf_room_headroom(uint64_t size);
/* True if no plan would delete anything, whatever the channels hold. */
bool tf_room_is_ample(const tf_room_facts *facts);
tf_room_plan tf_room_make_plan(const tf_room_facts *facts, tf_room_share *shares, size_t count);

#endif
