/* The [channel] sections of a relay's configuration, as the node takes them. */
#include "node/cli/relay.h"

#include <stdlib.h>

#include "node/front/users.h"

#define HOUR (3600 * TF_SECOND)
#define DEDUP_AGE (HOUR * 24 * 7)

static size_t count_names(const tf_config *config)
{
    size_t count = 0;
    for (size_t i = 0; i < config->channel_count; i++) {
        count += config->channels[i].read.count + config->channels[i].write.count;
        count += config->channels[i].read.users.count + config->channels[i].write.users.count;
    }
    return count;
}

/* 0: keys are kept forever. A channel whose messages are limited gets a limit for its keys too. */
static tf_time dedup_age_of(const tf_config *config, const tf_config_channel *channel)
{
    bool has_retention = channel->max_age != 0 || channel->max_bytes != 0 || channel->max_count != 0;
    if (channel->dedup_age != 0 || !has_retention) {
        return channel->dedup_age == TF_NEVER ? 0 : channel->dedup_age;
    }
    return tf_time_max(tf_time_max(DEDUP_AGE, channel->max_age), config->limits.session_timeout + HOUR);
}

static tf_err set_homes(tf_node *node, const tf_config *config)
{
    tf_home_rule *rules = calloc(config->channel_count + 1, sizeof(*rules));
    size_t count = 0;
    for (size_t i = 0; rules != NULL && i < config->channel_count; i++) {
        const tf_config_access *home = &config->channels[i].home;
        if (!config->channels[i].is_traffic_only) {
            rules[count].pattern = tf_slice_str(config->channels[i].pattern);
            rules[count++].home = home->count > 0 ? &config->peers[home->peers[0]].key : NULL;
        }
    }
    tf_err err = rules == NULL ? TF_ERR_NOMEM : tf_node_set_homes(node, rules, count);
    free(rules);
    return err;
}

static tf_err set_traffic(tf_node *node, const tf_config *config)
{
    tf_traffic_rule *rules = calloc(config->channel_count + 1, sizeof(*rules));
    size_t count = 0;
    for (size_t i = 0; rules != NULL && i < config->channel_count; i++) {
        const tf_config_channel *channel = &config->channels[i];
        if (channel->has_priority || channel->has_metered) {
            rules[count++] = (tf_traffic_rule){.pattern = tf_slice_str(channel->pattern),
                                               .traffic = {channel->priority, !channel->metered},
                                               .has_priority = channel->has_priority,
                                               .has_unmetered_only = channel->has_metered};
        }
    }
    tf_err err = rules == NULL ? TF_ERR_NOMEM : tf_node_set_traffic(node, rules, count);
    free(rules);
    return err;
}

tf_err tf_relay_set_policies(tf_node *node, const tf_config *config)
{
    tf_err err = TF_ERR_NOMEM;
    tf_node_policy *list = calloc(config->channel_count + 1, sizeof(*list));
    tf_node_id *keys = calloc(count_names(config) + 1, sizeof(*keys));
    tf_node_id *at = keys;
    size_t count = 0;
    if (list == NULL || keys == NULL) {
        goto out;
    }
    for (size_t i = 0; i < config->channel_count; i++) {
        const tf_config_channel *channel = &config->channels[i];
        if (channel->is_traffic_only) {
            continue;
        }
        list[count] = (tf_node_policy){.rule = {.pattern = tf_slice_str(channel->pattern)},
                                       .max_age_ms = channel->max_age / TF_MS,
                                       .max_bytes = channel->max_bytes,
                                       .max_count = channel->max_count,
                                       .dedup_age_ms = dedup_age_of(config, channel) / TF_MS};
        list[count].rule.read = tf_access_of(config, &channel->read, &at);
        list[count++].rule.write = tf_access_of(config, &channel->write, &at);
    }
    err = tf_node_set_policies(node, &(tf_node_policies){.list = list,
                                                         .count = count,
                                                         .restricted = tf_config_has_rights(config),
                                                         .rate = config->rate,
                                                         .rate_bytes = config->rate_bytes});
    err = err == TF_OK ? set_traffic(node, config) : err;
    if (err == TF_OK) {
        err = tf_node_set_mesh(node, &(tf_node_mesh){config->circuits, config->circuit_rate, config->direct});
    }
out:
    free(list);
    free(keys);
    return err == TF_OK ? set_homes(node, config) : err;
}
