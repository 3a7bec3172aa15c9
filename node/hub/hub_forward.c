/* The sender's side of a send that goes to the channel's home (N10): its window and its answer. */
#include <xxhash.h>

#include "node/base/send_room.h"
#include "node/hub/hub_internal.h"

/* A sender has one window for all channels. Sends that wait for one home must leave most of it free. */
#define WINDOW_SHARE 4u

uint32_t tf_hub_forward_window(const tf_hub *hub, const tf_channel *channel)
{
    uint32_t own = (hub->config.max_in_flight + WINDOW_SHARE - 1) / WINDOW_SHARE;
    uint64_t home = channel->upstream->max_in_flight;
    home -= home / TF_SEND_RESERVE_PART;
    return home != 0 && home < own ? (uint32_t)home : own;
}

static uint64_t key_of(const tf_origin *origin, const tf_channel *channel)
{
    uint64_t parts[] = {origin->serial, channel->upstream->home};
    return XXH3_64bits(parts, sizeof(parts));
}

/* The key of one channel's part of the count under `key`. */
static uint64_t channel_key_of(uint64_t key, const tf_channel *channel)
{
    return key + channel->object.local;
}

static uint64_t count_of(const tf_port *port, uint64_t key)
{
    uint64_t count = 0;
    (void)tf_map_get(&port->forwarded, key, &count);
    return count;
}

/* Quiet channels may exceed the window by a quarter, as far as the home allows. */
bool tf_hub_forward_has_room(const tf_port_call *call, const tf_origin *origin)
{
    uint64_t key = key_of(origin, call->channel);
    uint64_t window = tf_hub_forward_window(call->hub, call->channel);
    uint64_t home = call->channel->upstream->max_in_flight;
    uint64_t most = window + (window + 3) / 4;
    most = home != 0 && home < most ? home : most;
    return tf_send_window_has_room(most, most - window, count_of(call->port, key),
                                   count_of(call->port, channel_key_of(key, call->channel)));
}

static void set_count(tf_port *port, uint64_t key, uint64_t count)
{
    if (count == 0) {
        (void)tf_map_remove(&port->forwarded, key);
        return;
    }
    tf_err err = tf_map_put(&port->forwarded, key, count);
    TF_ASSERT(err == TF_OK); /* the key exists, or has a reserved place */
}

static void add_to_counts(const tf_pending *send, int64_t change)
{
    tf_port *port = send->first.port;
    uint64_t own = channel_key_of(send->hash, send->channel);
    set_count(port, send->hash, count_of(port, send->hash) + (uint64_t)change);
    set_count(port, own, count_of(port, own) + (uint64_t)change);
}

tf_err tf_hub_forward(tf_pending *send, const tf_origin *origin, uint64_t hops)
{
    tf_port *port = send->first.port;
    tf_err err = tf_map_reserve(&port->forwarded, 3);
    if (err == TF_OK) {
        err = port->hub->mirror_handlers->forward(send, hops);
    }
    if (err == TF_OK) {
        send->hash = key_of(origin, send->channel);
        add_to_counts(send, 1);
    }
    return err;
}

static void finish(tf_hub *hub, tf_pending *send)
{
    if (send->first.port != NULL) {
        add_to_counts(send, -1);
    }
    tf_hub_pending_free(hub, send);
}

void tf_hub_forwards_acked(tf_hub *hub, tf_pending *const *sends, const tf_port_ack *acks, size_t count)
{
    tf_port *port = sends[0]->first.port;
    bool is_awaited = port != NULL && !tf_port_has_failed(port) && acks[0].promise != TF_LOCAL_NONE;
    tf_err err = is_awaited ? port->binding->acked(port, acks, count) : TF_OK;
    if (err != TF_OK) {
        tf_port_fail(port, err);
    }
    for (size_t i = 0; i < count; i++) {
        if (is_awaited) {
            tf_hub_guard_answered(&sends[i]->first, false);
        }
        finish(hub, sends[i]);
    }
}

void tf_hub_forward_refused(tf_hub *hub, tf_pending *send, const tf_result_refusal *refusal)
{
    tf_port *port = send->first.port;
    if (port != NULL && !tf_port_has_failed(port)) {
        tf_result_refusal told = *refusal;
        told.client_id = tf_hub_pending_client_id(send);
        tf_err err = port->binding->refused(port, send->first.promise, &told);
        if (err != TF_OK) {
            tf_port_fail(port, err);
        }
        tf_hub_guard_answered(&send->first, refusal->retryable);
    }
    finish(hub, send);
}
