/* The registry (registry.h) in the store of a node. It runs from the node's event loop. No table is created until the
 * first invitation. While the store is unreachable, the rows stay in memory and requests end with UNAVAILABLE.
 *
 * Handlers are called from the event loop, never inside a call of this header or of the hub. They may call anything but
 * tf_registry_node_close. Their arguments are borrowed. */
#ifndef TF_NODE_FLEET_REGISTRY_NODE_H
#define TF_NODE_FLEET_REGISTRY_NODE_H

#include "node/base/list.h"
#include "node/fleet/registry.h"
#include "node/twofold.h"

#define TF_REGISTRY_REQUESTS_MAX 4096u /* unanswered */

typedef struct tf_registry_node tf_registry_node;

/* Each may be NULL. */
typedef struct tf_registry_owner {
    /* A key is to be admitted: once for each peer at the start, then for each change by any relay of the store. It is
     * not called when only `seen_ms` or `software` change. A replaced key is removed before its successor is added.
     * A key that replaces itself is added again, with its new groups. */
    void (*peer_added)(void *ctx, const tf_registry_peer *peer);
    void (*peer_removed)(void *ctx, const tf_registry_peer *peer);
    void (*relays_changed)(void *ctx);
    /* tf_registry_node_is_loaded has become true, and all peers were added. */
    void (*loaded)(void *ctx);
    /* True for a name that must not be invited or enrolled, such as that of a [peer] section in any letter case. */
    bool (*is_reserved)(void *ctx, tf_slice name);
    void *ctx;
} tf_registry_owner;

typedef struct tf_registry_answer {
    tf_registry_outcome outcome;
    /* With TF_REGISTRY_OK: */
    tf_registry_peer peer;             /* ENROLL, REMOVE, SET_GROUPS */
    tf_registry_invitation invitation; /* INVITE, REVOKE; REMOVE if ticket_is_open */
    bool ticket_is_open;               /* REMOVE: the invitation that the peer used can still admit other keys */
} tf_registry_answer;

typedef void tf_registry_done(void *ctx, const tf_registry_answer *answer);

/* The node must have a store. The owner is copied. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_registry_node_open(tf_registry_node **out, tf_node *node, const tf_registry_owner *owner);
/* Before the node is closed. Unanswered requests get no answer. NULL is fine. */
void tf_registry_node_close(tf_registry_node *registry);

/* False until the table has been read once, or found not to exist. Meanwhile an unknown key may be an enrolled peer, so
 * it must get a retryable refusal. */
bool tf_registry_node_is_loaded(const tf_registry_node *registry);
/* Why the table is not up to date; NULL if it is. Static. */
const char *tf_registry_node_problem(const tf_registry_node *registry);
/* For the queries of registry.h. Never NULL; valid until the current callback returns. */
const tf_rows *tf_registry_node_rows(const tf_registry_node *registry);
tf_table_mark tf_registry_node_mark(const tf_registry_node *registry);
int64_t tf_registry_node_now_ms(const tf_registry_node *registry);
bool tf_registry_node_has_open_invitation(tf_registry_node *registry);

/* Calls `done` exactly once, within 10 s, after the owner has been told of the request's changes. The request is copied.
 * TF_ERR_LIMIT_ITEMS, TF_ERR_NOMEM: `done` is not called. */
TF_MUST_CHECK tf_err tf_registry_node_request(tf_registry_node *registry, const tf_registry_request *request,
                                              tf_registry_done *done, void *ctx);
/* Drops the answers to all requests with this ctx. They may still take effect. */
void tf_registry_node_cancel(tf_registry_node *registry, const void *ctx);

/* A plain struct to embed. Each handler may be NULL, and none may remove a listener. */
typedef struct tf_registry_listener {
    tf_list_node in_list;
    void (*noted)(void *ctx, const tf_registry_note *note);      /* of any relay, including this one */
    void (*peer_added)(void *ctx, const tf_registry_peer *peer); /* a new key; `settled` follows */
    void (*changed)(void *ctx, const tf_row_change *change);     /* before the owner is told */
    void (*settled)(void *ctx); /* the rows may have changed, and the owner knows how */
    void *ctx;
} tf_registry_listener;

/* Until tf_list_remove(&listener->in_list). */
void tf_registry_node_listen(tf_registry_node *registry, tf_registry_listener *listener);
/* Sends a note. It is lost if the store does not take it. */
void tf_registry_node_post(tf_registry_node *registry, const tf_registry_note *note);

/* Notes that a peer is connected, or was until now. Call it when a session starts or ends. The notes are
 * written in batches, at most every 10 s. Keys that are not enrolled are ignored. */
void tf_registry_node_seen(tf_registry_node *registry, const tf_node_id *key, tf_slice software);
/* Updates `seen_ms` and `software` from a note that has not been written yet. */
void tf_registry_node_freshen(const tf_registry_node *registry, tf_registry_peer *peer);
/* The same pair for the relays' keys that a peer has saved. */
void tf_registry_node_note_keys(tf_registry_node *registry, const tf_node_id *peer, const tf_key_tags *keys);
tf_key_tags tf_registry_node_saved_keys(const tf_registry_node *registry, const tf_node_id *peer);
/* Sets the HOST:PORT of this relay; empty: none. It is registered as soon as the table exists, and kept fresh.
 * A relay with a previous key registers under that one, which all its peers know. */
void tf_registry_node_set_address(tf_registry_node *registry, tf_slice address);
/* True if this relay has written its registration since it started. */
bool tf_registry_node_has_registered(const tf_registry_node *registry, tf_registry_relay *out);
/* Removes another relay's registration. The request may be lost, so repeat it while the row exists. */
void tf_registry_node_withdraw(tf_registry_node *registry, const tf_node_id *key);

#endif
