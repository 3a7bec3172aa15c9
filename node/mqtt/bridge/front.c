#include "node/mqtt/bridge/front.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/bridge/view.h"
#include "node/hub/hub_table.h"
#include "node/mqtt/bridge/bridge.h"
#include "node/mqtt/bridge/lease.h"
#include "node/mqtt/bridge/names.h"
#include "node/mqtt/bridge/push.h"
#include "node/mqtt/topics/eras_front.h"
#include "node/mqtt/topics/peers.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/local_inbox.h"
#include "node/runtime/loop.h"
#include "node/runtime/own_keys.h"
#include "node/sys/edge_mem.h"

#define START_AGAIN_AFTER TF_SECOND
#define POLL_EVERY (100 * TF_MS)
#define QOS2_STOP_LIMIT (8 * TF_SECOND)    /* leaves time to store the cursors within the relay's 10 s */
#define QOS2_RELOAD_LIMIT (30 * TF_SECOND) /* as long as it takes to notice a dead link */

static const char standing_by[] = "another relay of this store runs it";

/* One section. */
typedef struct entry {
    tf_list_node in_list;
    const struct bridges *all;
    tf_mqtt_bridge_settings *settings;
    tf_mqtt_bridge *bridge;   /* NULL: it is not running, */
    const char *idle_because; /* for this reason */
} entry;

typedef struct bridges {
    tf_local_task task;
    const tf_front_host *host;
    tf_mqtt_bridge_context context; /* without settings */
    tf_timer timer;
    tf_time timer_at;
    tf_mqtt_routes *routes;
    tf_mqtt_routes *prepared_routes;
    tf_mqtt_names *names;   /* from the first section on */
    tf_mqtt_leases *leases; /* only on a shared store */
    tf_list current;        /* this and the next two: entry */
    tf_list prepared;
    tf_list leaving; /* they drain after a reload */
    bool is_draining;
    tf_bridge_view views[TF_CONFIG_BRIDGES_MAX];
    size_t view_count;
} bridges;

static entry *next_entry(const tf_list *list, const entry *after)
{
    tf_list_node *at = after == NULL ? list->head.next : after->in_list.next;
    return at == &list->head ? NULL : TF_CONTAINER(at, entry, in_list);
}

static entry *find_entry(const tf_list *list, const char *stored_name)
{
    entry *e = NULL;
    while ((e = next_entry(list, e)) != NULL && strcmp(e->settings->stored_name, stored_name) != 0) {
    }
    return e;
}

static void move_entry(entry *e, tf_list *list)
{
    tf_list_remove(&e->in_list);
    tf_list_append(list, &e->in_list);
}

static void free_entry(entry *e)
{
    tf_list_remove(&e->in_list);
    tf_mqtt_bridge_free(e->bridge);
    tf_mqtt_bridge_settings_free(e->settings);
    tf_free(tf_edge_mem(), e, sizeof(*e));
}

static void clear_entries(tf_list *list)
{
    for (entry *e = next_entry(list, NULL), *next = NULL; e != NULL; e = next) {
        next = next_entry(list, e);
        free_entry(e);
    }
}

static bool is_bound(const entry *e)
{
    return e->settings->stored_name[0] != '\0';
}

/* Gives the sections of one configuration their stored names, as soon as those have been read. */
static void bind_entries(const bridges *b, const tf_list *list)
{
    tf_mqtt_bridge_settings *sections[TF_CONFIG_BRIDGES_MAX];
    size_t count = 0;
    for (const entry *e = NULL; (e = next_entry(list, e)) != NULL && !is_bound(e);) {
        sections[count++] = e->settings;
    }
    if (count > 0) {
        tf_mqtt_names_bind(b->names, sections, count);
    }
}

/* -- running ------------------------------------------------------------------------------------------------------- */

