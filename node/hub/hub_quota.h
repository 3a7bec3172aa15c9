/* Counts the channels of each name that {peer} matches in a retention rule. It learns of channels by following the
 * store's numbers, and looks for deleted ones only when a name is at its limit, so it also sees the changes of other
 * hubs. Hubs that create channels at the same moment can each admit up to the limit. Pure. */
#ifndef TF_NODE_HUB_QUOTA_H
#define TF_NODE_HUB_QUOTA_H

#include "node/hub/hub.h"

typedef struct tf_hub_quota {
    tf_map owners;     /* hash of rule and name -> its channels */
    tf_map channels;   /* the hashes of their names */
    uint64_t position; /* in the store's channels */
} tf_hub_quota;

void tf_hub_quota_init(tf_hub_quota *quota, const tf_hub *hub);
/* Forgets everything; it is counted again when needed. Call it when the rules change. */
void tf_hub_quota_clear(tf_hub_quota *quota, const tf_hub *hub);
/* Counts a channel that is about to be created. TF_ERR_LIMIT_ITEMS: its name has max_channels. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_hub_quota_admit(tf_hub_quota *quota, const tf_hub *hub, tf_slice channel);

#endif
