/* The URI of a member that is known by name: twofold://~NAME?via=RELAYID@HOST:PORT&via=..., for which NAME@REMOTE is
 * short. Its via= may repeat a relay with another address. Any thread.
 *
 * The target's `node` is a placeholder, not a key. */
#ifndef TF_NODE_SYS_NAMED_URI_H
#define TF_NODE_SYS_NAMED_URI_H

#include "node/sys/target.h"

#define TF_URI_NAME_MARK '~'

/* NULL: the URI has a node id. */
const char *tf_target_member_name(const tf_target *uri);
/* Takes a valid peer name. Call it again after `via` has been filled in. */
void tf_target_set_member_name(tf_target *uri, tf_slice name);
/* The placeholder for a name at one relay. */
tf_node_id tf_named_member_id(tf_slice name, const tf_node_id *relay);
/* Turns the URI of a relay, or of several with or=, into that of their member. */
void tf_target_to_member(tf_target *uri, tf_slice name);
/* Keeps only the first address of each relay in via=. */
void tf_target_drop_further_addresses(tf_target *uri);
/* Replaces the name by a key. */
void tf_target_pin_member(tf_target *uri, const tf_node_id *key);

#endif
