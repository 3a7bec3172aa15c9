/* The groups of its own peers that a relay's file names: in rights, in allow, and in [mesh] list. */
#ifndef TF_NODE_CONFIG_CONFIG_LISTED_H
#define TF_NODE_CONFIG_CONFIG_LISTED_H

#include "node/config/config.h"

#define TF_CONFIG_LISTED_MAX TF_PEER_GROUPS_MAX /* as many as tf_groups_join takes */

typedef struct tf_config_listed {
    char names[TF_CONFIG_LISTED_MAX][TF_PEER_NAME_MAX + 1]; /* the first ones, each once */
    size_t count;
    bool has_wanted;  /* the file has this group, possibly beyond `names` */
    bool has_similar; /* or one that could be mistyped as it */
} tf_config_listed;

tf_config_listed tf_config_list_groups(const tf_config *config, const char *wanted);
/* True if some section gives a right to {peer}. */
bool tf_config_has_owner_rights(const tf_config *config);

#endif
