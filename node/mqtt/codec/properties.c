#include "node/mqtt/codec/properties.h"

#include "node/mqtt/codec/topic.h"

#define IN(type) (1u << TF_MQTT_##type)
#define IN_MESSAGE (IN(PUBLISH) | IN(WILL))
#define IN_HANDSHAKE (IN(CONNECT) | IN(CONNACK))
#define IN_ACKS (IN(PUBACK) | IN(PUBREC) | IN(PUBREL) | IN(PUBCOMP) | IN(SUBACK) | IN(UNSUBACK))
#define PROPERTY_IDS (TF_MQTT_PROP_SHARED_AVAILABLE + 1)

typedef enum value_kind {
    UNKNOWN,
    FLAG, /* a byte that is 0 or 1 */
    U16,
    U32,
    VARINT,
    STRING,
    BINARY,
    PAIR
} value_kind;

static const struct {
    value_kind kind;
    uint32_t packets;
    bool is_positive;
} rules[PROPERTY_IDS] = {
    [TF_MQTT_PROP_PAYLOAD_FORMAT] = {FLAG, IN_MESSAGE, false},
    [TF_MQTT_PROP_MESSAGE_EXPIRY] = {U32, IN_MESSAGE, false},
    [TF_MQTT_PROP_CONTENT_TYPE] = {STRING, IN_MESSAGE, false},
    [TF_MQTT_PROP_RESPONSE_TOPIC] = {STRING, IN_MESSAGE, false},
    [TF_MQTT_PROP_CORRELATION_DATA] = {BINARY, IN_MESSAGE, false},
    [TF_MQTT_PROP_SUBSCRIPTION_ID] = {VARINT, IN(PUBLISH) | IN(SUBSCRIBE), true},
    [TF_MQTT_PROP_SESSION_EXPIRY] = {U32, IN_HANDSHAKE | IN(DISCONNECT), false},
    [TF_MQTT_PROP_ASSIGNED_CLIENT_ID] = {STRING, IN(CONNACK), false},
    [TF_MQTT_PROP_SERVER_KEEPALIVE] = {U16, IN(CONNACK), false},
    [TF_MQTT_PROP_AUTH_METHOD] = {STRING, IN_HANDSHAKE | IN(AUTH), false},
    [TF_MQTT_PROP_AUTH_DATA] = {BINARY, IN_HANDSHAKE | IN(AUTH), false},
    [TF_MQTT_PROP_REQUEST_PROBLEM_INFO] = {FLAG, IN(CONNECT), false},
    [TF_MQTT_PROP_WILL_DELAY] = {U32, IN(WILL), false},
    [TF_MQTT_PROP_REQUEST_RESPONSE_INFO] = {FLAG, IN(CONNECT), false},
    [TF_MQTT_PROP_RESPONSE_INFO] = {STRING, IN(CONNACK), false},
    [TF_MQTT_PROP_SERVER_REFERENCE] = {STRING, IN(CONNACK) | IN(DISCONNECT), false},
    [TF_MQTT_PROP_REASON_STRING] = {STRING, IN(CONNACK) | IN_ACKS | IN(DISCONNECT) | IN(AUTH), false},
    [TF_MQTT_PROP_RECEIVE_MAXIMUM] = {U16, IN_HANDSHAKE, true},
    [TF_MQTT_PROP_TOPIC_ALIAS_MAXIMUM] = {U16, IN_HANDSHAKE, false},
    [TF_MQTT_PROP_TOPIC_ALIAS] = {U16, IN(PUBLISH), true},
    [TF_MQTT_PROP_MAXIMUM_QOS] = {FLAG, IN(CONNACK), false},
    [TF_MQTT_PROP_RETAIN_AVAILABLE] = {FLAG, IN(CONNACK), false},
    [TF_MQTT_PROP_USER] = {PAIR, UINT32_MAX, false},
    [TF_MQTT_PROP_MAXIMUM_PACKET_SIZE] = {U32, IN_HANDSHAKE, true},
    [TF_MQTT_PROP_WILDCARDS_AVAILABLE] = {FLAG, IN(CONNACK), false},
    [TF_MQTT_PROP_SUBSCRIPTION_IDS_AVAILABLE] = {FLAG, IN(CONNACK), false},
    [TF_MQTT_PROP_SHARED_AVAILABLE] = {FLAG, IN(CONNACK), false},
};

