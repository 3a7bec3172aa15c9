/* A relay without its database misses removals. Meanwhile it watches the store's other relays, and sends its enrolled
 * peers away for as long as one of those reaches the database. */
#ifndef TF_NODE_RELAY_ENROLLMENT_SHEDDING_H
#define TF_NODE_RELAY_ENROLLMENT_SHEDDING_H

#include "node/fleet/admitter.h"

typedef struct tf_shedding tf_shedding;

/* The arguments must outlive it. NULL: no memory. */
tf_shedding *tf_shedding_new(tf_node *node, const tf_admitter *admitter);
void tf_shedding_free(tf_shedding *shedding); /* NULL is fine */

#endif
