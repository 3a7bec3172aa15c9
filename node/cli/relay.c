/* relay: runs node/relay in the foreground, with the process's signals, streams and service manager. */
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include <event2/event.h>

#include "node/cli/relay.h"
#include "node/cli/relay_local.h"
#include "proto/limits.h"

#define RELAY_READY "READY=1\nSTATUS=Running"
#define RESTART (-1) /* in place of an exit code */

typedef struct process {
    tf_log *log;
    tf_node *node;
    struct event *signals[3];
    bool watches_signals;
    unsigned stops; /* TERM and INT so far */
    bool interrupted;
    bool reload;
} process;

/* -- signals ------------------------------------------------------------------------------------------------------- */

static void on_stop(evutil_socket_t number, short what, void *ctx)
{
    (void)what;
    process *p = ctx;
    p->stops++;
    p->interrupted = p->interrupted || number == SIGINT;
    tf_node_wake(p->node);
}

static void on_hup(evutil_socket_t number, short what, void *ctx)
{
    (void)number;
    (void)what;
    process *p = ctx;
    p->reload = true;
    tf_node_wake(p->node);
}

static bool watch_signals(process *p)
{
    struct event_base *base = tf_node_loop(p->node);
    p->signals[0] = evsignal_new(base, SIGTERM, on_stop, p);
    p->signals[1] = evsignal_new(base, SIGINT, on_stop, p);
    p->signals[2] = evsignal_new(base, SIGHUP, on_hup, p);
    for (int i = 0; i < 3; i++) {
        if (p->signals[i] == NULL || event_add(p->signals[i], NULL) != 0) {
            return false;
        }
    }
    return true;
}

static void unwatch_signals(const process *p)
{
    for (int i = 0; i < 3; i++) {
        if (p->signals[i] != NULL) {
            event_free(p->signals[i]);
        }
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

/* Each connection takes one, and what a process may have at first is often less than what it may ask for. */
static void allow_descriptors(const process *p, const tf_limits *l)
{
    rlim_t needed = (rlim_t)l->peers + l->handshakes + TF_LINGERS_MAX + TF_DESCRIPTORS_KEPT;
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return;
    }
    limit.rlim_cur = limit.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur < needed) {
        TF_LOG(p->log, TF_LOG_INFO, "few_descriptors", NULL, tf_log_uint("limit", limit.rlim_cur),
               tf_log_uint("needed", needed));
    }
}

static void on_step(void *ctx, tf_daemon *relay, tf_daemon_step step)
{
    process *p = ctx;
    switch (step) {
    case TF_DAEMON_OPENING_STORE:
        tf_relay_notify("STATUS=Opening the store\nEXTEND_TIMEOUT_USEC=3600000000");
        return;
    case TF_DAEMON_NODE_CREATED:
        p->node = tf_daemon_node(relay);
        tf_streams_open(p->node, NULL, TF_NEVER);
        allow_descriptors(p, &tf_daemon_config(relay)->limits);
        p->watches_signals = watch_signals(p);
        return;
    case TF_DAEMON_RELOADING:
        p->reload = false;
        if (p->stops == 0) {
            tf_relay_notify_reloading();
        }
        return;
    case TF_DAEMON_RELOADED:
    case TF_DAEMON_RELOAD_FAILED:
        if (p->stops == 0) {
            tf_relay_notify(step == TF_DAEMON_RELOADED ? RELAY_READY
                                                       : RELAY_READY
                                " with the previous configuration: the reload failed");
        }
        return;
    case TF_DAEMON_FREEING_NODE:
        (void)tf_streams_close(TF_EXIT_OK); /* without a waiter, it does not change the exit code */
        unwatch_signals(p);
        return;
    }
    TF_UNREACHABLE();
}

/* Returns the exit code. */
static int report_failure(tf_err err, const tf_daemon_failure *failure)
{
    int of_config = err == TF_ERR_USAGE ? TF_EXIT_CONFIG : TF_EXIT_INTERNAL;
    if (!failure->is_logged && failure->stage != TF_DAEMON_FLAGS) {
        tf_complain("relay", "%s", failure->why);
    }
    switch (failure->stage) {
    case TF_DAEMON_FLAGS:
        return tf_usage("relay", "%s", failure->why);
    case TF_DAEMON_CONFIG:
    case TF_DAEMON_PEERS:
        return of_config;
    case TF_DAEMON_IDENTITY:
        return TF_EXIT_NEGATIVE;
    case TF_DAEMON_STORE:
        return tf_cli_store_exit(err);
    case TF_DAEMON_LISTENERS:
        return err == TF_ERR_USAGE ? TF_EXIT_USAGE : TF_EXIT_NEGATIVE;
    case TF_DAEMON_FRONTS:
        return err == TF_ERR_IO ? TF_EXIT_NEGATIVE : of_config;
    }
    TF_UNREACHABLE();
}

