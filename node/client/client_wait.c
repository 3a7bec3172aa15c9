/* Tracks how long the client has waited for a final answer, and which refusal it is retrying. */
#include "node/client/client_internal.h"

#define RETRY_LEAST (50 * TF_MS) /* before anything but a send is asked for again, whatever the peer says */

static bool is_waiting(const tf_client *client)
{
    return !tf_list_is_empty(&client->requests) || client->rpc->now < client->retried_until ||
           tf_retries_cause(&client->retries, TF_REFUSAL_NONE) != TF_REFUSAL_NONE;
}

/* A retry that waits gets no further refusals, so its cause has to outlast the answers to other requests. */
void tf_client_wait_reset(tf_client *client)
{
    tf_refusal shown = client->wait.code.len > 0 ? tf_refusal_find(client->wait.code) : TF_REFUSAL_NONE;
    tf_refusal cause = tf_retries_cause(&client->retries, shown);
    if (cause == TF_REFUSAL_NONE) {
        client->wait = (tf_client_wait){0};
    } else if (cause != shown) {
        client->wait = (tf_client_wait){.code = tf_refusal_code(cause), .message = tf_refusal_message(cause)};
    }
    client->wait.since = client->rpc->now;
    client->retried_until = 0;
}

void tf_client_wait_resumed(tf_client_channel *channel, const tf_retry *retry)
{
    tf_client *client = channel->client;
    client->retried_until = tf_time_max(client->retried_until, retry->tried_at + TF_SECOND);
    tf_client_activate(channel);
}

tf_time tf_client_wait_until(const tf_client *client, const tf_result_refusal *refusal)
{
    uint64_t after_ms = refusal->retry_after_ms < 60000u ? refusal->retry_after_ms : 60000u;
    return tf_time_add(client->rpc->now, tf_time_max(after_ms * TF_MS, RETRY_LEAST));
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
    if (request->kind == TF_REQUEST_OPEN) {
        const tf_send_queue *sends = &request->channel->sends;
        tf_send_queue_hold(sends, tf_send_queue_next(sends, NULL), client->rpc->now, tf_refusal_find(refusal->code));
        tf_client_wake_at(client, tf_send_queue_deadline(sends));
    }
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
