#include "node/base/traffic.h"

#include "node/base/pattern.h"

static bool is_valid(const tf_traffic_rule *rule)
{
    return rule->pattern.data != NULL && tf_rule_pattern_is_valid(rule->pattern) &&
           tf_priority_is_valid(rule->traffic.priority);
}

static bool is_same(const tf_traffic_rule *a, const tf_traffic_rule *b)
{
    return tf_slice_eq(a->pattern, b->pattern) && a->has_priority == b->has_priority &&
           a->has_unmetered_only == b->has_unmetered_only && a->traffic.priority == b->traffic.priority &&
           a->traffic.unmetered_only == b->traffic.unmetered_only;
}

tf_err tf_traffic_rules_set(tf_traffic_rules *rules, const tf_mem *mem, const tf_traffic_rule *list, size_t count)
{
    if (count > TF_TRAFFIC_RULES_MAX || (count > 0 && list == NULL)) {
        return TF_ERR_USAGE;
    }
    size_t size = count * sizeof(*list);
    bool is_unchanged = count == rules->count;
    for (size_t i = 0; i < count; i++) {
        if (!is_valid(&list[i])) {
            return TF_ERR_USAGE;
        }
        size += list[i].pattern.len;
        is_unchanged = is_unchanged && is_same(&list[i], &rules->list[i]);
    }
    if (is_unchanged) {
        return TF_OK;
    }
    tf_traffic_rule *copy = count > 0 ? tf_alloc(mem, size) : NULL;
    if (count > 0 && copy == NULL) {
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0, at = count * sizeof(*list); i < count; at += list[i++].pattern.len) {
        copy[i] = list[i];
        copy[i].pattern.data = memcpy((uint8_t *)copy + at, list[i].pattern.data, list[i].pattern.len);
    }
    tf_free(mem, rules->list, rules->size);
    *rules = (tf_traffic_rules){copy, count, size, rules->version + 1, rules->is_at_metered_limit};
    return TF_OK;
}

void tf_traffic_rules_clear(tf_traffic_rules *rules, const tf_mem *mem)
{
    tf_free(mem, rules->list, rules->size);
    *rules = (tf_traffic_rules){.version = rules->version + 1};
}

tf_traffic tf_traffic_rules_find(const tf_traffic_rules *rules, tf_slice name)
{
    tf_traffic found = {0};
    bool has_priority = false;
    bool has_unmetered_only = false;
    for (size_t i = 0; i < rules->count && !(has_priority && has_unmetered_only); i++) {
        const tf_traffic_rule *rule = &rules->list[i];
        if (!tf_rule_pattern_matches(rule->pattern, name, NULL)) {
            continue;
        }
        if (rule->has_priority && !has_priority) {
            found.priority = rule->traffic.priority;
            has_priority = true;
        }
        if (rule->has_unmetered_only && !has_unmetered_only) {
            found.unmetered_only = rule->traffic.unmetered_only;
            has_unmetered_only = true;
        }
    }
    return found;
}

tf_priority tf_priority_at(size_t rank)
{
    static const tf_priority ranked[TF_PRIORITY_COUNT] = {TF_PRIORITY_HIGH, TF_PRIORITY_NORMAL, TF_PRIORITY_LOW};
    TF_ASSERT(rank < TF_PRIORITY_COUNT);
    return ranked[rank];
}

const char *tf_priority_name(tf_priority priority)
{
    static const char *const names[TF_PRIORITY_COUNT] = {"normal", "high", "low"};
    TF_ASSERT(tf_priority_is_valid(priority));
    return names[priority];
}
