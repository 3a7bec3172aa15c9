/* A bridge of any kind, as status and metrics see it. */
#ifndef TF_NODE_BRIDGE_VIEW_H
#define TF_NODE_BRIDGE_VIEW_H

#include "node/bridge/bridge.h"

typedef struct tf_bridge_view {
    const char *name;
    const char *stored_name; /* in the cursors of a bridge to a broker; otherwise "" */
    const char *peer;        /* or the URI of a broker */
    const void *bridge;
    /* Like tf_bridge_get_status and tf_bridge_next_channel. */
    void (*get_status)(const void *bridge, tf_bridge_status *out);
    bool (*next_channel)(const void *bridge, const void **position, tf_bridge_channel *out);
    /* Of a channel that next_channel does not list as pushed. False: a push may still open it. */
    bool (*has_left)(const void *bridge, tf_slice channel);
    /* Of such a channel. True: its rules may push it, but it has yet to find the channel. */
    bool (*may_push)(const void *bridge, tf_slice channel);
} tf_bridge_view;

#endif
