/* The interface of the dispatcher to the services that run on it: the hub, clients, pipes and mirrors. Edges use rpc.h. */
#ifndef TF_NODE_RPC_SERVICE_H
#define TF_NODE_RPC_SERVICE_H

#include "node/rpc/bodies.h"
#include "node/rpc/bridge_report.h"
#include "node/rpc/compact.h"
#include "node/rpc/handlers.h"
#include "node/rpc/hub_objects.h"
#include "node/rpc/peer_clock.h"
#include "node/rpc/scheduler.h"

struct tf_conn {
    tf_conn_config config;
    tf_link *link;
    tf_session *session;
    tf_session_clock session_clock;
    tf_err error;     /* of a tick */
    tf_time trim_at;  /* TF_NEVER: nothing went or came since it was trimmed */
    uint64_t traffic; /* messages, when that was set */
    /* The last sample of the link's speed */
    tf_time sampled_at;
    uint64_t sampled_acked;
    bool is_fast;
    bool sends_compact;
    bool has_encoded;    /* between tf_conn_encode and tf_conn_send_encoded */
    tf_time patience_at; /* when the session was last given the link's patience, which only its input needs */
    tf_scheduler scheduler;
    tf_pacing pacing;
    tf_parts parts;
    tf_bodies bodies;
    tf_compact compact_in;
    tf_compact compact_out;
    tf_compact bulk_compact_in;
    tf_compact bulk_compact_out;
    tf_compression *compression; /* NULL: it is off */
    /* The dispatcher's */
    tf_rpc *rpc; /* NULL: not attached */
    bool failed;
    bool has_rival;
    struct tf_pipe_group *pipes;
    tf_service *client; /* who uses the peer here, or NULL */
    void *served;       /* the server's state for this connection */
    tf_route via;       /* of the message in work */
    tf_list_node in_ready;
    tf_list_node in_dirty;
    tf_list_node in_failed;
    tf_err failure;
    char failure_text[TF_CLOSE_REASON_MAX + 1];
    tf_list calls; /* tf_app_note: that wait for the application */
    size_t call_count;
    size_t call_bytes;
    uint64_t calls_guarded; /* until its peer has processed so many messages of ours, calls are refused */
    bool has_bridges;       /* the peer has reported them */
    bool has_new_report;
    tf_reported_store reported_store; /* ours, as the peer knows it */
    unsigned reported_warnings;       /* likewise */
    tf_metered_ends metered_ends;
    tf_bridge_report bridges;
    tf_peer_clock clock; /* as the callee of those reports */
};

struct tf_rpc {
    /* Set by the owner before tf_rpc_init */
    const tf_mem *mem;
    uint64_t hash_key;
    uint32_t out_queue_items;
    size_t scratch_size;
    tf_service *server; /* serves every connection */

    tf_time now;
    tf_own_clock clock; /* set by the hub */
    tf_dating dating;   /* of the present wall clock; likewise */
    unsigned warnings;  /* of this node; each client reports them */
    char explanations[TF_WARNINGS][TF_EXPLANATION_MAX];
    tf_router *router;
    tf_pipe_service *pipes;
    tf_map objects;  /* local -> tf_object */
    tf_map requests; /* promise -> tf_awaited, of all clients */
    tf_map watches;  /* local -> tf_watch, chained */
    struct tf_hub_app *app;
    tf_list ready;
    tf_list dirty;
    tf_list failed;
    tf_list clients;  /* tf_service */
    uint8_t *scratch; /* one encoded message */
    size_t conn_count;
    uint64_t client_ids; /* generated so far. One counter, because two clients may reach the same channel */
    uint64_t streams;    /* numbered so far (compression.h) */
    uint64_t refused[TF_REFUSAL_COUNT];
};

/* The host says what time it is. */
static inline void tf_hub_clock(tf_rpc *rpc, tf_time now)
{
    TF_ASSERT(now >= rpc->now);
    rpc->now = now;
}

/* -- conn.c -- */
/* A message went or came. */
void tf_conn_used(tf_conn *conn, tf_time now);
/* How a message is handed to the link. */
typedef struct tf_sending {
    uint64_t stream; /* see compression.h */
    bool once;       /* see tf_link_send_once, also for the errors */
    bool is_bulk;
    bool is_join; /* see tf_link_send_join */
} tf_sending;
/* Sends it compact and compressed where that pays. `excerpt` describes a part, and is NULL for a session message. */
TF_MUST_CHECK tf_err tf_conn_send(tf_conn *conn, tf_slice message, const tf_excerpt *excerpt, tf_sending how);
/* The same if compression makes at most `max` bytes of it. TF_ERR_LIMIT_BYTES: it does not, and nothing was sent. */
TF_MUST_CHECK tf_err tf_conn_send_compressed(tf_conn *conn, tf_slice message, size_t max, tf_sending how);
/* The two halves of tf_conn_send. The result of the first must be sent, whole or as a join, or the session must end. */
tf_slice tf_conn_encode(tf_conn *conn, tf_slice message, const tf_excerpt *excerpt, tf_sending how,
                        uint8_t room[TF_COMPACT_ROOM]);
