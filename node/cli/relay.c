/* relay: the daemon, in the foreground. */
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include <event2/event.h>

#include "node/cli/relay.h"
#include "node/cli/relay_admin.h"
#include "node/cli/relay_gateway.h"
#include "node/cli/relay_store.h"
#include "node/config/secret.h"
#include "node/runtime/node_dials.h"
#include "node/sys/edge_mem.h"
#include "node/tunnel/tcp_service.h"
#include "proto/limits.h"

#define RELAY_LISTEN_DEFAULT "127.0.0.1:7420"
#define RELAY_READY "READY=1\nSTATUS=Running"
#define RELAY_DRAIN_LIMIT (10 * TF_SECOND)

typedef struct relay {
    const char *config_path;
    const char *data_flag;
    const char *listen[TF_CONFIG_LISTEN_MAX];
    size_t listen_count;
    bool listen_none;
    const char *joins[64];
    size_t join_count;
    tf_node_id allow[64];
    size_t allow_count;
    const char *services[TF_CONFIG_SERVICES_MAX];
    size_t service_count;
    tf_tcp_services *tunnel;
    bool accept_given;
    tf_accept accept;
    uint32_t max_in_flight;
    bool print_uri;
    char data[TF_PATH_MAX];
    char store[TF_PATH_MAX + 8]; /* its directory */
    tf_config *config;
    tf_config *first_config; /* holds the settings that need a restart */
    tf_identity *identity;
    tf_log *log;
    tf_node *node;
    tf_relay_store database;
    tf_relay_admin admin;
    tf_relay_gateway websocket;
    struct event *signals[3];
    unsigned stops; /* TERM and INT so far */
    bool interrupted;
    bool reload;
} relay;

static const tf_option options[] = {
    {'c', "config", "FILE", "configuration file"},
    {0, "listen", "HOST:PORT", "TCP and UDP address, or none; port 0 picks a free port (default: 127.0.0.1:7420)"},
    {0, "join", "URI", "become reachable through this relay; may be repeated"},
    {0, "websocket", "HOST:PORT", "also serve WebSocket and Phoenix clients on this address; may be repeated"},
    {0, "admin", "HOST:PORT", "serve the status page, metrics and health checks on this address; may be repeated"},
    {0, "data", "DIR", "data directory (default: $STATE_DIRECTORY, else $XDG_STATE_HOME/twofold)"},
    {0, "store", "URL", "keep channels in PostgreSQL, shared with other relays: postgresql://USER@HOST/DATABASE"},
    {0, "accept", "WHOM", "pinned: only keys from [peer] and --allow; any: all keys (default: pinned)"},
    {0, "allow", "NODEID", "authorize this key to connect; may be repeated"},
    {0, "service", "NAME=ADDRESS", "offer tcp:HOST:PORT or udp:HOST:PORT to `twofold forward`; may be repeated"},
    {0, "max-in-flight", "N", "limit on unacknowledged sends per sender, announced to clients (default: 2048)"},
    {0, "print-uri", NULL, "print the relay's URI on stdout once it is ready"},
    {0, NULL, NULL, NULL},
};

const tf_option *tf_relay_options(void)
{
    return options;
}

/* -- the command line ---------------------------------------------------------------------------------------------- */

static bool accept_value(relay *r, const tf_options *o)
{
    r->accept_given = true;
    r->accept = strcmp(o->value, "any") == 0 ? TF_ACCEPT_ANY : TF_ACCEPT_PINNED;
    if (r->accept == TF_ACCEPT_PINNED && strcmp(o->value, "pinned") != 0) {
        (void)tf_usage("relay", "--accept: invalid value '%s': expected pinned or any", o->value);
        return false;
    }
    return true;
}

