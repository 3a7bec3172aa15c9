/* The table of channels: opening, counting and releasing them. */
#include <xxhash.h>

#include "node/base/name.h"
#include "node/client/client_internal.h"

/* -- lookups ------------------------------------------------------------------------------------------------------- */

static uint64_t hash_of(const tf_client *client, tf_slice name)
{
    return XXH3_64bits_withSeed(name.data, name.len, client->rpc->hash_key);
}

static tf_client_channel *named_from(tf_chain *at, tf_slice name)
{
    while (at != NULL && !tf_slice_eq(tf_client_name_of(TF_CONTAINER(at, tf_client_channel, same_hash)), name)) {
        at = at->next;
    }
    return at == NULL ? NULL : TF_CONTAINER(at, tf_client_channel, same_hash);
}

tf_client_channel *tf_client_first_named(const tf_client *client, tf_slice name)
{
    return named_from(tf_chain_first(&client->by_name, hash_of(client, name)), name);
}

tf_client_channel *tf_client_first_alike(const tf_client_channel *channel)
{
    return named_from(tf_chain_first(&channel->client->by_name, channel->name_hash), tf_client_name_of(channel));
}

tf_client_channel *tf_client_next_alike(const tf_client_channel *channel)
{
    return named_from(channel->same_hash.next, tf_client_name_of(channel));
}

static tf_client_channel *find_shared(const tf_client *client, tf_slice name)
{
    tf_client_channel *channel = tf_client_first_named(client, name);
    while (channel != NULL && channel->is_private) {
        channel = tf_client_next_alike(channel);
    }
    return channel;
}

tf_client_channel *tf_client_next_channel(const tf_client *client, const tf_client_channel *channel)
{
    tf_list_node *node = channel == NULL ? client->all.head.next : channel->in_all.next;
    return node == &client->all.head ? NULL : TF_CONTAINER(node, tf_client_channel, in_all);
}

size_t tf_client_channel_count(const tf_client *client)
{
    return client->channel_count;
}

tf_slice tf_client_channel_name(const tf_client *client, size_t channel)
{
    return tf_client_name_of(tf_client_channel_at(client, channel));
}

static bool has_handle(const tf_client_channel *channel)
{
    return channel->opens > 0 || (channel->owner != NULL && channel->owner->has_handles && !channel->is_dismissed);
}

tf_remote *tf_client_handle(const tf_client *client, size_t channel)
{
    tf_client_channel *ch = channel == TF_CLIENT_NO_CHANNEL ? NULL : tf_client_channel_at(client, channel);
    return ch != NULL && has_handle(ch) ? &ch->handle : NULL;
}

size_t tf_client_handle_count(const tf_client *client, size_t channel)
{
    return (size_t)tf_client_channel_at(client, channel)->opens;
}

/* -- limits -------------------------------------------------------------------------------------------------------- */

static bool is_any_counted(const tf_client_channel *first)
{
    while (first != NULL && !first->is_counted) {
        first = tf_client_next_alike(first);
    }
    return first != NULL;
}

static bool has_room_for(const tf_client *client, tf_slice name)
{
    return client->open_names < tf_client_channel_limit(client) || is_any_counted(tf_client_first_named(client, name));
}

static void set_counted(tf_client_channel *channel, bool is_counted)
{
    tf_client *client = channel->client;
    if (channel->is_counted == is_counted) {
        return;
    }
    channel->is_counted = false;
    size_t names = is_any_counted(tf_client_first_alike(channel)) ? 0 : 1;
    size_t subscriptions = channel->owner != NULL ? 1 : 0;
    client->open_names = is_counted ? client->open_names + names : client->open_names - names;
    client->subscriptions = is_counted ? client->subscriptions + subscriptions : client->subscriptions - subscriptions;
    channel->is_counted = is_counted;
}

