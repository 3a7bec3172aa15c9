/* relay: the daemon, in the foreground. */
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include <event2/event.h>

#include "node/admin/view.h"
#include "node/cli/relay.h"
#include "node/cli/relay_store.h"
#include "node/config/config_relays.h"
#include "node/config/secret.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/node_dials.h"
#include "node/sys/edge_mem.h"
#include "proto/limits.h"

#define RELAY_LISTEN_DEFAULT "127.0.0.1:7420"
#define RELAY_READY "READY=1\nSTATUS=Running"
#define RELAY_DRAIN_LIMIT (10 * TF_SECOND)

typedef struct relay {
    tf_relay_flags flags;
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
    struct event *signals[3];
    unsigned stops; /* TERM and INT so far */
    bool interrupted;
    bool reload;
} relay;

/* -- the configuration --------------------------------------------------------------------------------------------- */

/* Where the findings about a configuration go. A running relay uses its log, so that a stalled reader does not block
 * it. */
typedef struct findings {
    tf_log *log;
    bool is_json;     /* the log takes only events */
    bool is_valid;    /* so far */
    json_t *messages; /* for `twofold reload`, or NULL */
    char first_error[TF_CONFIG_TEXT_MAX];
} findings;

static void collect_line(void *array, const char *text)
{
    (void)json_array_append_new(array, tf_admin_string(text));
}

/* Applies --service and --allow group:. False: one is invalid. */
static bool apply_service_flags(const tf_relay_flags *flags, tf_config *config, char why[TF_WHY_MAX])
{
    char problem[TF_WHY_MAX] = "out of memory";
    const char *flag = NULL;
    for (size_t i = 0; flag == NULL && i < flags->service_count; i++) {
        flag = tf_config_service_flag(config, flags->services[i], problem) != TF_OK ? "--service" : NULL;
    }
    for (size_t i = 0; flag == NULL && i < flags->group_count; i++) {
        flag = tf_config_allow_group(config, tf_slice_str(flags->groups[i]), problem) != TF_OK ? "--allow" : NULL;
    }
    if (flag != NULL) {
        (void)tf_why(why, "%s: %s", flag, problem);
    }
    return flag == NULL;
}

static void report_finding(void *ctx, const char *text)
{
    const findings *found = ctx;
    collect_line(found->messages, text);
    if (!found->is_json) {
        tf_log_line(found->log, text);
        return;
    }
    tf_log_set_burst(found->log, UINT_MAX); /* the parser has bounded them */
    TF_LOG(found->log, found->is_valid ? TF_LOG_WARN : TF_LOG_ERROR,
           found->is_valid ? "config_warning" : "config_error", NULL, tf_log_str("why", text));
    tf_log_set_burst(found->log, TF_LOG_BURST);
}

static void note_error(findings *found, const char *text)
{
    found->is_valid = false;
    (void)snprintf(found->first_error, sizeof(found->first_error), "%s", text);
}

static tf_err read_config(const relay *r, tf_config **out, findings *found)
{
    tf_config_errors *errors = calloc(1, sizeof(*errors));
    if (errors == NULL) {
        return TF_ERR_NOMEM;
    }
    const tf_ticket *ticket = r->flags.ticket.relays.count > 0 ? &r->flags.ticket : NULL;
    tf_err err = tf_config_load_enrolling(out, r->flags.config_path, ticket, errors);
    if (err == TF_OK) {
        tf_config *config = *out;
        TF_ASSERT(config != NULL);
        tf_config_override(config, &r->flags.settings);
        tf_config_mqtt_warn_if_open(config, &r->flags.settings, r->flags.config_path, errors);
        const tf_config *current = r->config != NULL ? r->config : config;
        found->is_json = found->is_json || config->log_format == TF_LOG_JSON;
        tf_log_set(r->log, TF_LOG_WARN, found->is_json ? TF_LOG_JSON : TF_LOG_LOGFMT);
        tf_config_report(errors, report_finding, found);
        tf_log_set(r->log, current->log_level, current->log_format);
        found->is_json = current->log_format == TF_LOG_JSON;
    } else {
        note_error(found, errors->count > 0 ? errors->list[0].text : tf_err_text(err));
        tf_config_report(errors, report_finding, found);
    }
    free(errors);
    return err;
}

