/* Requests that wait for a lookup in the store (S6). They wait per port and in order, so other ports are not delayed. */
#include "node/hub/hub_queue.h"

#include "node/base/keep.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_internal.h"

#define QUEUED_MAX (4u * (size_t)TF_MAX_IN_FLIGHT_MAX)
#define PREFETCH 64u       /* keys that are looked up ahead of their turn */
#define PREFETCH_READS 32u /* likewise messages; every store accepts so many reads at a time */

struct tf_port_queue {
    tf_list entries;
    size_t count;
    uint64_t bytes;
};

typedef struct queued {
    tf_list_node in_port;
    tf_port_call call;
    tf_hub_request request;
    tf_watch sink;
    bool has_prefetched_seen;
    size_t size;
    uint8_t bytes[];
} queued;

static queued *queued_at(tf_list_node *node)
{
    return TF_CONTAINER(node, queued, in_port);
}

static void release(queued *entry)
{
    tf_hub *hub = entry->call.hub;
    tf_port *port = entry->call.port;
    tf_list_remove(&entry->in_port);
    port->queue->count--;
    port->queue->bytes -= entry->size;
    hub->queued_bytes -= entry->size;
    if (entry->call.sink != TF_LOCAL_NONE) {
        tf_hub_unwatch(&hub->rpc, &entry->sink);
    }
    if (entry->call.channel != NULL) {
        tf_hub_channel_release(hub, entry->call.channel);
    }
    tf_free(hub->config.mem, entry, entry->size);
}

static void abandon(queued *entry)
{
    entry->call.port->binding->abandoned(entry->call.port, entry->call.promise);
    release(entry);
}

static void sink_revoked(tf_rpc *rpc, tf_watch *sink)
{
    (void)rpc;
    abandon(TF_CONTAINER(sink, queued, sink));
}

static void prefetch_key(const queued *entry)
{
    const tf_store *store = &entry->call.hub->store;
    const tf_args_send *send = &entry->request.send;
    tf_store_key key;
    if (send->client_id.len > 0 && entry->call.intake == TF_LOCAL_NONE && entry->call.hub->sharing == NULL &&
        !entry->call.channel->deleted) {
        (void)store->table->find(store->ctx, entry->call.channel->number, &send->origin, send->client_id, &key);
    }
}

/* The message that a resumed subscription saw last. It is asked for only once, since large blocks evict each other. */
static void prefetch_seen(queued *entry)
{
    const tf_args_subscribe *subscribe = &entry->request.subscribe;
    if (subscribe->seen.seq != 0 && !entry->has_prefetched_seen && !entry->call.channel->deleted) {
        entry->has_prefetched_seen = true;
        (void)tf_hub_check_seen(&entry->call, subscribe);
    }
}

/* `place` is the number of requests before this one. */
static void prefetch(queued *entry, size_t place)
{
    prefetch_key(entry);
    if (place < PREFETCH_READS) {
        prefetch_seen(entry);
    }
}

/* A send that exceeds the byte limits waits without its content, so that it is refused in its turn. */
static tf_err enqueue(const tf_port_call *call, tf_hub_request *request)
{
    tf_hub *hub = call->hub;
    tf_port *port = call->port;
    tf_args_send *send = &request->send;
    if (port->queue->count >= QUEUED_MAX) {
        return TF_ERR_PEER_LIMIT;
    }
    if (port->queue->bytes > hub->config.commit_bytes_per_peer || hub->queued_bytes > hub->config.commit_bytes) {
        request->is_shed = true;
        send->body.len = 0;
        send->meta.len = 0;
    }
    size_t size = sizeof(queued) + send->client_id.len + send->body.len + send->meta.len +
                  request->subscribe.durable.len + request->open.channel.len + request->watch.pattern.len +
                  request->watch.durable.len + request->listing.pattern.len;
    queued *entry = tf_alloc(hub->config.mem, size);
    if (entry == NULL) {
        return TF_ERR_NOMEM;
    }
    *entry = (queued){.call = *call, .request = *request, .size = size};
    if (call->sink != TF_LOCAL_NONE && tf_hub_watch(&hub->rpc, &entry->sink, sink_revoked, call->sink) != TF_OK) {
        tf_free(hub->config.mem, entry, size);
        return TF_ERR_NOMEM;
    }
    uint8_t *at = entry->bytes;
    entry->request.send.client_id = tf_keep(&at, send->client_id);
    entry->request.send.body = tf_keep(&at, send->body);
    entry->request.send.meta = tf_keep(&at, send->meta);
    entry->request.subscribe.durable = tf_keep(&at, request->subscribe.durable);
    entry->request.open.channel = tf_keep(&at, request->open.channel);
    entry->request.watch.pattern = tf_keep(&at, request->watch.pattern);
    entry->request.watch.durable = tf_keep(&at, request->watch.durable);
    entry->request.listing.pattern = tf_keep(&at, request->listing.pattern);
    tf_list_append(&port->queue->entries, &entry->in_port);
    if (call->channel != NULL) {
        call->channel->uses++;
    }
    port->queue->bytes += size;
    hub->queued_bytes += size;
    if (++port->queue->count <= PREFETCH && !request->is_waiting) {
        prefetch(entry, port->queue->count - 1);
    }
    return TF_OK;
}

