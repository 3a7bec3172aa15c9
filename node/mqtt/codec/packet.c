#include "node/mqtt/codec/packet.h"

#include "node/mqtt/codec/topic.h"
#include "proto/mp.h"

enum { /* of PUBLISH */
       FLAG_RETAIN = 0x01,
       FLAG_DUP = 0x08
};

enum {
    CONNECT_RESERVED = 0x01,
    CONNECT_CLEAN = 0x02,
    CONNECT_WILL = 0x04,
    CONNECT_WILL_RETAIN = 0x20,
    CONNECT_PASSWORD = 0x40,
    CONNECT_USER = 0x80
};

enum { OPTION_NO_LOCAL = 0x04, OPTION_RETAIN_AS_PUBLISHED = 0x08 };

#define BIT(type) (1u << TF_MQTT_##type)
#define ONLY_FROM_CLIENT (BIT(CONNECT) | BIT(SUBSCRIBE) | BIT(UNSUBSCRIBE) | BIT(PINGREQ))
#define ONLY_FROM_SERVER (BIT(CONNACK) | BIT(SUBACK) | BIT(UNSUBACK) | BIT(PINGRESP))

/* Indexed by the return code of a CONNACK of 3.1.1. */
static const uint8_t connack_reasons[] = {TF_MQTT_SUCCESS,           TF_MQTT_UNSUPPORTED_VERSION,
                                          TF_MQTT_CLIENT_ID_INVALID, TF_MQTT_SERVER_UNAVAILABLE,
                                          TF_MQTT_BAD_CREDENTIALS,   TF_MQTT_NOT_AUTHORIZED};

static uint8_t fixed_flags(tf_mqtt_type type)
{
    return type == TF_MQTT_PUBREL || type == TF_MQTT_SUBSCRIBE || type == TF_MQTT_UNSUBSCRIBE ? 2 : 0;
}

tf_mqtt_fault tf_mqtt_header_read(tf_slice stream, tf_mqtt_header *out)
{
    *out = (tf_mqtt_header){0};
    if (stream.len == 0) {
        return (tf_mqtt_fault){0};
    }
    const uint8_t flags = stream.data[0] & 0x0f;
    out->type = (tf_mqtt_type)(stream.data[0] >> 4);
    if (out->type == TF_MQTT_WILL) {
        return (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "the packet type 0 is reserved"};
    }
    if (out->type == TF_MQTT_PUBLISH && (flags & 6) == 6) {
        return (tf_mqtt_fault){TF_MQTT_MALFORMED_PACKET, "the QoS is 3"};
    }
    const bool is_resent = fixed_flags(out->type) != 0 && flags == (fixed_flags(out->type) | FLAG_DUP); /* in 3.1 */
    if (out->type != TF_MQTT_PUBLISH && flags != fixed_flags(out->type) && !is_resent) {
        return (tf_mqtt_fault){TF_MQTT_MALFORMED_PACKET, "the fixed header has invalid flags"};
    }
    size_t length = 0;
    for (size_t i = 1; i < stream.len; i++) { /* 3.1.1 allows a length that is not in its shortest form */
        length |= (size_t)(stream.data[i] & 0x7f) << 7 * (i - 1);
        if (stream.data[i] < 0x80) {
            out->size = i + 1 + length;
            break;
        }
        if (i + 1 == TF_MQTT_HEADER_MAX) {
            return (tf_mqtt_fault){TF_MQTT_MALFORMED_PACKET, "the remaining length has more than 4 bytes"};
        }
    }
    return (tf_mqtt_fault){0};
}

void tf_mqtt_header_shorten(uint8_t *header, size_t size)
{
    size_t last = 1;
    while (header[last] >= 0x80) {
        last++;
    }
    size_t length = size - last - 1;
    for (size_t i = 1; i <= last; i++, length >>= 7) {
        header[i] = (uint8_t)((header[i] & 0x80u) | (length & 0x7f));
    }
}

/* Decoding. The first fault counts, and an overrun comes before any check of the values that it zeroed. */

typedef struct decoder {
    tf_reader r;
    bool is_v5;
    tf_mqtt_sender sender;
    tf_mqtt_fault fault;
} decoder;

