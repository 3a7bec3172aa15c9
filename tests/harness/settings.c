/* tf-settings FILE: prints the settings that a relay reads from a configuration file, one a line, with the defaults.
 * Keywords and quantities appear as the numbers that are stored. Errors and warnings go to stderr. */
#include <inttypes.h>
#include <stdio.h>

#include "handshake/node_id.h"
#include "node/config/config_keys.h"

static void print_list(const char *prefix, const tf_config_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        (void)printf(" <%s%s>", prefix, list->items[i]);
    }
}

static void print_access(const tf_config *config, const tf_config_access *access)
{
    (void)printf("%s%s", access->any ? " any" : "", access->owner ? " {peer}" : "");
    for (size_t i = 0; i < access->count; i++) {
        (void)printf(" <%s>", config->peers[access->peers[i]].name);
    }
    print_list("user:", &access->users);
    print_list("group:", &access->groups);
}

static void print_rules(const tf_config_bridge_rules *rules, const tf_config_broker_rules *topics)
{
    for (size_t i = 0; i < rules->count; i++) {
        (void)printf(" <%s> <%s>", rules->list[i].names.source, rules->list[i].names.target);
    }
    for (size_t i = 0; i < topics->count; i++) {
        (void)printf(" <%s> <%s>", topics->list[i].filter, topics->list[i].prefix);
    }
}

static void print_endpoints(const tf_endpoint *endpoints, size_t count)
{
    char text[TF_ENDPOINT_TEXT_MAX];
    for (size_t i = 0; i < count && endpoints[i].host[0] != '\0'; i++) {
        (void)printf(" %s", tf_endpoint_format(&endpoints[i], text));
    }
}

static void print_value(const tf_config *config, const config_key *key, const void *record)
{
    char text[TF_URI_TEXT_MAX + TF_TICKET_TEXT_MAX];
    const void *field = (const uint8_t *)record + key->offset;
    const tf_config_peer *peer = record;
    const tf_config_bridge *bridge = record;
    const config_type type = key->type;
    if (type == CONFIG_TYPE_LIST) {
        print_list("", field);
    } else if (type == CONFIG_TYPE_ACCESS) {
        print_access(config, field);
    } else if (type == CONFIG_TYPE_BRIDGE_RULE) {
        print_rules(field, field == &bridge->push ? &bridge->broker.push : &bridge->broker.pull);
    } else if (type == CONFIG_TYPE_BROKER) {
        const tf_config_broker_address *address = field;
        (void)printf(" <%s> %u %d", address->host, address->port, address->is_tls);
    } else if (type == CONFIG_TYPE_LISTEN) {
        (void)printf("%s", config->listen_none ? " none" : "");
        print_endpoints(field, config->listen_count);
    } else if (type == CONFIG_TYPE_SERVICE || type == CONFIG_TYPE_ENDPOINT) {
        (void)printf("%s", type == CONFIG_TYPE_SERVICE && ((const tf_config_service *)record)->udp ? " udp" : "");
        print_endpoints(field, 1);
    } else if (type == CONFIG_TYPE_NODE_ID) {
        tf_node_id_format(field, text);
        (void)printf(" %s", text);
    } else if (type == CONFIG_TYPE_URI) {
        (void)printf(" %s", peer->has_uri ? tf_target_format_secret(field, text) : "");
    } else if (type == CONFIG_TYPE_TICKET || type == CONFIG_TYPE_TICKET_FILE) {
        (void)printf(" %s", peer->has_ticket ? tf_ticket_format(field, text) : "");
    } else if (key->size > sizeof(uint64_t)) {
        (void)printf(" <%s>", (const char *)field);
    } else if (key->size == sizeof(uint64_t)) {
        (void)printf(" %" PRIu64, *(const uint64_t *)field);
    } else {
        (void)printf(" %" PRIu32, key->size == sizeof(uint32_t) ? *(const uint32_t *)field : *(const uint8_t *)field);
    }
}

static bool has_name(config_section section)
{
    return section == CONFIG_PEER || section == CONFIG_CHANNEL || section == CONFIG_SERVICE ||
           section == CONFIG_BRIDGE || section == CONFIG_TOPIC;
}

static void print_section(const tf_config *config, config_section section, const char *name, const void *record)
{
    size_t count = 0;
    const config_key *keys = tf_config_keys(&count);
    for (const config_key *key = keys; key < keys + count; key++) {
        if (key->section == section) {
            (void)printf("[%s%s%s] %s =", tf_config_section_name(section), name[0] != '\0' ? " " : "", name, key->name);
            print_value(config, key, record);
            (void)printf("\n");
        }
    }
}

static void print_config(const tf_config *config)
{
    for (int section = 0; section < CONFIG_SECTIONS; section++) {
        if (!has_name((config_section)section)) {
            print_section(config, (config_section)section, "", config);
        }
    }
    for (size_t i = 0; i < config->peer_count; i++) {
        print_section(config, CONFIG_PEER, config->peers[i].name, &config->peers[i]);
    }
    for (size_t i = 0; i < config->channel_count; i++) {
        print_section(config, CONFIG_CHANNEL, config->channels[i].pattern, &config->channels[i]);
    }
    for (size_t i = 0; i < config->service_count; i++) {
        print_section(config, CONFIG_SERVICE, config->services[i].name, &config->services[i]);
    }
    for (size_t i = 0; i < config->bridge_count; i++) {
        print_section(config, CONFIG_BRIDGE, config->bridges[i].name, &config->bridges[i]);
    }
    for (size_t i = 0; i < config->mqtt.topic_count; i++) {
        print_section(config, CONFIG_TOPIC, config->mqtt.topics[i].filter, &config->mqtt.topics[i]);
    }
    for (size_t i = 0; i < config->mqtt.named_count; i++) {
        static tf_config with_listener; /* the table of keys has the offsets of the unnamed one */
        with_listener.mqtt.unnamed = config->mqtt.named[i];
        print_section(config, CONFIG_MQTT, config->mqtt.named[i].name, &with_listener);
    }
}

static void print_finding(void *out, const char *line)
{
    (void)fprintf(out, "%s\n", line);
}

int main(int argc, char **argv)
{
    static tf_config_errors errors;
    tf_config *config = NULL;
    if (argc != 2) {
        (void)fputs("usage: tf-settings FILE\n", stderr);
        return 2;
    }
    const tf_err err = tf_config_load(&config, argv[1], &errors);
    tf_config_report(&errors, print_finding, stderr);
    if (err == TF_OK) {
        print_config(config);
    }
    tf_config_free(config);
    return err == TF_OK ? 0 : 1;
}
