#include "node/relay/relay.h"

#include <event2/event.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/admin/admin.h"
#include "node/config/secret.h"
#include "node/fleet/presence_node.h"
#include "node/relay/enrollment/enrollment.h"
#include "node/relay/fronts.h"
#include "node/relay/internal.h"
#include "node/relay/key_history.h"
#include "node/relay/load.h"
#include "node/relay/policy.h"
#include "node/relay/store.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/node_dials.h"
#include "node/runtime/storage.h"
#include "node/sys/edge_mem.h"
#include "node/sys/keyfile.h"

#define RELAY_LISTEN_DEFAULT "127.0.0.1:7420"
#define DRAIN_POLL (100 * TF_MS) /* not every part wakes the loop when it has drained */

struct tf_daemon {
    tf_daemon_options options;
    char data[TF_PATH_MAX];
    char store[TF_PATH_MAX + 8]; /* its directory */
    tf_config *config;
    tf_config *first_config; /* holds the settings that need a restart */
    tf_identity *identity;
    tf_log *log;
    tf_node *node;
    tf_relay_store database;
    tf_events events;
    tf_front_host host;
    struct event *seen_timer;
    tf_time drain_ends; /* TF_NEVER: it is not draining */
};

static void announce(tf_daemon *r, tf_daemon_step step)
{
    if (r->options.on_step != NULL) {
        r->options.on_step(r->options.ctx, r, step);
    }
}

static bool is_draining(const tf_daemon *r)
{
    return r->drain_ends != TF_NEVER;
}

/* -- reloading ----------------------------------------------------------------------------------------------------- */

/* The peers that have a URI; the caller frees out->list. TF_ERR_USAGE: one cannot be dialled. */
static tf_err dials_of(const tf_daemon *r, const tf_config *config, tf_node_dials *out, char why[TF_WHY_MAX])
{
    *out = (tf_node_dials){.list = calloc(config->peer_count + 1, sizeof(*out->list))};
    if (out->list == NULL) {
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0; i < config->peer_count; i++) {
        if (config->peers[i].has_uri) {
            out->list[out->count++] = (tf_node_dial){&config->peers[i].uri, config->peers[i].join};
        }
    }
    for (size_t i = 0; i < config->peer_count; i++) {
        const tf_config_peer *peer = &config->peers[i];
        if (peer->join && tf_node_id_eq(&peer->key, tf_identity_node_id(r->identity))) {
            return tf_why(why, "cannot join a relay that has this node's own key; use another --data directory");
        }
        const char *reason = peer->has_uri ? tf_node_check_dial(r->node, out, &peer->uri) : NULL;
        if (reason != NULL) {
            return tf_why(why, "peer \"%s\": cannot use its uri: %s", peer->name, reason);
        }
    }
    return TF_OK;
}

static void replace_config(tf_daemon *r, tf_config *config)
{
    if (r->config != r->first_config && r->config != config) {
        tf_config_free(r->config);
    }
    r->host.config = r->config = config;
}

/* Takes the configuration. All that can be wrong with it is found before anything changes. */
static tf_err apply_config(tf_daemon *r, tf_config *config, char why[TF_WHY_MAX])
{
    tf_node_dials dials = {0};
    memmove(config->gateway.realm, r->config->gateway.realm, sizeof(config->gateway.realm)); /* needs a restart */
    tf_err err = dials_of(r, config, &dials, why);
    err = err == TF_OK ? tf_fronts_prepare(&r->host, config, why) : err;
    tf_node_hold_reviews(r->node, true);
    err = err == TF_OK ? tf_relay_set_grants(r->node, config) : err;
    err = err == TF_OK ? tf_relay_set_policies(r->node, config) : err;
    err = err == TF_OK ? tf_node_set_dials(r->node, &dials) : err;
    free(dials.list);
    if (err == TF_OK) {
        replace_config(r, config);
    } else if (config != r->config) {
        tf_config_free(config);
    }
    tf_err fronts_err = tf_fronts_reload(&r->host, err == TF_OK);
    tf_err monitor_err = tf_monitor_configure(r->host.monitor); /* even a failed reload may have freed peers */
    tf_node_hold_reviews(r->node, false);
    if (err != TF_OK) {
        return err;
    }
    return fronts_err != TF_OK ? fronts_err : monitor_err;
}

tf_config *tf_relay_config(void *running)
{
    return ((tf_daemon *)running)->config;
}

void tf_relay_reapply_config(void *running)
{
    tf_daemon *r = running;
    char why[TF_WHY_MAX] = "out of memory";
    if (!is_draining(r) && apply_config(r, r->config, why) != TF_OK) {
        TF_LOG(r->log, TF_LOG_ERROR, "relays_not_applied", NULL, tf_log_str("reason", why));
    }
}