static void require(decoder *d, bool condition, uint8_t reason, const char *why)
{
    if (d->fault.why == NULL && !tf_rd_ok(&d->r)) {
        d->fault = (tf_mqtt_fault){TF_MQTT_MALFORMED_PACKET, "the packet is truncated"};
    } else if (d->fault.why == NULL && !condition) {
        d->fault = (tf_mqtt_fault){reason, why};
    }
}

static tf_slice read_rest(decoder *d)
{
    return tf_rd_bytes(&d->r, tf_rd_left(&d->r));
}

static tf_slice read_properties(decoder *d, tf_mqtt_type type)
{
    if (!d->is_v5) {
        return tf_slice_of(NULL, 0);
    }
    tf_slice properties = tf_rd_bytes(&d->r, tf_mqtt_rd_varint(&d->r));
    tf_mqtt_fault fault = tf_mqtt_properties_check(properties, type, d->sender);
    require(d, fault.why == NULL, fault.reason, fault.why);
    return properties;
}

static uint16_t read_id(decoder *d, uint8_t reason)
{
    uint16_t id = tf_rd_u16(&d->r);
    require(d, id != 0, reason, "the packet identifier is 0");
    return id;
}

static void check_topic(decoder *d, tf_slice topic)
{
    if (!tf_mqtt_topic_is_valid(topic)) {
        require(d, !tf_mqtt_filter_has_wildcard(topic), TF_MQTT_MALFORMED_PACKET, "the topic has a wildcard");
        require(d, tf_mqtt_string_is_valid(topic), TF_MQTT_MALFORMED_PACKET,
                "the topic has invalid UTF-8 or a control character");
        require(d, topic.len > 0, TF_MQTT_MALFORMED_PACKET, "the topic is empty");
        require(d, false, TF_MQTT_MALFORMED_PACKET, "the topic has too many levels");
    }
}

static void decode_protocol(decoder *d, tf_mqtt_connect *c)
{
    const tf_slice name = tf_mqtt_rd_binary(&d->r);
    uint8_t level = tf_rd_u8(&d->r);
    const bool is_mqtt = tf_slice_eq(name, tf_slice_of("MQTT", 4));
    require(d, is_mqtt || tf_slice_eq(name, tf_slice_of("MQIsdp", 6)), TF_MQTT_PROTOCOL_ERROR,
            "the protocol name is not MQTT");
    c->is_v31 = !is_mqtt && (level & 0x7f) == TF_MQTT_V31;
    c->is_bridge = level == (0x80 | (is_mqtt ? TF_MQTT_V311 : TF_MQTT_V31));
    if (c->is_v31 || c->is_bridge) {
        level = TF_MQTT_V311;
    }
    require(d, (is_mqtt || c->is_v31) && (level == TF_MQTT_V311 || level == TF_MQTT_V5), TF_MQTT_UNSUPPORTED_VERSION,
            "the protocol version is not 3.1, 3.1.1 or 5");
    if (d->fault.why == NULL) {
        c->version = (tf_mqtt_version)level;
    }
    d->is_v5 = level == TF_MQTT_V5;
}

static void decode_connect(decoder *d, tf_mqtt_packet *p)
{
    tf_mqtt_connect *c = &p->connect;
    decode_protocol(d, c);
    const uint8_t flags = tf_rd_u8(&d->r);
    c->clean_start = (flags & CONNECT_CLEAN) != 0;
    c->has_will = (flags & CONNECT_WILL) != 0;
    c->will_qos = flags >> 3 & 3;
    c->will_retain = (flags & CONNECT_WILL_RETAIN) != 0;
    c->has_password = (flags & CONNECT_PASSWORD) != 0;
    c->has_user = (flags & CONNECT_USER) != 0;
    require(d, (flags & CONNECT_RESERVED) == 0, TF_MQTT_MALFORMED_PACKET, "the reserved connect flag is set");
    require(d, c->has_will ? c->will_qos < 3 : c->will_qos == 0 && !c->will_retain, TF_MQTT_MALFORMED_PACKET,
            "the will's flags are invalid");
    require(d, d->is_v5 || c->has_user || !c->has_password, TF_MQTT_PROTOCOL_ERROR, "a password without a user name");
    c->keepalive = tf_rd_u16(&d->r);
    p->properties = read_properties(d, TF_MQTT_CONNECT);
    c->client_id = tf_mqtt_rd_binary(&d->r);
    require(d, tf_utf8_is_valid(c->client_id) && memchr(c->client_id.data, 0, c->client_id.len) == NULL,
            TF_MQTT_MALFORMED_PACKET, "the client identifier has invalid UTF-8 or NUL");
    if (c->has_will) {
        c->will_properties = read_properties(d, TF_MQTT_WILL);
        c->will_topic = tf_mqtt_rd_binary(&d->r);
        check_topic(d, c->will_topic);
        c->will_payload = tf_mqtt_rd_binary(&d->r);
    }
    if (c->has_user) {
        c->user = tf_mqtt_rd_binary(&d->r);
        require(d, tf_mqtt_string_is_valid(c->user), TF_MQTT_MALFORMED_PACKET,
                "the user name has invalid UTF-8 or a control character");
    }
    if (c->has_password) {
        c->password = tf_mqtt_rd_binary(&d->r);
    }
}

