/* State of the embedding program's objects, shared by hub_objects.c and hub_objects_queue.c. */
#ifndef TF_NODE_RPC_APP_INTERNAL_H
#define TF_NODE_RPC_APP_INTERNAL_H

#include "node/rpc/handlers.h"
#include "node/rpc/hub_objects.h"

/* An object of the application. */
typedef struct tf_app_object {
    tf_object object;
    void *user;
    tf_list_node in_gone;
} tf_app_object;

/* An object or promise that the application holds, or that an event which waits names. */
typedef struct tf_app_held {
    tf_local local;
    void *user;
    size_t holds;    /* of the application */
    size_t events;   /* that name it */
    size_t revoked;  /* REVOKED events of it that wait */
    bool settled;    /* a promise: the router holds it no more, SETTLED waits, */
    bool told;       /* or was pulled */
    tf_record *kept; /* its record, so that it can be called and passed until then; NULL: not kept */
    bool lost;       /* what happened is told without what it mentions (in app->lost) */
    tf_list_node in_lost;
} tf_app_held;

/* What waits to be pulled; everything in it points into the block. */
typedef struct tf_app_note {
    tf_list_node in_queue;
    tf_list_node in_conn; /* CALL: conn->calls; none: from no connection */
    tf_conn *conn;
    tf_app_event event;
    size_t size;      /* of the block */
    size_t ref_count; /* with the object that a promise was resolved to */
    tf_mention refs[];
} tf_app_note;

/* The program that embeds the node (hub_objects.c). */
typedef struct tf_hub_app {
    tf_map held; /* local -> tf_app_held */
    size_t object_count;
    tf_list queue;        /* tf_app_note */
    tf_list lost;         /* tf_app_held */
    tf_list gone;         /* tf_app_object */
    tf_app_note *current; /* given out last */
    size_t call_count;
    size_t call_bytes;
    size_t other_bytes; /* of what are no calls */
} tf_hub_app;

/* -- hub_objects.c, hub_objects_queue.c -- */
bool tf_hub_app_init(tf_rpc *rpc); /* false: no memory */
/* Clear rpc->objects right after it. */
void tf_hub_app_free(tf_rpc *rpc);
/* A call of an object of the application; conn NULL: from nobody, or from this node. */
TF_MUST_CHECK tf_err tf_hub_app_call(const tf_call *call, tf_object *object);
/* A promise was resolved, an object revoked: no-ops for what the application does not hold. */
void tf_hub_app_settled(tf_rpc *rpc, const tf_router_event *event);
void tf_hub_app_revoked(tf_rpc *rpc, const tf_router_event *event);
void tf_hub_app_gone(tf_rpc *rpc, tf_object *gone);
/* Its calls that wait are from nobody from now on. */
void tf_hub_app_disowned(tf_conn *conn);
/* NULL: neither held, nor named by an event that waits. */
tf_app_held *tf_hub_app_find(const tf_rpc *rpc, tf_local local);
/* Made if there is none; the router holds it so long. NULL: no memory, or too many. */
tf_app_held *tf_hub_app_get(tf_rpc *rpc, tf_local local);
/* Freed, if nothing needs it. */
void tf_hub_app_put(tf_rpc *rpc, tf_app_held *held);
void tf_hub_app_queue_clear(tf_rpc *rpc);

#endif
