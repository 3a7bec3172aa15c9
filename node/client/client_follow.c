/* Subscriptions that own their channels: one private channel, or those that a pattern finds. */
#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/client/client_internal.h"

static tf_client_channel *channel_at(tf_list_node *node)
{
    return TF_CONTAINER(node, tf_client_channel, in_owner);
}

tf_err tf_client_follow_new(tf_client *client, tf_slice text, const tf_subscribe *subscribe, bool is_pattern,
                            tf_sub **out)
{
    if (!tf_pattern_is_valid(text) || !tf_client_subscribe_is_valid(subscribe)) {
        return TF_ERR_USAGE;
    }
    if (is_pattern && tf_client_pattern_count(client) >= TF_CLIENT_PATTERNS_MAX) {
        return TF_ERR_LIMIT_ITEMS;
    }
    tf_sub *sub = tf_alloc(client->rpc->mem, sizeof(*sub));
    if (sub == NULL) {
        return TF_ERR_NOMEM;
    }
    *sub = (tf_sub){.client = client,
                    .subscribe = *subscribe,
                    .is_pattern = is_pattern,
                    .request.kind = TF_REQUEST_WATCH,
                    .clock_request.kind = TF_REQUEST_CLOCK,
                    .serial = client->serial};
    uint8_t *room = sub->bytes;
    sub->args.pattern = tf_keep(&room, text);
    sub->args.durable = sub->subscribe.durable = tf_keep(&room, subscribe->durable);
    tf_list_init(&sub->channels);
    tf_list_init(&sub->parked);
    tf_list_append(is_pattern ? &client->patterns : &client->follows, &sub->in_client);
    tf_client_wake(client);
    *out = sub;
    return TF_OK;
}

static void free_sub(tf_sub *sub)
{
    tf_client *client = sub->client;
    for (tf_list_node *node; (node = tf_list_first(&sub->channels)) != NULL;) {
        tf_client_disown(channel_at(node));
    }
    tf_client_events_discard(sub);
    tf_client_request_forget(&sub->request); /* a `watch` may never be answered */
    tf_client_request_forget(&sub->clock_request);
    tf_list_remove(&sub->in_client);
    tf_free(client->rpc->mem, sub, sizeof(*sub));
    tf_client_wake(client);
}

void tf_client_follow_end(tf_sub *sub, tf_time now)
{
    tf_client *client = sub->client;
    tf_hub_clock(client->rpc, now);
    free_sub(sub);
    tf_client_sweep(client);
}

void tf_client_follows_clear(tf_client *client)
{
    for (tf_list_node *node; (node = tf_list_first(&client->patterns)) != NULL;) {
        free_sub(TF_CONTAINER(node, tf_sub, in_client));
    }
    for (tf_list_node *node; (node = tf_list_first(&client->follows)) != NULL;) {
        free_sub(TF_CONTAINER(node, tf_sub, in_client));
    }
}

tf_err tf_client_follow(tf_client *client, tf_time now, tf_slice text, const tf_subscribe *subscribe, bool creates,
                        tf_sub **out)
{
    tf_sub *sub = NULL;
    tf_client_channel *channel = NULL;
    tf_hub_clock(client->rpc, now);
    tf_err err = tf_client_follow_new(client, text, subscribe, !tf_channel_name_is_valid(text), &sub);
    if (err != TF_OK) {
        return err;
    }
    err = sub->is_pattern ? TF_OK : tf_client_adopt(sub, text, subscribe, &channel);
    if (err != TF_OK) {
        tf_client_follow_end(sub, now);
        return err;
    }
    if (channel != NULL) {
        channel->creates = creates;
    }
    *out = sub;
    return TF_OK;
}

void tf_client_follow_await(tf_sub *sub)
{
    sub->awaits = true;
}

/* All messages of a channel that appears later are newer than the subscription. */
bool tf_client_follow_missing(tf_client_channel *channel)
{
    tf_sub *sub = channel->owner;
    tf_client *client = channel->client;
    if (sub == NULL || !sub->awaits || sub->is_pattern || channel->next != 0 ||
        tf_client_pattern_count(client) >= TF_CLIENT_PATTERNS_MAX) {
        return false;
    }
    tf_client_disown(channel);
    if (sub->subscribe.from.kind == TF_FROM_NEW) {
        sub->subscribe.from = (tf_from){TF_FROM_FIRST, 0};
        sub->subscribe.is_last = false;
    }
    sub->is_pattern = true;
    tf_list_remove(&sub->in_client);
    tf_list_append(&client->patterns, &sub->in_client);
    tf_client_wake(client);
    return true;
}

