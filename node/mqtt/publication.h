/* What a client publishes, and the checks that come before it is queued. Pure. */
#ifndef TF_NODE_MQTT_PUBLICATION_H
#define TF_NODE_MQTT_PUBLICATION_H

#include "node/mqtt/access/author.h"
#include "node/mqtt/codec/properties.h"

typedef struct tf_mqtt_publication {
    tf_mqtt_author *author;
    tf_slice topic; /* valid */
    tf_slice body;
    tf_slice properties; /* checked */
    uint8_t qos;
    bool retain;
    bool names_client; /* the session has a No Local filter */
    bool is_will;
} tf_mqtt_publication;

/* Where and how it is stored. */
typedef struct tf_mqtt_placement {
    tf_mqtt_target target;
    size_t meta_len;
    uint8_t meta[TF_META_MAX];
} tf_mqtt_placement;

/* A fault is a final refusal. Only TF_MQTT_PACKET_TOO_LARGE cannot be reported in an ack. */
tf_mqtt_fault tf_mqtt_publication_place(const tf_mqtt_publication *publication, tf_mqtt_placement *out);

static inline bool tf_mqtt_is_stored(const tf_mqtt_publication *publication, const tf_mqtt_target *target)
{
    return publication->qos > 0 || publication->retain || target->stores_qos0;
}

/* A Mosquitto bridge reports its state under $SYS, also in its will, and cannot connect if that is refused. Such a
 * message is accepted and discarded. */
bool tf_mqtt_is_bridge_state(tf_slice topic);

#endif
