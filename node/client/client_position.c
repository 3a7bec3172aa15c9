#include "node/client/client_position.h"

#include "node/client/client_internal.h"

#define ASKED_MAX 64u /* at a time, so that the queries of a large bridge leave room for other requests */

typedef struct tf_position_query {
    tf_request request;
    tf_list_node in_due;
    tf_lease *lease;
    tf_exchange *exchange;
    tf_retry retry;
    size_t room;
    uint8_t marks[];
} query;

/* -- with `open` --------------------------------------------------------------------------------------------------- */

void tf_lease_claim(const tf_lease *lease, tf_exchange *exchange)
{
    lease->channel->exchange = exchange;
}

tf_push_claim tf_client_claim(const tf_client_channel *channel)
{
    if (channel->exchange == NULL || !channel->client->conn->config.positions) {
        return (tf_push_claim){0};
    }
    channel->exchange->asked = channel->exchange->args.claim;
    const bool is_high = tf_client_traffic(channel->client, channel->index).priority == TF_PRIORITY_HIGH;
    channel->exchange->asked.urgent = is_high && channel->client->conn->config.link.ride;
    return channel->exchange->asked;
}

tf_err tf_client_claim_answered(const tf_client_channel *channel, tf_slice result)
{
    tf_result_position read;
    tf_err err = channel->exchange != NULL ? tf_result_position_read(result, &read) : TF_OK;
    if (channel->exchange != NULL && err == TF_OK) {
        channel->exchange->result = (tf_result_position){.answer = read.answer};
        channel->exchange->has_result = true;
    }
    return err;
}

/* -- queries ------------------------------------------------------------------------------------------------------- */

static void make_due(query *q)
{
    tf_client *client = q->lease->client;
    if (!tf_list_has(&q->in_due) && !tf_list_has(&q->request.in_requests) && !tf_retry_is_waiting(&q->retry)) {
        tf_list_append(&client->queries.due, &q->in_due);
        tf_client_wake(client);
    }
}

static void on_ready(tf_retry *retry)
{
    make_due(TF_CONTAINER(retry, query, retry));
}

tf_err tf_lease_query(tf_lease *lease, tf_client *client, tf_time now, tf_exchange *exchange)
{
    size_t room = exchange->args.search.limit != 0 ? TF_PUSH_MARKS_MAX * TF_PUSH_MARK_BYTES : 0;
    query *q = tf_alloc(client->rpc->mem, sizeof(*q) + room);
    if (q == NULL) {
        return TF_ERR_NOMEM;
    }
    *q = (query){.lease = lease, .exchange = exchange, .retry.resume = on_ready, .room = room};
    tf_hub_clock(client->rpc, now);
    lease->client = client;
    lease->query = q;
    tf_list_append(&client->leases, &lease->in_client);
    make_due(q);
    return TF_OK;
}

void tf_client_query_free(query *q)
{
    tf_client *client = q->lease->client;
    if (tf_list_has(&q->request.in_requests)) {
        client->queries.asked--;
        tf_client_request_forget(&q->request);
        tf_client_wake(client);
    }
    tf_list_remove(&q->in_due);
    tf_retry_end(&q->retry);
    tf_free(client->rpc->mem, q, sizeof(*q) + q->room);
}

static void deliver(query *q, const tf_result_position *result)
{
    uint8_t *room = q->marks;
    q->exchange->result = *result;
    q->exchange->result.marks = tf_keep(&room, result->marks);
    q->exchange->has_result = true;
    q->lease->inbox.retried = TF_REFUSAL_NONE;
    tf_retry_succeeded(&q->retry);
    tf_inbox_alert(&q->lease->inbox);
}

static void wait_out(query *q, const tf_result_refusal *refusal)
{
    tf_client *client = q->lease->client;
    tf_args_ready request = {q->exchange->args.channel, TF_READY_SEND, tf_refusal_find(refusal->code), 0, 0};
    tf_inbox_retrying(&q->lease->inbox, client->rpc->now, request.code, refusal->message);
    tf_retry_refused(&q->retry, &client->retries, &request);
    client->queries.pause_until = tf_client_wait_until(client, refusal);
    make_due(q);
}

static void on_resolved(tf_awaited *awaited, const tf_router_event *event)
{
    query *q = TF_CONTAINER(awaited, query, request.awaited);
    tf_client *client = q->lease->client;
    tf_result_refusal refusal;
    tf_result_position result;
    tf_client_request_unlink(&q->request);
    client->queries.asked--;
    tf_client_wake(client);
    if (event->kind == TF_RESOLUTION_REJECTION && tf_result_refusal_read(event->data, &refusal) == TF_OK) {
        wait_out(q, &refusal);
    } else if (event->kind == TF_RESOLUTION_DATA && tf_result_position_read(event->data, &result) == TF_OK &&
               result.marks.len <= q->room) {
        deliver(q, &result);
    } else {
        tf_hub_fail(client->conn, TF_ERR_PEER_SYNTAX);
    }
}

static tf_err ask(tf_client *client, query *q)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    if (!client->conn->config.positions) {
        deliver(q, &(tf_result_position){0});
        return TF_OK;
    }
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_args_position_write(&w, &q->exchange->args);
    TF_ASSERT(tf_wr_ok(&w));
    tf_router_send send = {.target = tf_session_peer_root(client->conn->session),
                           .method = tf_slice_str("position"),
                           .args = tf_slice_of(bytes, tf_wr_len(&w)),
                           .want_result = true};
    tf_err err = tf_client_request(client, &q->request, &send);
    if (err == TF_OK) {
        q->request.awaited.resolved = on_resolved;
        q->exchange->asked = q->exchange->args.claim;
        client->queries.asked++;
    }
    return err;
}

tf_err tf_client_queries_push(tf_client *client)
{
    if (client->rpc->now < client->queries.pause_until) {
        tf_client_wake_at(client, client->queries.pause_until);
        return TF_OK;
    }
    for (tf_list_node *node;
         client->queries.asked < ASKED_MAX && (node = tf_list_first(&client->queries.due)) != NULL;) {
        tf_err err = ask(client, TF_CONTAINER(node, query, in_due));
        if (err != TF_OK) {
            return err == TF_ERR_AGAIN ? TF_OK : err;
        }
        tf_list_remove(node);
    }
    return TF_OK;
}

void tf_client_queries_reset(tf_client *client)
{
    client->queries.asked = 0;
    client->queries.pause_until = 0;
    for (tf_list_node *node = client->leases.head.next; node != &client->leases.head; node = node->next) {
        const tf_lease *lease = TF_CONTAINER(node, tf_lease, in_client);
        if (lease->query != NULL) {
            make_due(lease->query);
        }
    }
}
