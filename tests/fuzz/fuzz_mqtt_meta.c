/* The metadata of a stored message, which any peer can write. The reader agrees with Jansson about the topic, and what
 * it accepts is a valid message. */
#include "node/front/json.h"
#include "node/mqtt/codec/meta.h"
#include "node/mqtt/codec/topic.h"
#include "tests/fuzz/fuzz.h"

static void check_round_trip(tf_mqtt_meta meta)
{
    static uint8_t text[TF_META_MAX];
    static tf_mqtt_meta_room room;
    tf_mqtt_meta again;
    const size_t len = tf_mqtt_meta_write(&meta, text);
    if (len > 0) {
        TF_ASSERT(tf_mqtt_meta_read(tf_slice_of(text, len), &room, &again) == NULL);
        TF_ASSERT(tf_slice_eq(again.topic, meta.topic) && again.qos == meta.qos && again.retain == meta.retain);
        TF_ASSERT(tf_slice_eq(again.user, meta.user) && tf_slice_eq(again.client, meta.client));
        TF_ASSERT(tf_slice_eq(again.properties, meta.properties));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static tf_mqtt_meta_room room;
    tf_mqtt_meta meta;
    const char *why = tf_mqtt_meta_read(tf_slice_of(data, size), &room, &meta);
    json_t *json = size > TF_META_MAX ? NULL : json_loadb((const char *)data, size, 0, NULL);
    if (json != NULL) {
        const tf_slice topic = tf_json_slice(tf_json_get(json, "topic"));
        TF_ASSERT(tf_slice_eq(meta.topic, topic));
        TF_ASSERT(why == NULL || json_object_size(json) != 1 || tf_json_get(json, "topic") == NULL ||
                  topic.len > TF_MQTT_TOPIC_MAX || !tf_mqtt_topic_is_valid(topic));
    }
    json_decref(json);
    if (why == NULL) {
        TF_ASSERT(meta.qos <= 2 && (meta.topic.len == 0 || tf_mqtt_topic_is_valid(meta.topic)));
        TF_ASSERT(tf_mqtt_properties_check(meta.properties, TF_MQTT_PUBLISH, TF_MQTT_FROM_SERVER).why == NULL);
        check_round_trip(meta);
    }
    return 0;
}
