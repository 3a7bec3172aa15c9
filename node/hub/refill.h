/* Decides how long a commit waits for senders to refill their windows. If it started with the first message after the
 * acks, the rest would take the next commit. The two groups would then alternate, and each message would wait for two
 * syncs. Only prompt senders are awaited: those that replace their acked messages at once, and send little otherwise.
 * That is observed after every slow commit, whether or not the next one waits. Pure. */
#ifndef TF_NODE_HUB_REFILL_H
#define TF_NODE_HUB_REFILL_H

#include "node/hub/port.h"

/* Both structs are zeroed at first. */
typedef struct tf_refill {
    uint64_t commit;   /* the number of the latest that has ended */
    tf_time ended_at;  /* of that commit */
    tf_time sync_time; /* its duration, less an allowance for its size; 0: it was fast */
    tf_time gain;      /* for a message that joins a group instead of following it; 0: commits are fast */
    size_t expected;   /* its messages from prompt senders */
    size_t replaced;   /* of those */
} tf_refill;

typedef struct tf_refill_sender {
    uint64_t commit; /* the latest slow one that had its messages */
    size_t acked;    /* in that commit */
    size_t early;    /* messages that it sent at once afterwards */
    size_t late;     /* its other messages since then */
    unsigned score;  /* rises while it is prompt */
} tf_refill_sender;

/* Call it before the commit's acks. */
void tf_refill_commit_ended(tf_refill *refill, tf_time now, tf_time duration, size_t changes, size_t bytes);
void tf_refill_acked(tf_refill *refill, tf_refill_sender *sender);
void tf_refill_sent(tf_refill *refill, tf_refill_sender *sender, tf_time now);
/* The next commit no longer waits for this sender, which must prove prompt again. */
void tf_refill_release(tf_refill *refill, tf_refill_sender *sender);
/* The earliest start of a commit of so many changes. 0: no sender is awaited. */
tf_time tf_refill_wait_until(const tf_refill *refill, size_t changes);

#endif
