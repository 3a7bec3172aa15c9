/* The order in which [channel] and [topic] sections are tried. It is the order of the file, except that a section moves
 * before the first wider one. Everything that reads a configuration takes the first match. */
#include <stdlib.h>

#include "node/config/config_internal.h"
#include "node/mqtt/codec/topic.h"

#define SECTIONS_MAX TF_CONFIG_CHANNELS_MAX

static_assert(TF_CONFIG_TOPICS_MAX <= SECTIONS_MAX && SECTIONS_MAX <= UINT16_MAX, "an order has room for either kind");
static_assert(2 * TF_CONFIG_CHANNELS_MAX <= TF_TRAFFIC_RULES_MAX, "a section can set priority and metered");

/* Compares two sections by their indexes in the file. */
typedef bool narrowness_test(const void *sections, size_t inner, size_t outer);

/* Lists each section after the narrower ones that are not listed yet. Each pair is compared at most twice. */
static void find_order(uint16_t *order, const void *sections, size_t count, narrowness_test *is_narrower)
{
    bool is_taken[SECTIONS_MAX] = {false};
    uint16_t next[SECTIONS_MAX] = {0}; /* for each section, the next one to compare it with */
    uint16_t waiting[SECTIONS_MAX];
    size_t depth = 0;
    for (size_t first = 0; first < count; first++) {
        if (!is_taken[first]) {
            is_taken[first] = true;
            waiting[depth++] = (uint16_t)first;
        }
        while (depth > 0) {
            const uint16_t outer = waiting[depth - 1];
            const uint16_t inner = next[outer]++;
            if (inner == count) {
                *order++ = waiting[--depth];
            } else if (!is_taken[inner] && is_narrower(sections, inner, outer)) {
                is_taken[inner] = true;
                waiting[depth++] = inner;
            }
        }
    }
}

/* False: no memory, and nothing has changed. */
static bool rearrange(void *array, size_t size, const uint16_t *order, size_t count)
{
    uint8_t *copy = malloc(count * size);
    if (copy == NULL) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        memcpy(copy + i * size, (const uint8_t *)array + order[i] * size, size);
    }
    memcpy(array, copy, count * size);
    free(copy);
    return true;
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

/* A channel takes priority, metered and all other keys each from the first section that has them. So each of the three
 * has its own order, and moving a section for one does not change the others. */
typedef enum setting { PRIORITY, METERED, OTHER_KEYS } setting;

typedef struct rivals {
    const tf_config_channel *channels;
    setting setting;
} rivals;

static bool has_setting(const tf_config_channel *channel, setting which)
{
    if (which == OTHER_KEYS) {
        return !channel->is_traffic_only;
    }
    return which == PRIORITY ? channel->has_priority : channel->has_metered;
}

static bool would_hide(const tf_config_channel *first, const tf_config_channel *later, setting which)
{
    return has_setting(first, which) && has_setting(later, which) && tf_config_would_hide(first, later);
}

static bool is_narrower_channel(const void *sections, size_t inner, size_t outer)
{
    const rivals *r = sections;
    return would_hide(&r->channels[outer], &r->channels[inner], r->setting) &&
           !tf_config_covers(r->channels[inner].pattern, r->channels[outer].pattern);
}

/* Reports a section that stays hidden because it is not narrower, such as "cmd/?*" after "cmd/{peer}". */
static void check_hidden(config_parser *p, size_t at, setting which)
{
    const tf_config_channel *later = &p->config->channels[at];
    const char *const parts[] = {[PRIORITY] = "priority in ", [METERED] = "metered in ", [OTHER_KEYS] = ""};
    for (const tf_config_channel *first = p->config->channels; first != later; first++) {
        if (would_hide(first, later, which) && tf_config_covers(later->pattern, first->pattern)) {
            tf_config_warn(p, later->line,
                           "%s[channel \"%s\"] has no effect on the channels of [channel \"%s\"] on line %u; change "
                           "that section instead",
                           parts[which], later->pattern, first->pattern, first->line);
            return;
        }
    }
}

/* `places` has the new index of each section of the file. */
static void list_traffic(tf_config *config, const uint16_t *order, const uint16_t *places, setting which)
{
    for (size_t i = 0; i < config->channel_count; i++) {
        const tf_config_channel *channel = &config->channels[places[order[i]]];
        if (has_setting(channel, which)) {
            config->traffic[config->traffic_count++] =
                (tf_traffic_rule){.pattern = tf_slice_str(channel->pattern),
                                  .traffic = {channel->priority, !channel->metered},
                                  .has_priority = which == PRIORITY,
                                  .has_unmetered_only = which == METERED};
        }
    }
}

static bool order_channels(config_parser *p)
{
    tf_config *config = p->config;
    const size_t count = config->channel_count;
    uint16_t orders[OTHER_KEYS + 1][SECTIONS_MAX] = {{0}};
    uint16_t places[SECTIONS_MAX] = {0};
    for (setting which = PRIORITY; which <= OTHER_KEYS; which++) {
        for (size_t i = 0; i < count; i++) {
            check_hidden(p, i, which);
        }
        find_order(orders[which], &(rivals){config->channels, which}, count, is_narrower_channel);
    }
    config->traffic = calloc(2 * count, sizeof(*config->traffic));
    if (config->traffic == NULL || !rearrange(config->channels, sizeof(*config->channels), orders[OTHER_KEYS], count)) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        places[orders[OTHER_KEYS][i]] = (uint16_t)i;
    }
    list_traffic(config, orders[PRIORITY], places, PRIORITY);
    list_traffic(config, orders[METERED], places, METERED);
    return rearrange(p->channel_lines, sizeof(*p->channel_lines), orders[OTHER_KEYS], count);
}

/* -- topics -------------------------------------------------------------------------------------------------------- */

static bool covers_topic(const tf_config_topic *outer, const tf_config_topic *inner)
{
    return tf_mqtt_filter_covers(tf_slice_str(outer->filter), tf_slice_str(inner->filter));
}

static bool is_narrower_topic(const void *sections, size_t inner, size_t outer)
{
    const tf_config_topic *topics = sections;
    return covers_topic(&topics[outer], &topics[inner]) && !covers_topic(&topics[inner], &topics[outer]);
}

/* This is no error, and the first section stays in force, so that a running node keeps its channels after an upgrade. */
static void check_repeated_topic(config_parser *p, size_t at)
{
    const tf_config_topic *topics = p->config->mqtt.topics;
    for (size_t i = 0; i < at; i++) {
        if (covers_topic(&topics[i], &topics[at]) && covers_topic(&topics[at], &topics[i])) {
            tf_config_warn(p, p->topic_lines[at].head,
                           "this [topic] section has no effect, because the one on line %u matches the same topics; "
                           "change that section instead",
                           p->topic_lines[i].head);
            return;
        }
    }
}

static bool order_topics(config_parser *p)
{
    const tf_config_mqtt *mqtt = &p->config->mqtt;
    uint16_t order[TF_CONFIG_TOPICS_MAX] = {0};
    for (size_t i = 0; i < mqtt->topic_count; i++) {
        check_repeated_topic(p, i);
    }
    find_order(order, mqtt->topics, mqtt->topic_count, is_narrower_topic);
    return rearrange(mqtt->topics, sizeof(*mqtt->topics), order, mqtt->topic_count) &&
           rearrange(p->topic_lines, sizeof(*p->topic_lines), order, mqtt->topic_count);
}

void tf_config_order_sections(config_parser *p)
{
    p->no_memory |= p->config->channel_count > 0 && !order_channels(p);
    p->no_memory |= p->config->mqtt.topic_count > 0 && !order_topics(p);
}
