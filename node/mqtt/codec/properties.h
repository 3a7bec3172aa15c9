/* The reason codes and properties of MQTT 5. Pure.
 *
 * A list of properties is a slice in the wire format, without the length in front. Empty means none. */
#ifndef TF_NODE_MQTT_CODEC_PROPERTIES_H
#define TF_NODE_MQTT_CODEC_PROPERTIES_H

#include "proto/wire.h"

#define TF_MQTT_VARINT_MAX 268435455u
#define TF_MQTT_STRING_MAX 65535u
#define TF_MQTT_NUMBER_PROPERTY_MAX 5u /* the size of a property whose value is a number */

typedef enum tf_mqtt_reason {
    TF_MQTT_SUCCESS = 0x00,
    TF_MQTT_DISCONNECT_WITH_WILL = 0x04,
    TF_MQTT_NO_MATCHING_SUBSCRIBERS = 0x10,
    TF_MQTT_NO_SUBSCRIPTION_EXISTED = 0x11,
    TF_MQTT_UNSPECIFIED_ERROR = 0x80,
    TF_MQTT_MALFORMED_PACKET = 0x81,
    TF_MQTT_PROTOCOL_ERROR = 0x82,
    TF_MQTT_IMPLEMENTATION_ERROR = 0x83,
    TF_MQTT_UNSUPPORTED_VERSION = 0x84,
    TF_MQTT_CLIENT_ID_INVALID = 0x85,
    TF_MQTT_BAD_CREDENTIALS = 0x86,
    TF_MQTT_NOT_AUTHORIZED = 0x87,
    TF_MQTT_SERVER_UNAVAILABLE = 0x88,
    TF_MQTT_SERVER_BUSY = 0x89,
    TF_MQTT_BANNED = 0x8A,
    TF_MQTT_SERVER_SHUTTING_DOWN = 0x8B,
    TF_MQTT_BAD_AUTH_METHOD = 0x8C,
    TF_MQTT_KEEPALIVE_TIMEOUT = 0x8D,
    TF_MQTT_SESSION_TAKEN_OVER = 0x8E,
    TF_MQTT_FILTER_INVALID = 0x8F,
    TF_MQTT_TOPIC_INVALID = 0x90,
    TF_MQTT_PACKET_ID_IN_USE = 0x91,
    TF_MQTT_PACKET_ID_NOT_FOUND = 0x92,
    TF_MQTT_RECEIVE_MAXIMUM_EXCEEDED = 0x93,
    TF_MQTT_TOPIC_ALIAS_INVALID = 0x94,
    TF_MQTT_PACKET_TOO_LARGE = 0x95,
    TF_MQTT_RATE_TOO_HIGH = 0x96,
    TF_MQTT_QUOTA_EXCEEDED = 0x97,
    TF_MQTT_ADMINISTRATIVE_ACTION = 0x98,
    TF_MQTT_PAYLOAD_FORMAT_INVALID = 0x99,
    TF_MQTT_RETAIN_UNSUPPORTED = 0x9A,
    TF_MQTT_QOS_UNSUPPORTED = 0x9B,
    TF_MQTT_USE_ANOTHER_SERVER = 0x9C,
    TF_MQTT_SERVER_MOVED = 0x9D,
    TF_MQTT_SHARED_UNSUPPORTED = 0x9E,
    TF_MQTT_CONNECTION_RATE_EXCEEDED = 0x9F,
    TF_MQTT_MAXIMUM_CONNECT_TIME = 0xA0,
    TF_MQTT_SUBSCRIPTION_IDS_UNSUPPORTED = 0xA1,
    TF_MQTT_WILDCARDS_UNSUPPORTED = 0xA2
} tf_mqtt_reason;

/* The result of decoding. `why` is a static text; it is NULL, and `reason` is 0, if nothing is wrong. */
typedef struct tf_mqtt_fault {
    uint8_t reason;
    const char *why;
} tf_mqtt_fault;