static bool allow_value(relay *r, const tf_options *o)
{
    if (r->allow_count == sizeof(r->allow) / sizeof(r->allow[0])) {
        (void)tf_usage("relay", "--allow: more than %zu keys; put them into [peer] sections", r->allow_count);
        return false;
    }
    if (tf_node_id_parse(&r->allow[r->allow_count], tf_slice_str(o->value)) != TF_OK) {
        (void)tf_usage(
            "relay",
            "--allow: '%s' is not a node id: expected 52 characters a-z and 2-7, as printed by `twofold pubkey`",
            o->value);
        return false;
    }
    r->allow_count++;
    return true;
}

static bool listen_value(relay *r, const tf_options *o)
{
    tf_endpoint endpoint;
    char why[TF_WHY_MAX];
    bool none = strcmp(o->value, "none") == 0;
    if (none ? r->listen_count > 0 : r->listen_none) {
        (void)tf_usage("relay", "--listen: none cannot be combined with an address");
        return false;
    }
    if (none) {
        r->listen_none = true;
        return true;
    }
    if (r->listen_count == TF_CONFIG_LISTEN_MAX) {
        (void)tf_usage("relay", "--listen: more than %u addresses", TF_CONFIG_LISTEN_MAX);
        return false;
    }
    if (tf_endpoint_parse(&endpoint, tf_slice_str(o->value), true, why) != TF_OK) {
        (void)tf_usage("relay", "--listen: %s", why);
        return false;
    }
    r->listen[r->listen_count++] = o->value;
    return true;
}

static bool join_value(relay *r, const tf_options *o)
{
    tf_uri uri;
    char why[TF_WHY_MAX] = "expected the relay's own address, without via= or another relay in or=";
    if (r->join_count == sizeof(r->joins) / sizeof(r->joins[0])) {
        (void)tf_usage("relay", "--join: more than %zu relays; put them into [peer] sections", r->join_count);
        return false;
    }
    if (tf_uri_parse(&uri, o->value, why) != TF_OK || uri.via_count > 0 || tf_uri_has_other_relays(&uri)) {
        (void)tf_usage("relay", "--join: %s", why);
        return false;
    }
    r->joins[r->join_count++] = o->value;
    return true;
}

static bool address_value(tf_config_list *list, const tf_options *o, const char *name)
{
    char why[TF_WHY_MAX];
    if (tf_config_list_add(list, TF_LIST_ADDRESSES, tf_slice_str(o->value), why) != TF_OK) {
        (void)tf_usage("relay", "--%s: %s", name, why);
        return false;
    }
    return true;
}

static bool one_option(relay *r, const tf_options *o, const char *name)
{
    uint64_t value = 0;
    if (strcmp(name, "config") == 0) {
        r->config_path = o->value;
    } else if (strcmp(name, "listen") == 0) {
        return listen_value(r, o);
    } else if (strcmp(name, "join") == 0) {
        return join_value(r, o);
    } else if (strcmp(name, "websocket") == 0) {
        return address_value(&r->websocket.addresses, o, name);
    } else if (strcmp(name, "admin") == 0) {
        return address_value(&r->admin.addresses, o, name);
    } else if (strcmp(name, "data") == 0) {
        r->data_flag = o->value;
    } else if (strcmp(name, "store") == 0) {
        return tf_relay_store_option(&r->database, o);
    } else if (strcmp(name, "accept") == 0) {
        return accept_value(r, o);
    } else if (strcmp(name, "allow") == 0) {
        return allow_value(r, o);
    } else if (strcmp(name, "service") == 0) {
        if (r->service_count == TF_CONFIG_SERVICES_MAX) {
            (void)tf_usage("relay", "--service: more than %u services", TF_CONFIG_SERVICES_MAX);
            return false;
        }
        r->services[r->service_count++] = o->value;
    } else if (strcmp(name, "max-in-flight") == 0) {
        if (!tf_value_count(o, "--max-in-flight", 1, TF_MAX_IN_FLIGHT_MAX, &value)) {
            return false;
        }
        r->max_in_flight = (uint32_t)value;
    } else {
        r->print_uri = true;
    }
    return true;
}

