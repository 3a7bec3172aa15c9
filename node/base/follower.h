/* The progress of a bridge through one source channel: what it has read, what it may confirm, which skipped messages it
 * has counted, and when it starts again after a failure. The owner subscribes with a cursor and delivers the messages.
 * A value to embed; it starts zeroed, and is zeroed when the channel is replaced. Pure. */
#ifndef TF_NODE_BASE_FOLLOWER_H
#define TF_NODE_BASE_FOLLOWER_H

#include "proto/types.h"

#define TF_FOLLOWER_NONE UINT64_MAX

/* The owner may read the fields. Each position is the first seq of the rest. */
typedef struct tf_follower {
    bool is_subscribed;
    bool has_failed; /* since it was last closed */
    unsigned failures;
    uint64_t read;
    uint64_t done;     /* everything before it is at the target, or was skipped */
    uint64_t limit;    /* with has_failed: the earliest message that was refused */
    uint64_t counted;  /* skipped messages before it were reported */
    uint64_t known;    /* after the last message that the source is known to have */
    uint64_t stall_at; /* a stall is over when `done` has passed it */
    uint64_t unbroken; /* it has taken every message from here to `read`, */
    uint64_t earlier;  /* and before the last gap those from here */
    uint64_t gap;      /* to here */
} tf_follower;

/* The subscription begins at `next`. A repeat, as in a new session, only updates the head. */
void tf_follower_subscribed(tf_follower *follower, uint64_t next, uint64_t head);
/* The subscription has ended, and messages without an answer will be read again. */
void tf_follower_closed(tf_follower *follower);

/* The source offers this message. */
void tf_follower_offered(tf_follower *follower, uint64_t seq);
/* The message is on its way to the target, or is not meant for it. */
void tf_follower_took(tf_follower *follower, uint64_t seq);
/* True if it remembers that it took this message, which makes a copy of it needless. */
bool tf_follower_has_taken(const tf_follower *follower, uint64_t seq);
/* The messages from `first` to before `end` will not arrive. Returns how many, counted back from `end`, are news.
 * Earlier messages count as settled, so take a gap only when none of them can still be refused. */
uint64_t tf_follower_skip(tf_follower *follower, uint64_t first, uint64_t end);
/* The source continues at `next` in a new epoch. No message may be on its way. */
void tf_follower_rewind(tf_follower *follower, uint64_t next);
/* Takes the oldest message without an answer, or TF_FOLLOWER_NONE. True: `done` has moved, so confirm done - 1. */
bool tf_follower_advance(tf_follower *follower, uint64_t unanswered);

/* Nothing from `seq` on is confirmed until it is closed. True: this is the earliest failure. */
bool tf_follower_fail(tf_follower *follower, uint64_t seq);
/* The pause before the next start, which grows until tf_follower_recovered. */
tf_time tf_follower_pause(tf_follower *follower, uint64_t seed);
void tf_follower_stall(tf_follower *follower, uint64_t seq);
bool tf_follower_has_passed_stall(const tf_follower *follower);
void tf_follower_recovered(tf_follower *follower);

/* It has nothing to deliver. */
bool tf_follower_is_idle(const tf_follower *follower);
/* How many of the messages from `first` to before `end` are still to be delivered. */
uint64_t tf_follower_backlog(const tf_follower *follower, uint64_t first, uint64_t end);

#endif