static void set_owner(tf_client_channel *channel, tf_sub *owner)
{
    set_counted(channel, false);
    const size_t confirming = tf_client_cursor_is_confirming(channel) ? 1 : 0;
    if (channel->owner != NULL) {
        channel->owner->confirming -= confirming;
    }
    tf_list_remove(&channel->in_owner);
    channel->owner = owner;
    channel->is_relisted = channel->is_left = channel->is_dismissed = false;
    if (owner != NULL) {
        tf_list_append(&owner->channels, &channel->in_owner);
        owner->confirming += confirming;
    }
}

/* -- making and freeing -------------------------------------------------------------------------------------------- */

/* Makes first_free a free index. */
static bool reserve_index(tf_client *client)
{
    const tf_mem *mem = client->rpc->mem;
    while (client->first_free < client->channel_capacity && client->channels[client->first_free] != NULL) {
        client->first_free++;
    }
    if (client->first_free < client->channel_capacity) {
        return true;
    }
    size_t capacity = client->channel_capacity == 0 ? 4 : client->channel_capacity * 2;
    tf_client_channel **channels = tf_alloc(mem, capacity * sizeof(tf_client_channel *));
    if (channels == NULL) {
        return false;
    }
    if (client->channel_capacity > 0) {
        memcpy(channels, client->channels, client->channel_capacity * sizeof(tf_client_channel *));
    }
    tf_free(mem, client->channels, client->channel_capacity * sizeof(tf_client_channel *));
    client->channels = channels;
    client->channel_capacity = capacity;
    return true;
}

static void resume_requests(tf_retry *retry)
{
    tf_client_wait_resumed(TF_CONTAINER(retry, tf_client_channel, retry), retry);
}

/* NULL: no memory. */
static tf_client_channel *make_channel(tf_client *client, tf_slice name, bool is_private)
{
    const tf_rpc *rpc = client->rpc;
    bool has_room = reserve_index(client) && tf_map_reserve(&client->by_name, 1) == TF_OK;
    tf_client_channel *channel = has_room ? tf_alloc(rpc->mem, sizeof(*channel)) : NULL;
    if (channel == NULL) {
        return NULL;
    }
    uint64_t index = client->first_free;
    *channel = (tf_client_channel){.sink.kind = &tf_client_sink_kind,
                                   .client = client,
                                   .index = client->first_free,
                                   .handle = {client, client->first_free},
                                   .name_hash = hash_of(client, name),
                                   .is_private = is_private,
                                   .id_seed = XXH3_64bits_withSeed(&index, sizeof(index), rpc->hash_key),
                                   .retry_at = TF_NEVER,
                                   .retry.resume = resume_requests,
                                   .open_request = {.kind = TF_REQUEST_OPEN, .channel = channel},
                                   .subscribe_request = {.kind = TF_REQUEST_SUBSCRIBE, .channel = channel},
                                   .close_request = {.kind = TF_REQUEST_CLOSE, .channel = channel},
                                   .confirm_request = {.kind = TF_REQUEST_CONFIRM, .channel = channel},
                                   .name_len = name.len};
    memcpy(channel->name, name.data, name.len);
    tf_client_sends_init(channel);
    tf_err err = tf_chain_add(&client->by_name, channel->name_hash, &channel->same_hash);
    TF_ASSERT(err == TF_OK); /* reserved */
    tf_list_append(&client->all, &channel->in_all);
    client->channels[channel->index] = channel;
    client->channel_count++;
    return channel;
}