/* -- the configuration --------------------------------------------------------------------------------------------- */

/* A running relay reports through its log, so that a stalled reader does not block it. */
static void print_line(void *log, const char *text)
{
    tf_log_line(log, text);
}

/* A valid file that asks for JSON gets nothing else in its log. */
static void log_warning(void *log, const char *text)
{
    TF_LOG(log, TF_LOG_WARN, "config_warning", NULL, tf_log_str("why", text));
}

static void collect_line(void *array, const char *text)
{
    (void)json_array_append_new(array, tf_admin_string(text));
}

/* The file with what the flags say on top. TF_EXIT_OK or the exit code; the user was told. */
static int load_config(const relay *r, tf_config **out, json_t *messages)
{
    tf_config_errors *errors = calloc(1, sizeof(*errors));
    tf_err err = errors == NULL ? TF_ERR_NOMEM : TF_OK;
    if (err == TF_OK) {
        err = r->config_path == NULL ? tf_config_new(out) : tf_config_load(out, r->config_path, errors);
    }
    if (err == TF_OK) {
        tf_log_set(r->log, TF_LOG_WARN, (*out)->log_format);
        tf_config_report(errors, (*out)->log_format == TF_LOG_JSON ? log_warning : print_line, r->log);
        const tf_config *current = r->config != NULL ? r->config : *out;
        tf_log_set(r->log, current->log_level, current->log_format);
    } else if (errors != NULL) {
        tf_config_report(errors, print_line, r->log);
    }
    if (errors != NULL && messages != NULL) {
        tf_config_report(errors, collect_line, messages);
    }
    free(errors);
    char why[TF_WHY_MAX];
    if (err == TF_OK && (err = tf_relay_store_configure(&r->database, *out, why)) != TF_OK) {
        print_line(r->log, why);
        collect_line(messages, why);
    }
    for (size_t i = 0; err == TF_OK && i < r->service_count; i++) {
        if (tf_config_service_flag(*out, r->services[i], why) != TF_OK) {
            tf_config_free(*out);
            *out = NULL;
            (void)tf_usage("relay", "--service: %s", why);
            return TF_EXIT_USAGE;
        }
    }
    for (size_t i = 0; err == TF_OK && i < r->allow_count; i++) {
        err = tf_config_allow(*out, &r->allow[i]);
    }
    for (size_t i = 0; err == TF_OK && i < r->join_count; i++) {
        tf_uri uri;
        err = tf_uri_parse(&uri, r->joins[i], NULL);
        err = err != TF_OK ? err : tf_config_join(*out, &uri);
    }
    if (err == TF_OK) {
        (*out)->accept = r->accept_given ? r->accept : (*out)->accept;
        (*out)->limits.max_in_flight = r->max_in_flight != 0 ? r->max_in_flight : (*out)->limits.max_in_flight;
        return TF_EXIT_OK;
    }
    tf_config_free(*out);
    *out = NULL;
    return err == TF_ERR_USAGE ? TF_EXIT_CONFIG : TF_EXIT_INTERNAL;
}

static void on_pipe(void *user, tf_pipe *pipe)
{
    const relay *r = user;
    const tf_config_service *service = tf_config_find_service(r->config, tf_pipe_get_info(pipe).service);
    if (service != NULL) {
        tf_tcp_services_connect(r->tunnel, pipe, &service->address);
    } else {
        tf_pipe_free(pipe);
    }
}

static tf_node_grant *grants_of(const tf_config *config)
{
    tf_node_grant *grants = calloc(config->peer_count + 1, sizeof(*grants));
    for (size_t i = 0; grants != NULL && i < config->peer_count; i++) {
        const tf_config_peer *peer = &config->peers[i];
        grants[i] = (tf_node_grant){
            .id = peer->key, .relay = peer->relay, .standby = peer->standby, .always = peer->always, .name = peer->name};
        grants[i].transit = peer->transit;
        grants[i].limited = peer->join && !peer->allowed;
    }
    return grants;
}

