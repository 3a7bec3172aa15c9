#include "node/mqtt/topics/message.h"

#include "node/base/copy_id.h"
#include "node/mqtt/codec/topic.h"

const char *tf_mqtt_message_read(const tf_mqtt_routes *routes, size_t index, const tf_activity *activity,
                                 tf_mqtt_message_room *room, tf_mqtt_message *out)
{
    tf_mqtt_meta meta;
    const char *problem = tf_mqtt_meta_read(activity->meta, &room->meta, &meta);
    if (problem != NULL) {
        return problem;
    }
    tf_slice channel = tf_mqtt_routes_channel(routes, index);
    tf_slice stored = meta.topic.len > 0 ? meta.topic : channel;
    if (meta.topic.len == 0 && !tf_mqtt_topic_is_valid(stored)) {
        return "it has no topic, and the channel's name is not a valid one";
    }
    tf_slice topic = tf_mqtt_routes_show(routes, index, &activity->sender, stored, room->topic);
    const bool has_moved = topic.len == 0;
    if (has_moved) {
        topic = tf_mqtt_routes_show_earlier(routes, index, activity, stored, room->topic);
    }
    if (topic.len == 0) {
        return "its topic does not belong to this channel";
    }
    *out = (tf_mqtt_message){.seq = activity->seq,
                             .channel = channel,
                             .topic = topic,
                             .prefix_len = topic.len - stored.len,
                             .body = activity->body,
                             .properties = meta.properties,
                             .qos = meta.qos,
                             .retain = meta.retain,
                             .has_moved = has_moved,
                             .sender = activity->sender,
                             .client = meta.client,
                             .expires_ms = (int64_t)activity->expires_ms};
    if (out->prefix_len > 0) { /* a bridge between relays keeps the time of the original publish in the client id */
        tf_bridge_source source = tf_bridge_id_read(activity->client_id);
        out->time_ms =
            source.time_ms != 0 ? source.time_ms : tf_copy_id_time(activity->client_id, activity->timestamp_ms);
        if (tf_mqtt_routes_min_qos(routes, topic) > 0) {
            tf_mqtt_message_raise_qos(out, activity);
        }
    }
    return NULL;
}

bool tf_mqtt_message_lacks_topic(const tf_mqtt_message *former, const tf_mqtt_routes *routes, size_t index)
{
    uint8_t room[TF_MQTT_SHOWN_TOPIC_MAX];
    const tf_slice stored =
        tf_slice_of(former->topic.data + former->prefix_len, former->topic.len - former->prefix_len);
    return former->prefix_len > 0 && tf_mqtt_routes_show(routes, index, &former->sender, stored, room).len == 0;
}

void tf_mqtt_message_raise_qos(tf_mqtt_message *message, const tf_activity *activity)
{
    const uint64_t source_seq = tf_bridge_id_read(activity->client_id).seq;
    message->qos = message->qos == 0 ? 1 : message->qos;
    message->source_seq = source_seq != 0 ? source_seq : activity->seq;
}

static void write_number(tf_writer *w, const char *name, uint64_t number)
{
    uint8_t digits[20];
    if (number != 0) {
        tf_mqtt_property_write(w, &(tf_mqtt_property){.id = TF_MQTT_PROP_USER,
                                                      .name = tf_slice_str(name),
                                                      .value = {digits, tf_decimal(number, digits)}});
    }
}

void tf_mqtt_message_write_time(const tf_mqtt_message *message, tf_writer *w)
{
    write_number(w, "twofold-time", message->time_ms);
}

void tf_mqtt_message_write_seq(const tf_mqtt_message *message, tf_writer *w)
{
    write_number(w, "twofold-seq", message->source_seq);
}
