/* What a relay tells others about the keys that it knows: the key of a name for a caller, and the name and groups of a
 * caller for a member, which may then watch them. */
#ifndef TF_NODE_RUNTIME_NAMES_H
#define TF_NODE_RUNTIME_NAMES_H

#include "node/mesh/circuits.h"

typedef struct tf_names tf_names;

tf_names *tf_names_new(tf_node *node); /* NULL: no memory */
void tf_names_free(tf_names *names);   /* NULL is fine */
tf_circuit_directory tf_names_directory(tf_names *names);
/* A known key was changed or removed: withdraws the watched callers that have lost their name or a group. */
void tf_names_review(tf_names *names);

#endif
