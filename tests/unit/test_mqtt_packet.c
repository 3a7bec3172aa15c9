/* node/mqtt/codec: packets and their properties, against bytes written from the specifications. */
#include "node/lab/sim/support.h"
#include "node/mqtt/codec/packet.h"
#include "tests/support/check_main.h"

#define V3 TF_MQTT_V311
#define V5 TF_MQTT_V5
#define CLIENT TF_MQTT_FROM_CLIENT
#define SERVER TF_MQTT_FROM_SERVER
#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))
#define MQTT "0004 4d515454 "

typedef struct row {
    tf_mqtt_version version;
    tf_mqtt_sender sender;
    const char *hex;
    uint8_t reason; /* of the fault */
} row;

static uint8_t input[256];

static tf_slice bytes_of(const char *hex)
{
    return tf_slice_of(input, tf_test_unhex(hex, input, sizeof(input)));
}

static tf_mqtt_packet decoded(tf_mqtt_version version, tf_mqtt_sender sender, const char *hex)
{
    tf_mqtt_packet packet;
    tf_mqtt_fault fault = tf_mqtt_packet_decode(bytes_of(hex), version, sender, &packet);
    ck_assert_msg(fault.why == NULL && fault.reason == 0, "%s: %s", hex, fault.why);
    return packet;
}

static void assert_encodes(const tf_mqtt_packet *packet, tf_mqtt_version version, const char *hex)
{
    uint8_t want[256];
    uint8_t got[256];
    tf_writer w;
    size_t len = tf_test_unhex(hex, want, sizeof(want));
    ck_assert_uint_eq(tf_mqtt_packet_size(packet, version), len);
    tf_wr_init(&w, got, len - 1);
    tf_mqtt_packet_write(&w, packet, version);
    ck_assert(!tf_wr_ok(&w));
    tf_wr_init(&w, got, len);
    tf_mqtt_packet_write(&w, packet, version);
    ck_assert_msg(tf_wr_ok(&w) && memcmp(got, want, len) == 0, "%s", hex);
}

static bool is_text(tf_slice slice, const char *text)
{
    return tf_slice_eq(slice, tf_slice_str(text));
}

static const row valid[] = {
    {V3, CLIENT, "10 0c" MQTT "04 02 003c 0000", 0},
    {V3, CLIENT, "10 0e" MQTT "04 02 003c 0002 0a7f", 0}, /* a client identifier may have control characters */
    {V5, CLIENT, "10 10" MQTT "05 42 0000 00 0000 0001 00", 0},
    {V3, SERVER, "20 02 01 00", 0},
    {V3, SERVER, "20 02 00 05", 0},
    {V5, SERVER, "20 09 00 00 06 22000a 210014", 0},
    {V3, CLIENT, "30 03 0001 61", 0},
    {V3, CLIENT, "3d 06 0001 61 ffff 00", 0},
    {V5, CLIENT, "30 06 0000 03 230001", 0},
    {V5, SERVER, "30 09 0001 61 05 0b01 0b8001", 0},
    {V5, CLIENT, "40 02 0001", 0},
    {V5, SERVER, "40 03 0001 95", 0},
    {V5, CLIENT, "50 08 0001 00 04 1f000161", 0},
    {V3, CLIENT, "62 02 0100", 0},
    {V5, CLIENT, "70 03 0001 92", 0},
    {V3, CLIENT, "82 0a 0001 0001 23 02 0001 2b 00", 0},
    {V3, SERVER, "90 04 0001 02 80", 0},
    {V5, SERVER, "90 04 0001 00 87", 0},
    {V5, CLIENT, "a2 06 0001 00 0001 61", 0},
    {V3, SERVER, "b0 02 0001", 0},
    {V5, SERVER, "b0 04 0001 00 11", 0},
    {V3, CLIENT, "c0 00", 0},
    {V5, SERVER, "d0 00", 0},
    {V5, CLIENT, "e0 00", 0},
    {V5, SERVER, "e0 01 8e", 0},
    {V5, CLIENT, "e0 07 00 05 1100000001", 0},
    {V5, CLIENT, "f0 00", 0},
};