/* The peers that have a URI; the caller frees out->list. TF_ERR_USAGE: one cannot be dialled. */
static tf_err dials_of(const relay *r, const tf_config *config, tf_node_dials *out, char why[TF_WHY_MAX])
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

static void warn_if_store_exists(const relay *r, const char *key_path)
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

static int load_identity(relay *r)
{
    char *data = r->data;
    char path[TF_PATH_MAX + 8];
    char why[TF_WHY_MAX];
    bool made = false;
    tf_err err = TF_OK;
    TF_ASSERT(r->config != NULL);
    if (r->data_flag != NULL || r->config->data[0] != '\0') {
        (void)snprintf(data, sizeof(r->data), "%s", r->data_flag != NULL ? r->data_flag : r->config->data);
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
    }
    const char *key_path = r->config->key[0] != '\0' ? r->config->key : path;
    if (err == TF_OK) {
        err = tf_keyfile_load_or_create(&r->identity, key_path, tf_edge_rand(), &made, why);
    }
    if (made) {
        warn_if_store_exists(r, key_path);
    }
    if (err != TF_OK) {
        tf_complain("relay", "%s", why);
        return TF_EXIT_NEGATIVE;
    }
    return TF_EXIT_OK;
}

/* -- signals ------------------------------------------------------------------------------------------------------- */

static void on_stop(evutil_socket_t number, short what, void *ctx)
{
    (void)what;
    relay *r = ctx;
    r->stops++;
    r->interrupted = r->interrupted || number == SIGINT;
    tf_node_wake(r->node);
}

static void on_hup(evutil_socket_t number, short what, void *ctx)
{
    (void)number;
    (void)what;
    relay *r = ctx;
    r->reload = true;
    tf_node_wake(r->node);
}

static bool watch_signals(relay *r)
{
    struct event_base *base = tf_node_loop(r->node);
    r->signals[0] = evsignal_new(base, SIGTERM, on_stop, r);
    r->signals[1] = evsignal_new(base, SIGINT, on_stop, r);
    r->signals[2] = evsignal_new(base, SIGHUP, on_hup, r);
    for (int i = 0; i < 3; i++) {
        if (r->signals[i] == NULL || event_add(r->signals[i], NULL) != 0) {
            return false;
        }
    }
    return true;
}

static tf_err apply_config(relay *r, tf_config *config, char why[TF_WHY_MAX])
{
    tf_token_secret token;
    tf_node_grant *grants = grants_of(config);
    tf_node_dials dials = {0};
    tf_err err = grants == NULL ? TF_ERR_NOMEM : dials_of(r, config, &dials, why);
    err = err == TF_OK ? tf_relay_admin_read_token(&r->admin, config, &token, why) : err;
    err = err == TF_OK ? tf_relay_gateway_reload(&r->websocket, r->config, config, why) : err;
    err = err == TF_OK ? tf_node_set_grants(r->node, grants, config->peer_count, config->accept == TF_ACCEPT_ANY) : err;
    err = err == TF_OK ? tf_relay_set_policies(r->node, config) : err;
    err = err == TF_OK ? tf_relay_set_services(r->node, config, (tf_pipe_handler){on_pipe, r}) : err;
    if (err == TF_OK && (err = tf_node_set_dials(r->node, &dials)) != TF_OK) {
        tf_err ignored = tf_monitor_configure(r->admin.view.monitor); /* it must forget the peers that were freed */
        (void)ignored;
    }
    err = err == TF_OK ? tf_relay_admin_apply(&r->admin, config, &token) : err;
    tf_wipe(&token, sizeof(token));
    free(dials.list);
    free(grants);
    return err;
}

static void replace_config(relay *r, tf_config *config)
{
    if (r->config != r->first_config) {
        tf_config_free(r->config);
    }
    r->config = config;
}

