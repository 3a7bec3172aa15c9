/* The unanswered sends of one sender to one channel: their order, retries (S7), and when to give up (S2). The owner
 * embeds the queue and its entries, and supplies the function that submits a send. Pure. Not thread-safe.
 *
 * Sends before the cursor were submitted; the others wait. After a retryable refusal nothing is submitted until all
 * sends in flight are answered. Then it starts again with the oldest. Over a network that one goes alone, and each
 * answer allows one more in flight. */
#ifndef TF_NODE_BASE_SEND_QUEUE_H
#define TF_NODE_BASE_SEND_QUEUE_H

#include "node/base/list.h"
#include "node/base/refusal.h"
#include "proto/err.h"

#define TF_SEND_UNKNOWN "unknown" /* the refusal code of a send that may or may not be stored */

/* Zero it, then set size and drop_at if needed, and was_sent and sent_before if an earlier process sent it. */
typedef struct tf_queued {
    tf_list_node in_queue;
    size_t size;
    bool is_in_flight;
    bool was_sent;          /* it may be stored already */
    tf_refusal refused_for; /* the last retryable refusal; TF_REFUSAL_NONE: there was none */
    tf_time refused_since;
    tf_time sent_since; /* with was_sent: the first attempt was at most sent_before earlier than this */
    tf_time sent_before;
    tf_time drop_at; /* it is not submitted from then on; 0: no limit */
} tf_queued;

typedef enum tf_send_fate {
    TF_SEND_KEPT,
    TF_SEND_EXPIRED,    /* drop_at has passed */
    TF_SEND_TOO_OLD,    /* the receiver may forget its client id before a resend arrives */
    TF_SEND_RETRIED_OUT /* retry_limit has passed; refused_for is the cause */
} tf_send_fate;

typedef struct tf_send_queue tf_send_queue;

typedef struct tf_send_handlers {
    /* Submits the first waiting send, and possibly later ones, and calls tf_send_queue_sent for each. It may answer or
     * remove sends before it returns. TF_ERR_AGAIN: not now. */
    tf_err (*submit)(tf_send_queue *queue, tf_queued *first);
    /* Reports the send and removes it, or fails. May be NULL if transit and retry_limit are 0 and no send has a limit. */
    tf_err (*give_up)(tf_queued *send, tf_send_fate fate);
} tf_send_handlers;

struct tf_send_queue {
    /* The owner sets these, and may change them. */
    tf_time retry_limit;   /* from a send's first refusal; 0: none */
    tf_time transit;       /* how long a send can be under way: the session timeout, or 0 within the process */
    uint64_t dedup_age_ms; /* how long the receiver keeps client ids; 0: for ever */
    tf_time lead;          /* a send is dropped so long before its drop_at, because it would expire on its way */

    const tf_send_handlers *handlers;
    tf_list sends;
    tf_list_node *cursor;
    size_t in_flight;
    uint64_t waiting_bytes; /* the sizes of the sends that are not in flight */
    size_t window;
    tf_time resend_at; /* TF_NEVER: no retry is pending */
};

/* The queue must not be moved afterwards. */
void tf_send_queue_init(tf_send_queue *queue, const tf_send_handlers *handlers);
void tf_send_queue_add(tf_send_queue *queue, tf_queued *send, tf_time now);
/* The send is finally answered or discarded. No-op if it is not queued. */
void tf_send_queue_remove(tf_send_queue *queue, tf_queued *send);

/* Ticks, then submits or gives up the first waiting send. TF_ERR_AGAIN: none can go now. Else the handler's result. */
TF_MUST_CHECK tf_err tf_send_queue_step(tf_send_queue *queue, tf_time now);
/* A waiting send is now in flight. It overtakes any that wait before it. */
void tf_send_queue_sent(tf_send_queue *queue, tf_queued *send, tf_time now);
/* A send in flight got a retryable refusal. Unless the result is TF_SEND_KEPT, the caller reports and removes it. */
tf_send_fate tf_send_queue_retry(tf_send_queue *queue, tf_queued *send, tf_time now, tf_refusal cause,
                                 uint64_t after_ms);
/* The channel cannot be opened for now. That starts the retry limit of `first`, which may be NULL, and of later sends. */
void tf_send_queue_hold(const tf_send_queue *queue, tf_queued *first, tf_time now, tf_refusal cause);
/* The session is lost, so every send waits again. */
void tf_send_queue_reset(tf_send_queue *queue);

/* Gives up overdue sends and starts a retry that is due. It submits nothing. Returns an error of give_up. */
TF_MUST_CHECK tf_err tf_send_queue_tick(tf_send_queue *queue, tf_time now);
tf_time tf_send_queue_deadline(const tf_send_queue *queue);

/* The send after `send`, or the oldest if that is NULL. NULL: there is none. */
tf_queued *tf_send_queue_next(const tf_send_queue *queue, const tf_queued *send);
/* The first waiting send, or NULL. */
tf_queued *tf_send_queue_waiting(const tf_send_queue *queue);
/* How many more sends the queue itself allows in flight now. */
size_t tf_send_queue_allowance(const tf_send_queue *queue);
/* Whether a waiting send may be submitted together with the `before` that wait ahead of it. False for NULL. */
bool tf_send_queue_may_join(const tf_send_queue *queue, const tf_queued *send, size_t before, tf_time now);

#endif
