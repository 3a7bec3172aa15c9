/* The channels of durable subscriptions. A deletion or a restore numbers a channel anew, and a message from before that
 * must not confirm a later one. So a confirmation names a history, which ends at such an event. */
#ifndef TF_NODE_API_ASYNC_HISTORIES_H
#define TF_NODE_API_ASYNC_HISTORIES_H

#include "node/api/async/env.h"
#include "node/base/chain.h"

typedef struct tf_async_history {
    tf_chain by_name;
    tf_list_node in_owner;
    tf_list *owner; /* the subscription's list */
    uint64_t number;
    uint64_t taken;  /* the newest seq that the program has taken; the subscription sets this and the next */
    uint64_t stored; /* the position at the relay */
    char channel[];
} tf_async_history;

typedef struct tf_async_histories {
    tf_map by_name;
    tf_map by_number;
    uint64_t numbers;
} tf_async_histories;

void tf_async_histories_init(tf_async_histories *all);
/* Each history must have ended. */
void tf_async_histories_clear(tf_async_histories *all);
tf_async_history *tf_async_histories_get(const tf_async_histories *all, uint64_t number);
tf_async_history *tf_async_histories_find(const tf_async_histories *all, const tf_list *owner, tf_slice channel);
/* Finds or begins one. NULL: no memory. */
tf_async_history *tf_async_histories_open(tf_async_histories *all, tf_list *owner, tf_slice channel);
/* Accepts NULL. */
void tf_async_histories_end(tf_async_histories *all, tf_async_history *history);

#endif