/* What a reload cannot change is said; everything else is applied, or (a bad file) nothing. */
static bool try_reload(relay *r, json_t *messages, json_t *pending)
{
    char why[TF_WHY_MAX] = "out of memory";
    tf_config *config = NULL;
    if (load_config(r, &config, messages) != TF_EXIT_OK) {
        tf_log_event(r->log, TF_LOG_ERROR, "reload_failed", NULL);
        return false;
    }
    tf_relay_default_realm(config, &r->database, r->identity);
    bool restart = tf_relay_needs_restart(config, r->config, NULL);
    (void)tf_relay_needs_restart(config, r->first_config, pending);
    if (apply_config(r, config, why) != TF_OK) {
        TF_LOG(r->log, TF_LOG_ERROR, "reload_failed", NULL, tf_log_str("why", why));
        collect_line(messages, why);
        (void)json_array_clear(pending);
        tf_config_free(config);
        return false;
    }
    tf_log_set(r->log, config->log_level, config->log_format);
    TF_LOG(r->log, TF_LOG_INFO, "reloaded", NULL, tf_log_uint("peers", config->peer_count),
           tf_log_uint("channel_sections", config->channel_count), tf_log_bool("needs_restart", restart));
    replace_config(r, config);
    return true;
}

/* Returns the report for `twofold reload`. */
static json_t *do_reload(void *ctx)
{
    relay *r = ctx;
    json_t *messages = json_array();
    json_t *pending = json_array();
    r->reload = false;
    if (r->stops == 0) {
        tf_relay_notify_reloading();
    }
    bool ok = try_reload(r, messages, pending);
    tf_relay_admin_count_reload(&r->admin, ok, json_array_size(pending) > 0);
    if (r->stops == 0) {
        tf_relay_notify(ok ? RELAY_READY : RELAY_READY " with the previous configuration: the reload failed");
    }
    tf_node_wake(r->node);
    return json_pack("{si sb so so}", "v", 1, "ok", ok, "messages", messages, "needs_restart", pending);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err make_node(relay *r, char why[TF_WHY_MAX])
{
    const tf_config_limits *l = &r->config->limits;
    tf_node_grant *grants = grants_of(r->config);
    tf_err err = grants == NULL ? TF_ERR_NOMEM : TF_OK;
    tf_node_config config = {.identity = r->identity,
                             .exclusive = true,
                             .accept_any = r->config->accept == TF_ACCEPT_ANY,
                             .grants = grants,
                             .grant_count = r->config->peer_count,
                             .limits = {.max_in_flight = l->max_in_flight,
                                        .max_message = l->max_message,
                                        .window_segments = l->window_segments,
                                        .window_bytes = l->window_bytes,
                                        .peers = l->peers,
                                        .instances = l->instances,
                                        .handshakes = l->handshakes,
                                        .channels = l->channels,
                                        .store_bytes = l->store_bytes,
                                        .key_phase_packets = l->key_phase_packets,
                                        .session_timeout = l->session_timeout,
                                        .keepalive = l->keepalive,
                                        .rehandshake = l->rehandshake},
                             .store = {.directory = r->config->store.kind == TF_CONFIG_STORE_DISK ? r->store : NULL,
                                       .segment_size = r->config->store.segment_size,
                                       .log_bytes = r->config->store.log_size},
                             .log = r->log};
    if (err == TF_OK) {
        err = tf_relay_store_make_node(&r->database, r->config, &config, &r->node, why);
    }
    free(grants);
    tf_relay_default_realm(r->config, &r->database, r->identity);
    err = err == TF_OK ? tf_tcp_services_new(&r->tunnel, r->node, r->log) : err;
    err = err == TF_OK ? tf_relay_set_services(r->node, r->config, (tf_pipe_handler){on_pipe, r}) : err;
    return err == TF_OK ? tf_relay_set_policies(r->node, r->config) : err;
}

static int open_listeners(relay *r)
{
    char why[TF_WHY_MAX];
    char text[TF_ENDPOINT_TEXT_MAX];
    size_t count = r->listen_count != 0 ? r->listen_count : r->config->listen_count;
    if (r->listen_none || (count == 0 && r->config->listen_none)) {
        return TF_EXIT_OK;
    }
    for (size_t i = 0; i < count || (count == 0 && i == 0); i++) {
        const char *address = RELAY_LISTEN_DEFAULT;
        if (r->listen_count != 0) {
            address = r->listen[i];
        } else if (count != 0) {
            address = tf_endpoint_format(&r->config->listen[i], text);
        }
        tf_err err = tf_node_listen(r->node, address, why, sizeof(why));
        if (err != TF_OK) {
            tf_complain("relay", "%s", why);
            return err == TF_ERR_USAGE ? TF_EXIT_USAGE : TF_EXIT_NEGATIVE;
        }
    }
    return TF_EXIT_OK;
}

static int dial_peers(relay *r)
{
    char why[TF_WHY_MAX] = "";
    tf_node_dials dials;
    tf_err err = dials_of(r, r->config, &dials, why);
    err = err == TF_OK ? tf_node_set_dials(r->node, &dials) : err;
    free(dials.list);
    if (err != TF_OK) {
        tf_complain("relay", "%s", why[0] != '\0' ? why : tf_err_text(err));
        return err == TF_ERR_USAGE ? TF_EXIT_CONFIG : TF_EXIT_INTERNAL;
    }
    return TF_EXIT_OK;
}

static int print_uri(const relay *r)
{
    char uri[TF_URI_TEXT_MAX];
    if (r->print_uri && tf_node_uri(r->node, uri, sizeof(uri))) {
        if (strstr(uri, "@0.0.0.0:") != NULL || strstr(uri, "@[::]:") != NULL) {
            TF_LOG(r->log, TF_LOG_WARN, "wildcard_uri", NULL, tf_log_str("uri", uri),
                   tf_log_str("hint", "on other machines, replace the host with this machine's name or address"));
        }
        (void)fprintf(tf_out(), "%s\n", uri);
        return tf_out_finish("relay", TF_EXIT_OK);
    }
    return r->print_uri ? tf_usage("relay", "--print-uri: without a listener or --join there is no URI") : TF_EXIT_OK;
}

static void serve(relay *r)
{
    tf_node_event event;
    tf_time end = TF_NEVER;
    struct event *watchdog = tf_relay_watchdog(r->node);
    tf_relay_notify(RELAY_READY);
    while (r->stops < 2) {
        tf_time now = tf_edge_now();
        if (r->reload) {
            json_decref(do_reload(r));
        }
        if (r->stops == 1 && end == TF_NEVER) {
            tf_log_event(r->log, TF_LOG_INFO, "draining", NULL);
            tf_relay_notify("STOPPING=1\nSTATUS=Draining");
            tf_node_drain(r->node);
            tf_gateway_drain(r->websocket.gateway);
            end = tf_time_add(now, RELAY_DRAIN_LIMIT);
        }
        if (end != TF_NEVER && (now >= end || (tf_node_is_drained(r->node) && tf_gateway_is_drained(r->websocket.gateway)))) {
            break;
        }
        tf_node_run(r->node, end == TF_NEVER ? TF_NEVER : tf_time_min(end - now, 100 * TF_MS));
        while (tf_node_next_event(r->node, &event)) {
            continue; /* what its peers' connections do is in the log */
        }
    }
    if (watchdog != NULL) {
        event_free(watchdog);
    }
    TF_LOG(r->log, TF_LOG_INFO, "stopped", NULL, tf_log_bool("drained", tf_node_is_drained(r->node)));
}

/* Each connection takes one, and what a process may have at first is often less than what it may ask for. */
static void allow_descriptors(const relay *r)
{
    const tf_config_limits *l = &r->config->limits;
    rlim_t needed = (rlim_t)l->peers + l->handshakes + TF_LINGERS_MAX + TF_DESCRIPTORS_KEPT;
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return;
    }
    limit.rlim_cur = limit.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur < needed) {
        TF_LOG(r->log, TF_LOG_INFO, "few_descriptors", NULL, tf_log_uint("limit", limit.rlim_cur),
               tf_log_uint("needed", needed));
    }
}

