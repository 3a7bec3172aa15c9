/* Pattern subscriptions (N11): `watch` finds the channels, and each gets an ordinary subscription. */
#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/client/client_internal.h"

typedef struct tf_client_pattern {
    tf_request request;
    struct tf_client_pattern *next;
    tf_args_watch args;
    tf_from from;
    tf_time retry_at;
    bool is_listed; /* the channels that existed at the start are known */
    bool is_resumed;
    uint8_t bytes[TF_CHANNEL_NAME_MAX + TF_CURSOR_NAME_MAX];
} pattern;

tf_err tf_client_subscribe_pattern(tf_client *client, tf_time now, tf_slice text, const tf_subscribe *subscribe)
{
    tf_hub_clock(client->rpc, now);
    if (!tf_pattern_is_valid(text) || (subscribe->from.kind == TF_FROM_SEQ && subscribe->from.value == 0) ||
        (subscribe->durable.len > 0 && !tf_cursor_name_is_valid(subscribe->durable))) {
        return TF_ERR_USAGE;
    }
    size_t count = 0;
    pattern **at = &client->patterns;
    for (; *at != NULL; at = &(*at)->next) {
        count++;
    }
    if (count >= TF_CLIENT_PATTERNS_MAX) {
        return TF_ERR_LIMIT_ITEMS;
    }
    pattern *p = tf_alloc(client->rpc->mem, sizeof(*p));
    if (p == NULL) {
        return TF_ERR_NOMEM;
    }
    *p = (pattern){.request.kind = TF_REQUEST_WATCH, .from = subscribe->from};
    uint8_t *room = p->bytes;
    p->args.pattern = tf_keep(&room, text);
    p->args.durable = tf_keep(&room, subscribe->durable);
    *at = p;
    if (client->conn != NULL) {
        tf_hub_wake(client->conn);
    }
    return TF_OK;
}

static tf_err ask(tf_client *client, pattern *p)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_args_watch_write(&w, &p->args);
    tf_router_send send = {.target = tf_session_peer_root(client->conn->session),
                           .method = tf_slice_str("watch"),
                           .args = tf_slice_of(bytes, tf_wr_len(&w)),
                           .want_result = true};
    tf_err err = tf_client_request(client, &p->request, &send);
    if (err == TF_OK && p->args.place.wait) {
        tf_list_remove(&p->request.in_requests);
        tf_list_append(&client->standing, &p->request.in_requests);
    }
    return err == TF_ERR_AGAIN ? TF_OK : err;
}

tf_err tf_client_patterns_push(tf_client *client)
{
    tf_err err = TF_OK;
    for (pattern *p = client->patterns; p != NULL && err == TF_OK; p = p->next) {
        if (client->rpc->now < p->retry_at) {
            tf_client_wake_at(client, p->retry_at);
        } else if (!tf_list_has(&p->request.in_requests)) {
            err = ask(client, p);
        }
    }
    return err;
}

/* An event of the pattern itself. A refusal ends the search for channels. */
static tf_err report(pattern *p, tf_client_event_type type, tf_slice code, tf_slice message)
{
    tf_client *client = p->request.client;
    size_t size = sizeof(tf_note) + code.len + message.len;
    tf_note *note = tf_alloc(client->rpc->mem, size);
    if (note == NULL) {
        return TF_ERR_NOMEM;
    }
    *note = (tf_note){.event = {.type = type, .channel = TF_CLIENT_NO_CHANNEL, .name = p->args.pattern}, .size = size};
    uint8_t *room = (uint8_t *)(note + 1);
    note->event.code = tf_keep(&room, code);
    note->event.message = tf_keep(&room, message);
    tf_client_queue(client, note);
    p->retry_at = type == TF_CLIENT_CHANNEL_REFUSED ? TF_NEVER : 0;
    return TF_OK;
}