static void free_channel(tf_client_channel *channel)
{
    tf_client *client = channel->client;
    set_owner(channel, NULL);
    tf_client_let_go(channel, TF_OPEN_NONE);
    tf_source_sleep(&channel->source);
    tf_client_sends_clear(channel);
    tf_retry_end(&channel->retry);
    tf_retry_end(&channel->refusal);
    tf_list_remove(&channel->in_all);
    tf_list_remove(&channel->in_active);
    tf_list_remove(&channel->in_unused);
    client->kept_count -= tf_list_has(&channel->in_kept) ? 1u : 0u;
    tf_list_remove(&channel->in_kept);
    tf_chain_remove(&client->by_name, channel->name_hash, &channel->same_hash);
    (void)tf_map_remove(&client->rpc->objects, channel->sink.local);
    client->channels[channel->index] = NULL;
    client->channel_count--;
    client->first_free = channel->index < client->first_free ? channel->index : client->first_free;
    tf_unfinished_clear(&channel->unfinished, client->rpc->mem);
    tf_free(client->rpc->mem, channel, sizeof(*channel));
}

/* A pattern forgets a deleted channel unless the application has a handle of it. */
static bool is_used(const tf_client_channel *channel)
{
    const tf_sub *owner = channel->owner;
    bool is_over = channel->deleted && channel->sub == TF_SUB_NONE;
    return has_handle(channel) || (owner != NULL && !(owner->is_pattern && is_over));
}

bool tf_client_is_needed(const tf_client_channel *channel)
{
    return is_used(channel) || tf_send_queue_next(&channel->sends, NULL) != NULL || channel->asks > 0 ||
           channel->close_wanted;
}

void tf_client_review(tf_client_channel *channel)
{
    bool used = is_used(channel);
    set_counted(channel, used && !channel->deleted && channel->open != TF_OPEN_REFUSED);
    if (!used && !tf_list_has(&channel->in_unused)) {
        tf_list_append(&channel->client->unused, &channel->in_unused);
    }
}

void tf_client_sweep(tf_client *client)
{
    for (tf_list_node *node; (node = tf_list_first(&client->unwanted)) != NULL;) {
        tf_client_discard(client, TF_CONTAINER(node, tf_note, in_events));
    }
    for (tf_list_node *node; (node = tf_list_first(&client->unused)) != NULL;) {
        tf_client_channel *channel = TF_CONTAINER(node, tf_client_channel, in_unused);
        tf_list_remove(node);
        if (tf_client_is_needed(channel) || channel->requests > 0) {
            continue;
        }
        if (channel->notes == 0) {
            free_channel(channel);
        } else if (channel->open == TF_OPEN_DONE) { /* the peer need not wait until the events are pulled */
            tf_client_let_go(channel, channel->deleted ? TF_OPEN_DELETED : TF_OPEN_NONE);
        }
    }
}

void tf_client_channels_clear(tf_client *client)
{
    for (tf_client_channel *channel; (channel = tf_client_next_channel(client, NULL)) != NULL;) {
        free_channel(channel);
    }
    tf_free(client->rpc->mem, client->channels, client->channel_capacity * sizeof(tf_client_channel *));
    tf_map_clear(&client->by_name);
}

/* -- opening ------------------------------------------------------------------------------------------------------- */

void tf_client_let_go(tf_client_channel *channel, tf_open_state state)
{
    const tf_rpc *rpc = channel->client->rpc;
    if (channel->remote != TF_LOCAL_NONE) {
        tf_router_release(rpc->router, rpc->now, channel->remote);
        channel->remote = TF_LOCAL_NONE;
        tf_client_wake(channel->client);
    }
    channel->open = state;
}

void tf_client_deleted(tf_client_channel *channel)
{
    if (channel->open == TF_OPEN_DONE) { /* otherwise the name is being opened again */
        channel->deleted = true;
        channel->creates = false;
        tf_client_review(channel);
        tf_client_activate(channel);
    }
}

void tf_client_reopen(tf_client_channel *channel)
{
    if (channel->deleted || channel->open == TF_OPEN_REFUSED || (channel->is_stale && channel->open == TF_OPEN_DONE)) {
        tf_client_let_go(channel, TF_OPEN_NONE);
        channel->deleted = false;
        channel->reopens++;
    }
    tf_client_review(channel);
    tf_client_activate(channel);
}

