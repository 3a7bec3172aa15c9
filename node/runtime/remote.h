/* The channels of a dialled peer: what peer.c tells remote.c. */
#ifndef TF_NODE_RUNTIME_REMOTE_H
#define TF_NODE_RUNTIME_REMOTE_H

#include "node/client/client.h"
#include "node/twofold.h"

typedef struct tf_remotes {
    size_t handles; /* the client's channels below this index have a tf_remote */
    tf_remote *channels;
} tf_remotes;

typedef struct tf_sub_options {
    tf_start start;
    uint64_t value;     /* a seq for TF_START_SEQ, milliseconds since 1970 for TF_START_TIME */
    tf_slice durable;   /* the name under which the peer stores the position; empty: none */
    bool no_echo;       /* skip every message that was sent with this node's key */
    bool existing_only; /* do not create a missing channel; the subscription is refused */
    uint64_t cookie;    /* returned in its events */
} tf_sub_options;

/* Subscribes to a channel, or to a pattern if `channels` contains * or ?. Subscriptions may overlap. Their events have
 * `cookie` and `name` set instead of `channel`. options may be NULL. TF_ERR_LIMIT_ITEMS. */
TF_MUST_CHECK tf_err tf_sub_new(tf_peer *peer, tf_slice channels, const tf_sub_options *options, tf_sub **out);

bool tf_remotes_next_event(tf_peer *peer, tf_node_event *out);
/* The peer has given up, and has no session. */
void tf_remotes_stopped(tf_peer *peer, tf_err err);
/* A stopped peer is dialled again. */
void tf_remotes_restarted(tf_peer *peer, const tf_client_config *config);
/* Called before the client is freed. */
void tf_remotes_free(tf_peer *peer);

/* Explanations for the codes of TF_EVENT_GAP and TF_EVENT_ENDED. */
tf_slice tf_gap_text(tf_slice reason);
tf_slice tf_ended_text(tf_slice reason);

#endif
