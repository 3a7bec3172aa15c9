/* The scheduler of one connection. It moves the session's output to the link, and gives turns to sources (source.h)
 * while the link's budget has room. Pure. Not thread-safe. */
#ifndef TF_NODE_RPC_SCHEDULER_H
#define TF_NODE_RPC_SCHEDULER_H

#include "node/rpc/pacing.h"
#include "node/rpc/small.h"
#include "node/rpc/turn_order.h"

#define TF_BULK_MIN 512u /* up to this size, a message is not worth a body and a join */

typedef struct tf_scheduler {
    tf_turn_order order; /* the sources that are ready; the others are in one of these lists */
    tf_list blocked;
    tf_list lines[TF_PRIORITY_COUNT]; /* a crowd that lacks shared room, of which only the first are asked again */
    tf_list paused;
    tf_list held;
    tf_transfers transfers;
    tf_small_output small;
    tf_time heavy_circuit_until;       /* the latest heavy_until of its circuits */
    tf_list pool_queues[TF_ALL_POOLS]; /* sources that wait for a reservation */
    size_t lacking_room;               /* sources that this run has found so */
    size_t pool_waiters;               /* in all of those */
    tf_transfer *finishing;            /* its session message is being written, or waits for the link */
    uint64_t flushed;                  /* session messages so far */
    uint64_t receipt_number;           /* the session message that waits for the link and has a receipt, */
    uint64_t receipt_id;               /* and that receipt; 0: none */
    tf_time drained_at;                /* when a run last began without a backlog */
    bool has_backlog;                  /* the last run left sources ready */
    bool is_visited;                   /* set by the dispatcher: a run is about to follow */
    bool is_closing;
    bool is_stopped;
    /* The turn in progress */
    tf_turn turn;
    uint64_t stream;
    uint64_t receipt;
    size_t piece;
    size_t deferred; /* bytes that its deferred messages have yet to send */
    bool has_offered;
} tf_scheduler;

/* The connection has its config and link. */
void tf_scheduler_init(tf_conn *conn);
/* Puts all sources to sleep, for good. */
void tf_scheduler_stop(tf_conn *conn);
/* Hands the session's output to the link, as far as its window allows. An error ends the connection. */
TF_MUST_CHECK tf_err tf_scheduler_flush(tf_conn *conn);
/* Flushes, and gives turns. Sets *more if it stopped only to let other connections work. */
TF_MUST_CHECK tf_err tf_scheduler_run(tf_conn *conn, bool *more);

/* -- for pacing.c -- */
void tf_scheduler_ask_for_run(tf_conn *conn);
tf_pace tf_scheduler_pace(const tf_conn *conn, size_t len);
/* Calls with a deadline do not pile up in the session during an outage, because nothing can be taken back from there. */
bool tf_scheduler_waits_for_route(const tf_conn *conn, tf_time deadline);
/* A message with a body of that size was deferred. The caller gets the transfer that the turn has offered for it. */
tf_prepared tf_scheduler_hand_over(tf_conn *conn, size_t len);
void tf_scheduler_cancel(tf_conn *conn, tf_transfer **transfer);

#endif