static int start(relay *r)
{
    tf_log_config log = {.fd = STDERR_FILENO, .priorities = tf_log_is_journal(STDERR_FILENO)};
    bool logs = tf_log_new(&r->log, &log) == TF_OK && tf_events_open(&r->admin.view.events, r->log) == TF_OK;
    int code = logs ? load_config(r, &r->config, NULL) : TF_EXIT_INTERNAL;
    r->first_config = r->config;
    if (code == TF_EXIT_OK) {
        code = load_identity(r);
    }
    if (code == TF_EXIT_OK) {
        char why[TF_WHY_MAX] = "out of memory";
        tf_relay_notify("STATUS=Opening the store\nEXTEND_TIMEOUT_USEC=3600000000");
        tf_err err = make_node(r, why);
        if (err != TF_OK) {
            tf_complain("relay", "%s", why);
            return tf_cli_store_exit(err);
        }
        tf_streams_open(r->node, NULL, TF_NEVER);
        allow_descriptors(r);
        code = watch_signals(r) ? open_listeners(r) : TF_EXIT_INTERNAL;
    }
    if (code == TF_EXIT_OK) {
        code = tf_relay_gateway_start(&r->websocket, r->node, r->log, r->config, r->data);
    }
    if (code == TF_EXIT_OK) {
        code = dial_peers(r);
    }
    if (code == TF_EXIT_OK) {
        r->admin.view.node = r->node;
        r->admin.view.data = r->data;
        r->admin.view.gateway = r->websocket.gateway;
        r->admin.view.gateway_metrics = tf_gateway_metrics;
        r->admin.view.gateway_status = tf_gateway_status;
        code = tf_relay_admin_start(&r->admin, r->log, r->config, do_reload, r);
    }
    return code == TF_EXIT_OK ? print_uri(r) : code;
}

