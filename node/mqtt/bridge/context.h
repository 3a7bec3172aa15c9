/* What the parts of one running bridge share. They only read it. */
#ifndef TF_NODE_MQTT_BRIDGE_CONTEXT_H
#define TF_NODE_MQTT_BRIDGE_CONTEXT_H

#include <xxhash.h>

#include "node/bridge/bridge.h"
#include "node/front/front.h"
#include "node/mqtt/bridge/settings.h"
#include "node/mqtt/topics/message.h"
#include "node/runtime/inspect.h"

typedef struct tf_mqtt_bridge_context {
    const tf_front_host *host;
    tf_node_view view; /* only its constant fields are used */
    tf_node_id owner;  /* of pulled messages; the same on all relays of a store */
    const tf_mqtt_routes *routes;
    const tf_mqtt_bridge_settings *settings;
} tf_mqtt_bridge_context;

/* Messages that may be sent beyond the saved positions in a shared store. Its next relay would repeat them. */
#define TF_MQTT_UNSAVED_MAX 256u
#define TF_MQTT_BRIDGE_PARTS_MAX (TF_MQTT_BRIDGE_FILTER_MAX + TF_MQTT_SHOWN_TOPIC_MAX + TF_META_MAX + 64)

#define TF_MQTT_BRIDGE_LOG(context, level, event, ...)                                                                 \
    TF_LOG((context)->host->log, level, event, NULL, tf_log_str("bridge", (context)->settings->name), __VA_ARGS__)

/* The first part of the client ids of the messages that this bridge pulls, by which it recognizes them. */
static inline uint64_t tf_mqtt_bridge_mark(const tf_mqtt_bridge_context *context)
{
    return XXH3_64bits(context->settings->stored_name, strlen(context->settings->stored_name));
}

/* True if this bridge has stored the message. */
bool tf_mqtt_bridge_has_pulled(const tf_mqtt_bridge_context *context, const tf_node_event *message);
/* Like tf_mqtt_message_read, for the event of a local channel. */
const char *tf_mqtt_bridge_read(const tf_mqtt_routes *routes, size_t route, const tf_node_event *event,
                                tf_mqtt_message_room *room, tf_mqtt_message *out);
/* A message as a push rule sends it. Its topic and properties are written to `parts`, and its source is
 * left to the caller. */
tf_mqtt_outgoing tf_mqtt_bridge_outgoing(const tf_mqtt_bridge_context *context, const tf_mqtt_bridge_rule *rule,
                                         const tf_mqtt_message *message, uint8_t parts[TF_MQTT_BRIDGE_PARTS_MAX]);

#endif
