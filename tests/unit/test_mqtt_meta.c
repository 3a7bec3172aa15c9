/* node/mqtt/codec/meta: the JSON that is written, and the JSON that people and other programs write. */
#include "node/lab/sim/support.h"
#include "node/mqtt/codec/meta.h"
#include "node/mqtt/codec/topic.h"
#include "tests/support/check_main.h"

#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))
#define JSON(...) #__VA_ARGS__

static tf_mqtt_meta_room room;

static const char *written(const tf_mqtt_meta *meta)
{
    static uint8_t text[TF_META_MAX + 1];
    text[tf_mqtt_meta_write(meta, text)] = '\0';
    return (const char *)text;
}

/* Reads metadata and writes it again. */
static const char *normalized(const char *text)
{
    tf_mqtt_meta meta;
    const char *why = tf_mqtt_meta_read(tf_slice_str(text), &room, &meta);
    ck_assert_msg(why == NULL, "%s: %s", text, why);
    return written(&meta);
}

START_TEST(only_what_differs_from_the_defaults_is_written)
{
    tf_mqtt_meta meta = {.topic = tf_slice_str("car/door"), .qos = 1};
    ck_assert_str_eq(written(&meta), "{\"topic\":\"car/door\"}");
    meta = (tf_mqtt_meta){tf_slice_str("\"\\\xc3\xa9"), 0, true, {0}, tf_slice_str("ann"), tf_slice_str("a\n")};
    const char *text =
        "{\"topic\":\"\\\"\\\\\xc3\xa9\",\"qos\":0,\"retain\":true,\"user\":\"ann\",\"client\":\"a\\u000a\"}";
    ck_assert_str_eq(written(&meta), text);
    ck_assert_str_eq(normalized(text), text);
}

START_TEST(properties_keep_their_order_repeats_and_bytes)
{
    uint8_t bytes[64];
    const char *forwarded =
        "26 0001 6b 0001 31 26 0001 6b 0000 09 0002 00ff 0101 26 0000 0001 32 03 0001 74 08 0001 72";
    tf_slice list = {bytes, tf_test_unhex(forwarded, bytes, sizeof(bytes))};
    size_t others = tf_test_unhex("02 00000009 23 0001 18 00000001", bytes + list.len, sizeof(bytes) - list.len);
    tf_mqtt_meta meta = {.qos = 1, .properties = {bytes, list.len + others}};
    const char *text = written(&meta);
    ck_assert_str_eq(text, "{\"properties\":{\"user_properties\":[[\"k\",\"1\"],[\"k\",\"\"]],"
                           "\"correlation_data_hex\":\"00ff\",\"payload_format\":1,"
                           "\"user_properties_2\":[[\"\",\"2\"]],\"content_type\":\"t\",\"response_topic\":\"r\"}}");
    ck_assert_ptr_null(tf_mqtt_meta_read(tf_slice_str(text), &room, &meta));
    ck_assert(tf_slice_eq(meta.properties, list));
    ck_assert_str_eq(written(&(tf_mqtt_meta){.qos = 1, .properties = {bytes + list.len, others}}), "{}");
}

/* clang-format off */
static const char *const accepted[][2] = {
    {"", "{}"},
    {"plain text", "{}"},
    {"{\x93\x01", "{}"},
    {JSON(["topic","a"]), "{}"},
    {JSON({"topic":null,"qos":null,"properties":null,"user":7}), "{}"},
    {JSON({"metadata":{"topic":"#","x":["}\"",{}]},"n":-1.5e+3}), "{}"},
    {" {\r\n\t\"retain\" : true , \"topic\" : \"a\" }\n", JSON({"topic":"a","retain":true})},
    {JSON({"topic":"a","qos":2.0,"retain":0,"topic":"b"}), JSON({"topic":"b","qos":2})},
    {"{\"t\\u006fpic\":\"a\\/\\u00E9\\u20ac\\ud83d\\ude97\"}", "{\"topic\":\"a/\xc3\xa9\xe2\x82\xac\xf0\x9f\x9a\x97\"}"},
    {JSON({"properties":{"user_properties":{"a":"1", "b":"2"}, "correlation_data":"7", "content_type":null}}),
     JSON({"properties":{"user_properties":[["a","1"],["b","2"]],"correlation_data":"7"}})},
};

