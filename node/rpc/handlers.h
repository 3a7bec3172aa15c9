/* The handlers through which the dispatcher calls the hub and the clients. They connect pure modules only. */
#ifndef TF_NODE_RPC_HANDLERS_H
#define TF_NODE_RPC_HANDLERS_H

#include "node/base/chain.h"
#include "node/router/router.h"
#include "node/rpc/rpc.h"

/* One inbound deliver. */
typedef struct tf_call {
    tf_rpc *rpc;
    tf_conn *conn;
    const tf_router_event *event;
} tf_call;

/* What a local id of this node stands for. First member of the structs that have one. */
typedef struct tf_object {
    const struct tf_object_kind *kind;
    tf_local local;
} tf_object;

typedef struct tf_object_kind {
    tf_err (*deliver)(const tf_call *call, tf_object *object); /* an error ends the connection */
    void (*dropped)(tf_conn *conn, tf_object *object);         /* optional: this peer dropped the object */
    void (*gone)(tf_rpc *rpc, tf_object *object);              /* optional: the last reference is gone */
    bool without_conn;                                         /* deliver also takes calls whose conn is NULL */
} tf_object_kind;

/* Holds a peer's object and reports its revocation. The handler must call tf_hub_unwatch. */
typedef struct tf_watch tf_watch;
typedef void tf_watch_handler(tf_rpc *rpc, tf_watch *watch);

struct tf_watch {
    tf_chain same_local;
    tf_local local;
    tf_watch_handler *revoked;
};

/* An entry of rpc->requests: a promise whose resolution a client waits for. */
typedef struct tf_awaited {
    void (*resolved)(struct tf_awaited *awaited, const tf_router_event *event);
} tf_awaited;

/* The hub, or one client. Clients are called before the hub. */
typedef struct tf_service tf_service;

struct tf_service {
    /* Queues the output that is due, and sets *more to be visited again. An error ends the connection. */
    tf_err (*visit)(tf_service *service, tf_conn *conn, bool *more);
    void (*detached)(tf_service *service, tf_conn *conn);
    void (*tick)(tf_service *service);
    tf_time (*deadline)(const tf_service *service);
    tf_list_node in_clients;
};

/* The node's pipes. They are visited first, so that sends cannot keep them out of a full queue. */
typedef struct tf_pipe_service {
    tf_service service;
    tf_err (*requested)(const tf_call *call); /* the root's method `pipe` */
} tf_pipe_service;

#endif
