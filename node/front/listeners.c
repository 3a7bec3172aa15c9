#include "node/front/listeners.h"

#include <errno.h>

#include <openssl/ssl.h>

#include "node/config/secret.h"
#include "node/sys/edge_mem.h"

#define CROWDED_GRACE (2 * TF_SECOND) /* for a handshake, while others wait for its place */

void tf_listeners_set_handshakes(tf_listeners *listeners, size_t count, tf_time oldest)
{
    bool is_full = count >= listeners->handshakes_max;
    for (size_t i = 0; is_full != listeners->is_paused && i < listeners->count; i++) {
        tf_listener_pause(listeners->list[i], is_full);
    }
    listeners->handshakes = count;
    listeners->is_paused = is_full;
    tf_front_arm(listeners->admission, is_full ? oldest + CROWDED_GRACE : TF_NEVER);
}

static void on_crowded(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    tf_listeners *listeners = ctx;
    TF_LOG(listeners->host->log, TF_LOG_WARN, "handshakes_full", NULL, tf_log_str("gateway", listeners->kind->name),
           tf_log_uint("handshakes", listeners->handshakes));
    listeners->kind->crowded(listeners->ctx);
}

static void on_accepted(void *ctx, int fd, const tf_address *address)
{
    const tf_listeners *listeners = ctx;
    listeners->kind->accepted(listeners->ctx, fd, address);
}

static void on_turned_away(void *ctx)
{
    const tf_listeners *listeners = ctx;
    TF_LOG(listeners->host->log, TF_LOG_WARN, "descriptors_used_up", NULL,
           tf_log_str("gateway", listeners->kind->name));
    if (listeners->kind->turned_away != NULL) {
        listeners->kind->turned_away(listeners->ctx);
    }
}

static void warn_if_plain(const tf_listeners *listeners, const tf_listener *listener)
{
    if (listeners->tls == NULL && !tf_address_is_loopback(tf_listener_local(listener))) {
        TF_LOG(listeners->host->log, TF_LOG_WARN, listeners->kind->plain_event, NULL,
               tf_log_address("address", tf_listener_local(listener)), tf_log_str("why", listeners->kind->plain_why));
    }
}

static tf_err listen_on(tf_listeners *listeners, const char *address, char why[TF_WHY_MAX])
{
    tf_address literal;
    tf_listener *listener = NULL;
    tf_listener_config config = {.base = tf_node_loop(listeners->host->node),
                                 .mem = tf_edge_mem(),
                                 .accepted = on_accepted,
                                 .turned_away = on_turned_away,
                                 .ctx = listeners};
    TF_ASSERT(listeners->count < TF_GATEWAY_LIST_MAX);
    if (tf_config_address_parse(&literal, tf_slice_str(address), why) != TF_OK) {
        return TF_ERR_IO;
    }
    int fd = tf_listen_tcp_early(&literal);
    if (fd < 0 || tf_listener_new(&listener, fd, &config) != TF_OK) {
        (void)tf_why(why, "cannot listen for %s clients on %s: %s", listeners->kind->protocol, address,
                     strerror(errno));
        return TF_ERR_IO;
    }
    listeners->list[listeners->count++] = listener;
    const tf_log_field fields[] = {tf_log_str("gateway", listeners->kind->name),
                                   tf_log_address("address", tf_listener_local(listener)),
                                   tf_log_str("listener", listeners->name != NULL ? listeners->name : "")};
    tf_log_write(listeners->host->log, TF_LOG_INFO, "listening", NULL, fields, listeners->name != NULL ? 3 : 2);
    warn_if_plain(listeners, listener);
    return TF_OK;
}

tf_err tf_listeners_open(tf_listeners *listeners, const tf_config_list *addresses, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < addresses->count; i++) {
        err = listen_on(listeners, addresses->items[i], why);
    }
    return err;
}

bool tf_listeners_are_loopback(const tf_listeners *listeners)
{
    bool all = listeners->count > 0;
    for (size_t i = 0; all && i < listeners->count; i++) {
        all = tf_address_is_loopback(tf_listener_local(listeners->list[i]));
    }
    return all;
}

