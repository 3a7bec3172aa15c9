/* The names under which objects are published. */
#ifndef TF_NODE_HUB_NAMES_H
#define TF_NODE_HUB_NAMES_H

#include "node/hub/port.h"

bool tf_hub_names_init(tf_hub *hub);
void tf_hub_names_free(tf_hub *hub);
size_t tf_hub_names_count(const tf_hub *hub);
/* Withdraws the names that their publishers may no longer write. */
void tf_hub_names_review(tf_hub *hub);
/* The same for one key, which loses all its names if `keeps` rejects it. */
void tf_hub_review_publisher(tf_hub *hub, tf_time now, const tf_node_id *id, tf_hub_keeps_names *keeps, void *ctx);
TF_MUST_CHECK tf_err tf_hub_serve_publish(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_serve_lookup(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_serve_refs(const tf_port_call *call, const tf_router_event *event);

#endif
