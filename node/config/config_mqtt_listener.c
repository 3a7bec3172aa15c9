/* The addresses, TLS and logins of [mqtt] and of each [mqtt "NAME"]. */
#include <stdio.h>
#include <stdlib.h>

#include "node/config/config_internal.h"

const tf_config_mqtt_listener *tf_config_mqtt_listener_at(const tf_config *config, size_t index)
{
    if (index > config->mqtt.named_count) {
        return NULL;
    }
    return index == 0 ? &config->mqtt.unnamed : &config->mqtt.named[index - 1];
}

tf_config_mqtt_label tf_config_mqtt_label_of(const char *name, const char *key)
{
    TF_ASSERT(name != NULL);
    tf_config_mqtt_label label;
    const char *quote = name[0] != '\0' ? "\"" : "";
    (void)snprintf(label.text, sizeof(label.text), "[mqtt%s%s%s%s]%s%s", name[0] != '\0' ? " " : "", quote, name, quote,
                   key[0] != '\0' ? " " : "", key);
    return label;
}

tf_err tf_config_add_mqtt_listener(tf_config *config, tf_slice name, char why[TF_WHY_MAX])
{
    tf_config_mqtt *mqtt = &config->mqtt;
    if (!tf_peer_name_is_valid(name)) {
        return tf_why(why, "expected a name in double quotes, of " TF_PEER_NAME_RULE);
    }
    for (size_t i = 0; i < mqtt->named_count; i++) {
        if (tf_slice_eq(name, tf_slice_str(mqtt->named[i].name))) {
            return tf_why(why, "the listener %s is already defined", tf_quote(name).text);
        }
    }
    if (mqtt->named_count == TF_CONFIG_MQTT_NAMED_MAX) {
        return tf_why(why, "there are more than %u named listeners", TF_CONFIG_MQTT_NAMED_MAX);
    }
    tf_config_mqtt_listener *named = realloc(mqtt->named, (mqtt->named_count + 1) * sizeof(*named));
    if (named == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "mqtt", why);
    }
    mqtt->named = named;
    tf_config_mqtt_listener *added = memset(&named[mqtt->named_count++], 0, sizeof(*added));
    memcpy(added->name, name.data, name.len);
    return TF_OK;
}

tf_err tf_config_set_mqtt_listener_key(const config_key *key, config_parser *p, tf_config_mqtt_listener *listener,
                                       tf_slice value, char why[TF_WHY_MAX])
{
    const size_t start = offsetof(tf_config, mqtt.unnamed);
    if (key->offset < start || key->offset >= start + sizeof(*listener)) {
        return tf_why(why, "it applies to all listeners; set it in [mqtt], without a name");
    }
    config_key own = *key;
    own.offset -= start;
    return tf_config_set(&own, p, listener, value, why);
}

/* -- checks -------------------------------------------------------------------------------------------------------- */

static void check_tls(config_parser *p, const tf_config_mqtt_listener *listener, const config_lines *lines)
{
    unsigned cert = tf_config_line_of(CONFIG_MQTT, "tls_cert", lines);
    unsigned key = tf_config_line_of(CONFIG_MQTT, "tls_key", lines);
    unsigned ca = tf_config_line_of(CONFIG_MQTT, "tls_ca", lines);
    unsigned crl = tf_config_line_of(CONFIG_MQTT, "tls_crl", lines);
    unsigned require = tf_config_line_of(CONFIG_MQTT, "require_password", lines);
    if ((cert == 0) != (key == 0)) {
        tf_config_complain(p, cert + key, "tls_cert and tls_key must be set together");
    } else if (ca != 0 && cert == 0) {
        tf_config_complain(p, ca, "tls_ca needs tls_cert and tls_key");
    }
    if (crl != 0 && ca == 0) {
        tf_config_complain(p, crl, "tls_crl needs tls_ca");
    }
    if (listener->require_password && ca == 0) {
        tf_config_complain(p, require, "require_password needs tls_ca; for passwords alone, set anonymous = no");
    }
    if (ca != 0 && require == 0 && listener->password_file[0] != '\0') {
        tf_config_warn(p, ca,
                       "tls_ca makes password_file optional: a certificate alone admits a client; set "
                       "require_password = yes to demand both, or no to accept this");
    }
}

