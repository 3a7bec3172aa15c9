/* Changes to single keys of a node, besides its grants: enrolled peers, and callers that a joined relay names. They
 * survive tf_node_set_grants. A call takes constant time, and a change ends at once whatever the key may no longer do.
 * It can close sessions, so call it from the event loop, and not from inside the hub. grants.c implements it. */
#ifndef TF_NODE_RUNTIME_KNOWN_KEYS_H
#define TF_NODE_RUNTIME_KNOWN_KEYS_H

#include "node/base/roster.h"
#include "node/twofold.h"

/* Which unknown keys a node admits. */
typedef enum tf_admission {
    TF_ADMIT_KNOWN, /* none */
    TF_ADMIT_ANY,
    TF_ADMIT_LOOPBACK,
    TF_ADMIT_OWNER /* those on loopback that node/sys/socket_owner.h accepts */
} tf_admission;

/* Like tf_node_set_grants. `groups` is NULL, or has for each grant a list that is separated by commas. */
TF_MUST_CHECK tf_err tf_node_set_group_grants(tf_node *node, const tf_node_grant *grants, const char *const *groups,
                                              size_t count, tf_admission admission);
/* While reviews are held, new grants, policies and services end no session or pipe. Releasing them judges all changes
 * together, so that nothing ends because of a state between two configurations. */
void tf_node_hold_reviews(tf_node *node, bool hold);

/* Adds an enrolled peer or a caller, or replaces its name and groups. Everything is copied. TF_ERR_NOMEM;
 * TF_ERR_USAGE: an invalid name or group; TF_ERR_LIMIT_ITEMS: too many callers. */
TF_MUST_CHECK tf_err tf_node_add_key(tf_node *node, const tf_known_key *key);
void tf_node_remove_enrolled(tf_node *node, const tf_node_id *id);
/* `changed` gets the name of each enrolled peer that is added, renamed or removed, and only queues work. NULL removes it. */
void tf_node_watch_enrolled(tf_node *node, void (*changed)(void *ctx, const char *name), void *ctx);
/* With id NULL, all the callers of that relay. */
void tf_node_remove_caller(tf_node *node, const tf_node_id *relay, const tf_node_id *id);
/* Removes one caller. If that ends its sessions, it is told the cause, which may be NULL. */
void tf_node_withdraw_caller(tf_node *node, const tf_node_id *relay, const tf_node_id *id, const char *cause);
/* True if an access list has group:GROUP@PEER for this relay and one of these groups; with NULL, for any group. A caller
 * is admitted only while this is true of its groups. */
bool tf_node_admits_groups(const tf_node *node, const tf_node_id *relay, const char *groups);

/* The configured entry, else the enrolled one, else that of a caller; NULL: none. Valid until that key or the grants
 * change. */
const tf_known_key *tf_node_find_key(const tf_node *node, const tf_node_id *id);
/* The same by its exact name, but never a caller. */
const tf_known_key *tf_node_find_name(const tf_node *node, tf_slice name);
size_t tf_node_count_keys(const tf_node *node, tf_known_kind kind);

#endif
