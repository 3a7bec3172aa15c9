/* What a port may do, and what it has received under a right that a reload may withdraw. */
#ifndef TF_NODE_HUB_ACCESS_H
#define TF_NODE_HUB_ACCESS_H

#include "node/hub/port.h"

bool tf_hub_access_init(tf_port *port);
void tf_hub_access_free(tf_port *port);
/* The port no longer holds the channel. */
void tf_hub_access_forget(tf_port *port, tf_local channel);
/* Has the port's peer any of these rights? Remembered, but not by name. */
bool tf_hub_may(tf_port *port, const tf_channel *channel, unsigned right);
/* Read and write together ask for any right, including TF_RIGHT_MANAGE. */
bool tf_hub_may_by_name(const tf_port *port, tf_slice channel, unsigned right);
/* A list omits the channels that the port may not read, and is no refusal. These tell the log if the rules explain an
 * empty one: the list for a pattern, or that of all channels. */
void tf_hub_report_unreadable(const tf_port *port, tf_slice pattern);
void tf_hub_report_empty_list(const tf_port *port);
bool tf_hub_key_may(const tf_hub *hub, const tf_node_id *id, tf_standing standing, tf_slice name, unsigned right);
/* Records that references of the port's session rest on this right to a name: see tf_hub_has_lost_name. */
void tf_hub_track_name(tf_port *port, tf_slice name, unsigned right);
/* Records that messages of the channel may be queued until the peer has processed `until` messages of the session. */
void tf_hub_track_output(tf_port *port, const tf_channel *channel, uint64_t until);
/* Ends the subscriptions and reads of a channel that was deleted. */
void tf_hub_end_reading(tf_hub *hub, tf_channel *channel);

/* To be embedded. It hears of a deleted channel that had subscribers, possibly more than once, and does not call the hub.
 * A subscriber itself learns of it only after the messages that it has yet to take. */
typedef struct tf_deletion_listener {
    tf_list_node in_hub; /* remove it from this list to stop */
    void (*deleted)(struct tf_deletion_listener *listener, const tf_channel *channel);
    bool hears_of_all; /* also of channels without a subscription */
} tf_deletion_listener;

void tf_hub_listen_for_deletions(tf_hub *hub, tf_deletion_listener *listener);

#endif