static void decode_connack(decoder *d, tf_mqtt_packet *p)
{
    const uint8_t flags = tf_rd_u8(&d->r);
    const uint8_t code = tf_rd_u8(&d->r);
    require(d, flags <= 1, TF_MQTT_MALFORMED_PACKET, "a reserved flag of CONNACK is set");
    p->session_present = flags == 1;
    if (d->is_v5 && (code != 1 || tf_rd_left(&d->r) > 0)) { /* a broker without version 5 refuses as 3.1.1 does */
        require(d, code == 0 || code >= 0x80, TF_MQTT_PROTOCOL_ERROR, "the reason code is invalid");
        p->reason = code;
        p->properties = read_properties(d, TF_MQTT_CONNACK);
    } else {
        p->reason = code < sizeof(connack_reasons) ? connack_reasons[code] : TF_MQTT_SERVER_UNAVAILABLE;
    }
}

static void decode_publish(decoder *d, uint8_t flags, tf_mqtt_packet *p)
{
    p->retain = (flags & FLAG_RETAIN) != 0;
    p->qos = flags >> 1 & 3;
    p->dup = (flags & FLAG_DUP) != 0 && p->qos > 0; /* some devices set it at QoS 0, against the standard */
    p->topic = tf_mqtt_rd_binary(&d->r);
    p->id = p->qos > 0 ? read_id(d, TF_MQTT_PROTOCOL_ERROR) : 0;
    p->properties = read_properties(d, TF_MQTT_PUBLISH);
    if (p->topic.len > 0 || !tf_mqtt_properties_find(p->properties, TF_MQTT_PROP_TOPIC_ALIAS, NULL)) {
        check_topic(d, p->topic);
    }
    p->payload = read_rest(d);
}

static bool is_reason_of(tf_mqtt_type type, uint8_t reason)
{
    static const uint8_t of_publish[] = {0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99};
    if (type == TF_MQTT_PUBREL || type == TF_MQTT_PUBCOMP) {
        return reason == TF_MQTT_SUCCESS || reason == TF_MQTT_PACKET_ID_NOT_FOUND;
    }
    return type == TF_MQTT_DISCONNECT || type == TF_MQTT_AUTH || memchr(of_publish, reason, sizeof(of_publish)) != NULL;
}

/* The optional end of an ack, DISCONNECT or AUTH. A broker may refuse with any code: Mosquitto puts 0x95 in PUBACK. */
static void decode_reason(decoder *d, tf_mqtt_packet *p)
{
    if (d->is_v5 && tf_rd_left(&d->r) > 0) {
        p->reason = tf_rd_u8(&d->r);
        require(d, is_reason_of(p->type, p->reason) || (d->sender == TF_MQTT_FROM_SERVER && p->reason >= 0x80),
                TF_MQTT_PROTOCOL_ERROR, "the reason code is invalid");
    }
    if (tf_rd_left(&d->r) > 0) {
        p->properties = read_properties(d, p->type);
    }
}

static uint8_t read_subscription(tf_reader *r, tf_mqtt_type type, tf_mqtt_subscription *out)
{
    const tf_slice filter = tf_mqtt_rd_binary(r);
    const uint8_t options = type == TF_MQTT_SUBSCRIBE ? tf_rd_u8(r) : 0;
    *out = (tf_mqtt_subscription){.filter = filter,
                                  .qos = options & 3,
                                  .no_local = (options & OPTION_NO_LOCAL) != 0,
                                  .retain_as_published = (options & OPTION_RETAIN_AS_PUBLISHED) != 0,
                                  .retain_handling = options >> 4 & 3};
    return options;
}