/* What a reload cannot change is said; everything else is applied, or (a bad file) nothing. */
static bool try_reload(tf_daemon *r, json_t *messages, json_t *pending)
{
    char why[TF_WHY_MAX] = "out of memory";
    tf_config *config = NULL;
    tf_relay_load load = {.flags = &r->options.flags, .current = r->config, .log = r->log, .messages = messages};
    if (tf_relay_load_config(&config, &load) != TF_OK) {
        TF_LOG(r->log, TF_LOG_ERROR, "reload_failed", NULL, tf_log_str("why", load.first_error));
        return false;
    }
    TF_ASSERT(config != NULL && r->config != NULL);
    tf_relay_default_realm(config, r->node);
    tf_relay_recall_enrollments(config, r->data, tf_identity_node_id(r->identity));
    bool restart = tf_config_needs_restart(config, r->config, tf_relay_collect_line, NULL);
    bool is_restart_pending = tf_config_needs_restart(config, r->first_config, tf_relay_collect_line, pending);
    if (apply_config(r, config, why) != TF_OK) {
        TF_LOG(r->log, TF_LOG_ERROR, "reload_failed", NULL, tf_log_str("why", why));
        tf_relay_collect_line(messages, why);
        (void)json_array_clear(pending);
        return false;
    }
    r->host.reloads.needs_restart = is_restart_pending;
    tf_log_set(r->log, config->log_level, config->log_format);
    TF_LOG(r->log, TF_LOG_INFO, "reloaded", NULL, tf_log_uint("peers", config->peer_count),
           tf_log_uint("channel_sections", config->channel_count), tf_log_bool("needs_restart", restart));
    return true;
}

static bool reload(tf_daemon *r, json_t *messages, json_t *pending)
{
    tf_reloads *reloads = &r->host.reloads;
    announce(r, TF_DAEMON_RELOADING);
    bool ok = try_reload(r, messages, pending);
    reloads->last_failed = !ok;
    if (ok) {
        reloads->succeeded++;
    } else {
        reloads->failed++;
    }
    announce(r, ok ? TF_DAEMON_RELOADED : TF_DAEMON_RELOAD_FAILED);
    tf_node_wake(r->node);
    return ok;
}

/* Returns the report for `twofold reload`. */
static json_t *reload_and_report(void *ctx)
{
    json_t *messages = json_array();
    json_t *pending = json_array();
    bool ok = reload(ctx, messages, pending);
    return json_pack("{si sb so so}", "v", 1, "ok", ok, "messages", messages, "needs_restart", pending);
}

bool tf_daemon_reload(tf_daemon *relay)
{
    return reload(relay, NULL, NULL);
}

/* -- opening ------------------------------------------------------------------------------------------------------- */

static void warn_if_store_exists(const tf_daemon *r, const char *key_path)
{
    char path[sizeof(r->store) + 16];
    (void)snprintf(path, sizeof(path), "%s/index.db", r->store);
    if (access(path, F_OK) != 0) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s", key_path);
    (void)tf_withhold_secrets(path, false);
    TF_LOG(r->log, TF_LOG_WARN, "new_identity", NULL, tf_log_str("key", path),
           tf_log_node("node", tf_identity_node_id(r->identity)),
           tf_log_str("why", "the store exists but its key file was missing, so a new key was created; put the old "
                             "file back and restart, or give clients the new URI"));
}

static tf_err load_identity(tf_daemon *r, char why[TF_WHY_MAX])
{
    char *data = r->data;
    char path[TF_PATH_MAX + 8];
    bool made = false;
    tf_err err = TF_OK;
    TF_ASSERT(r->config != NULL);
    const tf_config *chosen = TF_CONFIG_CHOOSE(r->config, &r->options.flags.settings, data);
    if (chosen != r->config || chosen->data[0] != '\0') {
        (void)snprintf(data, sizeof(r->data), "%s", chosen->data);
    } else {
        err = tf_data_default_path(data, why);
    }
    if (err == TF_OK) {
        err = tf_directory_make(data, why);
    }
    (void)snprintf(path, sizeof(path), "%s/key", data);
    (void)snprintf(r->store, sizeof(r->store), "%s/store", data);
    r->database.directory = r->store;
    if (err == TF_OK && r->config->store.kind == TF_CONFIG_STORE_DISK) {
        err = tf_directory_make(r->store, why);
        if (r->config->store.continues_on_damage) { /* opening the store reports it */
            err = TF_OK;
        }
    }
    const char *key_path = r->config->key[0] != '\0' ? r->config->key : path;
    if (err == TF_OK) {
        err = tf_keyfile_load_or_create(&r->identity, key_path, tf_edge_rand(), &made, why);
    }
    if (made && r->config->previous_key[0] == '\0') {
        warn_if_store_exists(r, key_path);
    }
    return err != TF_OK ? err : tf_key_history_load(r->identity, r->config->previous_key, data, r->log, why);
}

