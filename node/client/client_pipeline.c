/* Sends the first messages of a channel to the promise of `open`, which saves a round trip (PROTOCOL.md C3). */
#include "node/client/client_internal.h"

#define PIPELINED_MAX ((size_t)24 * 1024) /* covers a link's first window; a refused `open` wastes no more */
#define SEND_COST 32u                     /* bounds the number of calls that the peer has to hold */

static_assert(PIPELINED_MAX / SEND_COST < TF_HELD_ITEMS_MAX, "the peer has room for them");

/* A call whose body goes ahead as bulk would wait for a round trip, and then find its promise resolved to data. */
void tf_client_pipeline_begin(tf_client_channel *channel)
{
    tf_source_sleep(&channel->source);
    channel->source.avoids_bulk = true;
    channel->pipelined = 0;
}

bool tf_client_pipeline_bounced(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    if (channel->open != TF_OPEN_REQUESTED || !tf_slice_eq(refusal->code, tf_slice_str("cannot_send_to_data"))) {
        return false;
    }
    channel->awaits_open = true;
    return true;
}

tf_local tf_client_send_target(const tf_client_channel *channel)
{
    return channel->open == TF_OPEN_REQUESTED ? channel->open_request.promise : channel->remote;
}

/* A bridge repeats a message at any age. Other senders must know that the peer still has its key (S2). */
static bool may_repeat(const tf_client_channel *channel, const tf_queued *send)
{
    tf_time age = tf_time_add(channel->client->rpc->now - send->sent_since, send->sent_before);
    return channel->is_leased || age < channel->resend_span;
}

bool tf_client_pipeline_allows(const tf_client_channel *channel, const tf_queued *send)
{
    const tf_client *client = channel->client;
    if (channel->open != TF_OPEN_REQUESTED) {
        return channel->open == TF_OPEN_DONE;
    }
    return send != NULL && client->conn->config.pipelines && !channel->awaits_open &&
           client->pipelined + send->size <= PIPELINED_MAX && (!send->was_sent || may_repeat(channel, send));
}

void tf_client_pipeline_sent(tf_item *item)
{
    item->is_resend = item->queued.was_sent;
    if (item->request.channel->open == TF_OPEN_REQUESTED) {
        item->request.channel->pipelined += item->queued.size + SEND_COST;
        item->request.client->pipelined += item->queued.size + SEND_COST;
    }
}

/* The peer rejects all sends in flight, so they wait again as if they had not been sent. */
static void recall(tf_client_channel *channel)
{
    const tf_list *requests = &channel->client->requests;
    for (tf_list_node *node = requests->head.next; node != &requests->head;) {
        tf_request *request = TF_CONTAINER(node, tf_request, in_requests);
        node = node->next;
        if (request->channel == channel && request->kind == TF_REQUEST_SEND) {
            tf_client_request_forget(request);
        }
    }
    const tf_send_queue *queue = &channel->sends;
    for (tf_queued *send = NULL; (send = tf_send_queue_next(queue, send)) != tf_send_queue_waiting(queue);) {
        send->was_sent = tf_item_of(send)->is_resend;
    }
    tf_client_sends_reset(channel);
}

void tf_client_pipeline_end(tf_client_channel *channel, const tf_result_open *result)
{
    channel->source.avoids_bulk = false;
    channel->awaits_open = result == NULL || result->is_mirror;
    if (result != NULL) {
        bool has_limit = result->dedup_age_ms != 0 && result->dedup_age_ms < TF_NEVER / TF_MS;
        tf_time age = has_limit ? result->dedup_age_ms * TF_MS : TF_NEVER;
        channel->resend_span = age - tf_time_min(age, channel->sends.transit);
    }
    if (channel->awaits_open) {
        tf_source_sleep(&channel->source);
    } else { /* a program with many channels opens one for almost every message */
        channel->client->pipelined -= channel->pipelined;
        channel->pipelined = 0;
    }
    if (channel->awaits_open && channel->sends.in_flight > 0) {
        recall(channel);
    }
}