/* NULL, or why this relay must not run the bridge now. */
static const char *obstacle(bridges *b, const entry *e, tf_time now, tf_time *deadline)
{
    if (tf_config_is_isolated(b->host->config)) { /* a clone would take over the original's session */
        return "this node was renamed, and has on_rename = stop";
    }
    if (b->host->config->pauses_pulls && e->settings->rule_counts[TF_BRIDGE_PULL] > 0) {
        return "this node was renamed, and the broker would deliver the session's messages to it";
    }
    if (tf_hub_key_tenure(b->context.view.hub) == TF_KEY_ELSEWHERE) { /* the lease is in the name of the key */
        *deadline = tf_time_min(*deadline, now + START_AGAIN_AFTER);
        return TF_KEY_ELSEWHERE_TEXT;
    }
    if (!is_bound(e)) {
        return "its saved state is being read";
    }
    if (b->leases != NULL) {
        tf_mqtt_lease_state lease = tf_mqtt_leases_keep(b->leases, e->settings->stored_name, now, deadline);
        if (lease != TF_MQTT_LEASE_HELD) {
            return lease == TF_MQTT_LEASE_ELSEWHERE ? standing_by
                                                    : "the store has not granted this relay the bridge's lease";
        }
    }
    if (!tf_mqtt_routes_are_ready(b->routes)) {
        *deadline = tf_time_min(*deadline, now + POLL_EVERY);
        return "the names of enrolled peers are being read";
    }
    for (const entry *old = NULL; e->bridge == NULL && (old = next_entry(&b->leaving, old)) != NULL;) {
        if (old->settings->session == e->settings->session ||
            strcmp(old->settings->stored_name, e->settings->stored_name) == 0) {
            return "it is restarting after a reload";
        }
    }
    return NULL;
}

static void start_or_stop(bridges *b, entry *e, tf_time now, tf_time *deadline)
{
    e->idle_because = obstacle(b, e, now, deadline);
    if (e->idle_because != NULL) {
        tf_mqtt_bridge_free(e->bridge);
        e->bridge = NULL;
    } else if (e->bridge == NULL) {
        tf_mqtt_bridge_context context = b->context;
        context.settings = e->settings;
        e->bridge = tf_mqtt_bridge_new(&context);
        if (e->bridge == NULL) {
            e->idle_because = "out of memory";
            *deadline = tf_time_min(*deadline, now + START_AGAIN_AFTER);
        }
    }
}

static bool run(tf_local_task *task)
{
    bridges *b = TF_CONTAINER(task, bridges, task);
    if (tf_list_is_empty(&b->current) && tf_list_is_empty(&b->leaving)) {
        return false;
    }
    tf_time now = tf_edge_now();
    tf_time deadline = TF_NEVER;
    bool has_worked = false;
    bind_entries(b, &b->current);
    tf_mqtt_names_save(b->names, now, &deadline);
    for (entry *e = next_entry(&b->leaving, NULL), *next = NULL; e != NULL; e = next) {
        next = next_entry(&b->leaving, e);
        has_worked = tf_mqtt_bridge_run(e->bridge, now, &deadline) || has_worked;
        if (tf_mqtt_bridge_is_drained(e->bridge)) {
            free_entry(e);
        }
    }
    for (entry *e = NULL; (e = next_entry(&b->current, e)) != NULL;) {
        if (!b->is_draining) {
            start_or_stop(b, e, now, &deadline);
        }
        has_worked = (e->bridge != NULL && tf_mqtt_bridge_run(e->bridge, now, &deadline)) || has_worked;
    }
    /* A run that is too early does no harm. The timer does not count a suspend, so it can be overdue. */
    if (deadline < b->timer_at || (b->timer_at <= now && deadline != TF_NEVER)) {
        b->timer_at = deadline;
        tf_timer_set(&b->timer, deadline);
    }
    return has_worked;
}

static void on_timer(void *ctx)
{
    bridges *b = ctx;
    b->timer_at = TF_NEVER;
    (void)tf_local_hub_enter(b->host->node);
}

