#include "node/mqtt/endpoints.h"

#include <stdlib.h>

void tf_mqtt_endpoints_init(tf_mqtt_endpoints *endpoints, const tf_listeners_kind *kind, const tf_front_host *host,
                            struct tf_mqtt_server *server)
{
    *endpoints = (tf_mqtt_endpoints){.kind = kind, .host = host, .server = server};
    tf_list_init(&endpoints->all);
}

tf_mqtt_endpoint *tf_mqtt_endpoints_next(const tf_mqtt_endpoints *endpoints, const tf_mqtt_endpoint *after)
{
    tf_list_node *next = after == NULL ? endpoints->all.head.next : after->in_all.next;
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it does not see that close_endpoint unlinks what it frees */
    return next == &endpoints->all.head ? NULL : TF_CONTAINER(next, tf_mqtt_endpoint, in_all);
}

const tf_mqtt_endpoint *tf_mqtt_endpoints_find(const tf_mqtt_endpoints *endpoints, const char *name)
{
    const tf_mqtt_endpoint *at = tf_mqtt_endpoints_next(endpoints, NULL);
    while (at != NULL && strcmp(at->name, name) != 0) {
        at = tf_mqtt_endpoints_next(endpoints, at);
    }
    return at;
}

static void close_endpoint(tf_mqtt_endpoint *at)
{
    tf_list_remove(&at->in_all);
    tf_listeners_clear(&at->sockets);
    free(at);
}

void tf_mqtt_endpoints_clear(tf_mqtt_endpoints *endpoints)
{
    for (tf_mqtt_endpoint *at = tf_mqtt_endpoints_next(endpoints, NULL), *next = NULL; at != NULL; at = next) {
        next = tf_mqtt_endpoints_next(endpoints, at);
        close_endpoint(at);
    }
}

void tf_mqtt_endpoints_set_handshakes(tf_mqtt_endpoints *endpoints, size_t count, tf_time oldest)
{
    endpoints->handshakes = count;
    endpoints->oldest_handshake = oldest;
    for (tf_mqtt_endpoint *at = NULL; (at = tf_mqtt_endpoints_next(endpoints, at)) != NULL;) {
        tf_listeners_set_handshakes(&at->sockets, count, oldest);
    }
}

/* -- reloading ----------------------------------------------------------------------------------------------------- */

static tf_tls_files tls_files_of(const tf_config_mqtt_listener *listener)
{
    return (tf_tls_files){listener->tls_cert, listener->tls_key, listener->tls_ca};
}

void tf_mqtt_endpoints_check(const tf_config_mqtt_listener *listener, tf_findings *findings)
{
    const tf_tls_files files = tls_files_of(listener);
    tf_listeners_check(tf_config_mqtt_label_of(listener->name, "").text, &files, findings);
}

/* With port 0, equal addresses are different sockets, so each stays with its listener. */
static tf_mqtt_endpoint *find_unclaimed(const tf_mqtt_endpoints *endpoints, const char *name, const char *address)
{
    const char *port = strrchr(address, ':');
    const bool can_change_name = port != NULL && strcmp(port, ":0") != 0;
    for (tf_mqtt_endpoint *at = NULL; (at = tf_mqtt_endpoints_next(endpoints, at)) != NULL;) {
        if (at->claimant == NULL && strcmp(at->address, address) == 0 &&
            (can_change_name || strcmp(at->name, name) == 0)) {
            return at;
        }
    }
    return NULL;
}

/* NULL: out of memory. */
static tf_mqtt_endpoint *add_endpoint(tf_mqtt_endpoints *endpoints, const char *name, const char *address)
{
    const size_t address_size = strlen(address) + 1;
    tf_mqtt_endpoint *at = calloc(1, sizeof(*at) + address_size);
    if (at == NULL) {
        return NULL;
    }
    at->server = endpoints->server;
    at->is_new = true;
    (void)snprintf(at->name, sizeof(at->name), "%s", name);
    memcpy(at->address, address, address_size);
    if (!tf_listeners_init(&at->sockets, endpoints->kind, endpoints->host, at)) {
        tf_listeners_clear(&at->sockets);
        free(at);
        return NULL;
    }
    tf_list_append(&endpoints->all, &at->in_all);
    at->sockets.name = name[0] != '\0' ? at->name : NULL;
    return at;
}

static tf_err claim(tf_mqtt_endpoints *endpoints, const tf_config_mqtt_listener *listener, const char *address,
                    char why[TF_WHY_MAX])
{
    const tf_tls_files files = tls_files_of(listener);
    tf_mqtt_endpoint *at = find_unclaimed(endpoints, listener->name, address);
    if (at == NULL) {
        at = add_endpoint(endpoints, listener->name, address);
    }
    if (at == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "cannot add an MQTT listener", why);
    }
    at->claimant = listener;
    return tf_listeners_prepare(&at->sockets, &files, why);
}

static tf_err open_endpoint(const tf_mqtt_endpoints *endpoints, tf_mqtt_endpoint *at, const tf_config *config,
                            char why[TF_WHY_MAX])
{
    const tf_config *chosen = TF_CONFIG_CHOOSE(config, endpoints->host->flags, mqtt.unnamed.addresses);
    const tf_config_list own = {.items = (char *[]){at->address}, .count = 1};
    tf_listeners_reload(&at->sockets, true);
    return tf_listeners_open(&at->sockets, at->name[0] != '\0' ? &own : &chosen->mqtt.unnamed.addresses, why);
}

tf_err tf_mqtt_endpoints_prepare(tf_mqtt_endpoints *endpoints, const tf_config *config, char why[TF_WHY_MAX])
{
    tf_err err = claim(endpoints, &config->mqtt.unnamed, "", why);
    for (size_t n = 0; n < config->mqtt.named_count; n++) {
        const tf_config_mqtt_listener *listener = &config->mqtt.named[n];
        for (size_t i = 0; err == TF_OK && i < listener->addresses.count; i++) {
            err = claim(endpoints, listener, listener->addresses.items[i], why);
        }
    }
    for (tf_mqtt_endpoint *at = NULL; err == TF_OK && (at = tf_mqtt_endpoints_next(endpoints, at)) != NULL;) {
        if (at->is_new) {
            err = open_endpoint(endpoints, at, config, why);
        }
    }
    return err;
}

void tf_mqtt_endpoints_reload(tf_mqtt_endpoints *endpoints, bool is_accepted)
{
    for (tf_mqtt_endpoint *at = tf_mqtt_endpoints_next(endpoints, NULL), *next = NULL; at != NULL; at = next) {
        next = tf_mqtt_endpoints_next(endpoints, at);
        if (is_accepted ? at->claimant == NULL : at->is_new) {
            close_endpoint(at);
            continue;
        }
        if (is_accepted) {
            memcpy(at->name, at->claimant->name, sizeof(at->name));
        }
        if (!at->is_new) {
            tf_listeners_reload(&at->sockets, is_accepted);
        }
        at->claimant = NULL;
        at->is_new = false;
    }
    tf_mqtt_endpoints_set_handshakes(endpoints, endpoints->handshakes, endpoints->oldest_handshake);
}
