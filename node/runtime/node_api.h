/* What node/api needs from a node besides its public functions. */
#ifndef TF_NODE_RUNTIME_NODE_API_H
#define TF_NODE_RUNTIME_NODE_API_H

#include "node/runtime/arguments.h"

/* State that node/api keeps with a node. tf_node_free calls `stop` before it frees anything, and `free` last. */
typedef struct tf_node_attachment {
    void (*stop)(struct tf_node_attachment *attachment);
    void (*free)(struct tf_node_attachment *attachment);
} tf_node_attachment;

/* The slot holds NULL at first. */
tf_node_attachment **tf_node_attachment_slot(tf_node *node);
/* The limits in force, which the caller may change. */
tf_limits *tf_node_get_limits(tf_node *node);
/* The keepalive that the node asks for when it dials `uri`: the URI's, else that of its limits, else the default, which
 * is longer with metered=. NULL: of the connections that it accepts, before it adopts the dialler's (L13). */
tf_time tf_node_keepalive(const tf_node *node, const tf_target *uri);
/* True if that keepalive is the default of metered=, because neither the URI nor the limits set one. */
bool tf_node_has_metered_keepalive(const tf_node *node, const tf_target *uri);
const tf_node_id *tf_node_get_id(const tf_node *node);
/* Like tf_node_export, but tf_node_next_event returns the object's calls as TF_EVENT_CALLED and the loss of its last
 * reference as TF_EVENT_DROPPED. */
TF_MUST_CHECK tf_err tf_node_export_events(tf_node *node, tf_local *object);
/* When the node is freed, its peers will hear that a client has disconnected, and not of a shutdown. */
void tf_node_leave_as_client(tf_node *node);

#endif