static void decode_subscriptions(decoder *d, tf_mqtt_packet *p)
{
    p->id = read_id(d, TF_MQTT_MALFORMED_PACKET);
    p->properties = read_properties(d, p->type);
    p->payload = tf_slice_of(d->r.at, tf_rd_left(&d->r));
    require(d, p->payload.len > 0, TF_MQTT_MALFORMED_PACKET, "the packet has no filter");
    while (d->fault.why == NULL && tf_rd_left(&d->r) > 0) {
        tf_mqtt_subscription s;
        tf_slice group;
        tf_slice filter;
        const uint8_t options = read_subscription(&d->r, p->type, &s);
        require(d, s.qos < 3 && options < (d->is_v5 ? 0x30 : 3), TF_MQTT_MALFORMED_PACKET,
                "the subscription options are invalid");
        if (!tf_mqtt_filter_split(s.filter, &group, &filter)) {
            require(d, tf_mqtt_filter_is_valid(s.filter), TF_MQTT_MALFORMED_PACKET, "a filter is invalid");
            require(d, false, TF_MQTT_PROTOCOL_ERROR, "a shared filter is not $share/GROUP/FILTER");
        }
        require(d, group.len == 0 || !s.no_local, TF_MQTT_PROTOCOL_ERROR, "a shared subscription has No Local");
    }
}

static void decode_body(decoder *d, uint8_t flags, tf_mqtt_packet *p)
{
    switch (p->type) {
    case TF_MQTT_CONNECT:
        decode_connect(d, p);
        break;
    case TF_MQTT_CONNACK:
        decode_connack(d, p);
        break;
    case TF_MQTT_PUBLISH:
        decode_publish(d, flags, p);
        break;
    case TF_MQTT_PUBACK:
    case TF_MQTT_PUBREC:
    case TF_MQTT_PUBREL:
    case TF_MQTT_PUBCOMP:
        p->id = read_id(d, TF_MQTT_PROTOCOL_ERROR);
        decode_reason(d, p);
        break;
    case TF_MQTT_SUBSCRIBE:
    case TF_MQTT_UNSUBSCRIBE:
        decode_subscriptions(d, p);
        break;
    case TF_MQTT_SUBACK:
    case TF_MQTT_UNSUBACK:
        p->id = read_id(d, TF_MQTT_PROTOCOL_ERROR);
        p->properties = read_properties(d, p->type);
        if (d->is_v5 || p->type == TF_MQTT_SUBACK) {
            p->payload = read_rest(d);
            require(d, p->payload.len > 0, TF_MQTT_PROTOCOL_ERROR, "the packet has no reason code");
        }
        break;
    case TF_MQTT_DISCONNECT:
    case TF_MQTT_AUTH:
        require(d, d->is_v5 || p->type != TF_MQTT_AUTH, TF_MQTT_PROTOCOL_ERROR, "the packet type 15 is reserved");
        decode_reason(d, p);
        break;
    case TF_MQTT_WILL:
    case TF_MQTT_PINGREQ:
    case TF_MQTT_PINGRESP:
        break;
    }
}

tf_mqtt_fault tf_mqtt_packet_decode(tf_slice bytes, tf_mqtt_version version, tf_mqtt_sender sender, tf_mqtt_packet *out)
{
    tf_mqtt_header header;
    decoder d = {.is_v5 = version == TF_MQTT_V5, .sender = sender, .fault = tf_mqtt_header_read(bytes, &header)};
    const unsigned forbidden = sender == TF_MQTT_FROM_CLIENT ? ONLY_FROM_SERVER : ONLY_FROM_CLIENT;
    *out = (tf_mqtt_packet){.type = header.type};
    tf_rd_init(&d.r, bytes);
    const uint8_t flags = tf_rd_u8(&d.r) & 0x0f;
    require(&d, header.type == TF_MQTT_PUBLISH || (flags & FLAG_DUP) == 0 || version == TF_MQTT_V31,
            TF_MQTT_MALFORMED_PACKET, "the fixed header has invalid flags");
    require(&d, header.size == bytes.len, TF_MQTT_MALFORMED_PACKET, "the remaining length is not the packet's");
    require(&d, (forbidden >> header.type & 1) == 0, TF_MQTT_PROTOCOL_ERROR,
            "this type of packet is not allowed in this direction");
    if (d.fault.why == NULL) {
        while (tf_rd_u8(&d.r) >= 0x80) { /* the remaining length */
        }
        decode_body(&d, flags, out);
        require(&d, tf_rd_left(&d.r) == 0, TF_MQTT_MALFORMED_PACKET, "the packet has trailing bytes");
    }
    return d.fault;
}

