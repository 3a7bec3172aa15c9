/* A batch of sends in flight: one request, whose results are passed on to the sends (C27, C28). */
#include "node/client/client_internal.h"

typedef struct flight {
    tf_request request;
    size_t count;
    size_t open;
    tf_item *items[]; /* NULL: answered */
} flight;

static size_t size_for(size_t count)
{
    return sizeof(flight) + count * sizeof(tf_item *);
}

void tf_client_batch_free(tf_request *request)
{
    flight *batch = TF_CONTAINER(request, flight, request);
    tf_free(request->channel->client->rpc->mem, batch, size_for(batch->count));
}

tf_err tf_client_batch_request(tf_client_channel *channel, const tf_batch *sends)
{
    tf_client *client = channel->client;
    flight *batch = tf_alloc(client->rpc->mem, size_for(sends->count));
    if (batch == NULL) {
        return TF_ERR_NOMEM;
    }
    batch->request = (tf_request){.kind = TF_REQUEST_SEND, .is_batch = true, .channel = channel};
    batch->count = batch->open = sends->count;
    tf_list_node *node = channel->cursor;
    for (size_t i = 0; i < batch->count; i++, node = node->next) {
        batch->items[i] = TF_CONTAINER(node, tf_item, in_channel);
        batch->items[i]->request.client = client;
    }
    tf_router_send send = {
        .target = channel->remote, .method = tf_slice_str("sends"), .args = tf_batch_args(sends), .want_result = true};
    tf_err err = tf_client_request(client, &batch->request, &send);
    if (err != TF_OK) {
        tf_client_batch_free(&batch->request);
    }
    return err;
}

static tf_item *take(flight *batch, size_t index)
{
    tf_item *item = batch->items[index];
    batch->items[index] = NULL;
    batch->open--;
    return item;
}

static tf_err rejected(flight *batch, tf_slice data)
{
    tf_result_refusal refusal;
    tf_err err = tf_result_refusal_read(data, &refusal);
    for (size_t i = 0; i < batch->count && err == TF_OK; i++) {
        if (batch->items[i] != NULL) {
            err = tf_client_refused(&take(batch, i)->request, &refusal);
        }
    }
    return err;
}

/* It answers only open sends, and names a promise exactly if others remain. */
static bool is_expected(const flight *batch, const tf_outcome *outcome, const tf_router_event *event)
{
    for (size_t i = 0; i < outcome->count; i++) {
        size_t index = outcome->index + i;
        const tf_item *item = index < batch->count ? batch->items[index] : NULL;
        if (item == NULL ||
            (i == 0 && !outcome->is_refusal && !tf_slice_eq(outcome->ack.client_id, tf_item_client_id(item)))) {
            return false;
        }
    }
    if (outcome->count == batch->open) {
        return event->ref_count == 0;
    }
    return event->ref_count == 1 && event->refs[0].kind == TF_REF_PROMISE;
}

static tf_err answered(flight *batch, const tf_router_event *event)
{
    tf_outcome outcome;
    if (event->kind != TF_RESOLUTION_DATA || tf_outcome_read(event->data, &outcome) != TF_OK ||
        !is_expected(batch, &outcome, event)) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (outcome.is_refusal) {
        return tf_client_refused(&take(batch, outcome.index)->request, &outcome.refusal);
    }
    tf_client_wait_reset(batch->request.client);
    for (size_t i = 0; i < outcome.count; i++) {
        uint8_t id[TF_ACTIVITY_ID_MAX];
        tf_result_ack ack = tf_outcome_ack(&outcome, i, id);
        tf_client_send_done(take(batch, outcome.index + i), &ack);
    }
    return TF_OK;
}

/* The promise must be the peer's and of no other use here, or the batch would take somebody else's result. */
static tf_err await_rest(tf_request *request, tf_local promise)
{
    tf_client *client = request->client;
    tf_rpc *rpc = client->rpc;
    const tf_record *record = tf_refs_find(tf_router_refs(rpc->router), promise);
    if (record == NULL || record->owner != client->conn->session || record->holds > 0) {
        return TF_ERR_PEER_STATE;
    }
    tf_err err = tf_map_put(&rpc->requests, promise, (uintptr_t)request);
    if (err == TF_OK) {
        request->promise = promise;
        tf_list_append(&client->requests, &request->in_requests);
        tf_router_hold(rpc->router, promise);
    }
    return err;
}

tf_err tf_client_batch_resolved(tf_request *request, const tf_router_event *event)
{
    flight *batch = TF_CONTAINER(request, flight, request);
    tf_err err = event->kind == TF_RESOLUTION_REJECTION ? rejected(batch, event->data) : answered(batch, event);
    if (err == TF_OK && batch->open > 0) {
        err = await_rest(request, event->refs[0].local);
    }
    if (err != TF_OK || batch->open == 0) {
        tf_client_batch_free(request);
    }
    return err;
}
