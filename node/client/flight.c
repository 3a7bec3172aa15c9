#include "node/client/flight.h"

#include "node/base/send_room.h"
#include "node/rpc/service.h"
#include "proto/mp.h"

bool tf_flight_may_batch(const tf_conn *conn, size_t window)
{
    const tf_session_config *config = &conn->config.session;
    return window <= config->local.max_promises / 2 && window <= config->remote.max_results;
}

/* The answer to a batch costs about 300 bytes on two routes. A backlog on a slow link therefore goes in batches that are
 * larger than a piece, in parts. They start again if their contents change, so they need a wide window and no expiry. */
size_t tf_flight_begin_batch(tf_batch *batch, const tf_source *source, const tf_queued *first, size_t window_left)
{
    tf_slice offered = tf_source_offered(source);
    size_t size = tf_source_batch_size(source);
    if (offered.len > 0) {
        tf_reader r;
        tf_rd_init(&r, offered);
        tf_batch_init(batch, sizeof(batch->bytes));
        return tf_mp_rd_array(&r, TF_BATCH_ITEMS); /* 0 for the map of a single send */
    }
    bool is_long =
        window_left >= 2 * (size_t)TF_BATCH_ITEMS && first->drop_at == 0 && tf_source_may_batch_in_parts(source, size);
    tf_batch_init(batch, is_long ? sizeof(batch->bytes) : size);
    return TF_BATCH_ITEMS;
}

uint64_t tf_flight_allowance(const tf_send_queue *queue, size_t window, size_t in_flight)
{
    const tf_queued *next = tf_send_queue_waiting(queue);
    size_t usable = window - window / TF_SEND_RESERVE_PART;
    return next == NULL || in_flight >= usable ? 0 : (uint64_t)(usable - in_flight) * next->size;
}

tf_flight tf_flight_of(const tf_send_queue *queue, size_t count, tf_queued **room)
{
    for (size_t i = 0; i < count; i++) {
        room[i] = i == 0 ? tf_send_queue_waiting(queue) : tf_send_queue_next(queue, room[i - 1]);
    }
    return (tf_flight){.count = count, .open = count, .sends = room};
}

static tf_queued *take(tf_flight *flight, size_t index)
{
    tf_queued *send = flight->sends[index];
    flight->sends[index] = NULL;
    flight->open--;
    return send;
}

static tf_err rejected(tf_flight *flight, const tf_flight_handlers *handlers, tf_slice data)
{
    tf_result_refusal refusal;
    tf_err err = tf_result_refusal_read(data, &refusal);
    for (size_t i = 0; i < flight->count && err == TF_OK; i++) {
        if (flight->sends[i] != NULL) {
            err = handlers->refused(take(flight, i), &refusal);
        }
    }
    return err;
}

/* It answers only open sends, and names a promise exactly if others remain. */
static bool is_expected(const tf_flight *flight, const tf_outcome *outcome, const tf_router_event *result)
{
    for (size_t index = outcome->index; index < outcome->index + outcome->count; index++) {
        if (index >= flight->count || flight->sends[index] == NULL) {
            return false;
        }
    }
    if (outcome->count == flight->open) {
        return result->ref_count == 0;
    }
    return result->ref_count == 1 && result->refs[0].kind == TF_REF_PROMISE;
}

static tf_err answered(tf_flight *flight, const tf_flight_handlers *handlers, const tf_router_event *result)
{
    tf_queued *sends[TF_BATCH_ITEMS];
    tf_outcome outcome = {.count = 1};
    if (result->kind != TF_RESOLUTION_DATA) {
        return TF_ERR_PEER_SYNTAX;
    }
    tf_err err =
        flight->count == 1 ? tf_result_ack_read(result->data, &outcome.ack) : tf_outcome_read(result->data, &outcome);
    if (err != TF_OK || !is_expected(flight, &outcome, result)) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (outcome.is_refusal) {
        return handlers->refused(take(flight, outcome.index), &outcome.refusal);
    }
    if (!tf_slice_eq(outcome.ack.client_id, handlers->client_id(flight->sends[outcome.index]))) {
        return TF_ERR_PEER_SYNTAX;
    }
    for (size_t i = 0; i < outcome.count; i++) {
        sends[i] = take(flight, outcome.index + i);
    }
    handlers->acked(sends, &outcome);
    return TF_OK;
}

tf_err tf_flight_resolve(tf_flight *flight, const tf_flight_handlers *handlers, tf_conn *conn,
                         const tf_router_event *result, tf_awaited *awaited, tf_local *rest)
{
    tf_rpc *rpc = conn->rpc;
    tf_err err = result->kind == TF_RESOLUTION_REJECTION ? rejected(flight, handlers, result->data)
                                                         : answered(flight, handlers, result);
    if (err != TF_OK || flight->open == 0) {
        return err;
    }
    /* The promise must be the peer's and of no other use here, or the flight would take somebody else's result. */
    tf_local promise = result->refs[0].local;
    const tf_record *record = tf_refs_find(tf_router_refs(rpc->router), promise);
    if (record == NULL || record->owner != conn->session || record->holds > 0) {
        return TF_ERR_PEER_STATE;
    }
    err = tf_map_put(&rpc->requests, promise, (uintptr_t)awaited);
    if (err == TF_OK) {
        *rest = promise;
        tf_router_hold(rpc->router, promise);
    }
    return err;
}
