/* Opening, closing and deleting channels. */
#include "node/base/name.h"
#include "node/hub/hub_access.h"
#include "node/hub/hub_commit.h"
#include "node/hub/hub_push.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/hub/hub_watch.h"
#include "node/hub/port_peer.h"

static const tf_slice nobody = {NULL, 0};

/* -- which channels a connection has open -------------------------------------------------------------------------- */

void tf_hub_channel_release(tf_hub *hub, tf_channel *channel)
{
    TF_ASSERT(channel->uses > 0);
    if (--channel->uses > 0) {
        return;
    }
    (void)tf_map_remove(&hub->rpc.objects, channel->object.local);
    tf_channels_remove(&hub->channels, channel);
}

void tf_hub_channel_look(tf_hub *hub, tf_channel *channel)
{
    tf_store_channel stored;
    if (hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored) == TF_OK) {
        channel->first = stored.first;
        channel->bytes = stored.bytes;
        channel->grown = 0;
    }
}

void tf_hub_port_dropped(tf_port *port, tf_local local)
{
    uint64_t value = 0;
    tf_hub_access_forget(port, local);
    if (tf_map_get(&port->channels, local, &value)) {
        (void)tf_map_remove(&port->channels, local);
        tf_hub_channel_release(port->hub, (tf_channel *)(uintptr_t)value);
    }
}

void tf_hub_channel_gone(tf_hub *hub, tf_channel *channel)
{
    if (channel->mentioned) {
        channel->mentioned = false;
        tf_hub_channel_release(hub, channel);
    }
}

void tf_hub_ports_clear(tf_port *port)
{
    size_t position = 0;
    uint64_t local = 0;
    uint64_t value = 0;
    while (tf_map_next(&port->channels, &position, &local, &value)) {
        tf_hub_channel_release(port->hub, (tf_channel *)(uintptr_t)value);
    }
    tf_map_clear(&port->channels);
}

/* What a client needs to judge its resends. The floor allows for their delay, as the client's age limit does (S2). */
static void describe_history(const tf_hub *hub, const tf_channel *channel, tf_result_open *result)
{
    tf_store_channel stored;
    if (hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored) != TF_OK) {
        return;
    }
    int64_t limit_ms = tf_hub_ago(hub, result->dedup_age_ms) + (int64_t)(TF_SESSION_TIMEOUT / TF_MS);
    int64_t floor_ms = result->dedup_age_ms == 0 ? 0 : tf_hub_keys_floor(hub, &stored, limit_ms);
    result->has_history = true;
    result->head = channel->head;
    result->timestamp_ms = (uint64_t)channel->timestamp_ms;
    result->keys_from_ms = (uint64_t)(floor_ms > stored.keys_since_ms ? floor_ms : stored.keys_since_ms);
}

