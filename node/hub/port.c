#include "node/hub/port.h"

#include "node/hub/hub_internal.h"

#define FEEDS_PER_VISIT 256u

tf_err tf_port_new(tf_port **out, tf_hub *hub, tf_time now, const tf_port_binding *binding,
                   const tf_port_config *config)
{
    const tf_mem *mem = hub->config.mem;
    tf_hub_clock(&hub->rpc, now);
    tf_port *port = tf_alloc(mem, sizeof(*port));
    if (port == NULL) {
        return TF_ERR_NOMEM;
    }
    *port = (tf_port){.binding = binding,
                      .config = *config,
                      .hub = hub,
                      .guard_room = 16u * (size_t)hub->config.max_in_flight,
                      .self = {.node = config->id, .instance = config->instance}};
    tf_list_init(&port->waiting);
    tf_list_init(&port->subscriptions);
    tf_list_init(&port->lagging);
    tf_list_init(&port->reads);
    tf_list_init(&port->queued);
    tf_list_init(&port->outputs);
    tf_map_init(&port->channels, mem, hub->hash_key);
    tf_map_init(&port->rights, mem, hub->hash_key);
    tf_map_init(&port->names, mem, hub->hash_key);
    tf_map_init(&port->origins, mem, hub->hash_key);
    tf_map_init(&port->guards, mem, hub->hash_key);
    tf_map_init(&port->batches, mem, hub->hash_key);
    tf_hub_rates_init(port);
    tf_list_append(&hub->ports, &port->in_ports);
    *out = port;
    return TF_OK;
}

void tf_port_free(tf_port *port)
{
    if (port == NULL) {
        return;
    }
    tf_hub_requests_clear(port);
    tf_hub_subscriptions_clear(port);
    tf_hub_reads_clear(port);
    tf_hub_waiters_clear(port);
    tf_hub_origins_clear(port);
    tf_hub_ports_clear(port);
    tf_hub_tracked_names_clear(port);
    tf_hub_forget_outputs(port, UINT64_MAX);
    tf_map_clear(&port->batches);
    tf_list_remove(&port->in_later);
    tf_list_remove(&port->in_ports);
    tf_free(port->hub->config.mem, port, sizeof(*port));
}

void *tf_port_owner(const tf_port *port)
{
    return port->config.owner;
}

tf_err tf_port_serve(tf_port *port, bool *more)
{
    tf_err err = tf_hub_requests_resume(port);
    if (port->conn != NULL) {
        return err;
    }
    if (err == TF_OK) {
        err = tf_hub_serve_reads(port);
    }
    if (err == TF_OK && !tf_hub_feed(port->hub, port, FEEDS_PER_VISIT)) {
        *more = true;
    }
    return err;
}

void tf_port_set_clock(tf_hub *hub, tf_time now)
{
    tf_hub_clock(&hub->rpc, now);
}

_Static_assert(sizeof(tf_port_rates) == TF_RATES * sizeof(tf_rate), "one bucket per rate");

void tf_port_rates_init(tf_port_rates *rates, const tf_hub *hub)
{
    for (size_t i = 0; i < TF_RATES; i++) {
        tf_rate_init(&rates->buckets[i], &hub->rates[i], hub->rpc.now);
    }
}

bool tf_port_rates_are_full(const tf_port_rates *rates, const tf_hub *hub)
{
    bool full = true;
    for (size_t i = 0; i < TF_RATES; i++) {
        full = full && tf_rate_is_full(&rates->buckets[i], &hub->rates[i], hub->rpc.now);
    }
    return full;
}

uint32_t tf_port_in_flight(const tf_port *port)
{
    return port->in_flight;
}

bool tf_port_window_is_full(const tf_port *port)
{
    return port->binding->window_is_full != NULL && port->binding->window_is_full(port);
}

static const tf_guard *own_guard(const tf_port *port, const tf_channel *channel)
{
    return tf_hub_guard_find(port, &port->self, channel->object.local);
}

bool tf_port_guard_allows(const tf_port *port, const tf_channel *channel, tf_slice client_id)
{
    const tf_guard *guard = own_guard(port, channel);
    return guard == NULL ||
           tf_guard_allows(guard, tf_guard_key_of(port->hub->hash_key, client_id), port->binding->processed(port));
}

bool tf_port_guard_lists(const tf_port *port, const tf_channel *channel, tf_slice client_id)
{
    const tf_guard *guard = own_guard(port, channel);
    return guard != NULL && tf_guard_lists(guard, tf_guard_key_of(port->hub->hash_key, client_id));
}

bool tf_port_guard_has_overflowed(const tf_port *port, const tf_channel *channel)
{
    const tf_guard *guard = own_guard(port, channel);
    return guard != NULL && guard->overflowed;
}

tf_slice tf_port_meta(const tf_port *port, tf_slice meta)
{
    return port->config.small_meta && meta.len > TF_META_SMALL ? (tf_slice){NULL, 0} : meta;
}

uint64_t tf_subscription_next(const tf_subscription *subscription)
{
    return subscription->next;
}

void tf_hub_unsubscribe(tf_subscription *subscription)
{
    tf_hub_subscription_end(subscription->port->hub, subscription);
}

void tf_port_fail(tf_port *port, tf_err err)
{
    *port->config.error = err;
    tf_port_wake(port);
}

void tf_port_await_store(tf_port *port)
{
    if (!tf_list_has(&port->in_later)) {
        tf_list_append(&port->hub->later, &port->in_later);
    }
}

tf_err tf_hub_refuse_after(tf_port *port, tf_local promise, tf_slice client_id, tf_refusal refusal,
                           uint64_t retry_after_ms)
{
    tf_result_refusal result = tf_rpc_refusal(&port->hub->rpc, client_id, refusal, retry_after_ms);
    return port->binding->refused(port, promise, &result);
}

tf_err tf_port_refuse(tf_port *port, tf_local promise, tf_slice client_id, tf_refusal refusal)
{
    return tf_hub_refuse_after(port, promise, client_id, refusal, 0);
}

tf_err tf_hub_refuse_call(const tf_port_call *call, tf_refusal refusal)
{
    return tf_port_refuse(call->port, call->promise, (tf_slice){NULL, 0}, refusal);
}

tf_err tf_hub_answer_done(tf_port *port, tf_local promise)
{
    static const uint8_t empty_map[] = {0x80};
    return port->binding->answered(port, promise, tf_slice_of(empty_map, sizeof(empty_map)));
}
