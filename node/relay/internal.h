/* What relay.c and enroll.c share. */
#ifndef TF_NODE_RELAY_INTERNAL_H
#define TF_NODE_RELAY_INTERNAL_H

#include "node/front/front.h"

/* The configuration in force of tf_front_host.relay. After changing a peer's relays or this node's enrolled name in it,
 * apply it again. */
tf_config *tf_relay_config(void *running);
void tf_relay_reapply_config(void *running);

extern const tf_front_kind tf_relay_enrollments_front;
/* Gives each [peer] section with a ticket the name and the relays that were saved in the data directory. */
void tf_relay_recall_enrollments(tf_config *config, const char *data, const tf_node_id *self);

#endif
