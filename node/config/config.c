#include "node/config/config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/base/pattern.h"
#include "node/config/config_internal.h"
#include "node/config/secret.h"
#include "node/sys/relays.h"

tf_err tf_config_new(tf_config **out)
{
    tf_config *config = calloc(1, sizeof(*config));
    if (config == NULL) {
        return TF_ERR_NOMEM;
    }
    size_t count = 0;
    for (const config_key *key = tf_config_keys(&count); count > 0; key++, count--) {
        if (key->initial != 0) {
            tf_config_store_value(key, config, key->initial);
        }
    }
    *out = config;
    return TF_OK;
}

static void free_access(tf_config_access *access)
{
    free(access->text);
    free(access->peers);
    tf_config_list_clear(&access->users);
    tf_config_list_clear(&access->groups);
}

void tf_config_free(tf_config *config)
{
    if (config == NULL) {
        return;
    }
    for (size_t i = 0; i < config->channel_count; i++) {
        free_access(&config->channels[i].read);
        free_access(&config->channels[i].write);
        free_access(&config->channels[i].manage);
        free_access(&config->channels[i].home);
    }
    for (size_t i = 0; i < config->service_count; i++) {
        free_access(&config->services[i].allow);
    }
    free(config->services);
    for (size_t i = 0; i < config->bridge_count; i++) {
        free(config->bridges[i].push.list);
        free(config->bridges[i].pull.list);
        free(config->bridges[i].broker.push.list);
        free(config->bridges[i].broker.pull.list);
    }
    free(config->bridges);
    for (size_t i = 0; i < config->mqtt.topic_count; i++) {
        tf_config_list_clear(&config->mqtt.topics[i].channels);
    }
    free(config->mqtt.topics);
    for (size_t i = 0; i < config->mqtt.named_count; i++) {
        tf_config_list_clear(&config->mqtt.named[i].addresses);
    }
    free(config->mqtt.named);
    for (size_t i = 0; i < config->peer_count; i++) {
        tf_config_list_clear(&config->peers[i].groups);
    }
    size_t count = 0;
    for (const config_key *key = tf_config_keys(&count); count > 0; key++, count--) {
        if (key->type == CONFIG_TYPE_LIST && key->section != CONFIG_PEER && key->section != CONFIG_TOPIC) {
            tf_config_list_clear((void *)((uint8_t *)config + key->offset));
        }
    }
    free(config->traffic);
    free(config->channels);
    free(config->peers);
    free(config);
}

/* One more entry, zeroed. NULL: no memory, the old array stays. */
static void *add_entry(void *array, size_t count, size_t size)
{
    uint8_t *bytes = realloc(array, (count + 1) * size);
    if (bytes != NULL) {
        memset(bytes + count * size, 0, size);
    }
    return bytes;
}

tf_config_peer *tf_config_add_peer(tf_config *config)
{
    tf_config_peer *peers = add_entry(config->peers, config->peer_count, sizeof(*peers));
    if (peers == NULL) {
        return NULL;
    }
    config->peers = peers;
    return &peers[config->peer_count++];
}

tf_config_channel *tf_config_add_channel(tf_config *config)
{
    tf_config_channel *channels = add_entry(config->channels, config->channel_count, sizeof(*channels));
    if (channels == NULL) {
        return NULL;
    }
    config->channels = channels;
    return &channels[config->channel_count++];
}

const tf_config_channel *tf_config_section_of(const tf_config *config, const char *channel)
{
    static const tf_config_channel none = {.pattern = "*"};
    for (size_t i = 0; i < config->channel_count; i++) {
        const tf_config_channel *section = &config->channels[i];
        if (!section->is_traffic_only &&
            tf_rule_pattern_matches(tf_slice_str(section->pattern), tf_slice_str(channel), NULL)) {
            return section;
        }
    }
    return &none;
}

const tf_traffic_rule *tf_config_metered_rule_of(const tf_config *config, tf_slice channel)
{
    for (size_t i = 0; i < config->traffic_count; i++) {
        const tf_traffic_rule *rule = &config->traffic[i];
        if (rule->has_unmetered_only && tf_rule_pattern_matches(rule->pattern, channel, NULL)) {
            return rule;
        }
    }
    return NULL;
}