bool tf_mqtt_subscription_next(tf_slice *rest, tf_mqtt_type type, tf_mqtt_subscription *out)
{
    tf_reader r;
    tf_rd_init(&r, *rest);
    (void)read_subscription(&r, type, out);
    *rest = tf_rd_bytes(&r, tf_rd_left(&r));
    return tf_rd_ok(&r);
}

void tf_mqtt_subscription_write(tf_writer *w, tf_mqtt_type type, const tf_mqtt_subscription *subscription)
{
    tf_mqtt_wr_binary(w, subscription->filter);
    if (type == TF_MQTT_SUBSCRIBE) {
        tf_wr_u8(w, (uint8_t)(subscription->qos | (subscription->no_local ? OPTION_NO_LOCAL : 0) |
                              (subscription->retain_as_published ? OPTION_RETAIN_AS_PUBLISHED : 0) |
                              subscription->retain_handling << 4));
    }
}

/* Encoding. The same functions measure a packet and write it. */

typedef struct encoder {
    tf_writer *w; /* NULL: it only measures */
    bool is_v5;
    bool is_too_long;
    size_t size;
} encoder;

static inline void put(encoder *e, tf_slice bytes)
{
    e->size += bytes.len;
    if (e->w != NULL) {
        tf_wr_bytes(e->w, bytes);
    }
}

static inline void put_u8(encoder *e, unsigned value)
{
    put(e, tf_slice_of(&(uint8_t){(uint8_t)value}, 1));
}

static inline void put_u16(encoder *e, size_t value)
{
    put(e, tf_slice_of((uint8_t[]){(uint8_t)(value >> 8), (uint8_t)value}, 2));
}

static inline void put_binary(encoder *e, tf_slice value)
{
    e->is_too_long |= value.len > TF_MQTT_STRING_MAX;
    put_u16(e, value.len);
    put(e, value);
}

static size_t properties_size(const tf_mqtt_packet *p)
{
    return p->properties_before.len + p->properties.len + p->properties_after.len;
}

static void put_properties(encoder *e, const tf_mqtt_packet *p)
{
    if (!e->is_v5) {
        return;
    }
    e->size += tf_mqtt_varint_size(properties_size(p));
    if (e->w != NULL) {
        tf_mqtt_wr_varint(e->w, properties_size(p));
    }
    put(e, p->properties_before);
    put(e, p->properties);
    put(e, p->properties_after);
}

static void encode_connect(encoder *e, const tf_mqtt_packet *p)
{
    const tf_mqtt_connect *c = &p->connect;
    const unsigned will = CONNECT_WILL | (unsigned)c->will_qos << 3 | (c->will_retain ? CONNECT_WILL_RETAIN : 0u);
    put_binary(e, tf_slice_of("MQTT", 4));
    put_u8(e, e->is_v5 ? TF_MQTT_V5 : TF_MQTT_V311 | (c->is_bridge ? 0x80u : 0u));
    put_u8(e, (c->clean_start ? CONNECT_CLEAN : 0u) | (c->has_will ? will : 0u) |
                  (c->has_password ? CONNECT_PASSWORD : 0u) | (c->has_user ? CONNECT_USER : 0u));
    put_u16(e, c->keepalive);
    put_properties(e, p);
    put_binary(e, c->client_id);
    if (c->has_will) {
        put_properties(e, &(tf_mqtt_packet){.properties = c->will_properties});
        put_binary(e, c->will_topic);
        put_binary(e, c->will_payload);
    }
    if (c->has_user) {
        put_binary(e, c->user);
    }
    if (c->has_password) {
        put_binary(e, c->password);
    }
}

