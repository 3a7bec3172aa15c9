/* Tracks how long the client has waited for a final answer, and which refusal it is retrying. */
#include "node/client/client_internal.h"

static bool is_waiting(const tf_client *client)
{
    return !tf_list_is_empty(&client->requests) || client->rpc->now < client->retried_until;
}

void tf_client_wait_reset(tf_client *client)
{
    client->wait = (tf_client_wait){.since = client->rpc->now};
    client->retried_until = 0;
}

void tf_client_wait_begin(tf_client *client)
{
    if (!is_waiting(client)) {
        tf_client_wait_reset(client);
    }
}

/* The sends behind a refused one are refused only to keep their order. */
static bool is_follower(const tf_request *request)
{
    if (request->kind != TF_REQUEST_SEND) {
        return false;
    }
    return request != &tf_item_of(tf_send_queue_next(&request->channel->sends, NULL))->request;
}

static tf_slice at_most(tf_slice text, size_t len)
{
    return tf_slice_of(text.data, text.len < len ? text.len : len);
}

void tf_client_wait_refused(const tf_request *request, const tf_result_refusal *refusal)
{
    tf_client *client = request->client;
    if (!refusal->retryable) {
        tf_client_wait_reset(client);
        return;
    }
    client->retried_until = tf_time_max(client->retried_until, tf_client_retry_at(client, refusal) + TF_SECOND);
    if (client->wait.code.len == 0 || !is_follower(request)) {
        uint8_t *at = client->wait_bytes;
        client->wait.code = tf_keep(&at, at_most(refusal->code, TF_REFUSAL_CODE_MAX));
        client->wait.message = tf_keep(&at, at_most(refusal->message, TF_REFUSAL_MESSAGE_MAX));
    }
}

bool tf_client_get_wait(const tf_client *client, tf_client_wait *out)
{
    *out = client->wait;
    return is_waiting(client);
}