bool tf_config_has_rights(const tf_config *config)
{
    for (size_t i = 0; i < config->channel_count; i++) {
        const tf_config_channel *channel = &config->channels[i];
        if (channel->read.text != NULL || channel->write.text != NULL || channel->manage.text != NULL) {
            return true;
        }
    }
    return false;
}

static tf_err find_or_add(tf_config *config, const tf_node_id *key, tf_config_peer **out)
{
    const tf_config_peer *found = tf_config_find_peer(config, key);
    if (found == NULL && config->peer_count >= TF_PEERS_MAX) {
        return TF_ERR_LIMIT_ITEMS;
    }
    *out = found != NULL ? &config->peers[found - config->peers] : tf_config_add_peer(config);
    if (*out == NULL) {
        return TF_ERR_NOMEM;
    }
    (*out)->key = *key;
    (*out)->from_flag = (*out)->from_flag || found == NULL;
    return TF_OK;
}

tf_err tf_config_allow(tf_config *config, const tf_node_id *key)
{
    tf_config_peer *peer = NULL;
    tf_err err = find_or_add(config, key, &peer);
    if (err == TF_OK) {
        peer->allowed = true;
    }
    return err;
}

tf_err tf_config_join(tf_config *config, const tf_target *uri)
{
    tf_config_peer *peer = NULL;
    tf_err err = find_or_add(config, &uri->node, &peer);
    if (err == TF_OK) {
        peer->uri = *uri;
        tf_target_prefer_address(&peer->uri);
        peer->has_uri = peer->join = true;
    }
    for (size_t i = 0; err == TF_OK && i < config->peer_count; i++) { /* other entries for its relays */
        config->peers[i].join = config->peers[i].join || tf_target_has_relay(uri, &config->peers[i].key);
    }
    return err;
}

const tf_config_peer *tf_config_find_peer(const tf_config *config, const tf_node_id *key)
{
    for (size_t i = 0; i < config->peer_count; i++) {
        if (tf_node_id_eq(&config->peers[i].key, key)) {
            return &config->peers[i];
        }
    }
    return NULL;
}

const tf_config_peer *tf_config_peer_named(const tf_config *config, tf_slice name)
{
    for (size_t i = 0; i < config->peer_count; i++) {
        if (tf_slice_eq(name, tf_slice_str(config->peers[i].name))) {
            return &config->peers[i];
        }
    }
    return NULL;
}

static tf_err cannot_read(tf_config_errors *errors, const char *path, const char *what)
{
    if (errors == NULL) {
        return TF_ERR_USAGE;
    }
    *errors = (tf_config_errors){.count = 1};
    (void)snprintf(errors->list[0].text, sizeof(errors->list[0].text), "%.300s: %s", path, what);
    (void)tf_withhold_secrets(errors->list[0].text, false);
    return TF_ERR_USAGE;
}

/* The text of a file, for free(). */
static tf_err read_file(char **out, FILE *file, const char *path, tf_config_errors *errors)
{
    char *text = malloc(TF_CONFIG_FILE_MAX + 1);
    if (text == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_err err = TF_OK;
    size_t len = fread(text, 1, TF_CONFIG_FILE_MAX + 1, file);
    if (ferror(file) != 0) {
        err = cannot_read(errors, path, strerror(errno));
    } else if (len > TF_CONFIG_FILE_MAX) {
        err = cannot_read(errors, path, "not a configuration file: larger than 1 MiB");
    } else if (memchr(text, '\0', len) != NULL) {
        err = cannot_read(errors, path, "contains NUL bytes; if it is encoded as UTF-16, save it as UTF-8");
    }
    if (err != TF_OK) {
        free(text);
        return err;
    }
    text[len] = '\0';
    tf_config_replace_spaces(text);
    *out = text;
    return TF_OK;
}

tf_err tf_config_read_text(char **out, const char *path, tf_config_errors *errors)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return cannot_read(errors, path, strerror(errno));
    }
    tf_err err = read_file(out, file, path, errors);
    (void)fclose(file);
    return err;
}

tf_err tf_config_load(tf_config **out, const char *path, tf_config_errors *errors)
{
    char *text = NULL;
    tf_err err = tf_config_read_text(&text, path, errors);
    if (err == TF_OK) {
        err = tf_config_parse(out, path, text, errors);
    }
    free(text);
    return err;
}
