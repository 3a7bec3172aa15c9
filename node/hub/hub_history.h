/* Finds how much of a channel's history has survived a change of its epoch. Pure. */
#ifndef TF_NODE_HUB_HISTORY_H
#define TF_NODE_HUB_HISTORY_H

#include "node/hub/port.h"

/* Zero `low` and `high` before each search. */
typedef struct tf_history_search {
    uint64_t epoch;   /* the reader's */
    int64_t since_ms; /* the channel's timestamp when the reader first saw that epoch */
    uint64_t low;
    uint64_t high;
} tf_history_search;

/* Returns the seq from which messages may differ from those of the reader's epoch: 1 if the channel was replaced.
 * TF_STORE_SEQ_LATER: the store is reading; call it again. */
uint64_t tf_hub_find_fork(const tf_hub *hub, const tf_channel *channel, tf_history_search *search);
/* Where a cursor of an earlier epoch continues: at its position, at 1, or TF_STORE_SEQ_LATER. */
uint64_t tf_hub_carried_position(const tf_hub *hub, const tf_store_channel *channel, const tf_store_cursor *cursor);

#endif
