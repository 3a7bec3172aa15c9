/* The [topic] sections, and the channels that MQTT uses. */
#include "node/config/config_mqtt.h"

#include <stdlib.h>

#include "node/base/pattern.h"
#include "node/config/config_internal.h"
#include "node/mqtt/codec/topic.h"

tf_err tf_config_check_filter(tf_slice filter, char why[TF_WHY_MAX])
{
    tf_slice rest = filter;
    tf_slice first = {NULL, 0};
    if (filter.len > TF_CONFIG_FILTER_MAX || !tf_mqtt_filter_is_valid(filter)) {
        return tf_why(why,
                      "%s: expected a topic filter of 1 to %u bytes of UTF-8, with + only as a whole level and # only "
                      "as the last",
                      tf_quote(filter).text, TF_CONFIG_FILTER_MAX);
    }
    (void)tf_mqtt_level_next(&rest, &first);
    if (tf_slice_eq(first, tf_slice_str("$SYS")) || tf_slice_eq(first, tf_slice_str("$share"))) {
        return tf_why(why, "%s: topics under $SYS and $share are neither stored nor bridged", tf_quote(filter).text);
    }
    return TF_OK;
}

/* Replaces {sender} or {peer} with +. */
static tf_err take_placeholder(tf_config_topic *topic, char why[TF_WHY_MAX])
{
    char *sender = strstr(topic->filter, "{sender}");
    char *at = sender != NULL ? sender : strstr(topic->filter, "{peer}");
    if (strstr(topic->filter, "{self}") != NULL) {
        return tf_why(why, "{self} is not replaced here; the other relay adds this node's name with {sender}");
    }
    if (at == NULL) {
        return TF_OK;
    }
    const char *after = strchr(at, '}') + 1;
    topic->kind = sender != NULL ? TF_TOPIC_SENDER : TF_TOPIC_PEER;
    topic->name_at = (size_t)(at - topic->filter);
    *at = '+';
    memmove(at + 1, after, strlen(after) + 1);
    bool is_level = (at == topic->filter || at[-1] == '/') && at[1] == '/' && at[2] != '\0';
    if (!is_level || strpbrk(topic->filter, "+#") != at || strstr(topic->filter, "{sender}") != NULL ||
        strstr(topic->filter, "{peer}") != NULL) {
        return tf_why(why, "{sender} or {peer} may stand once, as a whole level with no wildcard before it and a level "
                           "after it, as in \"cars/{sender}/#\"");
    }
    return TF_OK;
}

tf_err tf_config_add_topic(tf_config *config, tf_slice filter, char why[TF_WHY_MAX])
{
    tf_config_mqtt *mqtt = &config->mqtt;
    tf_config_topic topic = {.kind = TF_TOPIC_PLAIN, .store_qos0 = true};
    if (filter.len == 0) {
        return tf_why(why, "expected a topic filter of at most 240 bytes in double quotes");
    }
    if (tf_config_check_filter(filter, why) != TF_OK) {
        return TF_ERR_USAGE;
    }
    memcpy(topic.filter, filter.data, filter.len);
    if (take_placeholder(&topic, why) != TF_OK) {
        return TF_ERR_USAGE;
    }
    if (mqtt->topic_count == TF_CONFIG_TOPICS_MAX) {
        return tf_why(why, "there are more than %u [topic] sections", TF_CONFIG_TOPICS_MAX);
    }
    tf_config_topic *topics = realloc(mqtt->topics, (mqtt->topic_count + 1) * sizeof(*topics));
    if (topics == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "topic", why);
    }
    mqtt->topics = topics;
    topics[mqtt->topic_count++] = topic;
    return TF_OK;
}

/* -- checks -------------------------------------------------------------------------------------------------------- */

void tf_config_check_star(config_parser *p, unsigned line, const char *levels)
{
    const char *last = strrchr(levels, '*');
    if (last != NULL && (last[1] == '\0' || strstr(levels, "*/") != NULL)) {
        tf_config_warn(p, line, "%s: * is not a wildcard in MQTT topics; use + for one level, or # for all below",
                       tf_quote(tf_slice_str(levels)).text);
    }
}

static bool lists(const tf_config_topic *topic, const char *channel)
{
    bool found = false;
    for (size_t i = 0; !found && i < topic->channels.count; i++) {
        found = tf_rule_pattern_matches(tf_slice_str(topic->channels.items[i]), tf_slice_str(channel), NULL);
    }
    return found;
}

/* NULL, or what is wrong with one of a section's channels. */
static const char *channel_problem(const tf_config_mqtt *mqtt, const tf_config_topic *topic, const char *channel)
{
    if ((strchr(channel, '{') != NULL) != (topic->kind == TF_TOPIC_PEER)) {
        return "{peer} must stand in both the filter and the channel, or in neither";
    }
    bool is_shared = strcmp(channel, TF_MQTT_DEFAULT_CHANNEL) == 0;
    for (size_t i = 0; i < mqtt->topic_count; i++) {
        is_shared = is_shared || (mqtt->topics[i].kind == TF_TOPIC_PLAIN && lists(&mqtt->topics[i], channel));
    }
    return topic->kind == TF_TOPIC_SENDER && is_shared
               ? "it also holds topics without {sender}, so a peer could choose its prefix; use a channel of its own"
               : NULL;
}