typedef enum tf_mqtt_property_id {
    TF_MQTT_PROP_PAYLOAD_FORMAT = 0x01,
    TF_MQTT_PROP_MESSAGE_EXPIRY = 0x02,
    TF_MQTT_PROP_CONTENT_TYPE = 0x03,
    TF_MQTT_PROP_RESPONSE_TOPIC = 0x08,
    TF_MQTT_PROP_CORRELATION_DATA = 0x09,
    TF_MQTT_PROP_SUBSCRIPTION_ID = 0x0B,
    TF_MQTT_PROP_SESSION_EXPIRY = 0x11,
    TF_MQTT_PROP_ASSIGNED_CLIENT_ID = 0x12,
    TF_MQTT_PROP_SERVER_KEEPALIVE = 0x13,
    TF_MQTT_PROP_AUTH_METHOD = 0x15,
    TF_MQTT_PROP_AUTH_DATA = 0x16,
    TF_MQTT_PROP_REQUEST_PROBLEM_INFO = 0x17,
    TF_MQTT_PROP_WILL_DELAY = 0x18,
    TF_MQTT_PROP_REQUEST_RESPONSE_INFO = 0x19,
    TF_MQTT_PROP_RESPONSE_INFO = 0x1A,
    TF_MQTT_PROP_SERVER_REFERENCE = 0x1C,
    TF_MQTT_PROP_REASON_STRING = 0x1F,
    TF_MQTT_PROP_RECEIVE_MAXIMUM = 0x21,
    TF_MQTT_PROP_TOPIC_ALIAS_MAXIMUM = 0x22,
    TF_MQTT_PROP_TOPIC_ALIAS = 0x23,
    TF_MQTT_PROP_MAXIMUM_QOS = 0x24,
    TF_MQTT_PROP_RETAIN_AVAILABLE = 0x25,
    TF_MQTT_PROP_USER = 0x26,
    TF_MQTT_PROP_MAXIMUM_PACKET_SIZE = 0x27,
    TF_MQTT_PROP_WILDCARDS_AVAILABLE = 0x28,
    TF_MQTT_PROP_SUBSCRIPTION_IDS_AVAILABLE = 0x29,
    TF_MQTT_PROP_SHARED_AVAILABLE = 0x2A
} tf_mqtt_property_id;

typedef struct tf_mqtt_property {
    tf_mqtt_property_id id;
    uint32_t number; /* an integer of any width */
    tf_slice value;  /* a string, binary data, or the value of a user property */
    tf_slice name;   /* of a user property */
} tf_mqtt_property;

/* The numbers are those of the fixed header. */
typedef enum tf_mqtt_type {
    TF_MQTT_WILL = 0, /* not a packet: it names the will's properties in tf_mqtt_properties_check */
    TF_MQTT_CONNECT,
    TF_MQTT_CONNACK,
    TF_MQTT_PUBLISH,
    TF_MQTT_PUBACK,
    TF_MQTT_PUBREC,
    TF_MQTT_PUBREL,
    TF_MQTT_PUBCOMP,
    TF_MQTT_SUBSCRIBE,
    TF_MQTT_SUBACK,
    TF_MQTT_UNSUBSCRIBE,
    TF_MQTT_UNSUBACK,
    TF_MQTT_PINGREQ,
    TF_MQTT_PINGRESP,
    TF_MQTT_DISCONNECT,
    TF_MQTT_AUTH
} tf_mqtt_type;

typedef enum tf_mqtt_sender { TF_MQTT_FROM_CLIENT, TF_MQTT_FROM_SERVER } tf_mqtt_sender;

/* The specification's name of a reason code, in lower case, such as "not authorized". Static; never NULL. */
const char *tf_mqtt_reason_text(uint8_t reason);

/* Checks the syntax, that each property is allowed in this packet and not repeated, and the range of each value. */
tf_mqtt_fault tf_mqtt_properties_check(tf_slice properties, tf_mqtt_type type, tf_mqtt_sender sender);
/* Removes the first property from *rest. False: there is none, or it is malformed. */
bool tf_mqtt_properties_next(tf_slice *rest, tf_mqtt_property *out);
/* The first property with this id. `out` may be NULL. */
bool tf_mqtt_properties_find(tf_slice properties, tf_mqtt_property_id id, tf_mqtt_property *out);
uint32_t tf_mqtt_properties_number(tf_slice properties, tf_mqtt_property_id id, uint32_t if_absent);

/* These append one property. The id decides the width of a number. */
void tf_mqtt_property_write(tf_writer *w, const tf_mqtt_property *property);
void tf_mqtt_property_write_number(tf_writer *w, tf_mqtt_property_id id, uint32_t number);

/* The data types of the wire format. A string or binary value has a length of two bytes in front. */
uint32_t tf_mqtt_rd_varint(tf_reader *r);
tf_slice tf_mqtt_rd_binary(tf_reader *r);
size_t tf_mqtt_varint_size(size_t value);
void tf_mqtt_wr_varint(tf_writer *w, size_t value);
void tf_mqtt_wr_binary(tf_writer *w, tf_slice value);

#endif
