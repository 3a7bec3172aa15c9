/* Remembers when the messages that wait in a channel expire, so that a status can leave out the expired ones without
 * waiting for the store. It reads each message once, in the background if the store is slow. */
#ifndef TF_NODE_MONITOR_EXPIRIES_H
#define TF_NODE_MONITOR_EXPIRIES_H

#include "node/store/store.h"
#include "node/twofold.h"

typedef struct tf_expiries tf_expiries;

/* NULL: no memory. */
tf_expiries *tf_expiries_new(tf_node *node);
void tf_expiries_free(tf_expiries *expiries); /* NULL is fine */

/* Follows the messages from `first` to the head, or the newest part of them if they are many. */
void tf_expiries_follow(tf_expiries *expiries, const tf_store_channel *channel, uint64_t first);
/* How many messages from `first` on are known to have expired. */
uint64_t tf_expiries_count(const tf_expiries *expiries, const tf_store_channel *channel, uint64_t first);
/* Rounds over all channels may overlap. The sweep forgets the channels that were not followed since `round` began. */
uint64_t tf_expiries_begin_round(tf_expiries *expiries);
void tf_expiries_sweep(tf_expiries *expiries, uint64_t round);

#endif
