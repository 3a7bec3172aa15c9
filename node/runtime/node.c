/* The life of a node: its loop, its listeners, its turn, its events. */
#include <stdio.h>
#include <stdlib.h>

#include "node/mesh/mirror.h"
#include "node/rpc/hub_objects.h"
#include "node/runtime/arguments.h"
#include "node/runtime/node_shared.h"
#include "node/runtime/peer_internal.h"
#include "proto/version.h"

#define NODE_DEDUP_BYTES ((size_t)128 << 10) /* of each half of the shared filter: 64 Ki segments */
#define NODE_RUNS_TURN 64u         /* runs of the hub between two looks at the sockets */
#define NODE_WAIT_MAX (1000000000 * TF_SECOND) /* fits a 32-bit time_t */

static int compare_grants(const void *a, const void *b)
{
    return memcmp(((const tf_grant *)a)->id.bytes, ((const tf_grant *)b)->id.bytes, TF_NODE_ID_LEN);
}

const tf_grant *tf_node_grant_of(const tf_node *node, const tf_node_id *id)
{
    tf_grant key = {.id = *id};
    return node->grant_count == 0 ? NULL
                                  : bsearch(&key, node->grants, node->grant_count, sizeof(key), compare_grants);
}

bool tf_node_allows(const tf_node *node, const tf_node_id *id)
{
    return node->config.accept_any || tf_node_grant_of(node, id) != NULL;
}

bool tf_node_trusts_as_relay(const tf_node *node, const tf_node_id *id)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    return (grant != NULL && grant->relay) || tf_peer_is_relay(node, id);
}

tf_routes tf_node_standby(const tf_node *node, const tf_node_id *id, tf_routes wish)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    if (grant == NULL) {
        return wish;
    }
    return grant->standby != 0 ? grant->standby : (tf_routes)(wish & ~grant->always);
}

tf_log_peer tf_node_log_peer(const tf_node *node, const tf_node_id *id)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    return (tf_log_peer){.name = grant != NULL ? grant->name : NULL, .id = *id};
}

static bool allow(void *ctx, const tf_node_id *id)
{
    return tf_node_allows(ctx, id);
}