static tf_err attempt(const tf_port_call *call, tf_hub_request *request)
{
    const tf_hub *hub = call->hub;
    request->is_waiting = false;
    if (call->channel != NULL && call->channel->deleted) {
        return tf_port_refuse(call->port, call->promise, request->send.client_id, TF_REFUSAL_CHANNEL_NOT_FOUND);
    }
    tf_err synced = request->ticket == 0 ? TF_OK : hub->sharing->is_synced(hub->store.ctx, request->ticket);
    if (synced == TF_ERR_IO) {
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    request->is_waiting = synced == TF_ERR_AGAIN || tf_hub_defer_blocks(call->hub, request);
    tf_err err = request->is_waiting ? TF_OK : request->attempt(call, request);
    if (request->is_waiting) {
        tf_port_await_store(call->port);
    }
    return err;
}

tf_err tf_hub_request_run(const tf_port_call *call, tf_hub_request *request)
{
    if (call->port->queue->count > 0) {
        return enqueue(call, request);
    }
    tf_err err = attempt(call, request);
    return request->is_waiting ? enqueue(call, request) : err;
}

tf_err tf_hub_request_synced(const tf_port_call *call, tf_hub_request *request)
{
    const tf_hub *hub = call->hub;
    request->ticket = hub->sharing != NULL ? hub->sharing->sync(hub->store.ctx) : 0;
    (void)tf_hub_defer_request(call, request);
    return tf_hub_request_run(call, request);
}

tf_err tf_hub_request_query(const tf_port_call *call, tf_hub_request *request)
{
    bool may_wait = call->hub->sharing != NULL || tf_hub_defer_request(call, request);
    return may_wait ? tf_hub_request_synced(call, request) : request->attempt(call, request);
}

/* A claim takes two commits and depends on no request for another channel, so those in a long queue share
 * their commits. A search keeps its place, because a port has the state of only one. */
static tf_err work_ahead(const tf_port *port, tf_list_node *node)
{
    tf_err err = TF_OK;
    for (size_t i = 1; err == TF_OK && node != &port->queue->entries.head && i < PREFETCH; i++) {
        queued *entry = queued_at(node);
        const bool may_overtake =
            entry->request.open.push.source != 0 && entry->request.search.limit == 0 && port->queue->count > PREFETCH;
        if (may_overtake) {
            err = attempt(&entry->call, &entry->request);
        } else {
            prefetch(entry, i);
        }
        node = node->next;
        if (may_overtake && !entry->request.is_waiting) {
            release(entry);
        }
    }
    return err;
}

tf_err tf_hub_requests_resume(tf_port *port)
{
    tf_list_node *node = NULL;
    tf_err err = TF_OK;
    if (tf_list_has(&port->in_later)) {
        return TF_OK; /* the store has had no news */
    }
    while (err == TF_OK && (node = tf_list_first(&port->queue->entries)) != NULL) {
        queued *entry = queued_at(node);
        err = attempt(&entry->call, &entry->request);
        if (entry->request.is_waiting) {
            break;
        }
        release(entry);
    }
    return err == TF_OK && node != NULL ? work_ahead(port, node->next) : err;
}

bool tf_hub_requests_init(tf_port *port)
{
    port->queue = tf_alloc(port->hub->config.mem, sizeof(*port->queue));
    if (port->queue != NULL) {
        tf_list_init(&port->queue->entries);
    }
    return port->queue != NULL;
}

void tf_hub_requests_free(tf_port *port)
{
    for (tf_list_node *node; port->queue != NULL && (node = tf_list_first(&port->queue->entries)) != NULL;) {
        abandon(queued_at(node));
    }
    tf_free(port->hub->config.mem, port->queue, sizeof(*port->queue));
}
