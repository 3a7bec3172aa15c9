/* Reads the channels whose topics a bridge pushes, each with a durable cursor, and fills its outflow. A cursor passes a
 * message only when the outflow has finished with it. */
#ifndef TF_NODE_MQTT_BRIDGE_PUSH_H
#define TF_NODE_MQTT_BRIDGE_PUSH_H

#include "node/mqtt/bridge/ledger.h"

typedef struct tf_mqtt_push tf_mqtt_push;

/* NULL: out of memory. */
tf_mqtt_push *tf_mqtt_push_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow, tf_mqtt_ledger *ledger);
/* Its cursors remain. NULL is fine. */
void tf_mqtt_push_free(tf_mqtt_push *push);
/* The context has new routes, or the traffic settings have changed. */
void tf_mqtt_push_reload(tf_mqtt_push *push);
/* Sends the current retained messages of these rules again, a bit for each. */
void tf_mqtt_push_send_values(tf_mqtt_push *push, uint64_t rules);
/* True once, when a cursor has passed messages that retention had deleted. */
bool tf_mqtt_push_take_gap(tf_mqtt_push *push);
/* Retained messages that are sent again wait until then. */
void tf_mqtt_push_hold_values(tf_mqtt_push *push, tf_time until);
/* True until the broker has them. */
bool tf_mqtt_push_owes_values(const tf_mqtt_push *push);

/* Lowers *deadline to its next one. True: it has used the hub. */
bool tf_mqtt_push_run(tf_mqtt_push *push, tf_time now, bool is_online, tf_time *deadline);
/* From now on it confirms without delay. */
void tf_mqtt_push_drain(tf_mqtt_push *push);
/* A confirmation waits for its commit. */
bool tf_mqtt_push_is_busy(const tf_mqtt_push *push);
/* In a shared store: the messages that it has sent beyond its stored cursors, or more. */
uint64_t tf_mqtt_push_unsaved(const tf_mqtt_push *push);

/* The best reach of any push rule in this channel. */
tf_mqtt_reach tf_mqtt_push_reach(const tf_mqtt_bridge_settings *settings, const tf_mqtt_routes *routes, size_t route);
/* False: it had no memory for one of its channels. */
bool tf_mqtt_push_has_all_lanes(const tf_mqtt_push *push);
void tf_mqtt_push_report(const tf_mqtt_push *push, tf_bridge_status *status);
/* Like tf_bridge_next_channel. A channel that is not stalled is reported as running. */
bool tf_mqtt_push_next_channel(const tf_mqtt_push *push, const void **position, tf_bridge_channel *out);

#endif