static void get_status(const void *bridge, tf_bridge_status *out)
{
    const entry *e = bridge;
    if (e->bridge != NULL) {
        tf_mqtt_bridge_get_status(e->bridge, out);
    } else {
        *out = (tf_bridge_status){.state = TF_BRIDGE_WAITING};
        (void)tf_why(out->reason, "%s", e->idle_because != NULL ? e->idle_because : "");
    }
}

static bool next_channel(const void *bridge, const void **position, tf_bridge_channel *out)
{
    const entry *e = bridge;
    return e->bridge != NULL && tf_mqtt_bridge_next_channel(e->bridge, position, out);
}

static bool has_left(const void *bridge, tf_slice channel)
{
    const entry *e = bridge;
    (void)channel;
    return e->bridge != NULL && tf_mqtt_bridge_has_all_lanes(e->bridge);
}

/* One that is not running, as at most relays of a shared store, has only its rules to tell. Where they
 * matched under former [topic] sections, its cursor holds the channel. */
static bool may_push(const void *bridge, tf_slice channel)
{
    const entry *e = bridge;
    const tf_mqtt_routes *routes = e->all->routes;
    size_t route = 0;
    if (tf_slice_eq(channel, tf_slice_str(e->settings->refused_channel))) { /* it is trimmed up to the cursor */
        return true;
    }
    if (e->bridge != NULL || !is_bound(e) || !tf_mqtt_routes_are_ready(routes)) {
        return !has_left(bridge, channel);
    }
    return tf_mqtt_routes_find_channel(routes, channel, &route) &&
           tf_mqtt_push_reach(e->settings, routes, route) == TF_MQTT_REACH_NOW;
}

typedef struct counter {
    const char *member;
    const char *metric;
    const char *help;
    size_t offset;
} counter;

static const counter counters[] = {
#define TF_X(member, metric, help) {#member, "twofold_bridge_" metric, help, offsetof(tf_mqtt_bridge_counters, member)},
    TF_MQTT_BRIDGE_COUNTERS(TF_X)
#undef TF_X
};

#define COUNTERS (sizeof(counters) / sizeof(counters[0]))

static uint64_t value_of(const entry *e, const counter *which)
{
    uint64_t value = 0;
    if (e->bridge != NULL) {
        const tf_mqtt_bridge_counters all = tf_mqtt_bridge_get_counters(e->bridge);
        memcpy(&value, (const uint8_t *)&all + which->offset, sizeof(value));
    }
    return value;
}

static bool put_counter(const bridges *b, const counter *which, struct evbuffer *out)
{
    bool ok = tf_metrics_head(out, which->metric, which->help);
    for (const entry *e = NULL; ok && b != NULL && (e = next_entry(&b->current, e)) != NULL;) {
        ok = evbuffer_add_printf(out, "%s{bridge=\"%s\"} %" PRIu64 "\n", which->metric, e->settings->name,
                                 value_of(e, which)) > 0;
    }
    return ok;
}

static bool metrics(const void *front, struct evbuffer *out)
{
    static const char name[] = "twofold_bridge_broker_up";
    const bridges *b = front;
    bool ok = tf_metrics_head(out, name, "Whether a bridge is connected to its MQTT broker.");
    for (const entry *e = NULL; ok && b != NULL && (e = next_entry(&b->current, e)) != NULL;) {
        ok = e->idle_because == standing_by ||
             evbuffer_add_printf(out, "%s{bridge=\"%s\"} %d\n", name, e->settings->name,
                                 e->bridge != NULL && tf_mqtt_bridge_is_online(e->bridge)) > 0;
    }
    for (size_t i = 0; ok && i < COUNTERS; i++) {
        ok = put_counter(b, &counters[i], out);
    }
    return ok;
}

/* -- the configuration --------------------------------------------------------------------------------------------- */

