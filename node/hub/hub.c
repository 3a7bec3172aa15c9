#include "node/hub/hub.h"

#include "node/hub/hub_commit.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_members.h"
#include "node/hub/hub_names.h"
#include "node/hub/hub_push.h"
#include "node/hub/hub_ready.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/hub/hub_watch.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/port_peer.h"

#define VISITS_PER_RUN 256u
#define FAN_OUT 16384u
#define COMMIT_BYTES (1u << 28)

/* -- life ---------------------------------------------------------------------------------------------------------- */

static uint32_t or_default(uint32_t value, uint32_t standard)
{
    return value == 0 ? standard : value;
}

static void fill_defaults(tf_hub_config *config)
{
    config->max_in_flight = or_default(config->max_in_flight, TF_PEER_IN_FLIGHT);
    config->max_message = or_default(config->max_message, TF_MESSAGE_MAX);
    config->max_channels = or_default(config->max_channels, TF_CHANNELS_MAX);
    config->max_names = or_default(config->max_names, TF_PUBLISHED_MAX);
    config->channels_per_peer = or_default(config->channels_per_peer, TF_SUBSCRIPTIONS_PER_PEER);
    config->subscriptions_per_peer = or_default(config->subscriptions_per_peer, TF_SUBSCRIPTIONS_PER_PEER);
    config->max_cursors = or_default(config->max_cursors, TF_CURSORS_PER_CHANNEL);
    config->max_matches = or_default(config->max_matches, config->channels_per_peer * TF_WATCH_LIMIT_FACTOR);
    config->out_queue_items = or_default(config->out_queue_items, TF_OUT_QUEUE_ITEMS);
    config->out_queue_bytes = or_default(config->out_queue_bytes, TF_OUT_QUEUE_BYTES);
    config->fan_out = or_default(config->fan_out, FAN_OUT);
    uint64_t window = (uint64_t)config->max_in_flight * config->max_message;
    config->commit_bytes_per_peer =
        or_default(config->commit_bytes_per_peer, window < COMMIT_BYTES / 4 ? (uint32_t)window : COMMIT_BYTES / 4);
    if (config->commit_bytes == 0) {
        config->commit_bytes = COMMIT_BYTES;
    }
}