static const row invalid[] = {
    {V5, CLIENT, "00 00", 0x82},
    {V5, CLIENT, "c1 00", 0x81},
    {V5, CLIENT, "c0 01 00", 0x81},
    {V5, CLIENT, "d0 00", 0x82},
    {V5, SERVER, "c0 00", 0x82},
    {V3, CLIENT, "f0 00", 0x82},
    {V3, CLIENT, "e0 01 00", 0x81},
    {V3, CLIENT, "10 0c 0004 4d515458 04 02 003c 0000", 0x82},
    {V3, CLIENT, "10 0e 0006 4d5149736470 04 02 003c 0000", 0x84},
    {V3, CLIENT, "10 07" MQTT "06", 0x84},
    {V3, CLIENT, "10 0c" MQTT "04 03 003c 0000", 0x81},               /* the reserved flag */
    {V3, CLIENT, "10 0c" MQTT "04 22 003c 0000", 0x81},               /* Will Retain without a will */
    {V3, CLIENT, "10 11" MQTT "04 1e 003c 0000 000161 0000", 0x81},   /* a will at QoS 3 */
    {V3, CLIENT, "10 11" MQTT "04 06 003c 0000 000123 0000", 0x81},   /* a will to # */
    {V3, CLIENT, "10 0e" MQTT "04 42 003c 0000 0000", 0x82},          /* only a password */
    {V3, CLIENT, "10 0d" MQTT "04 02 003c 0001 00", 0x81},            /* NUL in the client identifier */
    {V5, CLIENT, "10 10" MQTT "05 02 003c 03 210000 0000", 0x82},     /* Receive Maximum 0 */
    {V5, CLIENT, "10 10" MQTT "05 02 003c 03 160000 0000", 0x82},     /* authentication data alone */
    {V5, CLIENT, "10 12" MQTT "05 02 003c 05 1800000001 0000", 0x82}, /* Will Delay outside the will */
    {V3, SERVER, "20 02 02 00", 0x81},
    {V5, CLIENT, "36 06 0001 61 0001 00", 0x81},
    {V3, CLIENT, "6a 02 0001", 0x81},
    {V5, CLIENT, "32 06 0001 61 0000 00", 0x82},
    {V5, CLIENT, "30 03 0000 00", 0x81},
    {V3, CLIENT, "30 03 0001 2b", 0x81},
    {V3, CLIENT, "30 04 0002 c080", 0x81},
    {V5, CLIENT, "30 07 0001 61 03 230000", 0x94},
    {V5, CLIENT, "30 06 0001 61 02 0102", 0x82},
    {V5, CLIENT, "30 06 0001 61 02 0b01", 0x82},
    {V5, CLIENT, "30 06 0001 61 02 0400", 0x81},
    {V5, CLIENT, "30 05 0001 61 8000", 0x81},
    {V5, CLIENT, "30 08 0001 61 04 0101 0101", 0x82},
    {V5, CLIENT, "30 08 0001 61 04 08000123", 0x82},
    {V5, CLIENT, "30 0a 0001 61 06 26000100 0000", 0x81},
    {V5, CLIENT, "40 03 0001 95", 0x82},
    {V3, CLIENT, "40 03 0001 00", 0x81},
    {V5, CLIENT, "60 02 0001", 0x81},
    {V5, CLIENT, "82 03 0001 00", 0x81},
    {V3, CLIENT, "82 06 0001 0001 61 04", 0x81},
    {V5, CLIENT, "82 07 0001 00 0001 61 30", 0x81},
    {V5, CLIENT, "82 08 0001 00 0002 6123 00", 0x81},
    {V5, CLIENT, "82 09 0001 02 0b00 0001 61 00", 0x81},
    {V5, CLIENT, "82 0e 0001 00 0008 2473686172652f67 00", 0x82},     /* $share/g */
    {V5, CLIENT, "82 10 0001 00 000a 2473686172652f672f61 04", 0x82}, /* $share/g/a with No Local */
    {V3, SERVER, "90 02 0001", 0x82},
};

START_TEST(valid_packet_is_encoded_to_the_same_bytes)
{
    for (const row *r = valid; r < valid + COUNT(valid); r++) {
        tf_mqtt_packet packet = decoded(r->version, r->sender, r->hex);
        assert_encodes(&packet, r->version, r->hex);
    }
}

START_TEST(invalid_packet_gives_its_reason)
{
    for (const row *r = invalid; r < invalid + COUNT(invalid); r++) {
        tf_mqtt_packet packet;
        tf_mqtt_header header;
        tf_slice bytes = bytes_of(r->hex);
        ck_assert_msg(tf_mqtt_header_read(bytes, &header).why != NULL || header.size == bytes.len, "%s", r->hex);
        tf_mqtt_fault fault = tf_mqtt_packet_decode(bytes, r->version, r->sender, &packet);
        ck_assert_msg(fault.why != NULL && fault.reason == r->reason, "%s: %x", r->hex, fault.reason);
    }
}

START_TEST(header_gives_the_size_without_the_body)
{
    static const struct {
        const char *hex;
        size_t size;
    } rows[] = {{"", 0},        {"30", 0},        {"30 80", 0},         {"30 ffffff", 0},
                {"30 7f", 129}, {"30 8001", 131}, {"30 808001", 16388}, {"30 ffffff7f", 268435460},
                {"30 8000", 3}};
    tf_mqtt_header header;
    for (size_t i = 0; i < COUNT(rows); i++) {
        ck_assert_ptr_null(tf_mqtt_header_read(bytes_of(rows[i].hex), &header).why);
        ck_assert_uint_eq(header.size, rows[i].size);
    }
    ck_assert_uint_eq(tf_mqtt_header_read(bytes_of("30 ffffff80"), &header).reason, TF_MQTT_MALFORMED_PACKET);
    ck_assert_uint_eq(tf_mqtt_header_read(bytes_of("36"), &header).reason, TF_MQTT_MALFORMED_PACKET);
}