tf_err tf_hub_answer_open(tf_port *port, tf_local promise, tf_channel *channel)
{
    tf_hub *hub = port->hub;
    bool kept = false;
    bool is_new = !tf_map_get(&port->channels, channel->object.local, NULL);
    if (promise == TF_LOCAL_NONE) {
        return TF_OK;
    }
    size_t limit = tf_port_channel_limit(port);
    if (is_new && port->channels.count >= limit) {
        return tf_hub_refuse_limit(&(tf_port_call){.hub = hub, .port = port, .promise = promise},
                                   tf_channel_name(channel), TF_REFUSAL_OVERLOADED, limit,
                                   port->has_watched
                                       ? tf_slice_str("open channels per connection; raise [limits] matches")
                                       : tf_slice_str("open channels per connection"));
    }
    if (tf_map_reserve(&port->channels, 1) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    const tf_retention *keeps = tf_hub_keeps(hub, channel);
    tf_result_open result = {.epoch = channel->epoch,
                             .max_in_flight = hub->config.max_in_flight,
                             .max_body = hub->max_body,
                             .dedup_age_ms = keeps == NULL ? 0 : keeps->dedup_age_ms};
    describe_history(hub, channel, &result);
    result.may_relay = port->config.relay;
    result.is_mirror = channel->is_mirror || channel->upstream != NULL;
    if (channel->upstream != NULL) {
        result.max_in_flight = tf_hub_forward_window(hub, channel);
        bool is_known = channel->upstream->max_in_flight != 0;
        result.dedup_age_ms = is_known ? channel->upstream->dedup_age_ms : result.dedup_age_ms;
    }
    tf_err err = port->binding->opened(port, promise, channel, &result, &kept);
    if (err == TF_ERR_LIMIT_ITEMS || err == TF_ERR_LIMIT_BYTES) {
        return tf_port_refuse(port, promise, nobody, TF_REFUSAL_OVERLOADED);
    }
    if (err == TF_OK && is_new && kept) { /* else nobody waits for this answer any more */
        err = tf_map_put(&port->channels, channel->object.local, (uintptr_t)channel);
        TF_ASSERT(err == TF_OK);
        channel->uses++;
        tf_hub_watch_allow_objects(port);
    }
    return err;
}

/* -- open ---------------------------------------------------------------------------------------------------------- */

tf_channel *tf_hub_channel_find(const tf_hub *hub, tf_slice name)
{
    return tf_channels_find(&hub->channels, name);
}

tf_err tf_hub_channel_bring(tf_hub *hub, tf_slice name, tf_channel **out)
{
    tf_local local = tf_router_new_object(hub->rpc.router);
    tf_err err = tf_channels_add(&hub->channels, name, local, out);
    if (err != TF_OK) {
        return err;
    }
    err = tf_map_put(&hub->rpc.objects, local, (uintptr_t)*out);
    if (err == TF_OK && hub->mirrors != NULL && !(*out)->is_table) {
        err = hub->mirror_handlers->adopt(hub, *out);
    }
    if (err != TF_OK) {
        (void)tf_map_remove(&hub->rpc.objects, local);
        tf_channels_remove(&hub->channels, *out);
        return err;
    }
    (*out)->object.kind = &tf_hub_channel_kind;
    return TF_OK;
}

tf_channel *tf_hub_channel_use(tf_hub *hub, const tf_store_channel *stored)
{
    tf_channel *channel = tf_channels_find(&hub->channels, stored->name);
    if (channel == NULL) {
        if (tf_hub_channel_bring(hub, stored->name, &channel) != TF_OK) {
            return NULL;
        }
        tf_channel_load(channel, stored);
    }
    channel->uses++;
    return channel;
}

tf_err tf_hub_wait_call(const tf_port_call *call, tf_pending *pending)
{
    if (call->promise == TF_LOCAL_NONE) {
        return TF_OK;
    }
    if (!tf_port_may_wait(call->port)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    return tf_hub_wait(call->port, pending, call->promise, NULL);
}

tf_pending *tf_hub_change(const tf_port_call *call, tf_store_op_kind kind, tf_channel *channel)
{
    bool has_room = tf_port_may_wait(call->port);
    tf_pending *pending = has_room ? tf_hub_pending_new(call->hub, call->port, kind, channel, 0) : NULL;
    if (pending != NULL) {
        pending->first.promise = call->promise;
        call->port->waiting_opens++;
        tf_hub_gather(call->hub, pending);
    }
    return pending;
}

/* A change of the channel itself: asked for by this call. */
static tf_err change_channel(const tf_port_call *call, tf_store_op_kind kind, tf_channel *channel)
{
    channel->change = tf_hub_change(call, kind, channel);
    return channel->change == NULL ? tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED) : TF_OK;
}

static tf_err create_channel(const tf_port_call *call, const tf_args_open *args)
{
    tf_hub *hub = call->hub;
    tf_channel *channel = tf_channels_find(&hub->channels, args->channel); /* a mirror that is not stored yet */
    bool is_table = call->port->config.for_tables;
    if ((hub->config.known_channels_only && !is_table) || args->existing_only || tf_name_is_archive(args->channel)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_CHANNEL_NOT_FOUND);
    }
    if (!tf_hub_may_by_name(call->port, args->channel, TF_RIGHT_WRITE)) {
        return tf_hub_refuse_creation(call, args->channel); /* it may be made by others, and then be read */
    }
    if (tf_hub_rights_is_escape(hub->rights, args->channel)) {
        return tf_hub_refuse_with(call, nobody, TF_REFUSAL_FORBIDDEN,
                                  tf_slice_str("a new channel under {peer} must not have a level . or .."));
    }
    if (hub->draining && !is_table) {
        return tf_hub_refuse_call(call, TF_REFUSAL_DRAINING);
    }
    tf_store_stats stats;
    hub->store.table->get_stats(hub->store.ctx, &stats);
    if (stats.channels >= hub->config.max_channels && !is_table) {
        return tf_hub_refuse_limit(call, args->channel, TF_REFUSAL_STORE_FULL, hub->config.max_channels,
                                   tf_slice_str("channels; delete a channel or raise [limits] channels"));
    }
    tf_err err = TF_OK;
    if (!tf_hub_retention_admits(call, args->channel, &err)) {
        return err;
    }
    if (channel == NULL && tf_hub_channel_bring(hub, args->channel, &channel) != TF_OK) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    uint64_t epoch = channel->upstream != NULL ? TF_EPOCH_UNKNOWN : tf_rand_u64(hub->config.rand);
    channel->uses++; /* until it is known whether the change could be queued */
    err = change_channel(call, TF_STORE_CREATE, channel);
    if (channel->change != NULL) {
        channel->change->epoch = epoch;
        channel->change->is_mirror = channel->upstream != NULL;
    }
    tf_hub_channel_release(hub, channel);
    return err;
}