TF_MUST_CHECK tf_err tf_conn_send_encoded(tf_conn *conn, tf_slice message, tf_sending how);
/* How many bytes of the stream will probably fit into `size` bytes on the link. At least `size`. */
size_t tf_conn_capacity(const tf_conn *conn, uint64_t stream, size_t size);
/* The size for batches of live traffic to this peer now: 0 for none, TF_BATCH_SMALL or TF_BATCH_LARGE (C26). */
size_t tf_conn_batch_size(tf_conn *conn);
/* Some route has a round trip above that of a local network. */
bool tf_conn_is_distant(const tf_conn *conn);

/* -- rpc.c -- */
/* TF_ERR_NOMEM. Call tf_rpc_clear after a failure too. */
TF_MUST_CHECK tf_err tf_rpc_init(tf_rpc *rpc);
/* Requires that all connections are detached and all clients freed. */
void tf_rpc_clear(tf_rpc *rpc);
/* TF_ERR_NOMEM: not attached. */
TF_MUST_CHECK tf_err tf_rpc_attach(tf_rpc *rpc, tf_conn *conn, void *served);
/* Ticks the router, the clients and the server, then settles. */
void tf_rpc_tick(tf_rpc *rpc, tf_time now);
tf_time tf_rpc_deadline(const tf_rpc *rpc);
/* Visits the next connection that is ready. False: there is none. */
bool tf_rpc_visit_next(tf_rpc *rpc);
/* Handles the router's events after work outside a visit, and wakes the connections that have output. */
void tf_rpc_settle_all(tf_rpc *rpc);
/* Puts the conn on the list of those that tf_hub_run looks at. No-op for one that is not attached or failed. */
void tf_hub_wake(tf_conn *conn);
/* Ends the conn: its link is closed, what it had here is undone, TF_HUB_CONN_FAILED comes. */
void tf_hub_fail(tf_conn *conn, tf_err err);

/* -- hub_turn.c -- */
/* One message, and all that follows from it. Not TF_OK: the conn must fail. */
TF_MUST_CHECK tf_err tf_hub_turn(tf_rpc *rpc, tf_conn *conn, tf_slice message);
/* Deals with all that the router has to tell. */
void tf_hub_settle(tf_rpc *rpc);
/* The local is held, and *watch hears of its revocation, until unwatch. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_hub_watch(tf_rpc *rpc, tf_watch *watch, tf_watch_handler *revoked, tf_local local);
void tf_hub_unwatch(tf_rpc *rpc, tf_watch *watch);
/* The object of that local id; NULL when there is none. */
tf_object *tf_hub_object(const tf_rpc *rpc, tf_local local);
/* Answers. promise TF_LOCAL_NONE: nothing is said. LIMIT_*: nothing was said, say something else. */
TF_MUST_CHECK tf_err tf_hub_answer(tf_conn *conn, tf_local promise, tf_slice data, const tf_mention *refs,
                                   size_t count);
TF_MUST_CHECK tf_err tf_hub_refuse(tf_conn *conn, tf_local promise, tf_slice client_id, tf_refusal refusal);
/* retry_after_ms 0: the default of that refusal. */
tf_result_refusal tf_rpc_describe_refusal(tf_slice client_id, tf_refusal refusal, uint64_t retry_after_ms);
/* Also counts it. */
tf_result_refusal tf_rpc_refusal(tf_rpc *rpc, tf_slice client_id, tf_refusal refusal, uint64_t retry_after_ms);
TF_MUST_CHECK tf_err tf_rpc_send_refusal(tf_rpc *rpc, tf_local promise, const tf_result_refusal *refusal);
/* If the send with this result is still deferred, it would ack a refusal and pass the peer's order guard (S7). It is
 * refused here instead, as the guard would. */
void tf_rpc_recall_send(tf_rpc *rpc, tf_local promise, const tf_result_refusal *cause);
/* Nobody is left who would answer: rejected with that. TF_LOCAL_NONE, and what nobody waits for: no-op. */
void tf_hub_abandon(tf_rpc *rpc, tf_local promise, tf_code code);

#endif
