/* The channels of a dialled peer. */
#ifndef TF_NODE_RUNTIME_REMOTE_H
#define TF_NODE_RUNTIME_REMOTE_H

#include "node/client/client.h"
#include "node/twofold.h"

typedef struct tf_sub_options {
    tf_start start;
    uint64_t value;     /* a seq for TF_START_SEQ, milliseconds since 1970 for TF_START_TIME */
    tf_slice durable;   /* the name under which the peer stores the position; empty: none */
    bool no_echo;       /* skip every message that was sent with this node's key */
    bool existing_only; /* do not create a missing channel; the subscription is refused */
    bool awaits;        /* a missing channel is not refused, but delivered once it exists */
    bool with_expired;  /* expired messages are delivered too */
    uint64_t cookie;    /* returned in its events */
    tf_pattern_share share;
    bool has_full_windows; /* for large messages on many channels; the program must then take its events promptly */
} tf_sub_options;

/* The start of a subscription that gives none. A new durable name gets the messages that have waited for it. */
static inline tf_start tf_start_default(bool is_durable)
{
    return is_durable ? TF_START_FIRST : TF_START_NEW;
}

/* tf_peer_subscribe for a share of the pattern's channels. */
TF_MUST_CHECK tf_err tf_peer_subscribe_share(tf_peer *peer, tf_slice pattern, tf_start start, uint64_t value,
                                             tf_slice durable, tf_pattern_share share);

/* Subscribes to a channel, or to a pattern if `channels` contains * or ?. Subscriptions may overlap. Their events have
 * `cookie` and `name` set instead of `channel`. options may be NULL. TF_ERR_LIMIT_ITEMS. */
TF_MUST_CHECK tf_err tf_sub_new(tf_peer *peer, tf_slice channels, const tf_sub_options *options, tf_sub **out);
/* Limits how far the peer sends ahead of the events that were pulled, in bytes of credit. Use at least 4. */
void tf_sub_set_window(tf_sub *sub, uint64_t window);

/* tf_peer_ask_channels for those that match a pattern, or for all if it is empty. */
TF_MUST_CHECK tf_err tf_peer_ask_matches(tf_peer *peer, tf_slice pattern, uint64_t after, uint64_t cookie);
/* Deletes this node's cursors of that name, of the pattern and of its channels. The answer is TF_ASKED_FORGET. */
TF_MUST_CHECK tf_err tf_peer_ask_forget_pattern(tf_peer *peer, tf_slice pattern, tf_slice name);
/* Deletes a channel, if it exists, and has its pushes start again. The answer is TF_ASKED_DELETE. */
TF_MUST_CHECK tf_err tf_peer_ask_refill(tf_peer *peer, tf_slice channel);

/* False: invalid arguments. */
bool tf_subscribe_convert(tf_start start, uint64_t value, tf_slice durable, tf_subscribe *out);

/* Leaves out the handles. False: the node has no such event. */
bool tf_remote_translate(const tf_client_event *in, tf_node_event *out);
bool tf_remote_next_event(tf_peer *peer, tf_node_event *out);
/* The answers to the sends and queries of freed peers. */
bool tf_remote_next_orphan_event(tf_node *node, tf_node_event *out);

/* Explanations for the codes of TF_EVENT_GAP and TF_EVENT_ENDED. */
tf_slice tf_gap_text(tf_slice reason);
/* The gap that replaces an expired message. It borrows the message's `name`. */
tf_node_event tf_expired_gap(const tf_node_event *message);
tf_slice tf_ended_text(tf_slice reason);
/* tf_sub_done, without recording a failure. */
TF_MUST_CHECK tf_err tf_sub_finish(tf_sub *sub, tf_slice channel, uint64_t seq);

#endif
