/* The traffic settings of channels, by the patterns of their names. Pure. */
#ifndef TF_NODE_BASE_TRAFFIC_H
#define TF_NODE_BASE_TRAFFIC_H

#include "proto/types.h"

#define TF_TRAFFIC_RULES_MAX 2048u

/* Zeroed: no rules. */
typedef struct tf_traffic_rules {
    tf_traffic_rule *list; /* followed by the patterns */
    size_t count;
    size_t size;
    uint64_t version;         /* grows with each change */
    bool is_at_metered_limit; /* of this node: see node/hub/metered_limit.h */
} tf_traffic_rules;

/* Replaces the rules with a copy of the list. TF_ERR_NOMEM, TF_ERR_USAGE: nothing changed. */
TF_MUST_CHECK tf_err tf_traffic_rules_set(tf_traffic_rules *rules, const tf_mem *mem, const tf_traffic_rule *list,
                                          size_t count);
void tf_traffic_rules_clear(tf_traffic_rules *rules, const tf_mem *mem);
/* Tries every rule at worst. */
tf_traffic tf_traffic_rules_find(const tf_traffic_rules *rules, tf_slice name);

static inline bool tf_priority_is_valid(tf_priority priority)
{
    return (unsigned)priority < TF_PRIORITY_COUNT;
}

/* The class with this rank, where 0 is the highest. */
tf_priority tf_priority_at(size_t rank);
/* "high", "normal" or "low" */
const char *tf_priority_name(tf_priority priority);

#endif
