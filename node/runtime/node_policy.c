/* What applies to channels by the patterns of their names: from the library's words to the hub's. */
#include "node/runtime/node_policy.h"

#include "node/hub/hub_retention.h"
#include "node/mesh/mirror.h"
#include "node/runtime/arguments.h"
#include "node/runtime/connection.h"

static tf_err set_rights(tf_node *node, const tf_node_policies *policies, const tf_hub_rule_extra *extras,
                         tf_hub_rule *rules)
{
    tf_hub_rights *rights = NULL;
    if (!policies->restricted) {
        return tf_hub_set_rights(node->hub, tf_edge_now(), NULL, 0);
    }
    for (size_t i = 0; i < policies->count; i++) {
        rules[i] = policies->list[i].rule;
    }
    tf_err err = tf_hub_rights_new(&rights, node->mem, rules, policies->count);
    err = err != TF_OK || extras == NULL ? err : tf_hub_rights_extend(rights, extras, tf_node_roster(node));
    if (err == TF_OK) {
        tf_hub_use_rights(node->hub, tf_edge_now(), rights);
    } else {
        tf_hub_rights_free(rights);
    }
    return err;
}

tf_err tf_node_set_retention(tf_node *node, const tf_node_policies *policies, const uint32_t *max_channels)
{
    size_t size = (policies->count + 1) * sizeof(tf_retention);
    tf_retention *list = tf_alloc(node->mem, size);
    if (list == NULL) {
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0; i < policies->count; i++) {
        const tf_node_policy *policy = &policies->list[i];
        list[i] = (tf_retention){.pattern = policy->rule.pattern,
                                 .max_age_ms = policy->max_age_ms,
                                 .max_bytes = policy->max_bytes,
                                 .max_count = policy->max_count,
                                 .dedup_age_ms = policy->dedup_age_ms};
    }
    tf_err err = tf_hub_set_retention(node->hub, tf_edge_now(), list, policies->count);
    if (err == TF_OK && max_channels != NULL) {
        tf_hub_set_max_channels(node->hub, max_channels);
    }
    tf_free(node->mem, list, size);
    return err;
}

tf_err tf_node_set_policies(tf_node *node, const tf_node_policies *policies)
{
    if (node == NULL || !tf_policies_are_valid(policies)) {
        return TF_ERR_USAGE;
    }
    return tf_node_set_rules(node, policies, NULL, NULL);
}

tf_err tf_node_set_rules(tf_node *node, const tf_node_policies *policies, const tf_hub_rule_extra *extras,
                         const uint32_t *max_channels)
{
    size_t rules_size = (policies->count + 1) * sizeof(tf_hub_rule);
    tf_hub_rule *rules = tf_alloc(node->mem, rules_size);
    tf_err err = rules == NULL ? TF_ERR_NOMEM : set_rights(node, policies, extras, rules);
    if (err == TF_OK) {
        err = tf_node_set_retention(node, policies, max_channels);
    }
    if (err == TF_OK) {
        tf_hub_set_rates(node->hub, tf_edge_now(), policies->rate, policies->rate_bytes);
    }
    tf_free(node->mem, rules, rules_size);
    tf_node_review_rights(node);
    node->awake = true; /* what ended is told, what is not kept goes */
    return err;
}

tf_err tf_node_set_traffic(tf_node *node, const tf_traffic_rule *rules, size_t count)
{
    if (node == NULL) {
        return TF_ERR_USAGE;
    }
    const uint64_t version = node->traffic.version;
    tf_err err = tf_traffic_rules_set(&node->traffic, node->mem, rules, count);
    if (node->traffic.version != version) {
        tf_hub_traffic_changed(node->hub, tf_edge_now());
        node->awake = true;
    }
    return err;
}

static bool serves(const tf_conn *conn)
{
    const tf_connection *connection = tf_conn_owner(conn);
    return connection->agreed.peer_exclusive;
}

tf_err tf_node_set_homes(tf_node *node, const tf_home_rule *rules, size_t count)
{
    if (node == NULL) {
        return TF_ERR_USAGE;
    }
    node->awake = true;
    tf_err err = tf_mirrors_set(node->hub, tf_edge_now(), rules, count, serves);
    tf_mirrors_set_session_timeout(node->hub, node->limits.session_timeout);
    return err;
}
