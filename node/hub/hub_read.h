/* A port's `read` requests that wait for room or for the store. */
#ifndef TF_NODE_HUB_READ_H
#define TF_NODE_HUB_READ_H

#include "node/hub/port.h"

#define TF_HUB_READS_MAX 16u /* `read` requests of a connection that wait for room */

/* Answers reads that wait, while there is room. */
TF_MUST_CHECK tf_err tf_hub_serve_reads(tf_port *port);
void tf_hub_reads_clear(tf_port *port);
/* Refuses those that wait and may no longer be answered. */
TF_MUST_CHECK tf_err tf_hub_reads_forbid(tf_port *port);
void tf_hub_reads_update_traffic(tf_port *port);

#endif
