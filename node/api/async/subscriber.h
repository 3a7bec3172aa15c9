/* Subscriptions. Each delivers a bounded amount ahead of its consumer, and is paused in the node beyond that. */
#ifndef TF_NODE_API_ASYNC_SUBSCRIBER_H
#define TF_NODE_API_ASYNC_SUBSCRIBER_H

#include "node/api/async/histories.h"

typedef struct tf_async_subscriber {
    const tf_async_env *env;
    tf_async_histories histories;
    tf_map by_number; /* the cookies of the node's subscriptions */
    uint64_t numbers;
    tf_list waiting; /* each feed is in the list of its state, oldest first */
    tf_list open;
    tf_list finishing;
    tf_list ended;
} tf_async_subscriber;

void tf_async_subscriber_init(tf_async_subscriber *subscriber, const tf_async_env *env);
/* Fails the remaining requests, and frees everything. */
void tf_async_subscriber_end(tf_async_subscriber *subscriber, tf_async_failure failure);
void tf_async_subscriber_add(tf_async_subscriber *subscriber, tf_async_command **command);
void tf_async_subscriber_taken(tf_async_subscriber *subscriber, const tf_async_command *command);
/* For TF_ASYNC_CONFIRM and TF_ASYNC_DONE. */
void tf_async_subscriber_confirm(tf_async_subscriber *subscriber, const tf_async_command *command);
/* Takes an event of a subscription. */
void tf_async_subscriber_note(tf_async_subscriber *subscriber, const tf_node_event *event);
void tf_async_subscriber_lose_session(tf_async_subscriber *subscriber);
void tf_async_subscriber_step(tf_async_subscriber *subscriber);
/* Ends all subscriptions. Their confirmations are still sent. */
void tf_async_subscriber_close(tf_async_subscriber *subscriber, tf_async_failure failure);
/* After a close and a step: true while confirmations are not known to be stored. */
bool tf_async_subscriber_is_busy(const tf_async_subscriber *subscriber);

#endif
