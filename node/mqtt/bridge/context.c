#include "node/mqtt/bridge/context.h"

bool tf_mqtt_bridge_has_pulled(const tf_mqtt_bridge_context *context, const tf_node_event *message)
{
    uint64_t instance = 0;
    uint64_t counter = 0;
    return tf_client_id_split(message->client_id, &instance, &counter) && instance == tf_mqtt_bridge_mark(context);
}

const char *tf_mqtt_bridge_read(const tf_mqtt_bridge_context *context, size_t route, const tf_node_event *event,
                                tf_mqtt_message_room *room, tf_mqtt_message *out)
{
    const tf_activity activity = {.seq = event->seq,
                                  .sender = event->sender,
                                  .client_id = event->client_id,
                                  .timestamp_ms = (uint64_t)event->timestamp_ms,
                                  .body = event->body,
                                  .meta = event->meta,
                                  .expires_ms = (uint64_t)event->expires_ms};
    return tf_mqtt_message_read(context->routes, route, &activity, room, out);
}
