/* One connection to one instance of a peer: a session on a link. Pure.
 *
 * The edge (node/runtime/peer) makes it when a handshake agreed on a new session, feeds and pulls its link, ticks it, attaches it
 * to the hub and frees it after tf_hub_detach. It lives over all generations of its routes; a resumed session is the same
 * tf_conn. What happens on the session is the hub's business. Not thread-safe. */
#ifndef TF_NODE_CONN_H
#define TF_NODE_CONN_H

#include "node/base/standing.h"
#include "node/rpc/compression.h"
#include "node/rpc/session_clock.h"
#include "paths/link.h"
#include "proto/session.h"

typedef struct tf_conn tf_conn;

typedef struct tf_conn_config {
    tf_link_config link;       /* peer, peer_instance and session name the connection */
    tf_session_config session; /* refs and root: tf_hub_refs, tf_hub_root */
    bool positions;            /* the feature "positions" was agreed */
    bool small_meta; /* the peer lacks the feature "large-meta" */
    bool batches;    /* the feature "batch" was agreed */
    bool pipelines;  /* the feature "pipeline" was agreed */
    bool relay;                /* the peer has the `relay` right: the origin it states is believed (S1) */
    bool exclusive;            /* the peer is the only node with its key, as a relay is */
    tf_standing standing;
    bool is_local;             /* the peer connected from this machine, and so has its clock */
    uint32_t peer_max_in_flight; /* announced by the peer: sends that may be unacked towards it */
    uint32_t parts_limit;        /* bytes of unfinished messages that we accept; 0: "parts" was not agreed */
    uint32_t peer_parts_limit;   /* the same, as the peer announced it */
    tf_codec *codec;             /* NULL: "zstd" was not agreed */
    void *owner;               /* the edge's own, see tf_conn_owner */
    const tf_mem *mem;
} tf_conn_config;

/* TF_ERR_NOMEM and what tf_link_new and tf_session_new give. */
TF_MUST_CHECK tf_err tf_conn_new(tf_conn **out, const tf_conn_config *config, tf_time now);
/* Must not be attached. NULL is fine. */
void tf_conn_free(tf_conn *conn);

/* The edge uses the link directly; after feeding it (or tf_link_resume, stream_up …) it calls tf_hub_touch. */
tf_link *tf_conn_link(tf_conn *conn);
/* The edge sets it at each handshake. */
tf_session_clock *tf_conn_session_clock(tf_conn *conn);
/* For its statistics. Changing anything is the hub's. */
const tf_session *tf_conn_session(const tf_conn *conn);
void *tf_conn_owner(const tf_conn *conn);
void tf_conn_set_owner(tf_conn *conn, void *owner);
const tf_node_id *tf_conn_peer(const tf_conn *conn);
uint64_t tf_conn_peer_instance(const tf_conn *conn);
uint64_t tf_conn_session_number(const tf_conn *conn);
uint32_t tf_conn_peer_max_in_flight(const tf_conn *conn);
/* True while another process with the same key publishes one of its names. */
bool tf_conn_has_rival(const tf_conn *conn);

/* True while a message has arrived in part, or much of ours is unacked. */
bool tf_conn_is_transferring(const tf_conn *conn);

/* Messages wait outside the session, or their bodies are unacked. */
bool tf_conn_has_deferred(const tf_conn *conn);
/* An answer, or a call without a result, is still on its way although the peer has processed a later message. */
bool tf_conn_has_overtaken(const tf_conn *conn);
/* The connection is about to close: from the hub's next run on, no message waits for a turn or for its body. */
void tf_conn_stop_deferring(tf_conn *conn);

/* NULL: messages are not compressed. */
const tf_compression *tf_conn_compression(const tf_conn *conn);

/* Which ends of a connection have a metered uplink in it. Only a connection with circuits needs to set them. */
typedef struct tf_metered_ends {
    bool own;
    bool peer;
} tf_metered_ends;

/* True: they have changed, and the hub must run. */
bool tf_conn_set_metered_ends(tf_conn *conn, tf_metered_ends ends);

/* Estimates of the bytes that wait above the session. */
typedef struct tf_conn_backlog {
    uint64_t waiting[TF_PRIORITY_COUNT]; /* by tf_priority, without those that are held */
    uint64_t held;                       /* unmetered only, while a metered route carries */
} tf_conn_backlog;

/* Takes time in proportion to the sources that have something to send. */
tf_conn_backlog tf_conn_get_backlog(const tf_conn *conn);

/* Link and session. After a tick call tf_hub_touch. An error of the session is kept and comes out of the hub as
 * TF_HUB_CONN_FAILED. */
tf_time tf_conn_deadline(const tf_conn *conn);
void tf_conn_tick(tf_conn *conn, tf_time now);

#endif
