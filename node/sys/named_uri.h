/* The URI of a member that is known by name: twofold://~NAME?via=RELAYID@HOST:PORT&via=..., for which NAME@REMOTE is
 * short. Its via= may repeat a relay with another address. Any thread.
 *
 * The layout of tf_uri is frozen, so the name is kept in an unused element of `alternatives`. `node` is a placeholder,
 * which is no key. */
#ifndef TF_NODE_SYS_NAMED_URI_H
#define TF_NODE_SYS_NAMED_URI_H

#include "node/sys/uri.h"

#define TF_URI_NAME_MARK '~'

/* NULL: the URI has a node id. */
const char *tf_uri_member_name(const tf_uri *uri);
/* Takes a valid peer name. Call it again after `via` has been filled in. */
void tf_uri_set_member_name(tf_uri *uri, tf_slice name);
/* The placeholder for a name at one relay. */
tf_node_id tf_named_member_id(tf_slice name, const tf_node_id *relay);
/* Turns the URI of a relay, or of several with or=, into that of their member. */
void tf_uri_to_member(tf_uri *uri, tf_slice name);
/* Keeps only the first address of each relay in via=. */
void tf_uri_drop_further_addresses(tf_uri *uri);
/* Replaces the name by a key. */
void tf_uri_pin_member(tf_uri *uri, const tf_node_id *key);

#endif
