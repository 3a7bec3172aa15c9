/* One running bridge to an MQTT broker. It connects, reconnects, and joins the protocol to the node's channels. */
#ifndef TF_NODE_MQTT_BRIDGE_BRIDGE_H
#define TF_NODE_MQTT_BRIDGE_BRIDGE_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_bridge tf_mqtt_bridge;

/* X(member, metric, help). Each is a member of the bridge's "broker" in the status, and the metric twofold_bridge_METRIC. */
#define TF_MQTT_BRIDGE_COUNTERS(X)                                                                                     \
    X(refused_waiting, "refused_messages", "Messages that a broker has refused, and that wait to be sent again.")      \
    X(refused, "refused_total", "Messages that were set aside because a broker refuses them.")                         \
    X(throttled, "throttled_total", "Times that a broker has reported an exceeded quota or rate.")                     \
    X(sessions_lost, "sessions_lost_total", "Times that a broker no longer had the bridge's session.")                 \
    X(qos_lowered, "qos_lowered_total", "Messages sent to a broker, and subscriptions granted by it, at a lower QoS.") \
    X(unretained, "unretained_total", "Messages sent without the retain flag because a broker does not support it.")   \
    X(echoes, "echoes_total", "Pushed messages that a broker has sent back, and that were discarded.")

typedef struct tf_mqtt_bridge_counters {
#define TF_X(member, metric, help) uint64_t member;
    TF_MQTT_BRIDGE_COUNTERS(TF_X)
#undef TF_X
} tf_mqtt_bridge_counters;

/* Copies the context, and borrows what it points to. NULL: out of memory. */
tf_mqtt_bridge *tf_mqtt_bridge_new(const tf_mqtt_bridge_context *context);
/* NULL is fine. */
void tf_mqtt_bridge_free(tf_mqtt_bridge *bridge);
/* Call it at each reload. */
void tf_mqtt_bridge_set_routes(tf_mqtt_bridge *bridge, const tf_mqtt_routes *routes);

/* Call it after each run of the hub. It lowers *deadline to its next one. True: run the hub again. */
bool tf_mqtt_bridge_run(tf_mqtt_bridge *bridge, tf_time now, tf_time *deadline);
/* Waits a few seconds at most for the answers that are due, and disconnects. During a QoS 2 exchange it waits up
 * to `qos2_limit`, because the next bridge may store a pulled message again. */
void tf_mqtt_bridge_drain(tf_mqtt_bridge *bridge, tf_time now, tf_time qos2_limit, bool unsubscribes);
bool tf_mqtt_bridge_is_drained(const tf_mqtt_bridge *bridge);

bool tf_mqtt_bridge_is_online(const tf_mqtt_bridge *bridge);
/* Of a message that was set aside, in printable ASCII. Empty: there was none. */
const char *tf_mqtt_bridge_last_refusal(const tf_mqtt_bridge *bridge);
tf_mqtt_bridge_counters tf_mqtt_bridge_get_counters(const tf_mqtt_bridge *bridge);
/* Like tf_bridge_get_status and tf_bridge_next_channel. */
void tf_mqtt_bridge_get_status(const tf_mqtt_bridge *bridge, tf_bridge_status *out);
bool tf_mqtt_bridge_next_channel(const tf_mqtt_bridge *bridge, const void **position, tf_bridge_channel *out);
/* False: it may push a channel that it does not list. */
bool tf_mqtt_bridge_has_all_lanes(const tf_mqtt_bridge *bridge);

#endif