static void check(const tf_config *config, tf_findings *findings)
{
    for (size_t i = 0; i < config->bridge_count; i++) {
        const tf_config_bridge *at = &config->bridges[i];
        char why[TF_WHY_MAX];
        tf_mqtt_bridge_settings *settings = NULL;
        if (tf_config_bridge_has_broker(at) && tf_mqtt_bridge_settings_new(&settings, config, at, why) != TF_OK) {
            tf_findings_error(findings, "[bridge]", why);
        }
        tf_mqtt_bridge_settings_free(settings);
    }
}

static void discard_prepared(bridges *b)
{
    clear_entries(&b->prepared);
    tf_mqtt_routes_free(b->prepared_routes);
    b->prepared_routes = NULL;
}

static tf_err prepare(void *front, const tf_config *config, char why[TF_WHY_MAX])
{
    bridges *b = front;
    discard_prepared(b);
    for (size_t i = 0; i < config->bridge_count; i++) {
        if (!tf_config_bridge_has_broker(&config->bridges[i])) {
            continue;
        }
        entry *e = tf_alloc(tf_edge_mem(), sizeof(*e));
        if (e == NULL) {
            return tf_why_failed(TF_ERR_NOMEM, "bridge", why);
        }
        e->all = b;
        tf_list_append(&b->prepared, &e->in_list);
        tf_err err = tf_mqtt_bridge_settings_new(&e->settings, config, &config->bridges[i], why);
        if (err != TF_OK) {
            return err;
        }
    }
    const bool needs_names = !tf_list_is_empty(&b->prepared);
    const bool needs_leases = needs_names && b->context.view.store->table->sharing != NULL;
    if ((needs_names && b->names == NULL && (b->names = tf_mqtt_names_new(&b->context)) == NULL) ||
        (needs_leases && b->leases == NULL && (b->leases = tf_mqtt_leases_new(b->host->node)) == NULL) ||
        tf_mqtt_routes_of(&b->prepared_routes, b->host, config) != TF_OK) {
        return tf_why_failed(TF_ERR_NOMEM, "bridge", why);
    }
    return TF_OK;
}

/* A bridge stays connected if at most its name has changed. One that gives up its session removes its filters from it. */
static void keep_or_retire(bridges *b, entry *old)
{
    entry *successor = find_entry(&b->prepared, old->settings->stored_name);
    if (successor != NULL && successor->settings->fingerprint == old->settings->fingerprint) {
        memcpy(old->settings->name, successor->settings->name, sizeof(old->settings->name));
        tf_list_remove(&old->in_list);
        tf_list_insert(&successor->in_list, &old->in_list);
        free_entry(successor);
    } else if (old->bridge == NULL) {
        free_entry(old);
    } else {
        const entry *heir = NULL;
        while ((heir = next_entry(&b->prepared, heir)) != NULL && heir->settings->session != old->settings->session) {
        }
        const tf_time limit = heir != NULL ? QOS2_RELOAD_LIMIT : QOS2_STOP_LIMIT;
        tf_mqtt_bridge_drain(old->bridge, tf_edge_now(), limit, heir == NULL);
        move_entry(old, &b->leaving);
    }
}

static void set_routes(const tf_list *list, const tf_mqtt_routes *routes)
{
    for (const entry *e = NULL; (e = next_entry(list, e)) != NULL;) {
        if (e->bridge != NULL) {
            tf_mqtt_bridge_set_routes(e->bridge, routes);
        }
    }
}

static void adopt(bridges *b)
{
    bind_entries(b, &b->prepared);
    for (entry *e = next_entry(&b->current, NULL), *next = NULL; e != NULL; e = next) {
        next = next_entry(&b->current, e);
        keep_or_retire(b, e);
    }
    size_t count = 0;
    for (entry *e; (e = next_entry(&b->prepared, NULL)) != NULL;) {
        const tf_mqtt_bridge_settings *s = e->settings;
        b->views[count++] =
            (tf_bridge_view){s->name, s->stored_name, s->uri, e, get_status, next_channel, has_left, may_push};
        move_entry(e, &b->current);
    }
    b->view_count = count;
    tf_mqtt_routes_free(b->routes);
    b->context.routes = b->routes = b->prepared_routes;
    b->prepared_routes = NULL;
    set_routes(&b->current, b->routes);
    set_routes(&b->leaving, b->routes);
    (void)tf_local_hub_enter(b->host->node);
}

