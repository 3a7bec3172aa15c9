/* The datagrams of flows, and a bounded queue of them that drops the oldest. A zeroed queue is empty. Pure. */
#ifndef TF_PATHS_LINK_FLOW_QUEUE_H
#define TF_PATHS_LINK_FLOW_QUEUE_H

#include "proto/types.h"

#define TF_FLOW_QUEUE_BYTES (2u << 20)
#define TF_FLOW_SEND_AGE (500 * TF_MS)  /* no route starts to send an older datagram */
#define TF_FLOW_STALE (1 * TF_SECOND)   /* a datagram that was delayed this much is not delivered */
#define TF_FLOW_LINGER (10 * TF_SECOND) /* outlasts a pause in a call, but not an idle VPN's keepalive interval */

typedef struct tf_flow_datagram {
    uint64_t flow;
    uint64_t seq;
    uint64_t missing; /* during reassembly, one bit per fragment */
    tf_time at;       /* when it was queued */
    struct tf_flow_datagram *next;
    const tf_mem *mem;
    size_t refs;
    size_t len;
    uint8_t data[];
} tf_flow_datagram;

typedef struct tf_flow_queue {
    tf_flow_datagram *first;
    tf_flow_datagram *last;
    size_t bytes; /* including headers, so that empty datagrams are bounded too */
} tf_flow_queue;

/* Copies the bytes, unless bytes.data is NULL. Returns one reference, or NULL if memory runs out. */
tf_flow_datagram *tf_flow_datagram_new(const tf_mem *mem, tf_time now, tf_slice bytes);
/* NULL is fine. */
void tf_flow_datagram_unref(tf_flow_datagram *datagram);

/* Takes the reference, and drops older datagrams until the queue holds at most `limit` bytes. Returns their number. */
size_t tf_flow_queue_push(tf_flow_queue *queue, tf_flow_datagram *datagram, size_t limit);
/* Removes a member and passes its reference to the caller. */
void tf_flow_queue_remove(tf_flow_queue *queue, const tf_flow_datagram *datagram);
/* Removes and returns the oldest; NULL if the queue is empty. */
tf_flow_datagram *tf_flow_queue_pop(tf_flow_queue *queue);
/* Drops the datagrams that are at least `age` old. With now = TF_NEVER that is all of them. Returns their number. */
size_t tf_flow_queue_expire(tf_flow_queue *queue, tf_time now, tf_time age);

#endif
