#include "node/cli/relay_store.h"

#include "node/cli/store_copy.h"
#include "node/runtime/node_env.h"

tf_err tf_relay_store_configure(const char url[TF_CONFIG_URL_MAX], tf_config *config, char why[TF_WHY_MAX])
{
    char cause[TF_WHY_MAX];
    if (url[0] != '\0') {
        config->store.kind = TF_CONFIG_STORE_POSTGRES;
        memcpy(config->store.url, url, TF_CONFIG_URL_MAX);
    }
    const char *conflict = tf_config_store_conflict(config);
    if (conflict != NULL) {
        return tf_why(why, "%s", conflict);
    }
    if (config->store.kind == TF_CONFIG_STORE_POSTGRES && tf_postgres_check_url(config->store.url, cause) != TF_OK) {
        return tf_why(why, "[store] url: %s", cause);
    }
    return TF_OK;
}

tf_err tf_relay_store_make_node(tf_relay_store *store, const tf_config *config, const tf_node_config *settings,
                                tf_node **out, char why[TF_WHY_MAX])
{
    if (config->store.kind != TF_CONFIG_STORE_POSTGRES) {
        tf_err err = tf_node_new_on(out, settings, &(tf_node_env){.limits = &config->limits}, why);
        if (err == TF_OK && settings->store.directory != NULL) {
            tf_moved_unmark(settings->store.directory, settings->log);
        }
        return err;
    }
    tf_err err = tf_postgres_open(&store->shared, config->store.url, settings->log, why);
    if (err != TF_OK) {
        return err;
    }
    tf_moved_mark_unused(store->directory, store->shared.table->sharing->id(store->shared.ctx), settings->log);
    return tf_node_new_on(out, settings, &(tf_node_env){.limits = &config->limits, .store = &store->shared}, why);
}

void tf_relay_default_realm(tf_config *config, const tf_relay_store *store, const tf_identity *identity)
{
    char *realm = config->gateway.realm;
    if (realm[0] != '\0') {
        return;
    }
    if (store->shared.table == NULL) {
        tf_node_id_format(tf_identity_node_id(identity), realm);
        return;
    }
    const uint8_t *id = store->shared.table->sharing->id(store->shared.ctx);
    for (size_t i = 0; i < TF_SHARED_STORE_ID_LEN; i++) {
        (void)snprintf(realm + 2 * i, 3, "%02x", id[i]);
    }
}
