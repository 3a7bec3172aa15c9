/* One MQTT packet. The first byte chooses the version and the sender, the second starts the fixed header, and the rest is
 * the body. A valid packet survives encoding, and a valid message survives its metadata. */
#include "node/lab/sim/support.h"
#include "node/mqtt/codec/meta.h"
#include "node/mqtt/codec/packet.h"
#include "node/mqtt/codec/topic.h"
#include "tests/fuzz/fuzz.h"

#define BODY_MAX 4096u

static tf_slice encode(const tf_mqtt_packet *packet, tf_mqtt_version version, uint8_t *out)
{
    tf_writer w;
    tf_wr_init(&w, out, BODY_MAX + TF_MQTT_HEADER_MAX);
    tf_mqtt_packet_write(&w, packet, version);
    TF_ASSERT(tf_wr_ok(&w) && tf_wr_len(&w) == tf_mqtt_packet_size(packet, version));
    return tf_slice_of(out, tf_wr_len(&w));
}

static void check_metadata(tf_slice topic, tf_slice properties)
{
    static uint8_t text[TF_META_MAX];
    static tf_mqtt_meta_room room;
    tf_mqtt_meta meta = {.topic = topic, .properties = properties};
    const size_t len = tf_mqtt_meta_write(&meta, text);
    TF_ASSERT(len > 0 && tf_mqtt_meta_read(tf_slice_of(text, len), &room, &meta) == NULL);
    TF_ASSERT(tf_slice_eq(meta.topic, topic));
    tf_mqtt_property a;
    tf_mqtt_property b;
    while (tf_mqtt_properties_next(&properties, &a)) {
        if (a.id != TF_MQTT_PROP_MESSAGE_EXPIRY && a.id != TF_MQTT_PROP_TOPIC_ALIAS &&
            a.id != TF_MQTT_PROP_SUBSCRIPTION_ID && a.id != TF_MQTT_PROP_WILL_DELAY) {
            TF_ASSERT(tf_mqtt_properties_next(&meta.properties, &b) && a.id == b.id && a.number == b.number);
            TF_ASSERT(tf_slice_eq(a.name, b.name) && tf_slice_eq(a.value, b.value));
        }
    }
    TF_ASSERT(meta.properties.len == 0);
}

static void check(tf_slice bytes, tf_mqtt_version version, tf_mqtt_sender sender)
{
    uint8_t first[BODY_MAX + TF_MQTT_HEADER_MAX];
    uint8_t second[sizeof(first)];
    tf_mqtt_packet p;
    tf_mqtt_packet q;
    const tf_mqtt_fault fault = tf_mqtt_packet_decode(bytes, version, sender, &p);
    TF_ASSERT(fault.why == NULL ? fault.reason == 0 : fault.reason >= 0x80);
    if (fault.why != NULL) {
        return;
    }
    version = p.type == TF_MQTT_CONNECT ? p.connect.version : version;
    const tf_slice encoded = encode(&p, version, first);
    TF_ASSERT(tf_mqtt_packet_decode(encoded, version, sender, &q).why == NULL);
    TF_ASSERT(p.type == q.type && p.id == q.id && p.reason == q.reason && tf_slice_eq(p.properties, q.properties));
    TF_ASSERT(tf_slice_eq(encode(&q, version, second), encoded));
    if (p.type == TF_MQTT_PUBLISH) {
        TF_ASSERT(tf_slice_eq(p.payload, q.payload) && (p.topic.len == 0 || tf_mqtt_filter_matches(p.topic, q.topic)));
        check_metadata(p.topic, p.properties);
    } else if (p.connect.has_will) {
        check_metadata(p.connect.will_topic, p.connect.will_properties);
    }
}

static void check_exact(tf_slice bytes, uint8_t choice)
{
    uint8_t *exact = tf_test_exact(bytes);
    check(tf_slice_of(exact, bytes.len), (choice & 1) != 0 ? TF_MQTT_V5 : TF_MQTT_V311,
          (choice & 2) != 0 ? TF_MQTT_FROM_SERVER : TF_MQTT_FROM_CLIENT);
    free(exact);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t framed[BODY_MAX + TF_MQTT_HEADER_MAX];
    tf_writer w;
    tf_slice input = tf_slice_of(data, size < BODY_MAX ? size : BODY_MAX);
    const uint8_t choice = tf_fuzz_u8(&input);
    check_exact(input, choice); /* with any remaining length */
    tf_wr_init(&w, framed, sizeof(framed));
    tf_wr_u8(&w, tf_fuzz_u8(&input));
    tf_mqtt_wr_varint(&w, input.len);
    tf_wr_bytes(&w, input);
    check_exact(tf_slice_of(framed, tf_wr_len(&w)), choice);
    return 0;
}
