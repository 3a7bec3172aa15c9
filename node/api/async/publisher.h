/* Publishes in order per channel. A send cannot be taken back, so messages wait here while there is no route or room. */
#ifndef TF_NODE_API_ASYNC_PUBLISHER_H
#define TF_NODE_API_ASYNC_PUBLISHER_H

#include "node/api/async/queues.h"

typedef struct tf_async_publisher {
    const tf_async_env *env;
    tf_async_queues queues;
    tf_list sends; /* unanswered ones, oldest first, even if they have timed out */
    tf_list flushes;
    uint64_t serial;         /* of the newest send */
    size_t unfinished;       /* sends without an outcome */
    tf_async_reason refusal; /* the last one that came after its message's outcome */
    bool is_refusal_new;     /* no flush has reported it */
    bool is_refusal_kept;    /* its messages stay in the spool */
} tf_async_publisher;

/* On the program's thread: checks a publish and fixes its expiry, so that neither waits for a route. */
TF_MUST_CHECK tf_err tf_async_publish_prepare(tf_async_command *command);

void tf_async_publisher_init(tf_async_publisher *publisher, const tf_async_env *env);
/* Fails the remaining requests, and frees everything. The node's events must not be pulled any more. */
void tf_async_publisher_end(tf_async_publisher *publisher, tf_async_failure failure);
void tf_async_publisher_add(tf_async_publisher *publisher, tf_async_command **command);
void tf_async_publisher_flush(tf_async_publisher *publisher, const tf_async_command *command);
/* Takes an ack or a refusal. */
void tf_async_publisher_note(tf_async_publisher *publisher, const tf_node_event *event);
/* True: call it again without a wait. */
bool tf_async_publisher_step(tf_async_publisher *publisher);
/* True while a close should wait. */
bool tf_async_publisher_is_busy(const tf_async_publisher *publisher);
/* The refusal that a close must report, or NULL. */
const tf_async_reason *tf_async_publisher_unreported(const tf_async_publisher *publisher);

#endif