START_TEST(connect_has_every_field)
{
    const char *hex = "10 24" MQTT "05 f6 0102 03 210014 0001 63 05 1800000007 0001 74 0002 00ff 0001 75 0001 70";
    tf_mqtt_packet packet = decoded(V3, CLIENT, hex);
    const tf_mqtt_connect *c = &packet.connect;
    ck_assert(c->version == V5 && c->clean_start && c->keepalive == 258 && is_text(c->client_id, "c"));
    ck_assert(c->has_will && c->will_retain && c->will_qos == 2 && is_text(c->will_topic, "t"));
    ck_assert(c->will_payload.len == 2 && is_text(c->user, "u") && is_text(c->password, "p"));
    ck_assert_uint_eq(tf_mqtt_properties_number(packet.properties, TF_MQTT_PROP_RECEIVE_MAXIMUM, 0), 20);
    ck_assert_uint_eq(tf_mqtt_properties_number(packet.properties, TF_MQTT_PROP_SESSION_EXPIRY, 9), 9);
    ck_assert_uint_eq(tf_mqtt_properties_number(c->will_properties, TF_MQTT_PROP_WILL_DELAY, 0), 7);
    assert_encodes(&packet, V5, hex);
}

START_TEST(subscribe_lists_filters_with_their_options)
{
    tf_mqtt_packet packet = decoded(V5, CLIENT, "82 0b 0007 00 0001 61 2d 0001 23 12");
    tf_mqtt_subscription a;
    tf_mqtt_subscription b;
    ck_assert(tf_mqtt_subscription_next(&packet.payload, packet.type, &a));
    ck_assert(tf_mqtt_subscription_next(&packet.payload, packet.type, &b));
    ck_assert(is_text(a.filter, "a") && a.qos == 1 && a.no_local && a.retain_as_published && a.retain_handling == 2);
    ck_assert(is_text(b.filter, "#") && b.qos == 2 && !b.no_local && !b.retain_as_published && b.retain_handling == 1);
    ck_assert(!tf_mqtt_subscription_next(&packet.payload, packet.type, &a));
}

START_TEST(reasons_are_converted_for_the_old_version)
{
    assert_encodes(&(tf_mqtt_packet){.type = TF_MQTT_CONNACK, .reason = TF_MQTT_QUOTA_EXCEEDED}, V3, "20 02 00 03");
    assert_encodes(&(tf_mqtt_packet){.type = TF_MQTT_PUBACK, .id = 1, .reason = 0x87}, V3, "40 02 0001");
    assert_encodes(&(tf_mqtt_packet){.type = TF_MQTT_SUBACK, .id = 1, .payload = bytes_of("8701")}, V3,
                   "90040001 8001");
    assert_encodes(&(tf_mqtt_packet){.type = TF_MQTT_UNSUBACK, .id = 1, .payload = bytes_of("11")}, V3, "b0 02 0001");
    ck_assert_uint_eq(decoded(V3, SERVER, "20 02 00 04").reason, TF_MQTT_BAD_CREDENTIALS);
    ck_assert_uint_eq(decoded(V5, SERVER, "20 02 00 01").reason, TF_MQTT_UNSUPPORTED_VERSION);
    ck_assert_str_eq(tf_mqtt_reason_text(TF_MQTT_QUOTA_EXCEEDED), "quota exceeded");
}

START_TEST(publish_joins_three_lists_of_properties)
{
    const tf_mqtt_packet packet = {.type = TF_MQTT_PUBLISH,
                                   .topic = tf_slice_str("a"),
                                   .payload = tf_slice_str("b"),
                                   .properties_before = tf_slice_of("\x0b\x01", 2),
                                   .properties = tf_slice_of("\x01\x01", 2),
                                   .properties_after = tf_slice_of("\x02\0\0\0\x09", 5)};
    assert_encodes(&packet, V5, "30 0e 0001 61 09 0b01 0101 0200000009 62");
    assert_encodes(&packet, V3, "30 04 0001 61 62");
}

START_TEST(packet_beyond_the_protocol_has_no_size)
{
    tf_mqtt_packet packet = {.type = TF_MQTT_PUBLISH, .topic = {input, 1}, .payload = {input, TF_MQTT_VARINT_MAX - 3}};
    ck_assert_uint_eq(tf_mqtt_packet_size(&packet, V3), TF_MQTT_VARINT_MAX + 5);
    ck_assert_uint_eq(tf_mqtt_packet_size(&packet, V5), SIZE_MAX);
    packet = (tf_mqtt_packet){.type = TF_MQTT_PUBLISH, .topic = {input, TF_MQTT_STRING_MAX + 1}};
    ck_assert_uint_eq(tf_mqtt_packet_size(&packet, V3), SIZE_MAX);
}

int main(void)
{
    const TTest *const tests[] = {valid_packet_is_encoded_to_the_same_bytes,
                                  invalid_packet_gives_its_reason,
                                  header_gives_the_size_without_the_body,
                                  connect_has_every_field,
                                  subscribe_lists_filters_with_their_options,
                                  reasons_are_converted_for_the_old_version,
                                  publish_joins_three_lists_of_properties,
                                  packet_beyond_the_protocol_has_no_size,
                                  NULL};
    return tf_test_run("mqtt/packet", tests);
}
