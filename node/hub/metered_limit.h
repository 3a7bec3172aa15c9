/* The rule of `[limits] metered_bytes`: on a connection with an end that has reached its limit, every channel without
 * high priority is unmetered only. The peer states its limit in its report (C31). Pure. */
#ifndef TF_NODE_HUB_METERED_LIMIT_H
#define TF_NODE_HUB_METERED_LIMIT_H

#include "node/hub/hub.h"
#include "node/rpc/conn.h"

/* tf_hub_traffic_of with that rule. `conn` is NULL between sessions, when only this node's limit is known. */
tf_traffic tf_hub_traffic_on(const tf_hub *hub, const tf_conn *conn, tf_slice channel);
/* Those results are valid as long as this number stays the same. */
uint64_t tf_hub_traffic_version_on(const tf_hub *hub, const tf_conn *conn);

#endif
