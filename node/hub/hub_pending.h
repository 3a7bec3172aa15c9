/* Changes that wait for their commit, and who waits for them. */
#ifndef TF_NODE_HUB_PENDING_H
#define TF_NODE_HUB_PENDING_H

#include "node/hub/guard.h"
#include "node/hub/port.h"

/* Somebody who waits for a commit. */
typedef struct tf_waiter {
    struct tf_waiter *next; /* of the same pending op */
    tf_list_node in_port;   /* port->waiting */
    struct tf_pending *pending;
    tf_port *port; /* NULL: gone */
    tf_local promise;
    struct tf_origin *origin;             /* NULL: of an open or close */
    struct tf_subscription *subscription; /* that begins with the commit of its cursor; mostly NULL */
} tf_waiter;

/* A change that waits for its commit: the client id, the body and the meta, or the name of the channel or cursor, follow. */
typedef struct tf_pending {
    tf_list_node in_queue; /* tf_hub_gathered, or none once it is with the store */
    tf_chain same_hash;
    tf_store_op_kind kind;
    tf_skip skip; /* APPEND: it is a gap */
    tf_channel *channel;
    tf_waiter first;    /* the one who asked: it alone takes a slot of the window */
    tf_waiter *resends; /* S3: at most one per connection, none of them takes a slot */
    uint64_t hash;      /* in the index of sends, or port->forwarded */
    tf_guard_key key;
    tf_node_id origin; /* CURSOR: the owner */
    uint64_t instance;
    bool counted;       /* in tf_hub_committing */
    bool indexed;       /* of sends */
    bool stated;        /* the origin is not the connection's own: no echo rule here (S8) */
    bool refused;       /* marked while a group is completed */
    bool done;          /* it is durable, and so here */
    bool is_awaited;    /* by a queued request */
    bool is_deferred;   /* APPEND: see hub_defer.h */
    bool is_rewind;     /* CURSOR: see tf_hub_cursor_rewind */
    bool is_takeover;   /* CURSOR: see takeover.h; it sets no position of `durable` */
    bool is_mirror;     /* CREATE */
    bool is_behind;     /* APPEND to a shared store: subscribers get it from the store, or have it already */
    tf_refusal if_new;  /* see tf_store_op */
    bool has_lifetime;  /* APPEND: see hub_expiry.h */
    bool renews;        /* CREATE, EPOCH: see tf_hub_renew. The name of the archive is in the place of the client id */
    uint64_t epoch;     /* APPEND: of its id; CREATE, EPOCH */
    uint64_t copy_from; /* APPEND, unless 0: it comes from the home, and covers the seqs from this one to `seq` */
    size_t copy_cost;
    struct tf_intake *intake;   /* POSITION, and the APPEND of a push, */
    tf_bridge_mark mark;        /* which has this place in its source */
    struct tf_durable *durable; /* CURSOR: whose position it sets; NULL: deletes one */
    uint64_t seq;               /* TRIM: what is below goes; CURSOR: the position, 0 deletes it */
    int64_t timestamp_ms;       /* FORGET: keys before it */
    int64_t expires_ms;
    int64_t stepped_ms;   /* tf_hub_stepped when it was accepted */
    uint64_t clock_note;  /* unless 0, it is stored in the place of `instance` */
    size_t client_id_len; /* CURSOR: of the name */
    size_t body_len;
    size_t meta_len;
    size_t size; /* of this block */
    uint8_t bytes[];
} tf_pending;

bool tf_hub_pending_init(tf_hub *hub);
/* Free the open group first. */
void tf_hub_pending_free_all(tf_hub *hub);
/* The changes that wait for the next group. */
tf_list *tf_hub_gathered(const tf_hub *hub);
/* Of the changes that have gathered or are with the store. */
size_t tf_hub_committing(const tf_hub *hub);
uint64_t tf_hub_committing_bytes(const tf_hub *hub);
/* Of all changes that the store has committed or refused since the start. */
uint64_t tf_hub_finished_bytes(const tf_hub *hub);

/* Takes a new op with room for `bytes` of text; first is filled for the port (NULL: nobody asked). NULL: no memory. */
tf_pending *tf_hub_pending_new(tf_hub *hub, tf_port *port, tf_store_op_kind kind, tf_channel *channel, size_t bytes);
/* Frees it and gives back what it took. */
void tf_hub_pending_free(tf_hub *hub, tf_pending *pending);
/* Queues it for the next group. */
void tf_hub_gather(tf_hub *hub, tf_pending *pending);
/* The key of a send (S2). */
typedef struct tf_send_key {
    const tf_channel *channel;
    const tf_node_id *origin;
    tf_slice client_id;
    tf_guard_key hash; /* of the client id */
} tf_send_key;

tf_pending *tf_hub_pending_find(const tf_hub *hub, const tf_send_key *key);
TF_MUST_CHECK tf_err tf_hub_pending_index(tf_hub *hub, tf_pending *pending);
void tf_hub_pending_fill(tf_pending *pending, const tf_args_send *args);
tf_slice tf_hub_pending_client_id(const tf_pending *pending);
tf_slice tf_hub_pending_body(const tf_pending *pending);
tf_slice tf_hub_pending_meta(const tf_pending *pending);
tf_stored tf_hub_pending_message(const tf_pending *pending);
/* One more who waits for it. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_hub_wait(tf_port *port, tf_pending *pending, tf_local promise, struct tf_origin *origin);
/* The port waits for nothing any more. */
void tf_hub_waiters_clear(tf_port *port);

/* True if even a final refusal of this send raises the order guard, because a bridge has sent it. */
bool tf_hub_is_bridged(const tf_port *port, tf_slice client_id);
/* Puts an accepted send at the front of its senders' guards. */
void tf_hub_guard_pending(tf_pending *pending, tf_refusal refusal);
/* Updates the guard after the waiter's send was answered. */
void tf_hub_guard_answered(const tf_waiter *waiter, bool is_retryable);
/* Refuses one to all who wait for it, and frees it. A retryable refusal: the guards were raised before. */
void tf_hub_refuse_pending(tf_hub *hub, tf_pending *pending, tf_refusal refusal);
/* The same, without freeing it. */
void tf_hub_refuse_waiters(tf_hub *hub, tf_pending *pending, tf_refusal refusal);

#endif