static int print_uri(const process *p, const tf_config *config)
{
    char uri[TF_URI_TEXT_MAX];
    if (tf_node_uri(p->node, uri, sizeof(uri))) {
        tf_target parsed;
        if (config->public_address.port != 0 && tf_target_parse_literal(&parsed, uri, NULL) == TF_OK &&
            (strcmp(parsed.stream.host, "0.0.0.0") == 0 || strcmp(parsed.stream.host, "::") == 0)) {
            parsed.stream = parsed.datagram = config->public_address;
            (void)tf_target_format(&parsed, uri);
        }
        if (strstr(uri, "@0.0.0.0:") != NULL || strstr(uri, "@[::]:") != NULL) {
            TF_LOG(p->log, TF_LOG_WARN, "wildcard_uri", NULL, tf_log_str("uri", uri),
                   tf_log_str("hint", "on other machines, replace the host with this machine's name or address"));
        }
        (void)fprintf(tf_out(), "%s\n", uri);
        return tf_out_finish("relay", TF_EXIT_OK);
    }
    if (tf_config_is_isolated(config)) { /* it joins no relay, but must stay up to give the remedy */
        return TF_EXIT_OK;
    }
    return tf_usage("relay", "--print-uri: without a listener or --join there is no URI");
}

/* Serves until this many TERM and INT signals have come, or the relay has drained or needs a restart. */
static void run_until(const process *p, tf_daemon *relay, unsigned stops)
{
    while (p->stops < stops && !tf_daemon_is_drained(relay) && !tf_daemon_needs_restart(relay)) {
        if (p->reload) {
            (void)tf_daemon_reload(relay);
        }
        tf_daemon_run(relay, TF_NEVER);
    }
}

static int serve(const process *p, tf_daemon *relay)
{
    struct event *watchdog = tf_relay_watchdog(p->node);
    tf_relay_notify(RELAY_READY);
    run_until(p, relay, 1);
    if (p->stops == 1) {
        tf_relay_notify("STOPPING=1\nSTATUS=Draining");
        tf_daemon_drain(relay);
        run_until(p, relay, 2);
    }
    if (watchdog != NULL) {
        event_free(watchdog);
    }
    if (p->stops == 0 && tf_daemon_needs_restart(relay)) {
        return RESTART;
    }
    TF_LOG(p->log, TF_LOG_INFO, "stopped", NULL, tf_log_bool("drained", tf_node_is_drained(p->node)));
    return p->interrupted ? TF_EXIT_INTERRUPTED : TF_EXIT_OK;
}

/* A wrong value is no reason to exit, which would leave a vehicle unreachable. */
static tf_fallback_mode fallback_mode(tf_log *log)
{
    const char *value = getenv("TWOFOLD_FALLBACK");
    if (value == NULL || value[0] == '\0') {
        return TF_FALLBACK_IF_JOINED;
    }
    if (strcmp(value, "yes") == 0) {
        return TF_FALLBACK_STRICT;
    }
    if (strcmp(value, "no") == 0) {
        return TF_FALLBACK_OFF;
    }
    tf_log_line(log, "warning: TWOFOLD_FALLBACK is ignored: expected yes or no");
    return TF_FALLBACK_IF_JOINED;
}

static int open_and_serve(const tf_relay_flags *flags, bool prints_uri, tf_log *log)
{
    process p = {.log = log};
    const tf_daemon_options options = {
        .flags = *flags, .log = log, .fallback = fallback_mode(log), .on_step = on_step, .ctx = &p};
    tf_daemon_failure failure;
    tf_daemon *relay = NULL;
    tf_err err = tf_daemon_open(&relay, &options, &failure);
    if (err != TF_OK) {
        return report_failure(err, &failure);
    }
    tf_relay_local *local = tf_relay_local_new(p.node, log);
    int code = p.watches_signals ? TF_EXIT_OK : TF_EXIT_INTERNAL;
    if (code == TF_EXIT_OK && prints_uri) {
        code = print_uri(&p, tf_daemon_config(relay));
    }
    if (code == TF_EXIT_OK) {
        code = serve(&p, relay);
    }
    tf_relay_local_free(local);
    tf_daemon_free(relay);
    return code;
}

int tf_cmd_relay(int argc, char **argv)
{
    const tf_log_config to_stderr = {.fd = STDERR_FILENO, .priorities = tf_log_is_journal(STDERR_FILENO)};
    tf_relay_flags flags = {.config_path = NULL};
    bool prints_uri = false;
    tf_log *log = NULL;
    int code = tf_relay_parse_flags(&flags, &prints_uri, argc, argv);
    if (code == TF_EXIT_OK) {
        code = tf_log_new(&log, &to_stderr) == TF_OK ? open_and_serve(&flags, prints_uri, log) : TF_EXIT_INTERNAL;
    }
    while (code == RESTART) {
        code = open_and_serve(&flags, false, log);
    }
    tf_log_free(log);
    tf_config_free(flags.settings.values);
    return code;
}