/* Applies --allow and --join. */
static tf_err apply_peer_flags(const tf_relay_flags *flags, tf_config *config, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < flags->allow_count; i++) {
        err = tf_config_allow(config, &flags->allow[i]);
    }
    for (size_t i = 0; err == TF_OK && i < flags->join_count; i++) {
        tf_target uri;
        err = tf_target_parse(&uri, flags->joins[i], why); /* fails if its remote was removed */
        err = err != TF_OK ? err : tf_config_join(config, &uri);
    }
    return err;
}

/* The file with the flags applied. Returns TF_EXIT_OK, or the exit code after it has reported the errors. */
static int load_config(const relay *r, tf_config **out, findings *found)
{
    char why[TF_WHY_MAX] = "";
    found->log = r->log;
    found->is_json = r->config != NULL && r->config->log_format == TF_LOG_JSON;
    found->is_valid = true;
    tf_err err = read_config(r, out, found);
    err = err == TF_OK ? tf_relay_store_configure(r->flags.store_url, *out, why) : err;
    bool has_bad_flag = err == TF_OK && !apply_service_flags(&r->flags, *out, why);
    err = has_bad_flag ? TF_ERR_USAGE : err;
    err = err == TF_OK ? apply_peer_flags(&r->flags, *out, why) : err;
    err = err == TF_OK ? tf_config_check_groups(*out, false, why) : err;
    if (err == TF_OK) {
        return TF_EXIT_OK;
    }
    tf_config_free(*out);
    *out = NULL;
    if (has_bad_flag && r->config == NULL) {
        return tf_usage("relay", "%s", why);
    }
    if (found->is_valid) {
        note_error(found, why[0] != '\0' ? why : tf_err_text(err));
        report_finding(found, found->first_error);
    }
    return err == TF_ERR_USAGE ? TF_EXIT_CONFIG : TF_EXIT_INTERNAL;
}

static void report_failed_start(const relay *r, char why[TF_WHY_MAX])
{
    if (r->config->log_format == TF_LOG_JSON) {
        (void)tf_withhold_secrets(why, false);
        TF_LOG(r->log, TF_LOG_ERROR, "start_failed", NULL, tf_log_str("why", why));
    } else {
        tf_complain("relay", "%s", why);
    }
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
    const tf_config *chosen = TF_CONFIG_CHOOSE(r->config, &r->flags.settings, data);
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
    }
    const char *key_path = r->config->key[0] != '\0' ? r->config->key : path;
    if (err == TF_OK) {
        err = tf_keyfile_load_or_create(&r->identity, key_path, tf_edge_rand(), &made, why);
    }
    if (made) {
        warn_if_store_exists(r, key_path);
    }
    if (err != TF_OK) {
        report_failed_start(r, why);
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

static void replace_config(relay *r, tf_config *config)
{
    if (r->config != r->first_config && r->config != config) {
        tf_config_free(r->config);
    }
    r->host.config = r->config = config;
}

/* Takes the configuration. All that can be wrong with it is found before anything changes. */
static tf_err apply_config(relay *r, tf_config *config, char why[TF_WHY_MAX])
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
    tf_node_hold_reviews(r->node, false);
    return err != TF_OK ? err : fronts_err;
}

tf_config *tf_relay_config(void *running)
{
    return ((relay *)running)->config;
}

void tf_relay_reapply_config(void *running)
{
    relay *r = running;
    char why[TF_WHY_MAX] = "out of memory";
    if (r->stops == 0 && apply_config(r, r->config, why) != TF_OK) {
        TF_LOG(r->log, TF_LOG_ERROR, "relays_not_applied", NULL, tf_log_str("reason", why));
    }
}

