#include "node/mqtt/bridge/context.h"

bool tf_mqtt_bridge_has_pulled(const tf_mqtt_bridge_context *context, const tf_node_event *message)
{
    uint64_t instance = 0;
    uint64_t counter = 0;
    return tf_client_id_split(message->client_id, &instance, &counter) && instance == tf_mqtt_bridge_mark(context);
}

const char *tf_mqtt_bridge_read(const tf_mqtt_routes *routes, size_t route, const tf_node_event *event,
                                tf_mqtt_message_room *room, tf_mqtt_message *out)
{
    const tf_activity activity = {.seq = event->seq,
                                  .sender = event->sender,
                                  .client_id = event->client_id,
                                  .timestamp_ms = (uint64_t)event->timestamp_ms,
                                  .body = event->body,
                                  .meta = event->meta,
                                  .expires_ms = (uint64_t)event->expires_ms};
    return tf_mqtt_message_read(routes, route, &activity, room, out);
}

tf_mqtt_outgoing tf_mqtt_bridge_outgoing(const tf_mqtt_bridge_context *context, const tf_mqtt_bridge_rule *rule,
                                         const tf_mqtt_message *message, uint8_t parts[TF_MQTT_BRIDGE_PARTS_MAX])
{
    tf_writer w;
    tf_wr_init(&w, parts, TF_MQTT_BRIDGE_PARTS_MAX);
    tf_wr_bytes(&w, tf_slice_str(rule->prefix));
    tf_wr_bytes(&w, message->topic);
    size_t topic_len = tf_wr_len(&w);
    tf_wr_bytes(&w, message->properties);
    tf_mqtt_message_write_time(message, &w);
    TF_ASSERT(tf_wr_ok(&w));
    return (tf_mqtt_outgoing){.seq = message->seq,
                              .prefix_len = topic_len - message->topic.len,
                              .expires_ms = message->expires_ms,
                              .qos = message->qos,
                              .retain = message->retain && context->settings->retain,
                              .topic = tf_slice_of(parts, topic_len),
                              .properties = tf_slice_of(parts + topic_len, tf_wr_len(&w) - topic_len),
                              .payload = message->body};
}