static tf_err finish_open(const tf_port_call *call, tf_hub_request *request, tf_channel *channel)
{
    return request->open.push.source != 0 ? tf_hub_push_open(call, request, channel)
                                          : tf_hub_answer_open(call->port, call->promise, channel);
}

/* `channel` is NULL or not stored. The commit cannot answer a claim, so such a request waits and is attempted again. */
static tf_err open_missing(const tf_port_call *call, tf_hub_request *request, const tf_channel *channel)
{
    tf_pending *creation = channel != NULL ? channel->change : NULL;
    if (request->open.push.source == 0) {
        return creation == NULL ? create_channel(call, &request->open) : tf_hub_wait_call(call, creation);
    }
    if (creation != NULL) {
        request->is_waiting = true;
        return TF_OK;
    }
    if (request->has_begun) {
        return tf_hub_refuse_call(call, tf_hub_commit_failure(call->hub));
    }
    tf_err err = create_channel(call, &request->open);
    channel = tf_channels_find(&call->hub->channels, request->open.channel);
    if (channel != NULL && channel->change != NULL) {
        channel->change->first.promise = TF_LOCAL_NONE;
        request->is_waiting = request->has_begun = true;
    }
    return err;
}

/* A channel that is not in memory. */
static tf_err open_stored(const tf_port_call *call, tf_hub_request *request)
{
    const tf_args_open *args = &request->open;
    tf_hub *hub = call->hub;
    tf_channel *channel = NULL;
    tf_store_channel stored;
    tf_err err = hub->has_store ? hub->store.table->channel_find(hub->store.ctx, args->channel, &stored) : TF_OK;
    if (!hub->has_store) {
        return tf_hub_refuse_call(call, TF_REFUSAL_CHANNEL_NOT_FOUND);
    }
    if (err == TF_ERR_CLOSED) {
        return open_missing(call, request, NULL);
    }
    if (err != TF_OK) {
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    if (tf_hub_channel_bring(hub, args->channel, &channel) != TF_OK) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    tf_channel_load(channel, &stored);
    channel->uses++;
    err = finish_open(call, request, channel);
    tf_hub_channel_release(hub, channel);
    return err;
}

static tf_err attempt_open(const tf_port_call *call, tf_hub_request *request)
{
    const tf_args_open *args = &request->open;
    if (!tf_hub_may_by_name(call->port, args->channel, TF_RIGHT_READ | TF_RIGHT_WRITE)) {
        return tf_hub_forbid_name(call, args->channel, TF_RIGHT_READ | TF_RIGHT_WRITE, nobody);
    }
    tf_channel *channel = tf_channels_find(&call->hub->channels, args->channel);
    if (channel == NULL) {
        return open_stored(call, request);
    }
    return channel->stored ? finish_open(call, request, channel) : open_missing(call, request, channel);
}

tf_err tf_hub_open(const tf_port_call *call, const tf_args_open *args)
{
    if (!(call->port->config.for_tables ? tf_table_name_is_valid : tf_channel_name_is_valid)(args->channel) ||
        tf_name_is_pattern_shard(args->channel)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    tf_hub_request request = {.attempt = attempt_open, .open = *args};
    if (args->push.source != 0) {
        return call->promise == TF_LOCAL_NONE ? TF_OK : tf_hub_request_synced(call, &request);
    }
    return tf_hub_request_query(call, &request);
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

tf_err tf_hub_close(const tf_port_call *call, tf_hub_request *request)
{
    (void)request;
    if (call->channel->upstream != NULL) {
        return tf_hub_refuse_with(call, nobody, TF_REFUSAL_FORBIDDEN,
                                  tf_slice_str("this channel is a mirror; close it at its home"));
    }
    if (call->channel->closed) {
        return tf_hub_answer_done(call->port, call->promise);
    }
    if (call->channel->change != NULL) {
        return tf_hub_wait_call(call, call->channel->change);
    }
    return change_channel(call, TF_STORE_CLOSE, call->channel);
}

tf_err tf_hub_delete(const tf_port_call *call, tf_hub_request *request)
{
    (void)request;
    bool queued = tf_hub_change(call, TF_STORE_DELETE, call->channel) != NULL;
    return queued ? TF_OK : tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
}
