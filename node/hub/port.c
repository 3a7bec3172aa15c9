#include "node/hub/port.h"

#include "node/hub/hub_access.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_push.h"
#include "node/hub/hub_read.h"

#define FEEDS_PER_VISIT 256u

tf_slice tf_gap_reason_name(tf_gap_reason reason)
{
    switch (reason) {
    case TF_GAP_TRIMMED:
        return tf_slice_str("trimmed");
    case TF_GAP_DAMAGED:
        return tf_slice_str("damaged");
    case TF_GAP_TOO_LARGE:
        return tf_slice_str("too_large");
    case TF_GAP_EXPIRED:
        return tf_slice_str("expired");
    case TF_GAP_EPOCH:
        return tf_slice_str("epoch");
    }
    TF_UNREACHABLE();
}

static void ignore_wake(tf_port *port)
{
    (void)port;
}

static bool always_has_room(const tf_port *port)
{
    (void)port;
    return true;
}

static uint64_t count_nothing(const tf_port *port)
{
    (void)port;
    return 0;
}

static tf_err ignore_answer(tf_port *port, tf_local promise, tf_slice data)
{
    (void)port, (void)promise, (void)data;
    return TF_OK;
}

static void ignore_abandoned(tf_port *port, tf_local promise)
{
    (void)port, (void)promise;
}

static tf_err ignore_bind(tf_port *port, tf_subscription *subscription, tf_local sink)
{
    (void)port, (void)subscription, (void)sink;
    return TF_OK;
}

static void ignore_unbind(tf_port *port, tf_subscription *subscription)
{
    (void)port, (void)subscription;
}

static tf_port_binding with_defaults(const tf_port_binding *given)
{
    tf_port_binding all = *given;
    all.wake = given->wake != NULL ? given->wake : ignore_wake;
    all.has_room = given->has_room != NULL ? given->has_room : always_has_room;
    all.sent = given->sent != NULL ? given->sent : count_nothing;
    all.processed = given->processed != NULL ? given->processed : count_nothing;
    all.answered = given->answered != NULL ? given->answered : ignore_answer;
    all.abandoned = given->abandoned != NULL ? given->abandoned : ignore_abandoned;
    all.bind = given->bind != NULL ? given->bind : ignore_bind;
    all.unbind = given->unbind != NULL ? given->unbind : ignore_unbind;
    return all;
}

tf_err tf_port_new(tf_port **out, tf_hub *hub, tf_time now, const tf_port_binding *binding,
                   const tf_port_config *config)
{
    const tf_mem *mem = hub->config.mem;
    tf_hub_clock(&hub->rpc, now);
    tf_port *port = tf_alloc(mem, sizeof(*port));
    if (port == NULL) {
        return TF_ERR_NOMEM;
    }
    *port = (tf_port){.binding = &port->handlers, .handlers = with_defaults(binding), .config = *config, .hub = hub};
    tf_list_init(&port->waiting);
    tf_list_init(&port->reads);
    tf_list_init(&port->pushes.intakes);
    tf_list_init(&port->ready_calls);
    tf_map_init(&port->channels, mem, hub->hash_key);
    tf_map_init(&port->batches, mem, hub->hash_key);
    tf_map_init(&port->forwarded, mem, hub->hash_key);
    if (!tf_hub_requests_init(port) || !tf_hub_feeds_init(port) || !tf_hub_origins_init(port) ||
        !tf_hub_access_init(port)) {
        tf_port_free(port);
        return TF_ERR_NOMEM;
    }
    tf_list_insert(config->for_tables ? hub->ports.head.next : &hub->ports.head, &port->in_ports);
    *out = port;
    return TF_OK;
}

void tf_port_free(tf_port *port)
{
    if (port == NULL) {
        return;
    }
    tf_hub_requests_free(port);
    tf_hub_feeds_free(port);
    tf_hub_reads_clear(port);
    tf_hub_waiters_clear(port);
    tf_hub_pace_port_closed(port);
    tf_hub_origins_free(port);
    tf_hub_pushes_clear(port);
    tf_hub_ports_clear(port);
    tf_hub_access_free(port);
    tf_map_clear(&port->forwarded);
    tf_map_clear(&port->batches);
    tf_list_remove(&port->in_later);
    tf_list_remove(&port->in_ports);
    tf_free(port->hub->config.mem, port, sizeof(*port));
}

void *tf_port_owner(const tf_port *port)
{
    return port->config.owner;
}

tf_port_home *tf_port_get_home(tf_port *port)
{
    return &port->home;
}

tf_port *tf_hub_next_port_of(const tf_hub *hub, const tf_node_id *id, const tf_port *after)
{
    tf_list_node *at = after == NULL ? hub->ports.head.next : after->in_ports.next;
    while (at != &hub->ports.head && !tf_node_id_eq(&TF_CONTAINER(at, tf_port, in_ports)->config.id, id)) {
        at = at->next;
    }
    return at == &hub->ports.head ? NULL : TF_CONTAINER(at, tf_port, in_ports);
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

uint32_t tf_port_in_flight(const tf_port *port)
{
    return port->in_flight;
}

bool tf_hub_has_room(const tf_port *port)
{
    return !tf_port_has_failed(port) && port->binding->has_room(port);
}

bool tf_port_window_is_full(const tf_port *port)
{
    return port->binding->window_is_full != NULL && port->binding->window_is_full(port);
}

tf_slice tf_port_meta(const tf_port *port, tf_slice meta)
{
    return port->config.small_meta && meta.len > TF_META_SMALL ? (tf_slice){NULL, 0} : meta;
}

void tf_port_wake(tf_port *port)
{
    port->binding->wake(port);
}

const tf_node_id *tf_port_id(const tf_port *port)
{
    return &port->config.id;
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

tf_result_refusal tf_port_refusal(const tf_port *port, tf_slice client_id, tf_refusal refusal, uint64_t retry_after_ms)
{
    if (port->config.counts_requests || (client_id.len > 0 && !port->config.for_tables)) {
        tf_hub_count_refusal(port->hub, refusal);
    }
    return tf_rpc_describe_refusal(client_id, refusal, retry_after_ms);
}

tf_err tf_hub_refuse_after(tf_port *port, tf_local promise, tf_slice client_id, tf_refusal refusal,
                           uint64_t retry_after_ms)
{
    tf_result_refusal result = tf_port_refusal(port, client_id, refusal, retry_after_ms);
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

bool tf_port_is_connected(const tf_port *port)
{
    return port->conn == NULL || tf_link_is_live(tf_conn_link(port->conn));
}
