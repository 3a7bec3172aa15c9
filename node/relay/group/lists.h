/* The front end for [mesh] list: offers each group the list of its members, from the registry. It stores nothing. */
#ifndef TF_NODE_RELAY_GROUP_LISTS_H
#define TF_NODE_RELAY_GROUP_LISTS_H

#include "node/front/front.h"

extern const tf_front_kind tf_group_lists_front;

#endif
