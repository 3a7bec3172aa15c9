/* Public API: how data shares a slow or metered link. Only the settings of the node that sends the data count. */
#ifndef TF_NODE_BASE_TRAFFIC_PUBLIC_H
#define TF_NODE_BASE_TRAFFIC_PUBLIC_H

#include "proto/types.h"

/* A higher class goes first, but a lower one keeps a twentieth of the link. The values are not in order of rank. */
typedef enum tf_priority { TF_PRIORITY_NORMAL, TF_PRIORITY_HIGH, TF_PRIORITY_LOW } tf_priority;

#define TF_PRIORITY_COUNT 3u

typedef struct tf_traffic {
    tf_priority priority;
    bool unmetered_only; /* hold the data while a metered route carries the connection */
} tf_traffic;

/* Each of a channel's two settings comes from the first rule that matches its name and has that setting. */
typedef struct tf_traffic_rule {
    tf_slice pattern; /* * is any text, ? is one character */
    tf_traffic traffic;
    bool has_priority;
    bool has_unmetered_only;
} tf_traffic_rule;

#endif