tf_err tf_client_find(tf_client *client, tf_time now, tf_slice name, size_t *channel)
{
    tf_hub_clock(client->rpc, now);
    if (!tf_channel_name_is_valid(name)) {
        return TF_ERR_USAGE;
    }
    if (!has_room_for(client, name)) {
        return TF_ERR_LIMIT_ITEMS;
    }
    tf_client_channel *ch = find_shared(client, name);
    ch = ch != NULL ? ch : make_channel(client, name, false);
    if (ch == NULL) {
        return TF_ERR_NOMEM;
    }
    if (!tf_client_is_needed(ch)) { /* it is new, or remained only for its events */
        ch->creates = ch->has_last_ack = false;
        tf_client_set_traffic(client, now, ch->index, (tf_traffic){0});
    }
    ch->opens++;
    tf_client_reopen(ch);
    *channel = ch->index;
    return TF_OK;
}

tf_err tf_client_open(tf_client *client, tf_time now, tf_slice name, size_t *channel)
{
    tf_err err = tf_client_find(client, now, name, channel);
    if (err == TF_OK) {
        client->channels[*channel]->creates = true;
    }
    return err;
}

tf_err tf_client_open_private(tf_client *client, tf_slice name, tf_client_channel **out)
{
    if (!has_room_for(client, name)) {
        return TF_ERR_LIMIT_ITEMS;
    }
    *out = make_channel(client, name, true);
    if (*out == NULL) {
        return TF_ERR_NOMEM;
    }
    (*out)->opens = 1;
    tf_client_reopen(*out);
    return TF_OK;
}

