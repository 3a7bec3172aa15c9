/* Keeps a restore from readmitting anybody. It follows the registry with a copy in the data directory (copy.h). When the
 * registry has gone back, it pauses the admitter and repeats the lost changes. Without a complete copy it puts the
 * registry on hold, which `twofold peer resume` ends. */
#ifndef TF_NODE_RELAY_ENROLLMENT_ROLLBACK_H
#define TF_NODE_RELAY_ENROLLMENT_ROLLBACK_H

#include "node/fleet/registry.h"
#include "node/front/front.h"

typedef struct tf_rollback tf_rollback;

/* Before the registry has loaded. NULL: no memory. */
tf_rollback *tf_rollback_new(const tf_front_host *host);
void tf_rollback_free(tf_rollback *rollback); /* NULL is fine */

/* True if a relay in this data directory will hold the peers of a restored registry with these rows. */
bool tf_rollback_will_hold(const char *directory, const tf_rows *restored);

#endif