/* What a reload cannot change is said; everything else is applied, or (a bad file) nothing. */
static bool try_reload(relay *r, json_t *messages, json_t *pending)
{
    char why[TF_WHY_MAX] = "out of memory";
    tf_config *config = NULL;
    findings found = {.messages = messages};
    if (load_config(r, &config, &found) != TF_EXIT_OK) {
        TF_LOG(r->log, TF_LOG_ERROR, "reload_failed", NULL, tf_log_str("why", found.first_error));
        return false;
    }
    TF_ASSERT(config != NULL && r->config != NULL);
    tf_relay_default_realm(config, &r->database, r->identity);
    tf_relay_recall_enrollments(config, r->data, tf_identity_node_id(r->identity));
    bool restart = tf_config_needs_restart(config, r->config, collect_line, NULL);
    (void)tf_config_needs_restart(config, r->first_config, collect_line, pending);
    if (apply_config(r, config, why) != TF_OK) {
        TF_LOG(r->log, TF_LOG_ERROR, "reload_failed", NULL, tf_log_str("why", why));
        collect_line(messages, why);
        (void)json_array_clear(pending);
        return false;
    }
    tf_log_set(r->log, config->log_level, config->log_format);
    TF_LOG(r->log, TF_LOG_INFO, "reloaded", NULL, tf_log_uint("peers", config->peer_count),
           tf_log_uint("channel_sections", config->channel_count), tf_log_bool("needs_restart", restart));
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
    tf_reloads *reloads = &r->host.reloads;
    reloads->succeeded += ok;
    reloads->failed += !ok;
    reloads->last_failed = !ok;
    reloads->needs_restart = ok ? json_array_size(pending) > 0 : reloads->needs_restart;
    if (r->stops == 0) {
        tf_relay_notify(ok ? RELAY_READY : RELAY_READY " with the previous configuration: the reload failed");
    }
    tf_node_wake(r->node);
    return json_pack("{si sb so so}", "v", 1, "ok", ok, "messages", messages, "needs_restart", pending);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err make_node(relay *r, char why[TF_WHY_MAX])
{
    tf_node_config config = {.identity = r->identity,
                             .exclusive = true,
                             .store = {.directory = r->config->store.kind == TF_CONFIG_STORE_DISK ? r->store : NULL,
                                       .segment_size = r->config->store.segment_size,
                                       .log_bytes = r->config->store.log_size},
                             .log = r->log};
    tf_err err = tf_relay_store_make_node(&r->database, r->config, &config, &r->node, why);
    err = err == TF_OK ? tf_relay_set_grants(r->node, r->config) : err;
    tf_relay_default_realm(r->config, &r->database, r->identity);
    return err == TF_OK ? tf_relay_set_policies(r->node, r->config) : err;
}

static int open_listeners(relay *r)
{
    char why[TF_WHY_MAX];
    char text[TF_ENDPOINT_TEXT_MAX];
    const tf_config *chosen = TF_CONFIG_CHOOSE(r->config, &r->flags.settings, listen);
    size_t count = chosen->listen_count;
    for (size_t i = 0; i < count || (i == 0 && !chosen->listen_none); i++) {
        const char *address = count > 0 ? tf_endpoint_format(&chosen->listen[i], text) : RELAY_LISTEN_DEFAULT;
        tf_err err = tf_node_listen(r->node, address, why, sizeof(why));
        if (err != TF_OK) {
            report_failed_start(r, why);
            return err == TF_ERR_USAGE ? TF_EXIT_USAGE : TF_EXIT_NEGATIVE;
        }
    }
    return TF_EXIT_OK;
}

static int start_fronts(relay *r)
{
    char why[TF_WHY_MAX];
    r->host = (tf_front_host){.node = r->node,
                              .log = r->log,
                              .events = &r->events,
                              .data = r->data,
                              .config = r->config,
                              .flags = &r->flags.settings,
                              .reload = do_reload,
                              .relay = r};
    tf_err err = tf_fronts_start(&r->host, tf_relay_fronts, why);
    if (err == TF_OK) {
        return TF_EXIT_OK;
    }
    report_failed_start(r, why);
    return err == TF_ERR_USAGE ? TF_EXIT_CONFIG : err == TF_ERR_IO ? TF_EXIT_NEGATIVE : TF_EXIT_INTERNAL;
}

static int dial_peers(relay *r)
{
    char why[TF_WHY_MAX] = "";
    tf_node_dials dials;
    tf_err err = dials_of(r, r->config, &dials, why);
    err = err == TF_OK ? tf_node_set_dials(r->node, &dials) : err;
    free(dials.list);
    if (err != TF_OK) {
        if (why[0] == '\0') {
            (void)tf_why(why, "%s", tf_err_text(err));
        }
        report_failed_start(r, why);
        return err == TF_ERR_USAGE ? TF_EXIT_CONFIG : TF_EXIT_INTERNAL;
    }
    return TF_EXIT_OK;
}

static int print_uri(const relay *r)
{
    char uri[TF_URI_TEXT_MAX];
    if (!r->flags.print_uri) {
        return TF_EXIT_OK;
    }
    if (tf_node_uri(r->node, uri, sizeof(uri))) {
        tf_target parsed;
        if (r->config->public_address.port != 0 && tf_target_parse_literal(&parsed, uri, NULL) == TF_OK &&
            (strcmp(parsed.stream.host, "0.0.0.0") == 0 || strcmp(parsed.stream.host, "::") == 0)) {
            parsed.stream = parsed.datagram = r->config->public_address;
            (void)tf_target_format(&parsed, uri);
        }
        if (strstr(uri, "@0.0.0.0:") != NULL || strstr(uri, "@[::]:") != NULL) {
            TF_LOG(r->log, TF_LOG_WARN, "wildcard_uri", NULL, tf_log_str("uri", uri),
                   tf_log_str("hint", "on other machines, replace the host with this machine's name or address"));
        }
        (void)fprintf(tf_out(), "%s\n", uri);
        return tf_out_finish("relay", TF_EXIT_OK);
    }
    return tf_usage("relay", "--print-uri: without a listener or --join there is no URI");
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
            tf_fronts_drain(&r->host);
            end = tf_time_add(now, RELAY_DRAIN_LIMIT);
        }
        if (end != TF_NEVER && (now >= end || (tf_node_is_drained(r->node) && tf_fronts_are_drained(&r->host)))) {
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
    const tf_limits *l = &r->config->limits;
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
    bool logs = tf_log_new(&r->log, &log) == TF_OK && tf_events_open(&r->events, r->log) == TF_OK;
    int code = logs ? load_config(r, &r->config, &(findings){0}) : TF_EXIT_INTERNAL;
    r->first_config = r->config;
    if (code == TF_EXIT_OK) {
        code = load_identity(r);
    }
    if (code == TF_EXIT_OK) {
        char why[TF_WHY_MAX] = "out of memory";
        tf_relay_recall_enrollments(r->config, r->data, tf_identity_node_id(r->identity));
        tf_relay_notify("STATUS=Opening the store\nEXTEND_TIMEOUT_USEC=3600000000");
        tf_err err = make_node(r, why);
        if (err != TF_OK) {
            report_failed_start(r, why);
            return tf_cli_store_exit(err);
        }
        tf_streams_open(r->node, NULL, TF_NEVER);
        allow_descriptors(r);
        code = watch_signals(r) ? open_listeners(r) : TF_EXIT_INTERNAL;
    }
    code = code == TF_EXIT_OK ? dial_peers(r) : code;
    code = code == TF_EXIT_OK ? start_fronts(r) : code;
    return code == TF_EXIT_OK ? print_uri(r) : code;
}

int tf_cmd_relay(int argc, char **argv)
{
    relay r = {.config = NULL};
    int code = tf_relay_parse_flags(&r.flags, argc, argv);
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
    tf_fronts_free(&r.host);
    tf_events_close(&r.events);
    tf_node_free(r.node);
    tf_postgres_close(&r.database.shared);
    tf_log_free(r.log);
    tf_identity_free(r.identity);
    replace_config(&r, NULL);
    tf_config_free(r.first_config);
    tf_config_free(r.flags.settings.values);
    return code;
}
