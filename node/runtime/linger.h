/* The last sends of a node that is being freed. */
#ifndef TF_NODE_RUNTIME_LINGER_H
#define TF_NODE_RUNTIME_LINGER_H

#include "node/runtime/connection.h"

#define TF_OVERTAKEN_WAIT (30 * TF_SECOND) /* a third of the time that systemd gives a service to stop */

/* Whether a session has overtaken calls or answers that its end should wait for. */
bool tf_linger_is_needed(const tf_connection *c);
/* Keeps that wait from lasting until the next keepalive, which a deferred ack would. */
void tf_linger_hurry(tf_connection *c);

/* Channels take turns, so a program that has waited only for the ack of its last send may still have earlier ones
 * queued. Runs the node for a bounded time until those are answered, and logs the number of sends that remain. */
void tf_node_linger(tf_node *node);

#endif