bool tf_listeners_took_on_loopback(const tf_listeners *listeners, int fd)
{
    tf_address local;
    if (tf_os->getsockname(fd, &local) != 0 || !tf_address_is_loopback(&local)) {
        return false;
    }
    bool found = false;
    for (size_t i = 0; !found && i < listeners->count; i++) {
        found = tf_address_eq(&local, tf_listener_local(listeners->list[i]));
    }
    return found;
}

/* *key names the setting that is at fault. */
static SSL_CTX *load_tls(const tf_tls_files *files, const char **key, char why[TF_WHY_MAX])
{
    SSL_CTX *tls = tf_socket_tls_new(files->cert, files->key, why);
    *key = tls == NULL ? "tls_cert, tls_key" : "tls_ca";
    return tls != NULL && files->ca[0] != '\0' ? tf_socket_tls_require_certificates(tls, files->ca, why) : tls;
}

void tf_listeners_check(const char *section, const tf_tls_files *files, tf_findings *findings)
{
    char why[TF_WHY_MAX];
    char setting[128];
    const char *key = NULL;
    if (files->cert[0] == '\0') {
        return;
    }
    SSL_CTX *tls = load_tls(files, &key, why);
    const char *problem = tls == NULL ? NULL : tf_socket_tls_problem(tls, tf_edge_wall_ms());
    (void)snprintf(setting, sizeof(setting), "%s %s", section, tls == NULL ? key : "tls_cert");
    if (tls == NULL) {
        tf_findings_error(findings, setting, why);
    } else if (problem != NULL) {
        tf_findings_warn(findings, setting, problem);
    }
    SSL_CTX_free(tls);
}

tf_err tf_listeners_prepare(tf_listeners *listeners, const tf_tls_files *files, char why[TF_WHY_MAX])
{
    const char *key = NULL;
    if (files->cert[0] == '\0') {
        return TF_OK;
    }
    listeners->prepared_tls = load_tls(files, &key, why);
    if (listeners->prepared_tls == NULL) {
        (void)tf_withhold_secrets(why, true);
        return TF_ERR_USAGE;
    }
    const char *problem = tf_socket_tls_problem(listeners->prepared_tls, tf_edge_wall_ms());
    if (problem != NULL) {
        TF_LOG(listeners->host->log, TF_LOG_WARN, "certificate_invalid", NULL, tf_log_str("file", files->cert),
               tf_log_str("why", problem));
    }
    return TF_OK;
}

void tf_listeners_reload(tf_listeners *listeners, bool is_accepted)
{
    SSL_CTX_free(is_accepted ? listeners->tls : listeners->prepared_tls);
    listeners->tls = is_accepted ? listeners->prepared_tls : listeners->tls;
    listeners->prepared_tls = NULL;
    for (size_t i = 0; is_accepted && i < listeners->count; i++) {
        warn_if_plain(listeners, listeners->list[i]);
    }
}

const char *tf_listeners_problem(const tf_listeners *listeners)
{
    const char *problem = listeners->tls == NULL ? NULL : tf_socket_tls_problem(listeners->tls, tf_edge_wall_ms());
    return problem == NULL && listeners->is_paused ? "the limit [limits] handshakes is reached" : problem;
}

bool tf_listeners_init(tf_listeners *listeners, const tf_listeners_kind *kind, const tf_front_host *host, void *ctx)
{
    *listeners = (tf_listeners){.kind = kind,
                                .host = host,
                                .ctx = ctx,
                                .admission = evtimer_new(tf_node_loop(host->node), on_crowded, listeners),
                                .handshakes_max = host->config->limits.handshakes};
    return listeners->admission != NULL;
}

void tf_listeners_clear(tf_listeners *listeners)
{
    for (size_t i = 0; i < listeners->count; i++) {
        tf_listener_free(listeners->list[i]);
    }
    tf_event_free(listeners->admission);
    SSL_CTX_free(listeners->tls);
    SSL_CTX_free(listeners->prepared_tls);
}
