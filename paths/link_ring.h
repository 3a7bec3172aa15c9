/* The unacked ring of one direction: segments that were sent and are not yet acked by a link ack, in the order of their
 * seqs, with what each slot has to know of them. Both slots send from here; the bytes are stored once.
 *
 * Bounded by the peer's window: next - floor segments and their bytes, acked ones above the floor included.
 * A segment below the floor, or acked above it, is gone for both slots: tf_link_ring_is_acked is the one test.
 * Not for: what a slot may send when (link_stream, link_datagram). Not thread-safe. */
#ifndef TF_PATHS_LINK_RING_H
#define TF_PATHS_LINK_RING_H

#include "paths/link_pool.h"
#include "proto/frame.h"

typedef enum tf_sequence { TF_SEQUENCE_MAIN, TF_SEQUENCE_BULK } tf_sequence;
#define TF_SEQUENCES 2u

/* The copy of a segment that goes by the datagram route. */
typedef enum tf_link_copy {
    TF_LINK_COPY_NEW,    /* at or after the slot's cursor */
    TF_LINK_COPY_NONE,   /* shed, or its packet was acked and it is not (yet) */
    TF_LINK_COPY_QUEUED, /* to be sent again */
    TF_LINK_COPY_FLYING  /* in at least one packet that is neither acked nor lost */
} tf_link_copy;

typedef struct tf_link_flight {
    uint16_t flying; /* packets in flight that hold it */
    uint8_t copy;    /* tf_link_copy */
    uint8_t repeats; /* while QUEUED: how many packets it still goes into */
} tf_link_flight;

typedef struct tf_link_entry {
    uint8_t *data; /* NULL once acked */
    tf_time queued_at;
    uint32_t offset; /* the ring's `pushed` before it */
    uint16_t len;
    uint16_t given_ms;      /* when a route last sent its first copy, modulo 2^16 */
    uint8_t given;          /* bits by route id: the routes that have sent it, a stream in its current generation */
    bool once;              /* see tf_link_send_once */
    uint8_t flags;          /* TF_SEGMENT_* */
    bool sent[TF_LEGS_MAX]; /* by the datagram route, at least once */
    tf_link_flight legs[TF_LEGS_MAX];
} tf_link_entry;

typedef struct tf_link_ring {
    struct tf_link_ring *after; /* of the main ring: the one for bulk, once that exists */
    tf_link_pool *pool;
    const tf_mem *mem;
    tf_link_entry *entries;
    size_t capacity; /* 0 or a power of two */
    uint64_t floor;  /* all below are acked */
    uint64_t next;   /* the seq of the next segment */
    size_t bytes;    /* of the segments floor .. next - 1 */
    uint32_t pushed; /* bytes ever, modulo 2^32 */
    tf_sequence sequence;
    size_t max_segments;
    size_t max_bytes;
    size_t queued[TF_LEGS_MAX];        /* entries in state QUEUED */
    uint64_t queued_low[TF_LEGS_MAX];  /* no QUEUED entry lies below, */
    uint64_t queued_high[TF_LEGS_MAX]; /* nor above */
    /* a message larger than the window, on its way in */
    uint8_t *waiting;
    size_t waiting_len;
    size_t waiting_at;
} tf_link_ring;

void tf_link_ring_init(tf_link_ring *ring, const tf_mem *mem, tf_link_pool *pool, uint64_t first);
void tf_link_ring_free(tf_link_ring *ring);

/* Is there room in the window for that many more? */
bool tf_link_ring_fits(const tf_link_ring *ring, size_t segments, size_t bytes);
/* Makes sure that the next pushes of `segments` find a place. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_link_ring_reserve(tf_link_ring *ring, size_t segments);
/* Adds one segment for which there is room and a place reserved (asserted); copies the data. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_link_ring_push(tf_link_ring *ring, tf_time now, uint8_t flags, tf_slice data);
/* Takes back the last `segments` pushes, none of which any slot has seen. */
void tf_link_ring_unpush(tf_link_ring *ring, size_t segments);

/* Whether tf_link_ring_add takes a message of len bytes now. */
bool tf_link_ring_has_room(const tf_link_ring *ring, size_t len);
/* Cuts a message into segments. One that is larger than the window waits, and enters as room appears. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_link_ring_add(tf_link_ring *ring, tf_time now, tf_slice message);
/* The waiting message goes on as far as there is room and memory. */
void tf_link_ring_feed(tf_link_ring *ring, tf_time now);
/* What `next` will be when the waiting message has entered. */
uint64_t tf_link_ring_end(const tf_link_ring *ring);
/* Sets `once` in the entries from `first` on. */
void tf_link_ring_mark_once(tf_link_ring *ring, uint64_t first);

/* The bytes of the segments from seq on. seq: floor .. next. */
size_t tf_link_ring_bytes_from(const tf_link_ring *ring, uint64_t seq);
/* seq: below next. */
bool tf_link_ring_is_acked(const tf_link_ring *ring, uint64_t seq);
/* seq: floor .. next - 1. */
tf_link_entry *tf_link_ring_at(const tf_link_ring *ring, uint64_t seq);
/* As a frame; the data stays valid until the segment is acked. Only for one that is not acked. */
tf_segment tf_link_ring_segment(const tf_link_ring *ring, uint64_t seq);

/* Everything below floor is acked (floor <= next). True: something was. */
bool tf_link_ring_ack_below(tf_link_ring *ring, uint64_t floor);
/* first .. last are acked (last < next). True: something was. */
bool tf_link_ring_ack_range(tf_link_ring *ring, tf_range range);
/* The ack names only segments that exist. */
bool tf_link_ring_covers(const tf_link_ring *ring, const tf_link_ack *ack);
/* Applies its floor and ranges. True: a segment was released, or the floor has moved. */
bool tf_link_ring_ack(tf_link_ring *ring, const tf_link_ack *ack);

/* Queues an unacked segment again for the datagram route, to go into `repeats` packets. */
void tf_link_ring_queue(tf_link_ring *ring, unsigned leg, uint64_t seq, uint8_t repeats);
/* The lowest QUEUED seq at or after `from`; false: none. */
bool tf_link_ring_next_queued(tf_link_ring *ring, unsigned leg, uint64_t from, uint64_t *seq);
/* A QUEUED one went into a packet. */
void tf_link_ring_queued_sent(tf_link_ring *ring, unsigned leg, uint64_t seq);

/* Frees the table of an empty ring. */
void tf_link_ring_trim(tf_link_ring *ring);

#endif
