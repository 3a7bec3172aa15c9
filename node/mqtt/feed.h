/* Feeds: one port reads each channel that the routes name. Each message is decoded once, given to the retained store,
 * and then to the sessions. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_FEED_H
#define TF_NODE_MQTT_FEED_H

#include "node/mqtt/broker.h"

/* A valid message as subscribers see it. The slices are borrowed for one call. */
typedef struct tf_mqtt_message {
    tf_slice channel;
    uint64_t epoch;
    uint64_t seq;
    tf_slice topic; /* with the levels of a {sender} section */
    tf_slice body;
    tf_slice properties; /* in the wire format, without Message Expiry and twofold-time */
    uint8_t qos;
    bool retain;
    bool has_time; /* version 5 gets timestamp_ms as twofold-time */
    tf_node_id sender;
    tf_slice client; /* for No Local; usually empty */
    int64_t timestamp_ms;
    int64_t expires_ms; /* 0: never */
} tf_mqtt_message;

#endif