/* A section that sets store_qos0 needs no channel. */
static void check_store_qos0(config_parser *p, size_t at)
{
    tf_config_topic *topic = &p->config->mqtt.topics[at];
    unsigned line = tf_config_line_of(CONFIG_TOPIC, "store_qos0", &p->topic_lines[at]);
    if (!topic->store_qos0 && topic->kind != TF_TOPIC_PLAIN) {
        tf_config_complain(p, line, "store_qos0: topics with {sender} or {peer} travel only through the store");
    }
    if (line != 0 && topic->kind == TF_TOPIC_PLAIN && topic->channels.items == NULL &&
        (topic->channels.items = (char **)malloc(sizeof(char *))) != NULL) {
        topic->channels.items[0] = strdup(TF_MQTT_DEFAULT_CHANNEL);
        topic->channels.count = topic->channels.items[0] != NULL;
    }
}

static void check_topic(config_parser *p, size_t at)
{
    const tf_config_mqtt *mqtt = &p->config->mqtt;
    const tf_config_topic *topic = &mqtt->topics[at];
    unsigned head = p->topic_lines[at].head;
    unsigned line = tf_config_line_of(CONFIG_TOPIC, "channel", &p->topic_lines[at]);
    tf_config_check_star(p, head, topic->filter);
    check_store_qos0(p, at);
    if (topic->min_qos != 0 && topic->kind != TF_TOPIC_SENDER) {
        tf_config_complain(p, tf_config_line_of(CONFIG_TOPIC, "min_qos", &p->topic_lines[at]),
                           "min_qos applies only to topics with {sender}; publish at QoS 1 instead");
    }
    if (topic->channels.count == 0) {
        tf_config_complain(p, head, "this [topic] section has no channel: expected channel = NAME");
    } else if (topic->channels.count > 1 && topic->kind != TF_TOPIC_SENDER) {
        tf_config_complain(p, line,
                           "channel: a topic is stored in one channel; only a filter with {sender} lists more");
    } else if (topic->channels.count > TF_CONFIG_TOPIC_CHANNELS_MAX) {
        tf_config_complain(p, line, "channel: more than %u channels", TF_CONFIG_TOPIC_CHANNELS_MAX);
    }
    for (size_t i = 0; i < topic->channels.count && i < TF_CONFIG_TOPIC_CHANNELS_MAX; i++) {
        const char *problem = channel_problem(mqtt, topic, topic->channels.items[i]);
        if (problem != NULL) {
            tf_config_complain(p, line, "channel: \"%s\": %s", topic->channels.items[i], problem);
        }
    }
}

void tf_config_check_mqtt(config_parser *p)
{
    const tf_config_mqtt *mqtt = &p->config->mqtt;
    tf_config_check_mqtt_listeners(p);
    for (size_t i = 0; i < mqtt->topic_count; i++) {
        check_topic(p, i);
    }
    if (mqtt->topic_count > 0 && p->config->channel_count + mqtt->topic_count >= TF_CONFIG_CHANNELS_MAX) {
        tf_config_complain(p, p->topic_lines[0].head, "there are more than %u [channel] and [topic] sections together",
                           TF_CONFIG_CHANNELS_MAX - 1);
    }
}

/* -- the channels that MQTT publishes to --------------------------------------------------------------------------- */

/* True if a topic that matches the filter can reach section `at`, or with topic_count the default channel. */
static bool reaches(const tf_config_mqtt *mqtt, const char *filter, size_t at)
{
    for (size_t i = 0; i < at; i++) {
        if (tf_mqtt_filter_covers(tf_slice_str(mqtt->topics[i].filter), tf_slice_str(filter))) {
            return false;
        }
    }
    return at == mqtt->topic_count ||
           tf_mqtt_filters_overlap(tf_slice_str(mqtt->topics[at].filter), tf_slice_str(filter));
}

static bool avoids_metered(const tf_config *config, const char *channel)
{
    const tf_traffic_rule *rule = tf_config_metered_rule_of(config, tf_slice_str(channel));
    return rule != NULL && rule->traffic.unmetered_only;
}

const char *tf_config_find_unmetered(const tf_config *config, const char *filter)
{
    const tf_config_mqtt *mqtt = &config->mqtt;
    for (size_t at = 0; at < mqtt->topic_count; at++) {
        const tf_config_topic *topic = &mqtt->topics[at];
        bool is_read = topic->kind != TF_TOPIC_PEER && reaches(mqtt, filter, at);
        for (size_t i = 0; is_read && i < topic->channels.count; i++) {
            if (avoids_metered(config, topic->channels.items[i])) {
                return topic->channels.items[i];
            }
        }
    }
    bool is_default = reaches(mqtt, filter, mqtt->topic_count) && avoids_metered(config, TF_MQTT_DEFAULT_CHANNEL);
    return is_default ? TF_MQTT_DEFAULT_CHANNEL : NULL;
}

const char *tf_config_mqtt_target(const tf_config *config, size_t at)
{
    const tf_config_mqtt *mqtt = &config->mqtt;
    bool is_configured = mqtt->has_section || mqtt->topic_count > 0;
    bool is_used = mqtt->has_listener || (config->gateway.has_listener && is_configured);
    for (size_t b = 0; b < config->bridge_count; b++) {
        const tf_config_broker_rules *pull = &config->bridges[b].broker.pull;
        for (size_t i = 0; !is_used && i < pull->count; i++) {
            is_used = reaches(mqtt, pull->list[i].filter, at);
        }
    }
    if (!is_used || at == mqtt->topic_count) {
        return is_used ? TF_MQTT_DEFAULT_CHANNEL : NULL;
    }
    return mqtt->topics[at].kind == TF_TOPIC_SENDER ? NULL : mqtt->topics[at].channels.items[0];
}