static tf_err make_node(tf_daemon *r, char why[TF_WHY_MAX])
{
    tf_node_config config = {.identity = r->identity,
                             .exclusive = true,
                             .store = {.directory = r->config->store.kind == TF_CONFIG_STORE_DISK ? r->store : NULL,
                                       .segment_size = r->config->has_log_sizes ? r->config->store.segment_size : 0,
                                       .log_bytes = r->config->store.log_size},
                             .log = r->log};
    tf_relay_recall_enrollments(r->config, r->data, tf_identity_node_id(r->identity));
    announce(r, TF_DAEMON_OPENING_STORE);
    tf_err err = tf_relay_store_make_node(&r->database, r->config, &config, &r->node, why);
    if (err != TF_OK) {
        return err;
    }
    announce(r, TF_DAEMON_NODE_CREATED);
    tf_relay_default_realm(r->config, r->node);
    err = tf_relay_set_grants(r->node, r->config);
    return err != TF_OK ? err : tf_relay_set_policies(r->node, r->config);
}

static tf_err open_listeners(tf_daemon *r, char why[TF_WHY_MAX])
{
    char text[TF_ENDPOINT_TEXT_MAX];
    const tf_config *chosen = TF_CONFIG_CHOOSE(r->config, &r->options.flags.settings, listen);
    size_t count = chosen->listen_count;
    for (size_t i = 0; i < count || (i == 0 && !chosen->listen_none); i++) {
        const char *address = count > 0 ? tf_endpoint_format(&chosen->listen[i], text) : RELAY_LISTEN_DEFAULT;
        tf_err err = tf_node_listen(r->node, address, why, TF_WHY_MAX);
        if (err != TF_OK) {
            return err;
        }
    }
    return TF_OK;
}

static tf_err dial_peers(tf_daemon *r, char why[TF_WHY_MAX])
{
    tf_node_dials dials;
    tf_err err = dials_of(r, r->config, &dials, why);
    if (err == TF_OK) {
        err = tf_node_set_dials(r->node, &dials);
    }
    free(dials.list);
    return err;
}

static void note_connected(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    const tf_daemon *r = ctx;
    const tf_time pause = tf_monitor_note_connected(r->host.monitor);
    tf_front_arm(r->seen_timer, tf_edge_now() + pause);
}

/* The parts that several front ends use. */
static tf_err open_shared_parts(tf_daemon *r, char why[TF_WHY_MAX])
{
    tf_front_host *host = &r->host;
    const tf_admitter_owner owner = tf_registrar_owner(host);
    tf_err err = tf_presence_node_open(&host->presence, r->node);
    if (err == TF_OK) {
        err = tf_admitter_open(&host->admitter, r->node, &owner);
    }
    if (err != TF_OK) {
        return tf_why_failed(err, "cannot start enrollment", why);
    }
    host->registry = tf_admitter_registry(host->admitter);
    host->monitor = tf_monitor_new(r->node, host->registry, host->presence);
    r->seen_timer = evtimer_new(tf_node_loop(r->node), note_connected, r);
    if (host->monitor == NULL || r->seen_timer == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_front_arm(r->seen_timer, tf_edge_now() + TF_MONITOR_SEEN_PERIOD);
    return tf_monitor_configure(host->monitor);
}

static tf_err start_fronts(tf_daemon *r, char why[TF_WHY_MAX])
{
    r->host = (tf_front_host){.node = r->node,
                              .log = r->log,
                              .events = &r->events,
                              .data = r->data,
                              .config = r->config,
                              .flags = &r->options.flags.settings,
                              .no_admin_socket = r->options.no_admin_socket,
                              .reload = reload_and_report,
                              .relay = r};
    tf_err err = open_shared_parts(r, why);
    return err != TF_OK ? err : tf_fronts_start(&r->host, why);
}

static tf_err load_first_config(tf_daemon *r, tf_daemon_failure *failure)
{
    tf_relay_load load = {.flags = &r->options.flags, .log = r->log};
    tf_err err = tf_relay_load_config(&r->config, &load);
    r->first_config = r->config;
    if (err != TF_OK) {
        failure->stage = load.has_bad_flag ? TF_DAEMON_FLAGS : TF_DAEMON_CONFIG;
        failure->is_logged = !load.has_bad_flag;
        (void)tf_why(failure->why, "%s", load.first_error);
    }
    return err;
}

static tf_err start(tf_daemon *r, tf_daemon_failure *failure)
{
    static const struct {
        tf_daemon_stage stage;
        tf_err (*run)(tf_daemon *r, char why[TF_WHY_MAX]);
    } stages[] = {
        {TF_DAEMON_IDENTITY, load_identity}, {TF_DAEMON_STORE, make_node},     {TF_DAEMON_LISTENERS, open_listeners},
        {TF_DAEMON_PEERS, dial_peers},       {TF_DAEMON_FRONTS, start_fronts},
    };
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < sizeof(stages) / sizeof(stages[0]); i++) {
        *failure = (tf_daemon_failure){.stage = stages[i].stage};
        err = stages[i].run(r, failure->why);
    }
    if (err == TF_OK) {
        return TF_OK;
    }
    if (failure->why[0] == '\0') {
        (void)tf_why(failure->why, "%s", tf_err_text(err));
    }
    if (r->config->log_format == TF_LOG_JSON) {
        (void)tf_withhold_secrets(failure->why, false);
        TF_LOG(r->log, TF_LOG_ERROR, "start_failed", NULL, tf_log_str("why", failure->why));
        failure->is_logged = true;
    }
    return err;
}