tf_err tf_client_adopt(tf_sub *owner, tf_slice name, const tf_subscribe *subscribe, tf_client_channel **out)
{
    tf_client *client = owner->client;
    if (!has_room_for(client, name) || client->subscriptions >= tf_client_channel_limit(client)) {
        return TF_ERR_LIMIT_ITEMS;
    }
    tf_client_channel *channel = owner->has_handles ? find_shared(client, name) : NULL;
    if (channel == NULL || channel->owner != NULL || channel->sub != TF_SUB_NONE) {
        channel = make_channel(client, name, !owner->has_handles || channel != NULL);
    }
    if (channel == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_err err = tf_client_sub_start(channel, subscribe);
    if (err != TF_OK) {
        tf_client_review(channel);
        return err;
    }
    channel->rank = client->subscriptions;
    set_owner(channel, owner);
    tf_client_reopen(channel);
    *out = channel;
    return TF_OK;
}

/* -- lasting refusals ---------------------------------------------------------------------------------------------- */

void tf_client_watch_refusals(tf_client *client)
{
    client->watches_refusals = true;
}

void tf_client_sends_refused(tf_client_channel *channel, tf_refusal code)
{
    const bool is_missing = code == TF_REFUSAL_CHANNEL_NOT_FOUND;
    const bool is_lasting = is_missing || code == TF_REFUSAL_FORBIDDEN || code == TF_REFUSAL_CHANNEL_CLOSED;
    const bool is_known = tf_retry_is_waiting(&channel->refusal) && channel->refusal.request.code == code;
    if (!channel->client->watches_refusals || !is_lasting || is_known) {
        return;
    }
    const bool only_finds = is_missing && !channel->creates;
    tf_retry_refused(&channel->refusal, &channel->client->retries,
                     &(tf_args_ready){.channel = tf_client_name_of(channel),
                                      .method = only_finds ? TF_READY_SUBSCRIBE : TF_READY_SEND,
                                      .code = code});
    tf_retry_ask(&channel->refusal);
}

tf_refusal tf_client_lasting_refusal(const tf_client *client, tf_slice name, bool creates)
{
    const tf_client_channel *channel = find_shared(client, name);
    if (channel == NULL || !tf_retry_is_waiting(&channel->refusal)) {
        return TF_REFUSAL_NONE;
    }
    const tf_args_ready *refused = &channel->refusal.request;
    return creates && refused->method == TF_READY_SUBSCRIBE ? TF_REFUSAL_NONE : refused->code;
}

/* -- subscribing and closing --------------------------------------------------------------------------------------- */

tf_err tf_client_subscribe(tf_client *client, tf_time now, size_t channel, const tf_subscribe *subscribe)
{
    tf_client_channel *ch = tf_client_channel_at(client, channel);
    tf_hub_clock(client->rpc, now);
    if (ch->sub != TF_SUB_NONE || !tf_client_subscribe_is_valid(subscribe)) {
        return TF_ERR_USAGE;
    }
    tf_err err = ch->open == TF_OPEN_REFUSED ? TF_ERR_CLOSED : tf_client_sub_start(ch, subscribe);
    if (err == TF_OK && ch->owner != NULL) { /* a pattern's handle becomes the application's */
        set_owner(ch, NULL);
        ch->opens += ch->opens == 0 ? 1u : 0u;
        tf_client_review(ch);
    }
    return err;
}

void tf_client_unsubscribe(tf_client *client, tf_time now, size_t channel)
{
    tf_client_channel *ch = tf_client_channel_at(client, channel);
    tf_hub_clock(client->rpc, now);
    if (ch->owner == NULL) {
        tf_client_disown(ch);
        return;
    }
    ch->is_left = true;
    ch->is_relisted = false;
    tf_client_sub_cancel(ch);
    tf_client_review(ch);
}

tf_err tf_client_close_channel(tf_client *client, tf_time now, size_t channel)
{
    tf_client_channel *ch = tf_client_channel_at(client, channel);
    tf_hub_clock(client->rpc, now);
    if (ch->open == TF_OPEN_REFUSED || client->is_stopped) {
        return TF_ERR_CLOSED;
    }
    ch->close_wanted = true;
    tf_client_activate(ch);
    return TF_OK;
}

/* -- releasing ----------------------------------------------------------------------------------------------------- */

void tf_client_disown(tf_client_channel *channel)
{
    set_owner(channel, tf_client_pattern_heir(channel));
    if (channel->owner == NULL) {
        tf_client_sub_cancel(channel);
        channel->released_at = channel->opens == 0 ? channel->generation : channel->released_at;
    }
    tf_client_review(channel);
}

void tf_client_release(tf_client *client, tf_time now, size_t channel)
{
    tf_client_channel *ch = tf_client_channel_at(client, channel);
    tf_hub_clock(client->rpc, now);
    bool was_opened = ch->opens > 0;
    ch->opens -= was_opened ? 1u : 0u;
    if (ch->opens > 0 || (was_opened && ch->owner != NULL)) {
        tf_client_review(ch);
    } else if (ch->owner != NULL && !ch->deleted) { /* the pattern must remember not to add it again */
        tf_client_unsubscribe(client, now, channel);
        ch->is_dismissed = true;
    } else {
        tf_client_disown(ch);
    }
    tf_client_sweep(client);
}

void tf_client_keep(tf_client *client, tf_time now, size_t channel)
{
    tf_client_channel *ch = tf_client_channel_at(client, channel);
    const bool was_kept = tf_list_has(&ch->in_kept);
    tf_list_remove(&ch->in_kept);
    tf_list_append(&client->kept, &ch->in_kept);
    if (was_kept) {
        ch->opens--;
    } else if (client->kept_count < TF_CLIENT_KEPT_MAX) {
        client->kept_count++;
    } else {
        tf_client_channel *oldest = TF_CONTAINER(client->kept.head.next, tf_client_channel, in_kept);
        tf_list_remove(&oldest->in_kept);
        tf_client_release(client, now, oldest->index);
    }
}

void tf_client_channels_release(tf_client *client)
{
    for (tf_client_channel *channel = NULL; (channel = tf_client_next_channel(client, channel)) != NULL;) {
        channel->opens = 0;
        tf_client_disown(channel);
    }
}
