/* What applies to channels by the patterns of their names: from the library's words to the hub's. */
#include "node/runtime/node_policy.h"

#include "node/mesh/mirror.h"
#include "node/runtime/arguments.h"
#include "node/runtime/connection.h"
#include "node/runtime/warnings.h"

static tf_err set_rights(tf_node *node, const tf_node_rules *rules)
{
    tf_hub_rights *rights = NULL;
    if (!rules->restricted) {
        return tf_hub_set_rights(node->hub, tf_edge_now(), NULL, 0);
    }
    tf_err err = tf_hub_rights_new(&rights, node->mem, rules->access, rules->access_count);
    if (err == TF_OK && rules->access_extras != NULL) {
        err = tf_hub_rights_extend(rights, rules->access_extras, tf_node_roster(node));
    }
    if (err == TF_OK && rules->copies.count > 0) {
        err = tf_hub_rights_set_copies(rights, &rules->copies);
    }
    if (err == TF_OK && rules->push_hint.len > 0) {
        tf_hub_rights_set_push_hint(rights, rules->push_hint);
    }
    if (err == TF_OK) {
        tf_hub_use_rights(node->hub, tf_edge_now(), rights);
    } else {
        tf_hub_rights_free(rights);
    }
    return err;
}

tf_err tf_node_set_rules(tf_node *node, const tf_node_rules *rules)
{
    tf_err err = set_rights(node, rules);
    if (err == TF_OK) {
        err = tf_hub_set_retention(node->hub, tf_edge_now(), rules->retention, rules->retention_count);
    }
    if (err == TF_OK) {
        tf_hub_set_rates(node->hub, tf_edge_now(), rules->rate, rules->rate_bytes);
    }
    tf_node_review_rights(node);
    node->awake = true; /* what ended is told, what is not kept goes */
    return err;
}

tf_err tf_node_set_policies(tf_node *node, const tf_node_policies *policies)
{
    if (node == NULL || !tf_policies_are_valid(policies)) {
        return TF_ERR_USAGE;
    }
    const size_t room = policies->count + 1;
    tf_hub_rule *access = tf_alloc(node->mem, room * sizeof(*access));
    tf_retention *retention = tf_alloc(node->mem, room * sizeof(*retention));
    tf_err err = TF_ERR_NOMEM;
    if (access == NULL || retention == NULL) {
        goto out;
    }
    for (size_t i = 0; i < policies->count; i++) {
        const tf_node_policy *policy = &policies->list[i];
        access[i] = policy->rule;
        retention[i] = (tf_retention){.pattern = policy->rule.pattern,
                                      .max_age_ms = policy->max_age_ms,
                                      .max_bytes = policy->max_bytes,
                                      .max_count = policy->max_count,
                                      .dedup_age_ms = policy->dedup_age_ms};
    }
    const tf_node_rules rules = {.restricted = policies->restricted,
                                 .access = access,
                                 .access_count = policies->count,
                                 .retention = retention,
                                 .retention_count = policies->count,
                                 .rate = policies->rate,
                                 .rate_bytes = policies->rate_bytes};
    err = tf_node_set_rules(node, &rules);
out:
    tf_free(node->mem, access, room * sizeof(*access));
    tf_free(node->mem, retention, room * sizeof(*retention));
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

void tf_node_set_at_metered_limit(tf_node *node, bool is_at_limit)
{
    if (node->traffic.is_at_metered_limit == is_at_limit) {
        return;
    }
    node->traffic.is_at_metered_limit = is_at_limit;
    node->traffic.version++;
    tf_hub_traffic_changed(node->hub, tf_edge_now());
    tf_node_set_warning(node, TF_WARNING_METERED_LIMIT, is_at_limit);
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
