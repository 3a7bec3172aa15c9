/* Deferred messages: calls and answers that wait outside their session while their bytes travel ahead (PROTOCOL.md D16).
 * The router keeps their order and their references. The session's pacer decides which ones wait, and for how long.
 *
 * Each target has a queue of calls, and each callee a queue of answers. Whatever finds a queue waits in it. A call
 * leaves its queue at its deadline, in tf_router_tick. Pure. */
#ifndef TF_NODE_ROUTER_DEFERRED_H
#define TF_NODE_ROUTER_DEFERRED_H

#include "node/router/router.h"

typedef struct tf_deferred tf_deferred;

typedef enum tf_pace {
    TF_PACE_NOW,   /* it waits only behind others */
    TF_PACE_LATER, /* it waits */
    TF_PACE_BEGUN  /* it waits, and the pacer has reserved its bytes already */
} tf_pace;

/* A call or an answer that is about to enter a session. */
typedef struct tf_outgoing {
    size_t len;       /* of its arguments or data */
    tf_time deadline; /* 0: none */
    /* It was relayed, has a deadline, or is an object's answer. The hub's own acks are none of these. */
    bool is_for_program;
} tf_outgoing;

/* `owner` is that of tf_router_attach. The handlers may use only the functions that take a const tf_deferred. */
typedef struct tf_pacer {
    tf_pace (*pace)(void *owner, tf_outgoing message);
    /* Returns the pacer's state for the message, which is the last of its queue. NULL: no memory. */
    void *(*added)(void *owner, tf_deferred *message);
    /* The message has left its queue: it enters the session, or never will. `next` is the state of its successor, or NULL. */
    void (*removed)(void *owner, void *state, void *next);
} tf_pacer;

/* Without a pacer, nothing is deferred. */
void tf_router_set_pacer(tf_session *session, const tf_pacer *pacer);

/* The arguments or data. */
tf_slice tf_deferred_body(const tf_deferred *message);
bool tf_deferred_has_result(const tf_deferred *message);
/* 0: none. */
tf_time tf_deferred_deadline(const tf_deferred *message);
/* The sum of all bodies in its queue. */
size_t tf_deferred_queue_bytes(const tf_deferred *message);
/* The pacer's state for a neighbor in the queue, or NULL. */
void *tf_deferred_previous(const tf_deferred *message);
void *tf_deferred_next(const tf_deferred *message);
/* False: an answer that the peer has dropped, or that a mention has brought it already. */
bool tf_deferred_is_wanted(const tf_deferred *message);

/* The first message of a queue enters the session. Call it between turns. Events may be due. */
void tf_router_admit(tf_router *router, tf_time now, tf_deferred *message);

/* The answer for this result will not overtake earlier answers of the same callee. Relayed calls have this already. */
void tf_router_order_answer(tf_router *router, tf_local result, tf_local callee);
bool tf_router_has_deferred(const tf_router *router, tf_local target);
/* True: the call with this result was deferred, and is now rejected with that data. Events may be due. */
bool tf_router_recall(tf_router *router, tf_local result, tf_slice rejection);
/* Cancels the application's deferred calls without a result to a target that this session's peer hosts. */
void tf_router_recall_notices(tf_session *session, tf_local target);

#endif