/* From 0x80 on. */
static const char failure_texts[][40] = {
    "unspecified error",
    "malformed packet",
    "protocol error",
    "implementation specific error",
    "unsupported protocol version",
    "client identifier not valid",
    "bad user name or password",
    "not authorized",
    "server unavailable",
    "server busy",
    "banned",
    "server shutting down",
    "bad authentication method",
    "keep alive timeout",
    "session taken over",
    "topic filter invalid",
    "topic name invalid",
    "packet identifier in use",
    "packet identifier not found",
    "receive maximum exceeded",
    "topic alias invalid",
    "packet too large",
    "message rate too high",
    "quota exceeded",
    "administrative action",
    "payload format invalid",
    "retain not supported",
    "QoS not supported",
    "use another server",
    "server moved",
    "shared subscriptions not supported",
    "connection rate exceeded",
    "maximum connect time",
    "subscription identifiers not supported",
    "wildcard subscriptions not supported",
};
static_assert(sizeof(failure_texts) / sizeof(failure_texts[0]) == TF_MQTT_WILDCARDS_UNSUPPORTED - 0x80 + 1,
              "a text for each failure");

const char *tf_mqtt_reason_text(uint8_t reason)
{
    switch (reason) {
    case TF_MQTT_SUCCESS:
        return "success";
    case TF_MQTT_DISCONNECT_WITH_WILL:
        return "disconnect with will message";
    case TF_MQTT_NO_MATCHING_SUBSCRIBERS:
        return "no matching subscribers";
    case TF_MQTT_NO_SUBSCRIPTION_EXISTED:
        return "no subscription existed";
    default:
        return reason >= 0x80 && reason <= TF_MQTT_WILDCARDS_UNSUPPORTED ? failure_texts[reason - 0x80]
                                                                         : "unknown reason";
    }
}

/* Only the shortest form is valid. */
uint32_t tf_mqtt_rd_varint(tf_reader *r)
{
    uint32_t value = 0;
    for (unsigned shift = 0; shift < 28; shift += 7) {
        uint8_t byte = tf_rd_u8(r);
        value |= (uint32_t)(byte & 0x7f) << shift;
        if (byte == 0 && shift > 0) {
            break;
        }
        if (byte < 0x80) {
            return value;
        }
    }
    tf_rd_fail(r);
    return 0;
}

tf_slice tf_mqtt_rd_binary(tf_reader *r)
{
    return tf_rd_bytes(r, tf_rd_u16(r));
}

size_t tf_mqtt_varint_size(size_t value)
{
    return value < 1u << 7 ? 1 : value < 1u << 14 ? 2 : value < 1u << 21 ? 3 : 4;
}

void tf_mqtt_wr_varint(tf_writer *w, size_t value)
{
    w->full |= value > TF_MQTT_VARINT_MAX;
    for (; value >= 0x80; value >>= 7) {
        tf_wr_u8(w, (uint8_t)(value | 0x80));
    }
    tf_wr_u8(w, (uint8_t)value);
}

void tf_mqtt_wr_binary(tf_writer *w, tf_slice value)
{
    w->full |= value.len > TF_MQTT_STRING_MAX;
    tf_wr_u16(w, (uint16_t)value.len);
    tf_wr_bytes(w, value);
}

bool tf_mqtt_properties_next(tf_slice *rest, tf_mqtt_property *out)
{
    tf_reader r;
    if (rest->len == 0) {
        return false;
    }
    tf_rd_init(&r, *rest);
    uint8_t id = tf_rd_u8(&r);
    *out = (tf_mqtt_property){.id = (tf_mqtt_property_id)id};
    switch (id < PROPERTY_IDS ? rules[id].kind : UNKNOWN) {
    case FLAG:
        out->number = tf_rd_u8(&r);
        break;
    case U16:
        out->number = tf_rd_u16(&r);
        break;
    case U32:
        out->number = tf_rd_u32(&r);
        break;
    case VARINT:
        out->number = tf_mqtt_rd_varint(&r);
        break;
    case PAIR:
        out->name = tf_mqtt_rd_binary(&r);
        out->value = tf_mqtt_rd_binary(&r);
        break;
    case STRING:
    case BINARY:
        out->value = tf_mqtt_rd_binary(&r);
        break;
    default:
        return false;
    }
    if (tf_rd_ok(&r)) {
        *rest = tf_rd_bytes(&r, tf_rd_left(&r));
    }
    return tf_rd_ok(&r);
}

bool tf_mqtt_properties_find(tf_slice properties, tf_mqtt_property_id id, tf_mqtt_property *out)
{
    tf_mqtt_property property;
    while (tf_mqtt_properties_next(&properties, &property)) {
        if (property.id == id) {
            *(out != NULL ? out : &property) = property;
            return true;
        }
    }
    return false;
}