static bool is_config_valid(const tf_hub_config *config)
{
    return config->max_in_flight <= TF_MAX_IN_FLIGHT_MAX && config->max_message >= TF_MESSAGE_MIN_LIMIT &&
           config->max_message <= TF_MESSAGE_MAX;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Bursts are never below an explicit window, or else TF_MAX_IN_FLIGHT sends (S7). */
static void init_rates(tf_hub *hub)
{
    const tf_hub_config *config = &hub->config;
    uint64_t times = TF_MAX_IN_FLIGHT_MAX / hub->burst;
    uint64_t bytes = (uint64_t)hub->burst * config->max_message;
    bytes = bytes < config->commit_bytes_per_peer ? bytes : config->commit_bytes_per_peer;
    hub->rates[TF_RATE_SENDS] = (tf_rate_limit){config->rate, larger(config->rate, hub->burst)};
    hub->rates[TF_RATE_BYTES] = (tf_rate_limit){config->rate_bytes, larger(config->rate_bytes, bytes)};
    for (size_t i = 0; i < TF_RATES; i++) {
        uint64_t burst = hub->rates[i].burst < TF_RATE_BURST_MAX / times ? hub->rates[i].burst * times : TF_RATE_BURST_MAX;
        hub->relay_rates[i] = (tf_rate_limit){hub->rates[i].per_second * times, burst};
    }
}

static void init_tables(tf_hub *hub)
{
    const tf_mem *mem = hub->config.mem;
    hub->hash_key = tf_rand_u64(hub->config.rand);
    hub->max_body = hub->config.max_message - 2048u;
    if (hub->max_body > TF_BODY_MAX) {
        hub->max_body = TF_BODY_MAX;
    }
    tf_channels_init(&hub->channels, mem, hub->hash_key, (size_t)larger(hub->config.max_channels, TF_CHANNELS_MAX));
    tf_list_init(&hub->ports);
    tf_list_init(&hub->later);
    tf_list_init(&hub->deletion_listeners);
    tf_list_init(&hub->trim_holds);
    tf_list_init(&hub->held.subscriptions);
    tf_list_init(&hub->lazy.cursors);
    tf_map_init(&hub->durables, mem, hub->hash_key);
    tf_hub_watchers_init(hub);
}

static void tick(tf_service *service)
{
    tf_hub *hub = TF_CONTAINER(service, tf_hub, service);
    (void)tf_hub_poll_store(hub);
    tf_hub_retention_tick(hub);
    tf_hub_ready_tick(hub);
    tf_pattern_cursors_tick(hub);
    tf_hub_defer_tick(hub);
    tf_hub_feed_tick(hub);
}

static tf_time deadline(const tf_service *service)
{
    const tf_hub *hub = TF_CONST_CONTAINER(service, tf_hub, service);
    const tf_time commit_at = tf_time_min(tf_hub_defer_deadline(hub), tf_hub_pace_deadline(hub));
    const tf_time answer_at = tf_time_min(tf_hub_ready_deadline(hub), tf_hub_feed_deadline(hub));
    return tf_time_min(tf_time_min(tf_hub_retention_deadline(hub), commit_at),
                       tf_time_min(answer_at, tf_pattern_cursors_deadline(hub)));
}

static tf_err make_buffers(tf_hub *hub)
{
    const tf_mem *mem = hub->config.mem;
    hub->service = (tf_service){
        .visit = tf_port_peer_visit, .detached = tf_port_peer_detached, .tick = tick, .deadline = deadline};
    /* Room for an activity and for an answer of `read`, also of bodies that were stored under a higher limit. */
    hub->rpc = (tf_rpc){.scratch_size = (size_t)TF_MESSAGE_MAX + TF_HUB_READ_BYTES,
                        .mem = mem,
                        .hash_key = hub->hash_key,
                        .out_queue_items = hub->config.out_queue_items,
                        .server = &hub->service};
    tf_err err = tf_rpc_init(&hub->rpc);
    if (err != TF_OK) {
        return err;
    }
    if (!tf_hub_time_init(hub) || !tf_hub_notices_init(hub) || !tf_hub_names_init(hub) || !tf_hub_members_init(hub) ||
        !tf_hub_pending_init(hub) || !tf_hub_commit_init(hub) || !tf_hub_ready_init(hub) || !tf_hub_pushes_init(hub) ||
        !tf_hub_defer_init(hub)) {
        return TF_ERR_NOMEM;
    }
    hub->root = (tf_object){&tf_hub_root_kind, tf_router_new_object(hub->rpc.router)};
    return tf_map_put(&hub->rpc.objects, hub->root.local, (uintptr_t)&hub->root);
}

tf_err tf_hub_new(tf_hub **out, const tf_hub_config *config)
{
    tf_hub_config filled = *config;
    fill_defaults(&filled);
    if (!is_config_valid(&filled)) {
        return TF_ERR_USAGE;
    }
    tf_hub *hub = tf_alloc(config->mem, sizeof(*hub));
    if (hub == NULL) {
        return TF_ERR_NOMEM;
    }
    *hub = (tf_hub){.config = filled, .has_store = config->store != NULL};
    if (config->store != NULL) {
        hub->store = *config->store;
        hub->config.store = &hub->store;
        hub->sharing = hub->store.table->sharing;
    }
    hub->burst = or_default(config->max_in_flight, TF_MAX_IN_FLIGHT);
    init_tables(hub);
    init_rates(hub);
    tf_err err = make_buffers(hub);
    if (err == TF_OK) {
        err = tf_hub_retention_init(hub);
    }
    if (err != TF_OK) {
        tf_hub_free(hub);
        return err;
    }
    *out = hub;
    return TF_OK;
}

/* What promises that nobody will resolve any more still name. */
static void release_channels(tf_hub *hub)
{
    uint64_t local = 0;
    uint64_t value = 0;
    for (bool has_changed = true; has_changed;) { /* a removal can move entries behind the position */
        has_changed = false;
        for (size_t position = 0; tf_map_next(&hub->rpc.objects, &position, &local, &value);) {
            tf_object *object = (tf_object *)(uintptr_t)value;
            if (object->kind == &tf_hub_channel_kind && ((tf_channel *)object)->mentioned) {
                tf_hub_channel_gone(hub, (tf_channel *)object);
                has_changed = true;
            }
        }
    }
}

void tf_hub_free(tf_hub *hub)
{
    if (hub == NULL) {
        return;
    }
    const tf_mem *mem = hub->config.mem;
    TF_ASSERT(tf_list_is_empty(&hub->ports));
    tf_hub_names_free(hub);
    tf_hub_members_free(hub);
    release_channels(hub);
    tf_hub_rights_free(hub->rights);
    tf_hub_commit_free(hub);
    tf_hub_pending_free_all(hub);
    tf_hub_defer_free(hub);
    tf_hub_pushes_free(hub);
    tf_hub_retention_free(hub);
    tf_hub_ready_free(hub);
    tf_pattern_cursors_free(hub);
    tf_hub_notices_free(hub);
    tf_hub_time_free(hub);
    tf_map_clear(&hub->durables);
    tf_channels_clear(&hub->channels);
    tf_rpc_clear(&hub->rpc);
    tf_free(mem, hub, sizeof(*hub));
}

tf_rpc *tf_hub_rpc(tf_hub *hub)
{
    return &hub->rpc;
}

tf_local tf_hub_root(const tf_hub *hub)
{
    return hub->root.local;
}

tf_refs *tf_hub_refs(const tf_hub *hub)
{
    return tf_router_refs(hub->rpc.router);
}

uint32_t tf_hub_max_in_flight(const tf_hub *hub)
{
    return hub->config.max_in_flight;
}

const tf_hub_config *tf_hub_get_config(const tf_hub *hub)
{
    return &hub->config;
}

void tf_hub_set_mirrors(tf_hub *hub, struct tf_mirrors *mirrors, const tf_mirror_handlers *handlers)
{
    hub->mirrors = mirrors;
    hub->mirror_handlers = handlers;
}

struct tf_mirrors *tf_hub_mirrors(const tf_hub *hub)
{
    return hub->mirrors;
}

/* -- settings and the turn ----------------------------------------------------------------------------------------- */

void tf_hub_set_rates(tf_hub *hub, tf_time now, uint32_t rate, uint32_t rate_bytes)
{
    tf_hub_clock(&hub->rpc, now);
    if (hub->config.rate == rate && hub->config.rate_bytes == rate_bytes) {
        return;
    }
    hub->config.rate = rate;
    hub->config.rate_bytes = rate_bytes;
    init_rates(hub);
    for (tf_list_node *node = hub->ports.head.next; node != &hub->ports.head; node = node->next) {
        tf_hub_rates_changed(TF_CONTAINER(node, tf_port, in_ports));
    }
}

bool tf_hub_run(tf_hub *hub, tf_time now, int64_t wall_ms)
{
    hub->wall_ms = wall_ms;
    hub->rpc.dating = tf_dating_at(now, wall_ms);
    tf_hub_time_tick(hub, now);
    hub->fan_out_left = hub->config.fan_out;
    tf_rpc_tick(&hub->rpc, now);
    size_t visits = 0;
    for (;;) {
        if (visits < VISITS_PER_RUN && tf_rpc_visit_next(&hub->rpc)) {
            visits++;
            continue;
        }
        /* All that has come in makes one group; a store that is done at once has its acks out in this turn. */
        bool stirred = tf_hub_hand_over(hub);
        stirred = tf_hub_poll_store(hub) || stirred;
        if (stirred) {
            tf_hub_time_tick(hub, now); /* a shared store may have read its clock */
            tf_rpc_settle_all(&hub->rpc);
        }
        if (!stirred || visits >= VISITS_PER_RUN) {
            break;
        }
    }
    return !tf_list_is_empty(&hub->rpc.ready);
}

tf_time tf_hub_deadline(const tf_hub *hub)
{
    return tf_rpc_deadline(&hub->rpc);
}

/* -- the end, and what it tells ------------------------------------------------------------------------------------ */

void tf_hub_drain(tf_hub *hub)
{
    hub->draining = true;
}

bool tf_hub_is_draining(const tf_hub *hub)
{
    return hub->draining;
}

bool tf_hub_is_drained(const tf_hub *hub)
{
    return hub->draining && tf_hub_committing(hub) == 0;
}

uint64_t tf_hub_accepted(const tf_hub *hub)
{
    return hub->stats.accepted;
}

void tf_hub_get_stats(const tf_hub *hub, tf_hub_stats *out)
{
    *out = hub->stats;
    memcpy(out->refused, hub->rpc.refused, sizeof(out->refused));
    out->conns = hub->rpc.conn_count;
    out->channels = hub->channels.count;
    out->names = tf_hub_names_count(hub);
    out->subscriptions = hub->subscription_count;
    out->lagging = hub->subscription_count - hub->live_count;
    out->committing = tf_hub_committing(hub);
    out->committing_bytes = tf_hub_committing_bytes(hub);
    tf_router_get_stats(hub->rpc.router, &out->refs);
}