static const char *const refused[] = {
    JSON({"topic":""}),
    JSON({"topic":"a/+"}),
    JSON({"topic":7}),
    "{\"topic\":\"a\\u0000\"}",
    "{\"topic\":\"\\ud83d\"}",
    "{\"topic\":\"\\ude97\\ude97\"}",
    "{\"topic\":\"\\q\"}",
    "{\"topic\":\"\xff\"}",
    "{\"topic\":\"a",
    JSON({"topic":"a",}),
    JSON({"topic":"a"}x),
    JSON({"qos":3}),
    JSON({"qos":10}),
    JSON({"qos":"1"}),
    JSON({"retain":"yes"}),
    JSON({"properties":[]}),
    JSON({"properties":{"colour":"red"}}),
    JSON({"properties":{"payload_format":2}}),
    JSON({"properties":{"content_type":1}}),
    JSON({"properties":{"response_topic":"#"}}),
    JSON({"properties":{"correlation_data_hex":"abc"}}),
    JSON({"properties":{"correlation_data":"a","correlation_data_hex":"00"}}),
    JSON({"properties":{"user_properties":[["a"]]}}),
    JSON({"properties":{"user_properties":[["a","b","c"]]}}),
    JSON({"properties":{"user_properties":{"a":"\n"}}}),
};
/* clang-format on */

START_TEST(handwritten_and_foreign_metadata_is_read)
{
    for (size_t i = 0; i < COUNT(accepted); i++) {
        ck_assert_str_eq(normalized(accepted[i][0]), accepted[i][1]);
    }
}

START_TEST(invalid_message_is_explained)
{
    tf_mqtt_meta meta;
    for (size_t i = 0; i < COUNT(refused); i++) {
        ck_assert_msg(tf_mqtt_meta_read(tf_slice_str(refused[i]), &room, &meta) != NULL, "%s", refused[i]);
    }
}

START_TEST(longest_topic_fits_and_longer_metadata_does_not)
{
    static char quotes[TF_META_MAX / 2];
    memset(quotes, '"', sizeof(quotes));
    tf_mqtt_meta meta = {.topic = tf_slice_of(quotes, TF_MQTT_TOPIC_MAX)};
    ck_assert_ptr_null(tf_mqtt_meta_read(tf_slice_str(written(&meta)), &room, &meta));
    ck_assert(tf_slice_eq(meta.topic, tf_slice_of(quotes, TF_MQTT_TOPIC_MAX)));
    meta = (tf_mqtt_meta){.topic = tf_slice_of(quotes, TF_MQTT_TOPIC_MAX + 1)};
    ck_assert_ptr_nonnull(tf_mqtt_meta_read(tf_slice_str(written(&meta)), &room, &meta));
    meta = (tf_mqtt_meta){.qos = 1, .topic = tf_slice_of(quotes, (TF_META_MAX - 12) / 2)};
    ck_assert_uint_eq(strlen(written(&meta)), TF_META_MAX);
    meta.topic.len++;
    ck_assert_str_eq(written(&meta), "");
}

static uint32_t seconds_left(int64_t expires_ms, int64_t wall_ms)
{
    uint8_t bytes[TF_MQTT_NUMBER_PROPERTY_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_mqtt_expiry_write(&w, expires_ms, wall_ms);
    return tf_mqtt_properties_number(tf_slice_of(bytes, tf_wr_len(&w)), TF_MQTT_PROP_MESSAGE_EXPIRY, 0);
}

START_TEST(message_expiry_counts_down)
{
    ck_assert_int_eq(tf_mqtt_expires_ms(tf_slice_of("\x02\0\0\0\x0a", 5), 500), 10500);
    ck_assert_int_eq(tf_mqtt_expires_ms(tf_slice_of("\x01\x01", 2), 500), 0);
    ck_assert_uint_eq(seconds_left(10500, 501), 10);
    ck_assert_uint_eq(seconds_left(10500, 1500), 9);
    ck_assert_uint_eq(seconds_left(10500, 99999), 1);
    ck_assert_uint_eq(seconds_left(INT64_MAX, 1), UINT32_MAX);
    ck_assert_uint_eq(seconds_left(0, 1), 0);
}

int main(void)
{
    const TTest *const tests[] = {only_what_differs_from_the_defaults_is_written,
                                  properties_keep_their_order_repeats_and_bytes,
                                  handwritten_and_foreign_metadata_is_read,
                                  invalid_message_is_explained,
                                  longest_topic_fits_and_longer_metadata_does_not,
                                  message_expiry_counts_down,
                                  NULL};
    return tf_test_run("mqtt/meta", tests);
}
