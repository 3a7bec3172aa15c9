/* The equivalent relays of a URI: its first node, and those of or=. Any thread. */
#ifndef TF_NODE_SYS_RELAYS_H
#define TF_NODE_SYS_RELAYS_H

#include "node/sys/ticket.h"

#define TF_URI_RELAYS_MAX (1u + TF_URI_OR_MAX)

/* Entries with one node id are addresses of one relay. */
tf_relay_list tf_target_get_relays(const tf_target *uri);
/* Replaces the relays and keeps the options. datagram= is dropped if the first relay changes. The list must not be
 * empty, and the URI must have no via=. */
void tf_target_set_relays(tf_target *uri, const tf_relay_list *list);
/* The entries of one relay. */
tf_relay_list tf_relay_list_of(const tf_relay_list *list, const tf_node_id *id);
bool tf_relay_list_eq(const tf_relay_list *a, const tf_relay_list *b);

/* Each id once, in the order of the URI. Returns their number. */
size_t tf_target_relay_ids(const tf_target *uri, tf_node_id out[TF_URI_RELAYS_MAX]);
bool tf_target_has_relay(const tf_target *uri, const tf_node_id *id);
bool tf_targets_share_relay(const tf_target *a, const tf_target *b);

#endif
