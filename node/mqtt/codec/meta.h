/* Converts between an MQTT message and the JSON metadata with which it is stored. Pure; it allocates nothing.
 *
 *     {"topic":"car/door","qos":0,"retain":true,"user":"ann","client":"door-1","properties":{"payload_format":1,
 *      "content_type":"text/plain","response_topic":"re","correlation_data":"7","user_properties":[["unit","km"]]}}
 *
 * Properties keep their order. User properties that follow another property continue in "user_properties_2", and so on.
 * Correlation data that is not printable text is "correlation_data_hex". Reading also accepts user properties as an
 * object. Message Expiry is not metadata: it is the `expires_ms` of the send and of the stored message. */
#ifndef TF_NODE_MQTT_CODEC_META_H
#define TF_NODE_MQTT_CODEC_META_H

#include "node/mqtt/codec/properties.h"
#include "proto/limits.h"

typedef struct tf_mqtt_meta {
    tf_slice topic; /* empty: none, so the channel's name is the topic */
    uint8_t qos;
    bool retain;
    tf_slice properties; /* in the wire format */
    tf_slice user;       /* empty: none. After reading it is only a claim: compare its hash with the origin */
    tf_slice client;     /* empty: none */
} tf_mqtt_meta;

/* Scratch space for unescaped strings and for properties. */
typedef struct tf_mqtt_meta_room {
    uint8_t bytes[TF_META_MAX];
} tf_mqtt_meta_room;

/* Takes valid strings, and the checked properties of a PUBLISH or a will. It leaves out the properties that are not
 * forwarded as they are: Message Expiry, Topic Alias, Subscription Identifier and Will Delay.
 * Returns the length; 0: it exceeds TF_META_MAX. */
size_t tf_mqtt_meta_write(const tf_mqtt_meta *meta, uint8_t out[TF_META_MAX]);

/* Reads any metadata. The slices of *out point into `text` or `room`. Unknown members are ignored, and metadata that is
 * not a JSON object gives the defaults (no topic, QoS 1). Returns NULL, or a static text that says why the message must
 * not be delivered: its topic (longer than TF_MQTT_TOPIC_MAX, too), qos, retain or properties are invalid. */
const char *tf_mqtt_meta_read(tf_slice text, tf_mqtt_meta_room *room, tf_mqtt_meta *out);

/* The `expires_ms` of a message with these properties that is published at `wall_ms`; 0: it never expires.
 * As in Mosquitto, an interval of 0 means that too. */
int64_t tf_mqtt_expires_ms(tf_slice properties, int64_t wall_ms);
/* Appends Message Expiry with the seconds that remain, rounded up to at least 1. Appends nothing if `expires_ms` is 0. */
void tf_mqtt_expiry_write(tf_writer *w, int64_t expires_ms, int64_t wall_ms);

#endif
