/* The source or the target of a bridged channel, with the same calls for a channel of this node and one of the peer. */
#ifndef TF_NODE_BRIDGE_END_H
#define TF_NODE_BRIDGE_END_H

#include "node/base/bridge_id.h"
#include "node/client/client_lease.h"
#include "node/twofold.h"

/* To be embedded, with an initialized lease.inbox. */
typedef struct tf_end {
    tf_lease lease; /* a local end uses only its inbox */
    tf_local_channel *local;
} tf_end;

/* `client` is NULL for a channel of this node. With a cursor the end is a source, and otherwise a target, which is
 * created if missing. TF_ERR_LIMIT_ITEMS, NOMEM. */
TF_MUST_CHECK tf_err tf_end_open(tf_end *end, tf_node *node, tf_client *client, const char *name, const char *cursor);
/* Opens a source of this node at a seq, without a cursor. */
TF_MUST_CHECK tf_err tf_end_open_at(tf_end *end, tf_node *node, const char *name, uint64_t seq);
/* Discards its events and its waiting sends. No-op if it is closed. */
void tf_end_close(tf_end *end);
bool tf_end_is_held(const tf_end *end);

/* The next event, which is valid until tf_end_pop or tf_end_close. */
bool tf_end_peek(tf_end *end, tf_node_event *out);
void tf_end_pop(tf_end *end);
/* An answer to a send or to a confirmation is due. */
bool tf_end_is_busy(const tf_end *end);

/* Of the peer's source: moves the cursor past `seq`. A confirmation that fails only causes resends. */
void tf_end_confirm(const tf_end *end, uint64_t seq);
/* Asks the peer to delete this node's cursor in a source. TF_EVENT_ANSWER follows. */
TF_MUST_CHECK tf_err tf_end_forget(const tf_end *end, const char *cursor);

/* Of a target: sends a message of the source, with its seq as the cookie. drop_at: see tf_send. TF_ERR_AGAIN: an answer
 * must be popped first. */
TF_MUST_CHECK tf_err tf_end_send(const tf_end *end, const tf_node_event *message, tf_slice id, tf_time drop_at);
/* The client id for that. */
tf_slice tf_end_make_id(const tf_node_event *message, tf_bridge_source source, uint8_t room[TF_CLIENT_ID_MAX]);
/* No further send leaves. No-op if it is closed. */
void tf_end_halt(const tf_end *end);
/* The seq of the oldest unanswered send. False: there is none. */
bool tf_end_oldest(const tf_end *end, uint64_t *seq);

#endif