tf_err tf_daemon_open(tf_daemon **out, const tf_daemon_options *options, tf_daemon_failure *failure)
{
    *failure = (tf_daemon_failure){.stage = TF_DAEMON_CONFIG, .why = "out of memory"};
    tf_daemon *r = malloc(sizeof(*r));
    if (r == NULL) {
        return TF_ERR_NOMEM;
    }
    *r = (tf_daemon){.options = *options, .log = options->log, .database.env = options->env, .drain_ends = TF_NEVER};
    tf_err err = tf_events_open(&r->events, r->log);
    if (err == TF_OK) {
        err = load_first_config(r, failure);
    }
    if (err == TF_OK) {
        err = start(r, failure);
    }
    if (err != TF_OK) {
        tf_daemon_free(r);
        return err;
    }
    *out = r;
    return TF_OK;
}

/* -- running and ending -------------------------------------------------------------------------------------------- */

void tf_daemon_run(tf_daemon *relay, tf_time timeout)
{
    tf_node_event event;
    if (is_draining(relay)) {
        timeout = tf_time_min(timeout, DRAIN_POLL);
    }
    tf_node_run(relay->node, timeout);
    while (tf_node_next_event(relay->node, &event)) {
        continue;
    }
}

bool tf_daemon_needs_restart(const tf_daemon *relay)
{
    return tf_node_needs_restart(relay->node);
}

void tf_daemon_drain(tf_daemon *relay)
{
    if (is_draining(relay)) {
        return;
    }
    relay->drain_ends = tf_time_add(tf_edge_now(), TF_RELAY_DRAIN_LIMIT);
    tf_log_event(relay->log, TF_LOG_INFO, "draining", NULL);
    tf_node_drain(relay->node);
    tf_fronts_drain(&relay->host);
    tf_monitor_drain(relay->host.monitor);
    tf_presence_node_drain(relay->host.presence);
}

bool tf_daemon_is_drained(const tf_daemon *relay)
{
    if (!is_draining(relay)) {
        return false;
    }
    return tf_edge_now() >= relay->drain_ends ||
           (tf_node_is_drained(relay->node) && tf_fronts_are_drained(&relay->host) &&
            tf_presence_node_is_drained(relay->host.presence));
}

void tf_daemon_free(tf_daemon *relay)
{
    if (relay == NULL) {
        return;
    }
    if (relay->node != NULL) {
        announce(relay, TF_DAEMON_FREEING_NODE);
    }
    tf_fronts_free(&relay->host);
    tf_event_free(relay->seen_timer);
    tf_monitor_free(relay->host.monitor);
    tf_admitter_close(relay->host.admitter);
    tf_presence_node_close(relay->host.presence);
    tf_events_close(&relay->events);
    tf_node_free(relay->node);
    tf_postgres_close(&relay->database.shared);
    tf_identity_free(relay->identity);
    replace_config(relay, NULL);
    tf_config_free(relay->first_config);
    free(relay);
}

tf_node *tf_daemon_node(const tf_daemon *relay)
{
    return relay->node;
}

const tf_config *tf_daemon_config(const tf_daemon *relay)
{
    return relay->config;
}

int tf_daemon_connect_admin(tf_daemon *relay)
{
    return tf_admin_front_connect(&relay->host);
}
