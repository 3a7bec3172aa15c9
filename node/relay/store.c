#include "node/relay/store.h"

#include <stdio.h>

#include "handshake/identity.h"
#include "node/relay/moved.h"
#include "node/runtime/inspect.h"
#include "node/runtime/own_keys.h"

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
    tf_node_env env = store->env != NULL ? *store->env : (tf_node_env){0};
    env.limits = &config->limits;
    env.no_async_commit = !config->store.async_commit;
    env.continues_on_damage = tf_config_continues_on_damage(config);
    if (env.store != NULL || config->store.kind != TF_CONFIG_STORE_POSTGRES) {
        tf_err err = tf_node_new_on(out, settings, &env, why);
        if (err == TF_OK && settings->store.directory != NULL && tf_node_store_damage(*out) == NULL) {
            tf_moved_unmark(settings->store.directory, settings->log);
            store->keys = tf_key_history_note_use(settings->identity, store->data, settings->log);
            tf_node_set_former_keys(*out, store->keys.ids + 1, store->keys.count - 1);
        }
        return err;
    }
    const tf_data_path commit_file = tf_data_path_of(store->data, TF_STORE_COMMIT_FILE);
    tf_err err = tf_postgres_open_tracked(&store->shared, config->store.url, commit_file.text, settings->log, why);
    if (err != TF_OK) {
        return err;
    }
    tf_moved_mark_unused(store->directory, store->shared.table->sharing->id(store->shared.ctx), settings->log);
    tf_postgres_claim_key(&store->shared, tf_identity_first_id(settings->identity), store->directory);
    env.store = &store->shared;
    store->clock_file = tf_data_path_of(store->data, TF_STORE_CLOCK_FILE);
    env.clock_file = store->clock_file.text;
    return tf_node_new_on(out, settings, &env, why);
}

static tf_err start_front(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    (void)why;
    *front = tf_node_inspect(host->node).store->table->sharing != NULL ? host->node : NULL;
    return TF_OK;
}

static json_t *key_status(const void *node, tf_slice match, uint64_t limit)
{
    (void)match, (void)limit;
    return tf_node_key_is_elsewhere(node) ? json_true() : json_null();
}

static bool key_metrics(const void *node, struct evbuffer *out)
{
    return tf_metrics_put(out, "twofold_relay_key_in_use",
                          "1 while another relay of the store runs with this relay's key.", node != NULL,
                          node != NULL && tf_node_key_is_elsewhere(node));
}

static void free_front(void *node)
{
    (void)node;
}

const tf_front_kind tf_key_in_use_front = {
    .name = "relay_key_in_use", .start = start_front, .status = key_status, .metrics = key_metrics, .free = free_front};

void tf_relay_default_realm(tf_config *config, tf_node *node)
{
    char *realm = config->gateway.realm;
    if (realm[0] != '\0') {
        return;
    }
    const tf_node_view view = tf_node_inspect(node);
    const tf_store_sharing *sharing = view.store->table->sharing;
    if (sharing == NULL) {
        tf_node_id_format(tf_node_first_id(node), realm);
        return;
    }
    const uint8_t *id = sharing->id(view.store->ctx);
    for (size_t i = 0; i < TF_SHARED_STORE_ID_LEN; i++) {
        (void)snprintf(realm + 2 * i, 3, "%02x", id[i]);
    }
}
