#include "node/mqtt/topics/peers.h"

#include "node/base/pattern.h"
#include "node/fleet/registry_node.h"
#include "node/hub/readers.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/topics/eras_front.h"
#include "node/runtime/grants.h"
#include "node/runtime/inspect.h"
#include "node/runtime/node_api.h"
#include "node/runtime/own_keys.h"
#include "node/sys/edge_mem.h"

/* The peer whose messages a bridge pulls into this channel. Empty: there is none, or more than one. */
static tf_slice source_of(const tf_config *config, tf_slice channel)
{
    const char *found = "";
    for (size_t n = 0; n < config->bridge_count; n++) {
        const tf_config_bridge *bridge = &config->bridges[n];
        for (size_t i = 0; i < bridge->pull.count; i++) {
            if (!tf_pattern_matches(tf_slice_str(bridge->pull.list[i].names.target), channel)) {
                continue;
            }
            if (found[0] != '\0' && strcmp(found, bridge->peer) != 0) {
                return tf_slice_str("");
            }
            found = bridge->peer;
        }
    }
    return tf_slice_str(found);
}

/* Another relay chooses the names of its callers, so they do not count. A pull stores under this node's own key. */
static tf_slice name_of(const void *ctx, const tf_node_id *key, tf_slice channel)
{
    const tf_front_host *host = ctx;
    const tf_roster *roster = tf_node_roster(host->node);
    for (const tf_known_key *known = NULL; (known = tf_roster_next(roster, key, known)) != NULL;) {
        if (known->kind != TF_KNOWN_CALLER && tf_roster_has_name(roster, key, tf_slice_str(known->name))) {
            return tf_slice_str(known->name);
        }
    }
    bool is_pulled = host->config->bridge_count > 0 && tf_node_id_eq(key, tf_node_first_id(host->node));
    return is_pulled ? source_of(host->config, channel) : tf_slice_str("");
}

/* While a new key waits for the cursors of the one that it replaces, only the registry has the name. */
static bool has_name(const void *ctx, tf_slice name)
{
    const tf_front_host *host = ctx;
    tf_registry_peer peer;
    return tf_roster_find_name(tf_node_roster(host->node), name) != NULL ||
           tf_registry_find_name(tf_registry_node_rows(host->registry), name, &peer);
}

static bool are_loaded(const void *ctx)
{
    const tf_front_host *host = ctx;
    return tf_registry_node_is_loaded(host->registry);
}

/* A configured peer does not inherit the messages of an enrolled one. */
static bool former_name_of(const void *ctx, const tf_node_id *key, char out[TF_PEER_NAME_MAX + 1])
{
    const tf_front_host *host = ctx;
    tf_registry_peer peer;
    if (!tf_registry_find_former(tf_registry_node_rows(host->registry), key, &peer)) {
        return false;
    }
    const tf_known_key *holder = tf_roster_find_name(tf_node_roster(host->node), tf_slice_str(peer.name));
    memcpy(out, peer.name, sizeof(peer.name));
    return holder == NULL || holder->kind == TF_KNOWN_ENROLLED;
}

static bool is_removed(const void *ctx, tf_slice name)
{
    const tf_front_host *host = ctx;
    tf_registry_peer peer;
    return !has_name(ctx, name) && tf_registry_find_removed(tf_registry_node_rows(host->registry), name, &peer);
}

static bool is_pushed_by(const tf_config *config, const tf_config_bridge *bridge, tf_slice channel, tf_slice topic)
{
    char self[TF_PEER_NAME_MAX + 1];
    char why[TF_WHY_MAX];
    bool found = false;
    for (size_t i = 0; !found && i < bridge->broker.push.count; i++) {
        found = tf_mqtt_filter_matches(tf_slice_str(bridge->broker.push.list[i].filter), topic);
    }
    for (size_t i = 0; !found && i < bridge->push.count; i++) {
        tf_bridge_rule rule = tf_config_bridge_rule_at(bridge, i);
        bool has_name = tf_config_own_name(config, &config->peers[bridge->peer_at], self);
        found = tf_bridge_rule_expand(&rule, has_name ? self : "", why) == TF_OK &&
                tf_pattern_matches(tf_slice_str(rule.source), channel);
    }
    return found;
}

/* A peer's pull is known only by its cursor. So is a push that has sent something and whose section may return. */
static bool has_bridge_cursor(const tf_front_host *host, tf_slice channel)
{
    const tf_node_view view = tf_node_inspect(host->node);
    tf_store_channel stored;
    tf_channel_reader reader;
    bool found = false;
    if (view.store->table->channel_find(view.store->ctx, channel, &stored) != TF_OK) {
        return false;
    }
    for (size_t at = 0; !found && tf_readers_next(view.hub, stored.number, &at, &reader);) {
        found = reader.kind == TF_READER_PULL || tf_readers_has_pushed(view.hub, &reader);
    }
    return found;
}

static bool is_bridged(const void *ctx, tf_slice channel, tf_slice topic)
{
    const tf_front_host *host = ctx;
    bool found = false;
    for (size_t i = 0; !found && i < host->config->bridge_count; i++) {
        found = is_pushed_by(host->config, &host->config->bridges[i], channel, topic);
    }
    return found || has_bridge_cursor(host, channel);
}

tf_mqtt_peers tf_mqtt_peers_of(const tf_front_host *host)
{
    return (tf_mqtt_peers){name_of, has_name, are_loaded, host, former_name_of, is_removed, is_bridged};
}

tf_err tf_mqtt_routes_of(tf_mqtt_routes **out, const tf_front_host *host, const tf_config *config)
{
    const tf_mqtt_peers peers = tf_mqtt_peers_of(host);
    tf_err err = tf_mqtt_routes_new(out, tf_edge_mem(), config->mqtt.topics, config->mqtt.topic_count, &peers);
    if (err == TF_OK) {
        tf_mqtt_routes_set_past(*out, tf_mqtt_eras_front_past(host));
    }
    return err;
}