/* Port 0 picks a free port each time. */
static bool listens_on(const tf_config_mqtt_listener *listener, const char *address)
{
    bool is_fixed = strcmp(strrchr(address, ':'), ":0") != 0;
    for (size_t i = 0; is_fixed && i < listener->addresses.count; i++) {
        if (strcmp(listener->addresses.items[i], address) == 0) {
            return true;
        }
    }
    return false;
}

static void check_named(config_parser *p, size_t at)
{
    const tf_config_mqtt_listener *listener = &p->config->mqtt.named[at];
    const config_lines *lines = &p->mqtt_lines[at];
    if (listener->addresses.count == 0) {
        tf_config_complain(p, lines->head, "this listener has no address: expected address = IP:PORT");
    }
    for (size_t i = 0; i < listener->addresses.count; i++) {
        for (size_t earlier = 0; earlier <= at; earlier++) {
            const tf_config_mqtt_listener *other = tf_config_mqtt_listener_at(p->config, earlier);
            if (listens_on(other, listener->addresses.items[i])) {
                tf_config_complain(p, tf_config_line_of(CONFIG_MQTT, "address", lines),
                                   "address: %s also listens on %s", tf_config_mqtt_label_of(other->name, "").text,
                                   listener->addresses.items[i]);
            }
        }
    }
    if (p->config->mqtt.unnamed.acl_file[0] != '\0' && listener->acl_file[0] == '\0' &&
        !tf_config_has_rights(p->config)) {
        tf_config_warn(p, lines->head,
                       "the acl_file of [mqtt] does not apply to this listener, so its clients may use every topic; "
                       "give it an acl_file");
    }
}

static void check_provider(config_parser *p)
{
    unsigned token_key = tf_config_line_of(CONFIG_GATEWAY, "token_key", &p->lines);
    if (token_key == 0 || tf_config_line_of(CONFIG_GATEWAY, "shared_users", &p->lines) != 0) {
        return;
    }
    const tf_config_mqtt_listener *listener = NULL;
    for (size_t i = 0; (listener = tf_config_mqtt_listener_at(p->config, i)) != NULL; i++) {
        if (listener->password_file[0] != '\0') {
            tf_config_warn(p, token_key,
                           "token_key: an identity provider's token is refused if its sub is a user in %s; set "
                           "shared_users = yes to give it that user's rights, or no to accept this",
                           tf_config_mqtt_label_of(listener->name, "password_file").text);
            return;
        }
    }
}

void tf_config_check_mqtt_listeners(config_parser *p)
{
    tf_config_mqtt *mqtt = &p->config->mqtt;
    mqtt->unnamed.has_anonymous = tf_config_line_of(CONFIG_MQTT, "anonymous", &p->lines) != 0;
    check_tls(p, &mqtt->unnamed, &p->lines);
    for (size_t i = 0; i < mqtt->named_count; i++) {
        mqtt->named[i].has_anonymous = tf_config_line_of(CONFIG_MQTT, "anonymous", &p->mqtt_lines[i]) != 0;
        if (mqtt->named[i].max_inflight == 0) {
            mqtt->named[i].max_inflight = mqtt->unnamed.max_inflight;
        }
        check_tls(p, &mqtt->named[i], &p->mqtt_lines[i]);
        check_named(p, i);
    }
    check_provider(p);
}

/* -- anonymous clients --------------------------------------------------------------------------------------------- */

static bool has_logins(const tf_config_mqtt_listener *listener)
{
    return listener->password_file[0] != '\0' || listener->acl_file[0] != '\0' || listener->tls_ca[0] != '\0';
}

bool tf_config_mqtt_admits_anonymous(const tf_config *config, const tf_config_mqtt_listener *listener)
{
    if (listener->has_anonymous) {
        return listener->anonymous;
    }
    return config->accept == TF_ACCEPT_ANY && !has_logins(listener);
}

void tf_config_mqtt_warn_if_open(const tf_config *config, const char *path, tf_config_errors *errors)
{
    const tf_config_mqtt_listener *listener = NULL;
    for (size_t i = 0; (listener = tf_config_mqtt_listener_at(config, i)) != NULL; i++) {
        if (config->accept == TF_ACCEPT_ANY && has_logins(listener) && !listener->has_anonymous) {
            tf_config_warn(&(config_parser){.path = path, .errors = errors}, 0,
                           "%s: accept = any admits anonymous peers, which reach the channels of MQTT without this "
                           "listener's logins; remove it (or --accept any), or restrict those channels",
                           tf_config_mqtt_label_of(listener->name, "").text);
            return;
        }
    }
}