uint32_t tf_mqtt_properties_number(tf_slice properties, tf_mqtt_property_id id, uint32_t if_absent)
{
    tf_mqtt_property property;
    return tf_mqtt_properties_find(properties, id, &property) ? property.number : if_absent;
}

/* Where the specification allows either reason code, the choice is Mosquitto's. */
static tf_mqtt_fault check_property(const tf_mqtt_property *p, tf_mqtt_type type, tf_mqtt_sender sender)
{
    const value_kind kind = rules[p->id].kind;
    const bool is_in_list = type == TF_MQTT_SUBSCRIBE || type == TF_MQTT_UNSUBSCRIBE;
    const uint8_t reason = is_in_list ? TF_MQTT_MALFORMED_PACKET : TF_MQTT_PROTOCOL_ERROR;
    if ((kind == STRING || kind == PAIR) && !(tf_mqtt_string_is_valid(p->name) && tf_mqtt_string_is_valid(p->value))) {
        return (tf_mqtt_fault){TF_MQTT_MALFORMED_PACKET, "a property has invalid UTF-8 or a control character"};
    }
    if ((rules[p->id].packets & 1u << type) == 0 ||
        (p->id == TF_MQTT_PROP_SUBSCRIPTION_ID && type == TF_MQTT_PUBLISH && sender == TF_MQTT_FROM_CLIENT)) {
        return (tf_mqtt_fault){reason, "a property is not allowed in this packet"};
    }
    if (p->id == TF_MQTT_PROP_TOPIC_ALIAS && p->number == 0) {
        return (tf_mqtt_fault){TF_MQTT_TOPIC_ALIAS_INVALID, "the topic alias is 0"};
    }
    if ((kind == FLAG && p->number > 1) || (rules[p->id].is_positive && p->number == 0)) {
        return (tf_mqtt_fault){reason, "the value of a property is out of range"};
    }
    if (p->id == TF_MQTT_PROP_RESPONSE_TOPIC && !tf_mqtt_topic_is_valid(p->value)) {
        return (tf_mqtt_fault){reason, "the response topic is empty or has a wildcard"};
    }
    return (tf_mqtt_fault){0};
}

tf_mqtt_fault tf_mqtt_properties_check(tf_slice properties, tf_mqtt_type type, tf_mqtt_sender sender)
{
    uint64_t seen = 0;
    tf_mqtt_property p;
    while (tf_mqtt_properties_next(&properties, &p)) {
        tf_mqtt_fault fault = check_property(&p, type, sender);
        if (fault.why != NULL) {
            return fault;
        }
        bool may_repeat =
            p.id == TF_MQTT_PROP_USER || (p.id == TF_MQTT_PROP_SUBSCRIPTION_ID && type == TF_MQTT_PUBLISH);
        if ((seen >> p.id & 1) != 0 && !may_repeat) {
            return (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "a property is repeated"};
        }
        seen |= UINT64_C(1) << p.id;
    }
    if (properties.len > 0) {
        return (tf_mqtt_fault){TF_MQTT_MALFORMED_PACKET, "a property is unknown or truncated"};
    }
    if ((seen >> TF_MQTT_PROP_AUTH_DATA & 1) > (seen >> TF_MQTT_PROP_AUTH_METHOD & 1)) {
        return (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "authentication data without a method"};
    }
    return (tf_mqtt_fault){0};
}

void tf_mqtt_property_write(tf_writer *w, const tf_mqtt_property *property)
{
    TF_ASSERT(property->id < PROPERTY_IDS);
    tf_wr_u8(w, (uint8_t)property->id);
    switch (rules[property->id].kind) {
    case UNKNOWN:
        break;
    case FLAG:
        tf_wr_u8(w, (uint8_t)property->number);
        return;
    case U16:
        tf_wr_u16(w, (uint16_t)property->number);
        return;
    case U32:
        tf_wr_u32(w, property->number);
        return;
    case VARINT:
        tf_mqtt_wr_varint(w, property->number);
        return;
    case PAIR:
        tf_mqtt_wr_binary(w, property->name);
        tf_mqtt_wr_binary(w, property->value);
        return;
    case STRING:
    case BINARY:
        tf_mqtt_wr_binary(w, property->value);
        return;
    }
    TF_UNREACHABLE();
}

void tf_mqtt_property_write_number(tf_writer *w, tf_mqtt_property_id id, uint32_t number)
{
    tf_mqtt_property_write(w, &(tf_mqtt_property){.id = id, .number = number});
}