void tf_client_follow_set_cookie(tf_sub *sub, uint64_t cookie)
{
    sub->cookie = cookie;
}

void tf_client_follow_set_window(tf_sub *sub, uint64_t window)
{
    sub->window = window;
    for (tf_list_node *node = sub->channels.head.next; node != &sub->channels.head; node = node->next) {
        if (tf_client_sub_wants_more(channel_at(node))) {
            tf_client_activate(channel_at(node));
        }
    }
}

void tf_client_follow_set_alert(tf_sub *sub, bool *alert)
{
    sub->alert = alert;
}

void tf_client_follow_pause(tf_sub *sub, bool paused)
{
    sub->is_paused = paused;
    if (paused) {
        tf_list_remove(&sub->in_resumed);
    } else if (!tf_list_is_empty(&sub->parked) && !tf_list_has(&sub->in_resumed)) {
        tf_list_append(&sub->client->resumed, &sub->in_resumed);
        if (sub->alert != NULL) {
            *sub->alert = true;
        }
    }
}

void tf_client_follow_expedite_takeover(tf_sub *sub)
{
    sub->expedites_takeover = true;
}

void tf_client_follow_stop(tf_sub *sub)
{
    sub->expedites_takeover = false;
    tf_client_follow_pause(sub, true);
    tf_client_request_forget(&sub->request);
    sub->retry_at = TF_NEVER;
}

bool tf_client_follow_has_parked(const tf_sub *sub)
{
    return !tf_list_is_empty(&sub->parked);
}

tf_client_channel *tf_client_follow_channel(const tf_sub *sub, tf_slice name)
{
    tf_client_channel *channel = tf_client_first_named(sub->client, name);
    while (channel != NULL && channel->owner != sub) {
        channel = tf_client_next_alike(channel);
    }
    return channel;
}

static tf_err find_durable(const tf_sub *sub, tf_slice name, tf_client_channel **out)
{
    if (sub->subscribe.durable.len == 0 || !tf_pattern_matches(sub->args.pattern, name)) {
        return TF_ERR_USAGE;
    }
    *out = tf_client_follow_channel(sub, name);
    return *out == NULL || (*out)->sub == TF_SUB_NONE ? TF_ERR_CLOSED : TF_OK;
}

/* A pattern's channel continues where it was if its right returns. A message that is finished meanwhile must not hold
 * back the position then. */
static bool is_suspended(const tf_client_channel *channel)
{
    return channel != NULL && channel->sub == TF_SUB_NONE && !channel->deleted;
}

tf_err tf_client_follow_confirm(tf_sub *sub, tf_time now, tf_slice name, uint64_t seq)
{
    tf_client_channel *channel = NULL;
    tf_err err = find_durable(sub, name, &channel);
    if (is_suspended(channel) && seq < channel->handed) {
        tf_unfinished_finish_through(&channel->unfinished, seq);
    }
    return err != TF_OK ? err : tf_client_confirm(sub->client, now, channel->index, seq);
}

tf_err tf_client_follow_done(tf_sub *sub, tf_time now, tf_slice name, uint64_t seq)
{
    tf_client_channel *channel = NULL;
    tf_err err = find_durable(sub, name, &channel);
    if (is_suspended(channel)) {
        err = tf_unfinished_finish(&channel->unfinished, sub->client->rpc->mem, seq);
        return err != TF_OK ? err : TF_ERR_CLOSED;
    }
    return err != TF_OK ? err : tf_client_cursor_done(channel, now, seq);
}

uint64_t tf_client_follow_overdue(tf_sub *sub, tf_slice name, bool is_closing)
{
    tf_client_channel *channel = tf_client_follow_channel(sub, name);
    if (channel == NULL || channel->sub == TF_SUB_NONE) {
        return 0;
    }
    return tf_unfinished_overdue(&channel->unfinished, sub->client->rpc->now, is_closing);
}

bool tf_client_follow_is_confirming(const tf_sub *sub)
{
    return sub->confirming > 0;
}