void tf_node_hello(tf_node *node, const tf_node_id *to, tf_hello *hello, tf_routes routes, tf_routes data)
{
    const tf_limits *limits = &node->limits;
    tf_hello_init(hello);
    tf_offer *offer = &hello->offer;
    (void)snprintf(offer->software, sizeof(offer->software), "twofold/%s", TF_VERSION);
    offer->features =
        TF_FEATURE_REVOKE | TF_FEATURE_LARGE_META | TF_FEATURE_FLOWS | TF_FEATURE_BATCH | TF_FEATURE_PARTS;
    offer->routes = routes;
    offer->data = (tf_data_routes){data, data};
    while (offer->datagram.connection_id == 0 ||
           tf_map_get(&node->connection_ids, offer->datagram.connection_id, NULL)) {
        offer->datagram.connection_id = tf_rand_u64(node->rand);
    }
    offer->limits.max_in_flight = tf_hub_max_in_flight(node->hub);
    offer->limits.max_message = limits->max_message;
    offer->limits.window_bytes = limits->window_bytes;
    offer->limits.window_segments = limits->window_segments;
    offer->keepalive_ms = (uint32_t)(limits->keepalive / TF_MS);
    offer->instance = node->instance;
    offer->exclusive = node->config.exclusive;
    tf_peer_offer_mesh(tf_peer_find(node, to), offer);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void on_wait(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_node *node = ctx;
    node->awake = true; /* also where the loop was only looked at */
}

static void on_trim(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_node *node = ctx;
    tf_mem_cache_trim(node->mem_cache);
    tf_edge_mem_trim();
}

static tf_err make_cores(tf_node *node)
{
    tf_hub_config hub_config = node->env.hub != NULL ? *node->env.hub : (tf_hub_config){0};
    hub_config.mem = node->mem;
    hub_config.rand = node->rand;
    hub_config.store = &node->store;
    hub_config.node_id = *tf_identity_node_id(node->config.identity);
    hub_config.instance = node->instance;
    hub_config.max_in_flight = node->limits.max_in_flight;
    hub_config.max_message = node->limits.max_message;
    hub_config.max_channels = node->limits.channels;
    hub_config.traffic = &node->traffic;
    tf_err err = tf_hub_new(&node->hub, &hub_config);
    if (err != TF_OK) {
        return err;
    }
    node->rpc = tf_hub_rpc(node->hub);
    tf_node_clock_resume(node);
    tf_bloom_config bloom = {.bytes = NODE_DEDUP_BYTES, .key = tf_rand_u64(node->rand)};
    err = tf_node_pipes_init(node);
    err = err != TF_OK ? err : tf_mesh_init(node);
    node->dedup = node->env.dedup;
    return err != TF_OK || node->dedup != NULL ? err : tf_dedup_new(&node->dedup, &bloom, node->mem);
}

/* Without one a route that is lost is noticed by its probes alone. */
static void make_netwatch(tf_node *node)
{
    const tf_netwatch_config config = {
        .base = node->base, .mem = node->mem, .changed = tf_network_changed, .ctx = node};
    int fd = tf_netwatch_socket();
    if (fd < 0 || tf_netwatch_new(&node->netwatch, fd, &config) != TF_OK) {
        node->netwatch = NULL;
        tf_log_event(node->config.log, TF_LOG_DEBUG, "no_network_events", NULL);
    }
}

static tf_err make_edges(tf_node *node)
{
    node->wait = event_new(node->base, -1, 0, on_wait, node);
    node->hub_timer = event_new(node->base, -1, 0, on_wait, node);
    node->summary = event_new(node->base, -1, 0, on_wait, node);
    node->trim = event_new(node->base, -1, 0, on_trim, node);
    if (node->wait == NULL || node->hub_timer == NULL || node->summary == NULL || node->trim == NULL) {
        return TF_ERR_NOMEM;
    }
    make_netwatch(node);
    tf_err err = tf_acceptor_init(node);
    if (err == TF_OK) {
        err = tf_aead_new(&node->aead, node->mem);
    }
    if (err == TF_OK) {
        err = tf_identity_ssl_ctx(&node->server_ctx, node->config.identity, true, allow, node);
    }
    return err != TF_OK ? err : tf_identity_ssl_ctx(&node->client_ctx, node->config.identity, false, NULL, NULL);
}

static void free_grants(tf_node *node)
{
    tf_free(node->mem, node->grants, node->grant_count * sizeof(*node->grants));
    node->grants = NULL;
    node->grant_count = 0;
}

tf_err tf_node_set_grants(tf_node *node, const tf_node_grant *grants, size_t count, bool accept_any)
{
    if (node == NULL || !tf_grants_are_valid(grants, count)) {
        return TF_ERR_USAGE;
    }
    tf_grant *copy = NULL;
    if (count > 0) {
        copy = tf_alloc(node->mem, count * sizeof(*copy));
        if (copy == NULL) {
            return TF_ERR_NOMEM;
        }
        for (size_t i = 0; i < count; i++) {
            copy[i] = (tf_grant){grants[i].id, grants[i].relay,   grants[i].standby, grants[i].always,
                                 "",           grants[i].transit, grants[i].limited};
            (void)snprintf(copy[i].name, sizeof(copy[i].name), "%s", grants[i].name != NULL ? grants[i].name : "");
        }
        qsort(copy, count, sizeof(*copy), compare_grants);
    }
    tf_node_note_grants(node);
    free_grants(node);
    node->grants = copy;
    node->grant_count = count;
    node->config.accept_any = accept_any;
    if (node->hub != NULL) {
        tf_pipes_review(node->pipes.core);
        tf_node_review_rights(node);
    }
    return TF_OK;
}

static tf_err make_node(tf_node **out, const tf_node_config *config, const tf_node_env *env, char reason[TF_WHY_MAX])
{
    tf_mem_cache *cache = NULL;
    tf_err err = tf_mem_cache_new(&cache);
    if (err != TF_OK) {
        return err;
    }
    const tf_mem *mem = tf_os->mem != NULL ? tf_os->mem : tf_mem_cache_get(cache);
    tf_node *node = tf_alloc(mem, sizeof(*node));
    if (node == NULL) {
        tf_mem_cache_free(cache);
        return TF_ERR_NOMEM;
    }
    *node = (tf_node){.config = *config, .env = *env, .mem_cache = cache, .mem = mem, .rand = tf_edge_rand()};
    node->wake_fd = node->poll_fd = -1;
    node->limits = tf_limits_resolve(&config->limits);
    while (node->instance == 0) {
        node->instance = tf_rand_u64(node->rand);
    }
    tf_list_init(&node->objects);
    tf_list_init(&node->locals);
    tf_list_init(&node->locals_ready);
    tf_list_init(&node->local_events);
    tf_list_init(&node->handshakes);
    tf_list_init(&node->lingers);
    tf_map_init(&node->sessions, mem, tf_rand_u64(node->rand));
    tf_map_init(&node->connection_ids, mem, tf_rand_u64(node->rand));
    tf_map_init(&node->keys, mem, tf_rand_u64(node->rand));
    tf_stream_buffers_init(&node->buffers, mem);
    err = tf_node_set_grants(node, config->grants, config->grant_count, config->accept_any);
    if (err == TF_OK) {
        err = tf_node_loop_open(node, reason);
    }
    if (err == TF_OK) {
        err = make_edges(node);
    }
    if (err == TF_OK) {
        err = tf_node_store_open(node, env->store, reason);
    }
    if (err == TF_OK) {
        err = make_cores(node);
    }
    if (err != TF_OK) {
        tf_node_free(node);
        return err;
    }
    *out = node;
    return TF_OK;
}

const char *tf_version(void)
{
    return TF_VERSION;
}

tf_err tf_node_new(tf_node **out, const tf_node_config *config, char why[TF_WHY_MAX])
{
    return tf_node_new_on(out, config, &(tf_node_env){0}, why);
}

tf_err tf_node_new_shared(tf_node **out, const tf_node_config *config, const tf_store *shared, char why[TF_WHY_MAX])
{
    return tf_node_new_on(out, config, &(tf_node_env){.store = shared}, why);
}

tf_err tf_node_new_on(tf_node **out, const tf_node_config *config, const tf_node_env *env, char why[TF_WHY_MAX])
{
    char reason[TF_WHY_MAX] = "";
    if (out == NULL || config == NULL) {
        return tf_why(why, "out and config are required");
    }
    tf_err err = tf_node_config_check(config, reason);
    if (err == TF_OK) {
        err = make_node(out, config, env, reason);
    }
    if (err != TF_OK) {
        (void)tf_why(why, "%s", reason[0] != '\0' ? reason : tf_err_text(err));
    }
    return err;
}

static void free_listens(tf_node *node)
{
    while (node->listens != NULL) {
        tf_listen *listen = node->listens;
        node->listens = listen->next;
        tf_listener_free(listen->listener);
        tf_sockets_release(node, listen->socket);
        tf_free(node->mem, listen, sizeof(*listen));
    }
}

void tf_node_free(tf_node *node)
{
    if (node == NULL) {
        return;
    }
    tf_node_attachment *attachment = node->attachment;
    if (attachment != NULL) {
        attachment->stop(attachment);
    }
    node->draining = true; /* nobody redials */
    if (node->has_closed_peers) {
        tf_node_settle(node);
    }
    for (tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        tf_peer_retract_hellos(peer, TF_SHUTDOWN_REASON);
    }
    tf_mesh_close(node);
    while (node->connections != NULL) {
        tf_connection_close(node->connections, TF_CLOSE_NORMAL, TF_SHUTDOWN_REASON);
    }
    tf_mesh_free(node);
    tf_peer_free_all(node);
    tf_locals_free(node);
    tf_node_pipes_free(node);
    tf_mirrors_free(node->hub);
    tf_acceptor_free_all(node);
    free_listens(node);
    tf_stream_buffers_clear(&node->buffers);
    tf_node_store_close(node); /* first: what its threads still commit is the hub's memory */
    tf_hub_free(node->hub);
    tf_traffic_rules_clear(&node->traffic, node->mem);
    tf_node_objects_free(node);
    tf_dedup_free(node->env.dedup == NULL ? node->dedup : NULL);
    tf_map_clear(&node->sessions);
    tf_map_clear(&node->connection_ids);
    tf_map_clear(&node->keys);
    SSL_CTX_free(node->server_ctx);
    SSL_CTX_free(node->client_ctx);
    tf_aead_free(node->aead);
    tf_netwatch_free(node->netwatch);
    tf_event_free(node->wait);
    tf_event_free(node->hub_timer);
    tf_event_free(node->summary);
    tf_event_free(node->relief);
    tf_event_free(node->trim);
    tf_node_loop_close(node);
    free_grants(node);
    tf_mem_cache *cache = node->mem_cache;
    tf_free(node->mem, node, sizeof(*node));
    tf_mem_cache_free(cache);
    if (attachment != NULL) {
        attachment->free(attachment);
    }
}

tf_node_attachment **tf_node_attachment_slot(tf_node *node)
{
    return &node->attachment;
}

tf_limits *tf_node_get_limits(tf_node *node)
{
    return &node->limits;
}

const tf_node_id *tf_node_get_id(const tf_node *node)
{
    return tf_identity_node_id(node->config.identity);
}

/* -- listeners ----------------------------------------------------------------------------------------------------- */

static void on_accepted(void *ctx, int fd, const tf_address *peer)
{
    (void)peer;
    tf_listen *listen = ctx;
    tf_acceptor_accepted(listen->node, fd, NULL, 0);
}

static void on_turned_away(void *ctx)
{
    const tf_listen *listen = ctx;
    tf_log_event(listen->node->config.log, TF_LOG_WARN, "descriptors_used_up", NULL);
}

static tf_err open_listen(tf_node *node, tf_listen *listen, const tf_address *address)
{
    int tcp = -1;
    int udp = -1;
    listen->node = node;
    int failure = tf_listen_pair(address, &tcp, &udp, &listen->address);
    if (failure != 0) {
        listen->failure = failure;
        return TF_ERR_IO;
    }
    tf_listener_config config = {.base = node->base,
                                 .mem = node->mem,
                                 .accepted = on_accepted,
                                 .turned_away = on_turned_away,
                                 .ctx = listen};
    tf_err err = tf_listener_new(&listen->listener, tcp, &config);
    tf_err datagram_err = tf_sockets_open(node, udp, &listen->socket);
    return err != TF_OK ? err : datagram_err;
}

static void listen_failed(tf_err err, int failure, const char *address, char *why, size_t cap)
{
    if (failure == EADDRINUSE) {
        (void)snprintf(why, cap, "cannot listen on %s: the port is taken; use another, or 0 for any free port",
                       address);
    } else if (failure == EACCES) {
        (void)snprintf(why, cap, "cannot listen on %s: ports below 1024 require privileges; choose a higher one", address);
    } else if (failure == EADDRNOTAVAIL) {
        (void)snprintf(why, cap, "cannot listen on %s: this machine has no such address", address);
    } else {
        (void)snprintf(why, cap, "cannot listen on %s: %s", address,
                       failure != 0 ? strerror(failure) : tf_err_text(err));
    }
}

tf_err tf_node_listen(tf_node *node, const char *address, char *why, size_t cap)
{
    tf_endpoint endpoint;
    tf_address literal;
    char text[TF_WHY_MAX];
    cap = why == NULL ? 0 : cap;
    if (node == NULL) {
        (void)snprintf(why, cap, "node is required");
        return TF_ERR_USAGE;
    }
    if (tf_endpoint_parse(&endpoint, tf_slice_str(address), true, text) != TF_OK) {
        (void)snprintf(why, cap, "%s", text);
        return TF_ERR_USAGE;
    }
    if (tf_endpoint_literal(&endpoint, &literal) != TF_OK) {
        (void)snprintf(why, cap, "'%s' is a name; give the address, such as 0.0.0.0:7420 (IPv4) or [::]:7420 (IPv6)",
                       endpoint.host);
        return TF_ERR_USAGE;
    }
    tf_listen *listen = tf_alloc(node->mem, sizeof(*listen));
    if (listen == NULL) {
        (void)snprintf(why, cap, "out of memory");
        return TF_ERR_NOMEM;
    }
    tf_err err = open_listen(node, listen, &literal);
    if (err != TF_OK) {
        listen_failed(err, listen->failure, address, why, cap);
        tf_listener_free(listen->listener);
        tf_sockets_release(node, listen->socket);
        tf_free(node->mem, listen, sizeof(*listen));
        return err;
    }
    tf_listen **last = &node->listens;
    while (*last != NULL) {
        last = &(*last)->next;
    }
    *last = listen;
    TF_LOG(node->config.log, TF_LOG_INFO, "listening", NULL, tf_log_address("address", &listen->address));
    return TF_OK;
}

/* -- the turn ------------------------------------------------------------------------------------------------------ */

void tf_node_arm(struct event *timer, tf_time deadline)
{
    if (deadline == TF_NEVER) {
        tf_os->event_del(timer);
        return;
    }
    tf_time now = tf_edge_now();
    (void)tf_os->event_add(timer, deadline > now ? tf_time_min(deadline - now, NODE_WAIT_MAX) : 0);
}

void tf_node_settle(tf_node *node)
{
    bool more = true;
    for (unsigned i = 0; i < NODE_RUNS_TURN && more; i++) {
        tf_hub_event event;
        tf_conn *conn = NULL;
        more = tf_node_run_hub(node);
        more = tf_locals_run(node) || more;
        while (tf_hub_next_event(node->rpc, &event)) {
            tf_connection_failed(tf_conn_owner(event.conn), event.code, event.text);
        }
        while (tf_hub_next_dirty(node->rpc, &conn)) {
            tf_connection_flush(tf_conn_owner(conn));
        }
        more = tf_mesh_run(node) || more;
        more = tf_peers_reap(node) || more;
    }
    tf_sockets_flush(node);
    if (more) {
        node->awake = true;
    }
    tf_node_arm(node->hub_timer, tf_time_min(tf_hub_deadline(node->hub), tf_peers_watch(node)));
    tf_log_tick(node->config.log, tf_edge_now());
    tf_node_arm(node->summary, tf_log_deadline(node->config.log));
}

bool tf_node_prepare(tf_node *node)
{
    size_t before = tf_peers_with_events(node); /* events that the program has chosen to leave do not end a wait */
    tf_node_settle(node);
    node->awake = node->awake || tf_hub_has_app_events(node->rpc) || tf_peers_with_events(node) > before;
    node->awake = node->awake || !tf_list_is_empty(&node->pipes.ready);
    return node->awake;
}

void tf_node_run(tf_node *node, tf_time max_wait)
{
    if (node == NULL) {
        return;
    }
    bool waits = !tf_node_prepare(node) && max_wait != 0 && !tf_node_store_watch(node);
    if (waits && max_wait != TF_NEVER) {
        tf_node_arm(node->wait, tf_time_add(tf_edge_now(), max_wait));
    }
    node->turns++;
    tf_os->event_loop(node->base, waits);
    node->awake = false;
    tf_node_store_awake(node);
    tf_os->event_del(node->wait);
    tf_node_settle(node);
}

bool tf_node_next_event(tf_node *node, tf_node_event *out)
{
    if (node == NULL || out == NULL) {
        return false;
    }
    for (tf_peer *peer = node->peers; peer != NULL; peer = tf_peer_next(peer)) {
        if (tf_peer_next_event(peer, out)) {
            return true;
        }
    }
    return tf_locals_next_event(node, out) || tf_node_next_object_event(node, out);
}

struct event_base *tf_node_loop(tf_node *node)
{
    return node == NULL ? NULL : node->base;
}

void tf_node_drain(tf_node *node)
{
    if (node == NULL) {
        return;
    }
    node->draining = true;
    tf_hub_drain(node->hub);
    for (tf_connection *c = node->connections; c != NULL; c = c->next) {
        tf_mesh_set_roles(c);
    }
    for (tf_listen *listen = node->listens; listen != NULL; listen = listen->next) {
        tf_listener_pause(listen->listener, true);
    }
}

bool tf_node_is_drained(const tf_node *node)
{
    if (node == NULL) {
        return true;
    }
    for (const tf_connection *c = node->connections; c != NULL; c = c->next) {
        if (tf_link_is_busy(c->link)) { /* who has gone does not come back to a node that drains */
            return false;
        }
    }
    return tf_hub_is_drained(node->hub);
}

void tf_node_get_stats(const tf_node *node, tf_node_stats *out)
{
    if (node == NULL || out == NULL) {
        return;
    }
    *out = node->stats;
    out->sessions_now = node->connection_count;
}

void tf_node_get_hub_stats(const tf_node *node, tf_hub_stats *out)
{
    if (node == NULL || out == NULL) {
        return;
    }
    tf_hub_get_stats(node->hub, out);
}

void tf_node_get_store_stats(const tf_node *node, tf_store_stats *out)
{
    if (node == NULL || out == NULL) {
        return;
    }
    node->store.table->get_stats(node->store.ctx, out);
}

static bool is_reachable(const tf_node *node)
{
    bool joins = false;
    for (const tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        if (peer->options.join && tf_peer_is_online(peer)) {
            return true;
        }
        joins = joins || peer->options.join;
    }
    return node->listens != NULL || !joins;
}

tf_node_view tf_node_inspect(const tf_node *node)
{
    return (tf_node_view){.id = *tf_identity_node_id(node->config.identity),
                          .instance = node->instance,
                          .mem = node->mem,
                          .log = node->config.log,
                          .store = &node->store,
                          .directory = node->config.store.directory,
                          .damaged_ranges = node->store_damage,
                          .hub = node->hub,
                          .circuits = node->mesh.circuits,
                          .pipes = node->pipes.core,
                          .accept_paused = node->full,
                          .draining = node->draining,
                          .reachable = is_reachable(node),
                          .awake = node->awake};
}

void tf_node_observe(tf_node *node, tf_observer *observe, void *ctx)
{
    node->observe = observe;
    node->observer = ctx;
}
