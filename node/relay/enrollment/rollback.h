/* Warns when the registry in a shared store has gone back, which `pg_restore` does without a word. The file
 * `registry-seen` in the data directory has the store's id (16 bytes) and the last seq that this relay has seen (8). */
#ifndef TF_NODE_RELAY_ENROLLMENT_ROLLBACK_H
#define TF_NODE_RELAY_ENROLLMENT_ROLLBACK_H

#include "node/front/front.h"

typedef struct tf_rollback tf_rollback;

/* NULL: no memory. */
tf_rollback *tf_rollback_new(const tf_front_host *host);
void tf_rollback_free(tf_rollback *rollback); /* NULL is fine */

#endif
