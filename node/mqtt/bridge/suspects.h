/* What a bridge has learned about the messages that its broker takes and refuses: the topics that were set aside, and the
 * largest dimensions that were accepted. Pure, a value to embed; it starts zeroed. */
#ifndef TF_NODE_MQTT_BRIDGE_SUSPECTS_H
#define TF_NODE_MQTT_BRIDGE_SUSPECTS_H

#include "node/mqtt/bridge/outflow.h"

#define TF_MQTT_SUSPECTS_MAX 64u /* each message is compared with all; beyond it, the oldest is forgotten */

typedef struct tf_mqtt_suspect {
    uint64_t topic;  /* its hash */
    size_t size;     /* of the smallest payload that was refused */
    bool retain;     /* all refused messages had the flag */
    unsigned closes; /* messages that ended the connection */
    bool is_denied;  /* the broker answered "not authorized" before the last of those closes */
    tf_time refused_at;
} tf_mqtt_suspect;

typedef struct tf_mqtt_shape {
    size_t levels;
    size_t topic_len;
    size_t size;
    bool retain;
} tf_mqtt_shape;

typedef struct tf_mqtt_suspects {
    tf_mqtt_shape accepted;
    size_t count;
    tf_mqtt_suspect list[TF_MQTT_SUSPECTS_MAX];
} tf_mqtt_suspects;

typedef enum tf_mqtt_suspicion {
    TF_MQTT_SUSPICION_NONE,
    TF_MQTT_SUSPICION_REFUSED, /* a message like it was set aside, and none has been accepted since */
    TF_MQTT_SUSPICION_CLOSES,  /* and that one ended the connection */
    TF_MQTT_SUSPICION_CERTAIN, /* several did, the last one a moment ago */
    TF_MQTT_SUSPICION_DENIED   /* and the broker answered "not authorized" first */
} tf_mqtt_suspicion;

void tf_mqtt_suspects_accepted(tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message);
/* The message is set aside. `closes`: it has ended the connection. `is_denied`: after the answer "not authorized". */
void tf_mqtt_suspects_refused(tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message, tf_time now, bool closes,
                              bool is_denied);
tf_mqtt_suspicion tf_mqtt_suspects_judge(const tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message,
                                         tf_time now);
/* True if it exceeds a limit that brokers commonly have and cannot announce, and no such message was accepted yet. */
bool tf_mqtt_suspects_is_unusual(const tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message,
                                 tf_mqtt_version version);

#endif