static void encode_connack(encoder *e, const tf_mqtt_packet *p)
{
    const uint8_t *known = memchr(connack_reasons, p->reason, sizeof(connack_reasons));
    put_u8(e, p->session_present);
    put_u8(e, e->is_v5 ? p->reason : known != NULL ? (unsigned)(known - connack_reasons) : 3u);
    put_properties(e, p);
}

static void encode_reason(encoder *e, const tf_mqtt_packet *p)
{
    if (e->is_v5 && (p->reason != TF_MQTT_SUCCESS || properties_size(p) > 0)) {
        put_u8(e, p->reason);
    }
    if (properties_size(p) > 0) {
        put_properties(e, p);
    }
}

static void encode_list(encoder *e, const tf_mqtt_packet *p)
{
    put_u16(e, p->id);
    put_properties(e, p);
    if (!e->is_v5 && p->type == TF_MQTT_SUBACK) {
        for (size_t i = 0; i < p->payload.len; i++) {
            put_u8(e, p->payload.data[i] < 0x80 ? p->payload.data[i] : 0x80u);
        }
    } else if (e->is_v5 || p->type != TF_MQTT_UNSUBACK) {
        put(e, p->payload);
    }
}

/* Leaves out the payload of a PUBLISH. */
static void encode_body(encoder *e, const tf_mqtt_packet *p)
{
    switch (p->type) {
    case TF_MQTT_CONNECT:
        encode_connect(e, p);
        return;
    case TF_MQTT_CONNACK:
        encode_connack(e, p);
        return;
    case TF_MQTT_PUBLISH:
        put_binary(e, p->topic);
        if (p->qos > 0) {
            put_u16(e, p->id);
        }
        put_properties(e, p);
        return;
    case TF_MQTT_PUBACK:
    case TF_MQTT_PUBREC:
    case TF_MQTT_PUBREL:
    case TF_MQTT_PUBCOMP:
        put_u16(e, p->id);
        encode_reason(e, p);
        return;
    case TF_MQTT_SUBSCRIBE:
    case TF_MQTT_UNSUBSCRIBE:
    case TF_MQTT_SUBACK:
    case TF_MQTT_UNSUBACK:
        encode_list(e, p);
        return;
    case TF_MQTT_DISCONNECT:
    case TF_MQTT_AUTH:
        encode_reason(e, p);
        return;
    case TF_MQTT_PINGREQ:
    case TF_MQTT_PINGRESP:
        return;
    case TF_MQTT_WILL:
        break;
    }
    TF_UNREACHABLE();
}

/* SIZE_MAX: too long. */
static size_t remaining_length(const tf_mqtt_packet *p, tf_mqtt_version version)
{
    encoder e = {.is_v5 = version == TF_MQTT_V5, .size = p->type == TF_MQTT_PUBLISH ? p->payload.len : 0};
    encode_body(&e, p);
    return e.is_too_long || e.size > TF_MQTT_VARINT_MAX ? SIZE_MAX : e.size;
}

size_t tf_mqtt_packet_size(const tf_mqtt_packet *packet, tf_mqtt_version version)
{
    const size_t length = remaining_length(packet, version);
    return length == SIZE_MAX ? SIZE_MAX : 1 + tf_mqtt_varint_size(length) + length;
}

void tf_mqtt_packet_write_head(tf_writer *w, const tf_mqtt_packet *packet, tf_mqtt_version version)
{
    unsigned flags = fixed_flags(packet->type);
    if (packet->type == TF_MQTT_PUBLISH) {
        flags = (packet->retain ? FLAG_RETAIN : 0u) | (unsigned)packet->qos << 1 |
                (packet->dup && packet->qos > 0 ? FLAG_DUP : 0u);
    }
    tf_wr_u8(w, (uint8_t)((unsigned)packet->type << 4 | flags));
    tf_mqtt_wr_varint(w, remaining_length(packet, version));
    encode_body(&(encoder){.w = w, .is_v5 = version == TF_MQTT_V5}, packet);
}

void tf_mqtt_packet_write(tf_writer *w, const tf_mqtt_packet *packet, tf_mqtt_version version)
{
    tf_mqtt_packet_write_head(w, packet, version);
    if (packet->type == TF_MQTT_PUBLISH) {
        tf_wr_bytes(w, packet->payload);
    }
}
