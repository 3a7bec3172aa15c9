/* A port's `watch` requests (C22). */
#ifndef TF_NODE_HUB_WATCH_H
#define TF_NODE_HUB_WATCH_H

#include "node/hub/port.h"

void tf_hub_watchers_init(tf_hub *hub);
TF_MUST_CHECK tf_err tf_hub_serve_watch(const tf_port_call *call, const tf_router_event *event);
/* created: the name of a new channel. Empty: any channel may be new to a watcher. */
void tf_hub_watchers_wake(tf_hub *hub, tf_slice created);
/* After a change to the rights of one key: its watches list their channels again. */
void tf_hub_watchers_restart(tf_port *port);
/* After a large watch, lets the session hold the objects that the open channels of the port need. */
void tf_hub_watch_allow_objects(const tf_port *port);
/* The port has asked for the subscription of this pattern cursor at some time. */
bool tf_hub_port_has_watched(const tf_port *port, const tf_store_cursor *pattern);
/* A connected port of the cursor's owner waits for its next channel. That pauses for a round trip after each. */
bool tf_hub_is_watched(const tf_hub *hub, const tf_store_cursor *pattern);
void tf_hub_watchers_clear(tf_port *port);

#endif
