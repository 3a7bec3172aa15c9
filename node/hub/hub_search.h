/* Lists the marks of a sender's stored messages, so that it can find where two histories part (PROTOCOL.md C44). */
#ifndef TF_NODE_HUB_SEARCH_H
#define TF_NODE_HUB_SEARCH_H

#include "node/hub/hub_queue.h"

/* An attempt of a `position` call with a search. */
TF_MUST_CHECK tf_err tf_hub_search(const tf_port_call *call, tf_hub_request *request, const tf_position *position);
void tf_hub_search_free(tf_port *port);
/* For tf_position.origin. */
uint64_t tf_hub_search_origin(const tf_node_id *key);

#endif
