#include "node/cli/relay_gateway.h"

#include "node/cli/cli.h"

bool tf_relay_gateway_option(tf_relay_gateway *r, const char *address)
{
    char why[TF_WHY_MAX];
    tf_address parsed;
    tf_err err = r->address_count == TF_GATEWAY_LIST_MAX ? tf_why(why, "more than %u addresses", TF_GATEWAY_LIST_MAX)
                                                         : tf_config_address_parse(&parsed, tf_slice_str(address), why);
    if (err != TF_OK) {
        (void)tf_usage("relay", "--websocket: %s", why);
        return false;
    }
    r->addresses[r->address_count++] = address;
    return true;
}

void tf_relay_default_realm(tf_config *config, const tf_identity *identity)
{
    if (config->gateway.realm[0] == '\0') {
        tf_node_id_format(tf_identity_node_id(identity), config->gateway.realm);
    }
}

int tf_relay_gateway_start(tf_relay_gateway *r, tf_node *node, tf_log *log, const tf_config *config, const char *data)
{
    char why[TF_WHY_MAX];
    const tf_config_list *configured = &config->gateway.addresses;
    size_t count = r->address_count > 0 ? r->address_count : configured->count;
    if (count > 0 && tf_gateway_new(&r->gateway, node, log, config, data, why) != TF_OK) {
        tf_complain("relay", "%s", why);
        return TF_EXIT_CONFIG;
    }
    for (size_t i = 0; i < count; i++) {
        if (tf_gateway_listen(r->gateway, r->address_count > 0 ? r->addresses[i] : configured->items[i], why) !=
            TF_OK) {
            tf_complain("relay", "%s", why);
            return TF_EXIT_NEGATIVE;
        }
    }
    return TF_EXIT_OK;
}

bool tf_relay_gateway_reload(tf_relay_gateway *r, tf_log *log, const tf_config *old, tf_config *config)
{
    char why[TF_WHY_MAX];
    r->needs_restart = strcmp(config->gateway.realm, old->gateway.realm) != 0 ||
                       !tf_config_list_eq(&config->gateway.addresses, &old->gateway.addresses);
    memcpy(config->gateway.realm, old->gateway.realm, sizeof(config->gateway.realm));
    if (r->gateway != NULL && tf_gateway_reload(r->gateway, config, why) != TF_OK) {
        TF_LOG(log, TF_LOG_ERROR, "reload_failed", NULL, tf_log_str("why", why));
        return false;
    }
    return true;
}
