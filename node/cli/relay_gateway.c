#include "node/cli/relay_gateway.h"

#include "node/cli/cli.h"

int tf_relay_gateway_start(tf_relay_gateway *r, tf_node *node, tf_log *log, const tf_config *config, const char *data)
{
    char why[TF_WHY_MAX];
    const tf_config_list *addresses = r->addresses.count > 0 ? &r->addresses : &config->gateway.addresses;
    size_t count = addresses->count;
    if (count > 0 && tf_gateway_new(&r->gateway, node, log, config, data, why) != TF_OK) {
        tf_complain("relay", "%s", why);
        return TF_EXIT_CONFIG;
    }
    for (size_t i = 0; i < count; i++) {
        if (tf_gateway_listen(r->gateway, addresses->items[i], why) != TF_OK) {
            tf_complain("relay", "%s", why);
            return TF_EXIT_NEGATIVE;
        }
    }
    return TF_EXIT_OK;
}

tf_err tf_relay_gateway_reload(tf_relay_gateway *r, const tf_config *old, tf_config *config, char why[TF_WHY_MAX])
{
    memcpy(config->gateway.realm, old->gateway.realm, sizeof(config->gateway.realm));
    return r->gateway != NULL ? tf_gateway_reload(r->gateway, config, why) : TF_OK;
}