static int parse_options(relay *r, int argc, char **argv)
{
    tf_options o;
    int index = 0;
    tf_options_init(&o, "relay", options, argc, argv);
    while ((index = tf_options_next(&o)) >= 0) {
        if (!one_option(r, &o, options[index].name)) {
            return TF_EXIT_USAGE;
        }
    }
    if (o.failed || o.operand_count > 0) {
        return o.failed
                   ? TF_EXIT_USAGE
                   : tf_usage("relay", "unexpected argument '%s'; use -c to name a configuration file", o.operands[0]);
    }
    return TF_EXIT_OK;
}

int tf_cmd_relay(int argc, char **argv)
{
    relay r = {.print_uri = false};
    int code = parse_options(&r, argc, argv);
    code = code == TF_EXIT_OK ? start(&r) : code;
    if (code == TF_EXIT_OK) {
        serve(&r);
        code = r.interrupted ? TF_EXIT_INTERRUPTED : TF_EXIT_OK;
    }
    code = tf_streams_close(code);
    for (int i = 0; i < 3; i++) {
        if (r.signals[i] != NULL) {
            event_free(r.signals[i]);
        }
    }
    tf_gateway_free(r.websocket.gateway);
    tf_config_list_clear(&r.websocket.addresses);
    tf_relay_admin_stop(&r.admin);
    tf_tcp_services_free(r.tunnel);
    tf_node_free(r.node);
    tf_postgres_close(&r.database.shared);
    tf_log_free(r.log);
    tf_identity_free(r.identity);
    replace_config(&r, NULL);
    tf_config_free(r.first_config);
    return code;
}
