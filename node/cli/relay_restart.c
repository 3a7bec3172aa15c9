/* The settings that a reload cannot change. */
#include "node/cli/relay.h"

static bool limits_differ(const tf_config_limits *a, const tf_config_limits *b)
{
    return a->max_in_flight != b->max_in_flight || a->max_message != b->max_message ||
           a->window_bytes != b->window_bytes || a->window_segments != b->window_segments ||
           a->session_timeout != b->session_timeout || a->keepalive != b->keepalive ||
           a->rehandshake != b->rehandshake || a->peers != b->peers || a->handshakes != b->handshakes ||
           a->channels != b->channels || a->instances != b->instances || a->store_bytes != b->store_bytes ||
           a->key_phase_packets != b->key_phase_packets;
}

static bool stores_differ(const tf_config_store *a, const tf_config_store *b)
{
    return a->kind != b->kind || a->segment_size != b->segment_size || a->log_size != b->log_size ||
           strcmp(a->url, b->url) != 0;
}

static bool listens_differ(const tf_config *a, const tf_config *b)
{
    bool differ = a->listen_count != b->listen_count || a->listen_none != b->listen_none;
    for (size_t i = 0; !differ && i < a->listen_count; i++) {
        differ = !tf_endpoint_eq(&a->listen[i], &b->listen[i]);
    }
    return differ;
}

bool tf_relay_needs_restart(const tf_config *a, const tf_config *b, json_t *names)
{
    const struct {
        const char *name;
        bool differs;
    } settings[] = {
        {"[node] data", strcmp(a->data, b->data) != 0},
        {"[node] key", strcmp(a->key, b->key) != 0},
        {"[listen]", listens_differ(a, b)},
        {"[store]", stores_differ(&a->store, &b->store)},
        {"[limits]", limits_differ(&a->limits, &b->limits)},
        {"[gateway] realm", strcmp(a->gateway.realm, b->gateway.realm) != 0},
        {"[websocket] address", !tf_config_list_eq(&a->gateway.addresses, &b->gateway.addresses)},
        {"[admin] address", !tf_config_list_eq(&a->admin.addresses, &b->admin.addresses)},
    };
    bool any = false;
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        any = any || settings[i].differs;
        if (settings[i].differs && names != NULL) {
            (void)json_array_append_new(names, json_string(settings[i].name));
        }
    }
    return any;
}
