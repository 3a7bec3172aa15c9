/* Finds the messages that bridges and durable readers still wait for, which no trim for space may delete. Not for a
 * shared store, whose other readers it cannot see. */
#ifndef TF_NODE_BRIDGE_AWAITED_H
#define TF_NODE_BRIDGE_AWAITED_H

#include "node/bridge/view.h"
#include "node/store/store.h"

#define TF_AWAITED_BRIDGES_MAX 64u /* the bits of a word */

/* A node and its bridges. */
typedef struct tf_awaited_config {
    tf_node *node;
    const tf_node_id *broker_owner; /* of the cursors of bridges to brokers */
    /* Each bridge, by an index from 0. False: there are no more. */
    bool (*bridge_at)(const void *ctx, size_t at, tf_bridge_view *out);
    const void *ctx;
} tf_awaited_config;

/* The progress of all pushes at one moment. Free it before the node runs again. */
typedef struct tf_awaited_survey tf_awaited_survey;

typedef struct tf_awaited_from {
    uint64_t seq;            /* the first stored message that a reader waits for, or the channel's head + 1 */
    bool has_reader;         /* a push or a cursor, even if it waits for nothing */
    char reason[TF_WHY_MAX]; /* names the channel and the reader that waits for `seq`; empty if there is none */
} tf_awaited_from;

/* Borrows the configuration. NULL: out of memory. */
tf_awaited_survey *tf_awaited_survey_new(const tf_awaited_config *config);
/* NULL is fine. */
void tf_awaited_survey_free(tf_awaited_survey *survey);
bool tf_awaited_is_pushed(const tf_awaited_survey *survey, uint64_t channel);
/* The channel's name must outlast calls on the store. */
void tf_awaited_find(const tf_awaited_survey *survey, const tf_store_channel *channel, tf_awaited_from *out);
/* Adds a reader that needs the messages from `seq` on. */
void tf_awaited_add(tf_awaited_from *awaited, const tf_store_channel *channel, uint64_t seq, const char *reader);

#endif
