/* Who may read and write which channels: rules with a pattern of channel names each, of which the first that matches a
 * name counts, and only that one. Default deny: what no rule allows is forbidden. Not for: who is let in at all.
 * Immutable once made. Pure. Any thread. */
#ifndef TF_NODE_HUB_RIGHTS_H
#define TF_NODE_HUB_RIGHTS_H

#include "node/hub/public.h"
#include "proto/limits.h"
#include "proto/types.h"

typedef struct tf_hub_rights tf_hub_rights;

/* Everything is copied. TF_ERR_NOMEM. *out is the caller's. */
TF_MUST_CHECK tf_err tf_hub_rights_new(tf_hub_rights **out, const tf_mem *mem, const tf_hub_rule *rules, size_t count);
/* NULL is fine. */
void tf_hub_rights_free(tf_hub_rights *rights);

/* What that key may do with the channel of that name: TF_RIGHT_ bits. A bounded number of steps: the rules, and twice
 * the logarithm of the keys. */
unsigned tf_hub_rights_of(const tf_hub_rights *rights, const tf_node_id *key, tf_slice channel);
/* The same without what `any` grants. */
unsigned tf_hub_rights_named(const tf_hub_rights *rights, const tf_node_id *key, tf_slice channel);
/* The pattern of the rule that applies; empty if there is none. */
tf_slice tf_hub_rights_pattern(const tf_hub_rights *rights, tf_slice channel);

#endif
