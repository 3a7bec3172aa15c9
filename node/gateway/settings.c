/* Loads the reloadable part of the configuration and the files that it names. */
#include <openssl/ssl.h>

#include "node/base/pattern.h"
#include "node/config/secret.h"
#include "node/gateway/internal.h"

#define SECRET_ADVISED 32u
#define ORIGIN_MAX 300u

/* An item user:NAME also stands for NAME. */
static json_t *set_of(const tf_config_list *list, bool of_users)
{
    json_t *set = json_object();
    for (size_t i = 0; i < list->count; i++) {
        const char *name = (const char *)tf_user_name_unprefixed(tf_slice_str(list->items[i])).data;
        if (json_object_set_new(set, list->items[i], json_true()) != 0 ||
            (of_users && json_object_set_new(set, name, json_true()) != 0)) {
            json_decref(set);
            return NULL;
        }
    }
    return set;
}

static bool load_secrets(tf_gw_settings *settings, const tf_gateway *gateway, const tf_config_gateway *config,
                         char why[TF_WHY_MAX])
{
    char first[TF_PATH_MAX + 16];
    tf_token_secret_path(config, gateway->data, first);
    for (size_t i = 0; i == 0 || i < config->token_secrets.count; i++) {
        tf_token_secret *secret = &settings->trust.secrets[settings->trust.secret_count++];
        const char *path = i == 0 ? first : config->token_secrets.items[i];
        if (tf_token_secret_load(secret, path, i == 0, why) != TF_OK) {
            return false;
        }
        if (secret->is_exposed || secret->len < SECRET_ADVISED) {
            TF_LOG(gateway->log, TF_LOG_WARN, "weak_token_secret", NULL, tf_log_str("file", path),
                   tf_log_str("why", secret->is_exposed ? "other users can read it" : "it is shorter than 32 bytes"));
        }
    }
    return true;
}

static bool load_certificate(tf_gw_settings *settings, const tf_gateway *gateway, const tf_config_gateway *config,
                             char why[TF_WHY_MAX])
{
    settings->tls = tf_socket_tls_new(config->tls_cert, config->tls_key, why);
    const char *problem = settings->tls == NULL ? NULL : tf_socket_tls_problem(settings->tls, tf_edge_wall_ms());
    if (problem != NULL) {
        TF_LOG(gateway->log, TF_LOG_WARN, "certificate_invalid", NULL, tf_log_str("file", config->tls_cert),
               tf_log_str("why", problem));
    }
    return settings->tls != NULL;
}

tf_gw_settings *tf_gw_settings_new(const tf_gateway *gateway, const tf_config *config, char why[TF_WHY_MAX])
{
    const tf_config_gateway *own = &config->gateway;
    tf_gw_settings *settings = malloc(sizeof(*settings));
    (void)tf_why(why, "out of memory");
    if (settings == NULL) {
        return NULL;
    }
    *settings =
        (tf_gw_settings){.deny = set_of(&own->deny, true),
                         .origins = own->origins.count > 0 ? set_of(&own->origins, false)
                                                           : json_pack("{snsnsn}", "localhost", "127.0.0.1", "[::1]"),
                         .connections = own->connections,
                         .max_text = own->max_text,
                         .joins = own->joins,
                         .guests = config->accept == TF_ACCEPT_ANY};
    memcpy(settings->trust.audience, own->audience, sizeof(own->audience));
    if (settings->deny == NULL || settings->origins == NULL || !load_secrets(settings, gateway, own, why) ||
        tf_token_keys_load(&settings->trust.keys, &own->token_keys, why) != TF_OK ||
        (own->tls_cert[0] != '\0' && !load_certificate(settings, gateway, own, why))) {
        (void)tf_withhold_secrets(why, true);
        tf_gw_settings_free(settings);
        return NULL;
    }
    return settings;
}

void tf_gw_settings_free(tf_gw_settings *settings)
{
    if (settings != NULL) {
        SSL_CTX_free(settings->tls);
        tf_token_keys_clear(&settings->trust.keys);
        json_decref(settings->deny);
        json_decref(settings->origins);
        tf_wipe(settings, sizeof(*settings));
        free(settings);
    }
}

static tf_slice lowered(const char *text, char room[ORIGIN_MAX])
{
    size_t len = strlen(text) < ORIGIN_MAX ? strlen(text) : 0;
    for (size_t i = 0; i < len; i++) {
        room[i] = (char)(text[i] >= 'A' && text[i] <= 'Z' ? text[i] - 'A' + 'a' : text[i]);
    }
    room[len] = '\0';
    return tf_slice_of(room, len);
}

bool tf_gw_origin_is_allowed(const tf_gw_settings *settings, const char *origin)
{
    char text[ORIGIN_MAX];
    char room[ORIGIN_MAX];
    if (origin == NULL) {
        return true;
    }
    tf_slice whole = lowered(origin, text);
    const char *scheme_end = strstr(text, "://");
    tf_slice authority = tf_slice_str(scheme_end == NULL ? text : scheme_end + strlen("://"));
    tf_slice host = authority;
    const char *port = memrchr(host.data, ':', host.len);
    if (port != NULL && port[1 + strspn(port + 1, "0123456789")] == '\0') {
        host.len -= strlen(port);
    }
    for (void *at = json_object_iter(settings->origins); at != NULL;
         at = json_object_iter_next(settings->origins, at)) {
        tf_slice pattern = lowered(json_object_iter_key(at), room);
        if (tf_pattern_matches(pattern, whole) || tf_pattern_matches(pattern, authority) ||
            tf_pattern_matches(pattern, host)) {
            return true;
        }
    }
    return false;
}
