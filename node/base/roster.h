/* The names and groups of keys. A key can have one configured entry, one enrolled entry, and one entry from each relay
 * that names it as a caller. Every call on one key or name takes constant time. Pure. Not thread-safe. */
#ifndef TF_NODE_BASE_ROSTER_H
#define TF_NODE_BASE_ROSTER_H

#include "node/base/name.h"
#include "proto/types.h"

typedef enum tf_known_kind { TF_KNOWN_CONFIGURED, TF_KNOWN_ENROLLED, TF_KNOWN_CALLER } tf_known_kind;

typedef struct tf_known_key {
    tf_node_id id;
    tf_known_kind kind;
    const char *name;   /* may be "" */
    const char *groups; /* separated by commas; may be "" */
    tf_node_id relay;   /* TF_KNOWN_CALLER: the relay that has named it */
} tf_known_key;

#define TF_GROUPS_TEXT_MAX (TF_PEER_GROUPS_MAX * (TF_PEER_NAME_MAX + 1)) /* with its NUL */

/* Takes the first group from a list that is separated by commas. False: the list is empty. */
bool tf_groups_next(tf_slice *list, tf_slice *group);
/* Joins at most TF_PEER_GROUPS_MAX strings, which lie TF_PEER_NAME_MAX + 1 bytes apart. Returns `out`. */
const char *tf_groups_join(const void *names, size_t count, char out[TF_GROUPS_TEXT_MAX]);

#endif