static tf_err reload(void *front, bool is_accepted)
{
    bridges *b = front;
    if (is_accepted && !b->is_draining) {
        adopt(b);
    }
    discard_prepared(b);
    return TF_OK;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void free_front(void *front)
{
    bridges *b = front;
    clear_entries(&b->current);
    clear_entries(&b->leaving);
    discard_prepared(b);
    tf_mqtt_routes_free(b->routes);
    tf_mqtt_names_free(b->names);
    tf_mqtt_leases_free(b->leases);
    tf_timer_stop(&b->timer);
    tf_list_remove(&b->task.in_node);
    free(b);
}

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    bridges *b = *front = calloc(1, sizeof(*b));
    if (b == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_node_view view = tf_node_inspect(host->node);
    b->task = (tf_local_task){.run = run, .free = stop_task};
    b->host = host;
    b->context = (tf_mqtt_bridge_context){.host = host, .view = view, .owner = *tf_node_first_id(host->node)};
    b->timer_at = TF_NEVER;
    const tf_store_sharing *sharing = view.store->table->sharing;
    if (sharing != NULL) {
        b->context.owner = (tf_node_id){0};
        memcpy(b->context.owner.bytes, sharing->id(view.store->ctx), TF_SHARED_STORE_ID_LEN);
    }
    tf_list_init(&b->current);
    tf_list_init(&b->prepared);
    tf_list_init(&b->leaving);
    tf_timer_init(&b->timer, host->node, on_timer, b);
    tf_local_task_start(host->node, &b->task);
    tf_err err = prepare(b, host->config, why);
    return err != TF_OK ? err : reload(b, true);
}

static void drain(void *front)
{
    bridges *b = front;
    b->is_draining = true;
    for (const entry *e = NULL; (e = next_entry(&b->current, e)) != NULL;) {
        if (e->bridge != NULL) {
            tf_mqtt_bridge_drain(e->bridge, tf_edge_now(), QOS2_STOP_LIMIT, false);
        }
    }
    (void)tf_local_hub_enter(b->host->node);
}

static bool is_drained(const void *front)
{
    const bridges *b = front;
    const entry *e = NULL;
    while ((e = next_entry(&b->current, e)) != NULL && (e->bridge == NULL || tf_mqtt_bridge_is_drained(e->bridge))) {
    }
    return e == NULL && tf_list_is_empty(&b->leaving);
}

bool tf_mqtt_bridges_view(const tf_front_host *host, size_t at, tf_bridge_view *out)
{
    const bridges *b = tf_fronts_find(host, &tf_mqtt_bridges_front);
    if (b == NULL || at >= b->view_count) {
        return false;
    }
    *out = b->views[at];
    return true;
}

void tf_mqtt_bridges_add_status(const tf_front_host *host, size_t at, json_t *status)
{
    const bridges *b = tf_fronts_find(host, &tf_mqtt_bridges_front);
    const entry *e = b->views[at].bridge;
    json_t *members = json_pack("{ssss}", "refused_channel", e->settings->refused_channel, "last_refusal",
                                e->bridge != NULL ? tf_mqtt_bridge_last_refusal(e->bridge) : "");
    for (size_t i = 0; i < COUNTERS; i++) {
        (void)json_object_set_new(members, counters[i].member, json_integer((json_int_t)value_of(e, &counters[i])));
    }
    (void)json_object_set_new(status, "broker", members);
}

const tf_front_kind tf_mqtt_bridges_front = {.name = "mqtt_bridges",
                                             .needs = &tf_mqtt_eras_front,
                                             .check = check,
                                             .start = start,
                                             .prepare = prepare,
                                             .reload = reload,
                                             .drain = drain,
                                             .is_drained = is_drained,
                                             .metrics = metrics,
                                             .free = free_front};
