/* Events of the router: which object, which method; answers and refusals. */
#include "node/rpc/app_internal.h"
#include "node/rpc/service.h"

#define REFUSAL_BYTES 1024u

tf_object *tf_hub_object(const tf_rpc *rpc, tf_local local)
{
    uint64_t value = 0;
    return tf_map_get(&rpc->objects, local, &value) ? (tf_object *)(uintptr_t)value : NULL;
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

tf_err tf_hub_answer(tf_conn *conn, tf_local promise, tf_slice data, const tf_mention *refs, size_t count)
{
    if (promise == TF_LOCAL_NONE) {
        return TF_OK;
    }
    tf_answer answer = {
        .promise = promise, .kind = TF_RESOLUTION_DATA, .data = data, .refs = refs, .ref_count = count};
    return tf_router_resolve(conn->rpc->router, conn->rpc->now, &answer, 1);
}

static tf_err reject(tf_rpc *rpc, tf_local promise, tf_slice data)
{
    tf_answer answer = {.promise = promise, .kind = TF_RESOLUTION_REJECTION, .data = data};
    return tf_router_resolve(rpc->router, rpc->now, &answer, 1);
}

tf_err tf_hub_refuse(tf_conn *conn, tf_local promise, tf_slice client_id, tf_refusal refusal)
{
    tf_result_refusal result = tf_rpc_refusal(conn->rpc, client_id, refusal, 0);
    return tf_rpc_send_refusal(conn->rpc, promise, &result);
}

tf_result_refusal tf_rpc_refusal(tf_rpc *rpc, tf_slice client_id, tf_refusal refusal, uint64_t retry_after_ms)
{
    rpc->refused[refusal]++;
    return tf_rpc_describe_refusal(client_id, refusal, retry_after_ms);
}

tf_result_refusal tf_rpc_describe_refusal(tf_slice client_id, tf_refusal refusal, uint64_t retry_after_ms)
{
    uint64_t after = retry_after_ms != 0 ? retry_after_ms : tf_refusal_retry_after_ms(refusal);
    return (tf_result_refusal){.client_id = client_id,
                               .code = tf_refusal_code(refusal),
                               .message = tf_refusal_message(refusal),
                               .retryable = tf_refusal_is_retryable(refusal),
                               .retry_after_ms = after};
}

tf_err tf_rpc_send_refusal(tf_rpc *rpc, tf_local promise, const tf_result_refusal *refusal)
{
    uint8_t bytes[REFUSAL_BYTES];
    tf_writer w;
    if (promise == TF_LOCAL_NONE) {
        return TF_OK;
    }
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_result_refusal_write(&w, refusal);
    TF_ASSERT(tf_wr_ok(&w));
    return reject(rpc, promise, tf_slice_of(bytes, tf_wr_len(&w)));
}

void tf_rpc_recall_send(tf_rpc *rpc, tf_local promise, const tf_result_refusal *cause)
{
    uint8_t bytes[REFUSAL_BYTES];
    tf_writer w;
    tf_refusal code = tf_refusal_find(cause->code);
    tf_result_refusal refusal = tf_rpc_describe_refusal(
        (tf_slice){NULL, 0}, tf_refusal_is_retryable(code) ? code : TF_REFUSAL_UNAVAILABLE, cause->retry_after_ms);
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_result_refusal_write(&w, &refusal);
    (void)tf_router_recall(rpc->router, promise, tf_slice_of(bytes, tf_wr_len(&w)));
}

void tf_hub_abandon(tf_rpc *rpc, tf_local promise, tf_code code)
{
    if (promise != TF_LOCAL_NONE && tf_router_is_known(rpc->router, promise)) {
        (void)reject(rpc, promise, tf_code_rejection(code)); /* no memory: it stays without an answer */
    }
}

/* -- who hears of revocations -------------------------------------------------------------------------------------- */

tf_err tf_hub_watch(tf_rpc *rpc, tf_watch *watch, tf_watch_handler *revoked, tf_local local)
{
    *watch = (tf_watch){.local = local, .revoked = revoked};
    tf_err err = tf_chain_add(&rpc->watches, local, &watch->same_local);
    if (err == TF_OK) {
        tf_router_hold(rpc->router, local);
    }
    return err;
}

void tf_hub_unwatch(tf_rpc *rpc, tf_watch *watch)
{
    tf_chain_remove(&rpc->watches, watch->local, &watch->same_local);
    tf_router_release(rpc->router, rpc->now, watch->local);
}

static void on_revoked(tf_rpc *rpc, const tf_router_event *event)
{
    for (tf_chain *first; (first = tf_chain_first(&rpc->watches, event->local)) != NULL;) {
        tf_watch *watch = TF_CONTAINER(first, tf_watch, same_local);
        watch->revoked(rpc, watch);
    }
    tf_hub_app_revoked(rpc, event);
}

/* -- events -------------------------------------------------------------------------------------------------------- */

static tf_err on_deliver(tf_rpc *rpc, tf_conn *conn, const tf_router_event *event)
{
    if (conn != NULL && event->local == conn->config.session.root && rpc->pipes != NULL &&
        tf_slice_eq(event->method, tf_slice_str("pipe"))) {
        return rpc->pipes->requested(&(tf_call){.rpc = rpc, .conn = conn, .event = event});
    }
    if (conn != NULL && conn->pipes != NULL && conn->config.parts_limit == 0 &&
        tf_slice_eq(event->method, tf_slice_str("data"))) {
        tf_router_ack_soon(rpc->router); /* paces a sender without `parts`, even if its pipe is gone (N2) */
    }
    tf_object *object = tf_hub_object(rpc, event->local);
    if (object != NULL && (conn != NULL || object->kind->without_conn)) {
        return object->kind->deliver(&(tf_call){.rpc = rpc, .conn = conn, .event = event}, object);
    }
    if (conn == NULL || event->result == TF_LOCAL_NONE) { /* data that crosses an abort is no bad request */
        tf_hub_abandon(rpc, event->result, TF_CODE_DISCONNECTED);
        return TF_OK;
    }
    return tf_hub_refuse(conn, event->result, (tf_slice){NULL, 0}, TF_REFUSAL_BAD_REQUEST);
}

static void on_dropped(tf_rpc *rpc, tf_conn *conn, tf_local local)
{
    tf_object *object = tf_hub_object(rpc, local);
    if (object != NULL && conn != NULL && object->kind->dropped != NULL) {
        object->kind->dropped(conn, object);
    }
}

static void on_gone(tf_rpc *rpc, tf_local local)
{
    tf_object *object = tf_hub_object(rpc, local);
    if (object == NULL) {
        return; /* a promise: its answer is for nobody */
    }
    if (object->kind->gone != NULL) {
        object->kind->gone(rpc, object);
    }
}

static void on_resolved(tf_rpc *rpc, const tf_router_event *event)
{
    uint64_t value = 0;
    if (!tf_map_get(&rpc->requests, event->local, &value)) {
        tf_hub_app_settled(rpc, event);
        return;
    }
    tf_awaited *awaited = (tf_awaited *)(uintptr_t)value;
    awaited->resolved(awaited, event);
}

/* Over which connection an event came; NULL: over none, or one that is gone. */
static tf_conn *conn_of(const tf_router_event *event)
{
    return event->session == NULL ? NULL : tf_router_owner(event->session);
}

static void on_event(tf_rpc *rpc, const tf_router_event *event)
{
    tf_conn *conn = NULL;
    tf_err err = TF_OK;
    switch (event->type) {
    case TF_ROUTER_DELIVER:
        conn = conn_of(event);
        err = on_deliver(rpc, conn, event);
        if (err != TF_OK && conn != NULL) {
            tf_hub_fail(conn, err);
        }
        return;
    case TF_ROUTER_RESOLVED:
        on_resolved(rpc, event);
        return;
    case TF_ROUTER_REVOKED:
        on_revoked(rpc, event);
        return;
    case TF_ROUTER_DROPPED:
        on_dropped(rpc, conn_of(event), event->local);
        return;
    case TF_ROUTER_GONE:
        on_gone(rpc, event->local);
        return;
    }
    TF_UNREACHABLE();
}

static void end_failed(tf_rpc *rpc)
{
    tf_session *failed = NULL;
    tf_err err = TF_OK;
    while (tf_router_next_failed(rpc->router, &failed, &err)) {
        tf_hub_fail(tf_router_owner(failed), err);
    }
}

void tf_hub_settle(tf_rpc *rpc)
{
    tf_router_event event;
    do {
        while (tf_router_next_event(rpc->router, &event)) {
            end_failed(rpc); /* a client asks again in its next session: an answer that only tells of the end is none */
            on_event(rpc, &event);
        }
        end_failed(rpc);
    } while (tf_router_has_events(rpc->router));
}

tf_err tf_hub_turn(tf_rpc *rpc, tf_conn *conn, tf_slice message)
{
    if (conn->patience_at != rpc->now) {
        conn->patience_at = rpc->now;
        tf_session_set_patience(conn->session, tf_link_patience(conn->link));
    }
    tf_err err = tf_router_recv(rpc->router, conn->session, rpc->now, message);
    if (err == TF_OK) {
        tf_conn_used(conn, rpc->now);
        tf_hub_settle(rpc);
    }
    return err;
}
