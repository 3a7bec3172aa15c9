/* A batch of sends in flight: one request, whose results are passed on to the sends (C27, C28). */
#include "node/client/client_internal.h"

typedef struct batch {
    tf_request request;
    tf_flight flight;
    tf_queued *room[];
} batch;

static size_t size_for(size_t count)
{
    return sizeof(batch) + count * sizeof(tf_queued *);
}

void tf_client_batch_free(tf_request *request)
{
    batch *b = TF_CONTAINER(request, batch, request);
    tf_free(request->channel->client->rpc->mem, b, size_for(b->flight.count));
}

tf_err tf_client_batch_request(tf_client_channel *channel, const tf_batch *sends)
{
    tf_client *client = channel->client;
    batch *b = tf_alloc(client->rpc->mem, size_for(sends->count));
    if (b == NULL) {
        return TF_ERR_NOMEM;
    }
    b->request = (tf_request){.kind = TF_REQUEST_SEND, .is_batch = true, .channel = channel};
    b->flight = tf_flight_of(&channel->sends, sends->count, b->room);
    tf_router_send send = {.target = tf_client_send_target(channel),
                           .method = tf_slice_str("sends"),
                           .args = tf_batch_args(sends),
                           .want_result = true};
    tf_err err = tf_client_request(client, &b->request, &send);
    if (err != TF_OK) {
        tf_client_batch_free(&b->request);
    }
    return err;
}

static tf_slice client_id(tf_queued *send)
{
    return tf_item_client_id(tf_item_of(send));
}

static void acked(tf_queued *const *sends, const tf_outcome *outcome)
{
    tf_client_wait_reset(tf_item_of(sends[0])->request.client);
    for (size_t i = 0; i < outcome->count; i++) {
        uint8_t id[TF_ACTIVITY_ID_MAX];
        tf_result_ack ack = tf_outcome_ack(outcome, i, id);
        tf_client_send_done(tf_item_of(sends[i]), &ack);
    }
}

static tf_err refused(tf_queued *send, const tf_result_refusal *refusal)
{
    return tf_client_refused(&tf_item_of(send)->request, refusal);
}

tf_err tf_client_batch_resolved(tf_request *request, const tf_router_event *event)
{
    static const tf_flight_handlers handlers = {client_id, acked, refused};
    tf_flight *flight = &TF_CONTAINER(request, batch, request)->flight;
    tf_err err =
        tf_flight_resolve(flight, &handlers, request->client->conn, event, &request->awaited, &request->promise);
    if (err == TF_OK && flight->open > 0) {
        tf_client_request_link(request);
    } else {
        tf_client_batch_free(request);
    }
    return err;
}
