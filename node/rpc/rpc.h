/* The dispatcher of a node's connections. It moves messages between links, sessions and the router, and calls the
 * handlers that the hub and the clients register. The hub owns it (tf_hub_rpc). Pure. Not thread-safe. */
#ifndef TF_NODE_RPC_RPC_H
#define TF_NODE_RPC_RPC_H

#include "node/rpc/conn.h"

typedef struct tf_rpc tf_rpc;

/* For good (D14): its subscriptions end, a client bound to it is unbound, what its peer hosted is revoked and what it
 * decided rejected (`disconnected`), what it sent and is being committed stays. The hub forgets it; the caller frees
 * it. No-op for a conn that is not attached. */
void tf_hub_detach(tf_rpc *rpc, tf_time now, tf_conn *conn);
/* Something was fed to the conn's link, or it ticked. Cheap; the work is done by tf_hub_run. */
void tf_hub_touch(tf_rpc *rpc, tf_conn *conn);
/* Connections that were worked on since they were last given out: their links may have something to send and their
 * deadlines may have changed. False: no more. */
bool tf_hub_next_dirty(tf_rpc *rpc, tf_conn **out);
/* tf_hub_run would find a connection to look at, or something to pass on. */
bool tf_hub_has_work(const tf_rpc *rpc);

typedef enum tf_hub_event_type {
    TF_HUB_CONN_FAILED /* link closed with `code`: flush it, then tf_hub_detach and tf_conn_free */
} tf_hub_event_type;

typedef struct tf_hub_event {
    tf_hub_event_type type;
    tf_conn *conn;
    tf_err err;
    tf_close_code code;
    const char *text; /* for people, as in the CLOSE; valid until the conn is freed */
} tf_hub_event;

bool tf_hub_next_event(tf_rpc *rpc, tf_hub_event *out);

#endif