void tf_client_pattern_rejoin(tf_client_channel *channel)
{
    if (!channel->is_relisted || (channel->sub != TF_SUB_NONE && channel->open != TF_OPEN_REFUSED)) {
        return;
    }
    channel->is_relisted = false;
    channel->from = channel->deleted ? (tf_from){TF_FROM_FIRST, 0} : channel->from;
    channel->open = channel->open == TF_OPEN_REFUSED ? TF_OPEN_NONE : channel->open;
    channel->sub = TF_SUB_WANTED;
    tf_client_reopen(channel);
    tf_client_activate(channel);
}

static tf_err found(const pattern *p, const tf_channel_state *state)
{
    tf_client *client = p->request.client;
    size_t index = 0;
    tf_err err = tf_client_find(client, client->rpc->now, state->name, &index);
    if (err != TF_OK) {
        return err;
    }
    tf_client_channel *channel = client->channels[index];
    if (channel->is_matched) {
        channel->is_relisted = !channel->is_taken_over;
        tf_client_pattern_rejoin(channel);
        return TF_OK;
    }
    tf_subscribe subscribe = {.from = p->from, .durable = p->args.durable};
    if (p->from.kind == TF_FROM_NEW) {
        bool is_newer = p->is_listed || p->is_resumed;
        subscribe.from = is_newer ? (tf_from){TF_FROM_FIRST, 0} : (tf_from){TF_FROM_SEQ, state->head + 1};
    }
    channel->open = channel->open == TF_OPEN_REFUSED ? TF_OPEN_NONE : channel->open;
    channel->is_matched = tf_client_subscribe(client, client->rpc->now, index, &subscribe) == TF_OK;
    tf_client_activate(channel);
    return TF_OK;
}

tf_err tf_client_pattern_answered(tf_request *request, const tf_router_event *event)
{
    pattern *p = TF_CONTAINER(request, pattern, request);
    tf_result_watch page;
    tf_channel_state state;
    if (event->kind != TF_RESOLUTION_DATA || tf_result_watch_read(event->data, &page) != TF_OK) {
        return TF_ERR_PEER_SYNTAX;
    }
    p->args.place = page.place;
    p->is_resumed = p->is_resumed || page.resumed;
    tf_err err = TF_OK;
    while (err == TF_OK && (err = tf_result_watch_next(&page, p->args.pattern, &state)) == TF_OK) {
        err = found(p, &state);
    }
    if (err == TF_ERR_LIMIT_ITEMS) {
        return report(p, TF_CLIENT_CHANNEL_REFUSED, tf_refusal_code(TF_REFUSAL_OVERLOADED),
                      tf_slice_str("reached the limit of 8192 channels per connection; use a narrower pattern"));
    }
    if (err == TF_ERR_CLOSED && page.place.wait && !p->is_listed) {
        err = report(p, TF_CLIENT_SUBSCRIBED, (tf_slice){NULL, 0}, (tf_slice){NULL, 0});
        p->is_listed = err == TF_OK;
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

tf_err tf_client_pattern_refused(tf_request *request, const tf_result_refusal *refusal)
{
    pattern *p = TF_CONTAINER(request, pattern, request);
    if (refusal->retryable) {
        p->retry_at = tf_client_retry_at(request->client, refusal);
        return TF_OK;
    }
    bool is_old = tf_refusal_find(refusal->code) == TF_REFUSAL_BAD_REQUEST;
    return report(p, TF_CLIENT_CHANNEL_REFUSED, refusal->code,
                  is_old ? tf_slice_str("the peer does not support pattern subscriptions; upgrade it")
                         : refusal->message);
}

void tf_client_patterns_reset(tf_client *client)
{
    for (pattern *p = client->patterns; p != NULL; p = p->next) {
        p->args.place = (tf_watch_place){0};
    }
}

void tf_client_patterns_clear(tf_client *client)
{
    while (client->patterns != NULL) {
        pattern *p = client->patterns;
        client->patterns = p->next;
        tf_free(client->rpc->mem, p, sizeof(*p));
    }
}
