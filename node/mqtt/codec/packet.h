/* Frames, decodes and encodes the packets of MQTT 3.1.1 and 5, for a server and for a client. Pure; it allocates
 * nothing, and decoded slices point into the input. It knows no state of a connection. */
#ifndef TF_NODE_MQTT_CODEC_PACKET_H
#define TF_NODE_MQTT_CODEC_PACKET_H

#include "node/mqtt/codec/properties.h"

#define TF_MQTT_HEADER_MAX 5u /* the fixed header */
#define TF_MQTT_ACK_MAX 6u    /* any packet without properties, topic, list or payload, except CONNECT */

/* The numbers are the protocol levels. */
/* TF_MQTT_V31 is only for decoding. Everything else treats such a client as TF_MQTT_V311. */
typedef enum tf_mqtt_version { TF_MQTT_V31 = 3, TF_MQTT_V311 = 4, TF_MQTT_V5 = 5 } tf_mqtt_version;

typedef struct tf_mqtt_header {
    tf_mqtt_type type;
    size_t size; /* of the whole packet; 0 while the fixed header is incomplete */
} tf_mqtt_header;

typedef struct tf_mqtt_connect {
    tf_mqtt_version version;
    bool is_v31;    /* only decoded: MQTT 3.1, which is reported as 3.1.1 */
    bool is_bridge; /* the level 0x84 of a Mosquitto bridge, which is 3.1.1 otherwise */
    bool clean_start;
    bool has_user;
    bool has_password;
    bool has_will;
    bool will_retain;
    uint8_t will_qos;
    uint16_t keepalive; /* seconds */
    tf_slice client_id; /* any UTF-8 without NUL */
    tf_slice user;
    tf_slice password;
    tf_slice will_topic;
    tf_slice will_payload;
    tf_slice will_properties;
} tf_mqtt_connect;

/* One entry of SUBSCRIBE. UNSUBSCRIBE has only the filter. */
typedef struct tf_mqtt_subscription {
    tf_slice filter; /* with "$share/GROUP/", if it has that */
    uint8_t qos;
    bool no_local;
    bool retain_as_published;
    uint8_t retain_handling; /* 0: send retained messages; 1: only for a new subscription; 2: never */
} tf_mqtt_subscription;

/* Members that a type or version lacks are zero after decoding, and ignored in encoding. */
typedef struct tf_mqtt_packet {
    tf_mqtt_type type;
    uint16_t id;
    /* Always a code of version 5. For a CONNACK of 3.1.1 it is converted from and to the return code:
     * 0x84 is 1, 0x85 is 2, 0x86 is 4, 0x87 is 5, and any other failure is 3 (decoded as 0x88). */
    uint8_t reason;
    bool session_present; /* CONNACK */
    uint8_t qos;          /* PUBLISH, like the next three */
    bool retain;
    bool dup;
    tf_slice topic; /* empty only with a Topic Alias */
    /* PUBLISH: the message. SUBSCRIBE, UNSUBSCRIBE: the entries, for tf_mqtt_subscription_next. SUBACK, UNSUBACK: one
     * reason code for each entry; 3.1.1 encodes each failure in SUBACK as 0x80, and has no codes in UNSUBACK. */
    tf_slice payload;
    tf_slice properties;
    /* Only for encoding: written before and after `properties`. Mosquitto puts subscription identifiers before a
     * message's own properties, and Message Expiry after them. */
    tf_slice properties_before;
    tf_slice properties_after;
    tf_mqtt_connect connect;
} tf_mqtt_packet;

/* Reads the fixed header at the start of a stream, and checks its type, flags and length. The caller compares
 * out->size with its limit, and waits for that many bytes. */
tf_mqtt_fault tf_mqtt_header_read(tf_slice stream, tf_mqtt_header *out);
/* Changes a complete, valid header in place to that of a smaller packet of `size` bytes. */
void tf_mqtt_header_shorten(uint8_t *header, size_t size);

/* Decodes one whole packet, with its fixed header. It checks everything that needs no state: the direction, flags,
 * strings, properties, packet ids, subscription options, and the syntax of topics and filters (see topic.h). The caller
 * checks TF_MQTT_TOPIC_MAX, a Topic Alias against its maximum, and an empty client identifier.
 *
 * CONNECT ignores `version`. After a fault, out->type is set, and for CONNECT out->connect.version if it was read (else
 * 0). TF_MQTT_UNSUPPORTED_VERSION asks for a CONNACK of 3.1.1 with that reason. */
tf_mqtt_fault tf_mqtt_packet_decode(tf_slice bytes, tf_mqtt_version version, tf_mqtt_sender sender,
                                    tf_mqtt_packet *out);

/* The encoded size. SIZE_MAX: the packet or one of its strings is too long for the protocol. */
size_t tf_mqtt_packet_size(const tf_mqtt_packet *packet, tf_mqtt_version version);
/* Appends the packet in its shortest form. Without room, or if it is too long, the writer becomes full. */
void tf_mqtt_packet_write(tf_writer *w, const tf_mqtt_packet *packet, tf_mqtt_version version);
/* Appends a PUBLISH up to its payload, which the caller sends next. */
void tf_mqtt_packet_write_head(tf_writer *w, const tf_mqtt_packet *packet, tf_mqtt_version version);

/* Removes the first entry from *rest, the payload of a decoded SUBSCRIBE or UNSUBSCRIBE. False: there is none. */
bool tf_mqtt_subscription_next(tf_slice *rest, tf_mqtt_type type, tf_mqtt_subscription *out);
/* Appends an entry to such a payload; it takes the filter's length and at most 3 bytes. 3.1.1 allows only `qos`. */
void tf_mqtt_subscription_write(tf_writer *w, tf_mqtt_type type, const tf_mqtt_subscription *subscription);

#endif
