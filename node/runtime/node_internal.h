/* The context that the modules of a node share. Each module keeps its state in a struct of its own, which only its
 * file changes; node/runtime/README.md lists them.
 *
 * All of it belongs to the node's thread. Event callbacks feed the cores and mark work. tf_node_settle does that work
 * once per turn of the loop, so that the output of one turn is written together. */
#ifndef TF_NODE_RUNTIME_NODE_INTERNAL_H
#define TF_NODE_RUNTIME_NODE_INTERNAL_H

#include "handshake/aead.h"
#include "handshake/identity.h"
#include "node/runtime/clock_watch.h"
#include "node/runtime/grants.h"
#include "node/runtime/inspect.h"
#include "node/runtime/loop.h"
#include "node/runtime/node_api.h"
#include "node/runtime/node_env.h"
#include "node/runtime/peer.h"
#include "node/sys/edge_mem.h"
#include "node/sys/mem_cache.h"
#include "paths/netwatch.h"
#include "paths/stream.h"
#include "paths/system.h"

#define TF_SHUTDOWN_REASON "the node is shutting down"
#define TF_DISCONNECT_REASON "the client has disconnected"

typedef struct tf_leg tf_leg;

struct tf_node {
    /* Set by node.c, and read by all. */
    tf_node_config config;       /* without its grants */
    char directory[TF_PATH_MAX]; /* config.store.directory points here */
    tf_limits limits;
    tf_node_env env;
    tf_node_attachment *attachment;
    tf_mem_cache *mem_cache;
    const tf_mem *mem;
    const tf_rand *rand;
    struct event_base *base;
    tf_timer wait;         /* ends a tf_node_run */
    tf_timer next_turn;    /* for the deadlines of the hub, the peers and the log */
    tf_netwatch *netwatch; /* NULL: this system has none */
    tf_stream_env server;
    tf_stream_env client;
    tf_stream_buffers buffers;
    tf_aead *aead; /* cipher contexts for the datagram keys of all connections */
    tf_dedup *dedup;
    uint64_t instance;
    tf_store store;
    uint8_t store_id[TF_STORE_ID_LEN]; /* announced in WELCOME; all zero: none */
    tf_hub *hub;
    tf_rpc *rpc; /* the hub's */
    uint64_t turns;
    bool draining;
    const char *farewell; /* the reason that its peers get when it is freed */

    /* The modules. */
    struct tf_loop *loop;
    struct tf_grants *grants;
    struct tf_storage *storage;
    struct tf_acceptor *acceptor;
    struct tf_sockets *sockets;
    struct tf_connections *connections;
    struct tf_peers *peers;
    struct tf_mesh *mesh;
    struct tf_public_address *public_address;
    struct tf_services *services;
    struct tf_locals *locals;
    struct tf_enrollment *enrollments;
    tf_clock_watch clock_watch;
    tf_traffic_rules traffic; /* node_policy.c; the hub borrows them */
    tf_list objects;          /* node_objects.c */
    tf_time call_deadline;    /* likewise: of the call that was pulled last; 0: none */

    /* Written by all. */
    tf_node_stats stats;
    bool awake; /* the next tf_node_run does not wait */
    uint8_t scratch[TF_STREAM_RECORD];
};

/* Runs the hub until it has nothing more to do, then writes the output of the connections. */
void tf_node_settle(tf_node *node);
/* Settles before a wait. True: do not wait. */
bool tf_node_prepare(tf_node *node);

/* -- local.c, local_queue.c ---------------------------------------------------------------------------------------- */

TF_MUST_CHECK tf_err tf_locals_init(tf_node *node);
bool tf_locals_have_work(const tf_node *node);
/* Serves the local channels that have work, after a run of the hub. True: run the hub again. */
bool tf_locals_run(tf_node *node);
bool tf_locals_next_event(tf_node *node, tf_node_event *out);
void tf_locals_free(tf_node *node);

/* -- node_objects.c ------------------------------------------------------------------------------------------------ */

/* Calls handlers on the way to the next event for the program. */
bool tf_node_next_object_event(tf_node *node, tf_node_event *out);
void tf_node_objects_free(tf_node *node); /* after the hub */

#endif
