/* The file `registry-copy`: the rows of the registry that a restore must not undo. They are its enrolled and removed
 * keys, the dates of their groups, and its revoked or used-up tickets. Rows stay when the store loses them, up to
 * TF_REGISTRY_KEYS_MAX of each kind. README.md has the format. */
#ifndef TF_NODE_RELAY_ENROLLMENT_COPY_H
#define TF_NODE_RELAY_ENROLLMENT_COPY_H

#include "node/fleet/registry.h"
#include "node/sys/why.h"

typedef struct tf_registry_copy tf_registry_copy;

/* The registry at the last change of the copy. */
typedef struct tf_copy_state {
    uint64_t epoch;
    uint64_t seq;
    bool is_held;
} tf_copy_state;

/* Reads the file in a data directory, up to any damage. NULL: no memory. */
tf_registry_copy *tf_registry_copy_open(const char *directory);
void tf_registry_copy_free(tf_registry_copy *copy); /* NULL is fine */

/* False if the file was missing or damaged, until the first save. */
bool tf_registry_copy_is_complete(const tf_registry_copy *copy);
tf_copy_state tf_registry_copy_state(const tf_registry_copy *copy);
/* For the queries of registry.h by key or id. */
const tf_rows *tf_registry_copy_rows(const tf_registry_copy *copy);

/* These take rows of the registry, and skip the other kinds. */
void tf_registry_copy_take(tf_registry_copy *copy, const tf_row *row);
void tf_registry_copy_take_all(tf_registry_copy *copy, const tf_rows *rows);
/* Writes the changes, if there are any. Withdrawn rights are durable when it returns. After an error the file is deleted,
 * because an outdated one would pass for complete, and the next call writes all of it. */
TF_MUST_CHECK tf_err tf_registry_copy_save(tf_registry_copy *copy, tf_copy_state state, char why[TF_WHY_MAX]);

#endif
