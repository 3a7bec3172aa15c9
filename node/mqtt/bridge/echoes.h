/* Recognizes the messages that a broker sends back although the subscription has No Local. Each pushed message excuses one
 * copy with its topic and payload. Another client may publish the same, so nothing is discarded while the broker seems
 * to honor No Local. Pure, a value to embed; it starts zeroed. */
#ifndef TF_NODE_MQTT_BRIDGE_ECHOES_H
#define TF_NODE_MQTT_BRIDGE_ECHOES_H

#include "node/mqtt/codec/packet.h"

#define TF_MQTT_ECHOES_MAX 4096u /* several times the messages that can be in flight in both directions */

typedef enum tf_mqtt_echoing { TF_MQTT_ECHOING_UNKNOWN, TF_MQTT_ECHOING_NO, TF_MQTT_ECHOING_YES } tf_mqtt_echoing;

typedef struct tf_mqtt_echo {
    uint64_t hash; /* 0: it has come back */
    tf_time until;
} tf_mqtt_echo;

typedef struct tf_mqtt_echoes {
    tf_mqtt_echoing echoing;
    unsigned against; /* messages in a row that contradict `echoing` */
    uint64_t first;
    uint64_t next;
    tf_mqtt_echo ring[TF_MQTT_ECHOES_MAX];
} tf_mqtt_echoes;

/* A broker with all features of MQTT 5 is trusted to have this one too. Its session may still hold earlier echoes. */
void tf_mqtt_echoes_connect(tf_mqtt_echoes *echoes, tf_time now, bool is_complete);
/* A message that a pull matches is sent. */
void tf_mqtt_echoes_expect(tf_mqtt_echoes *echoes, tf_time now, const tf_mqtt_packet *publish);
/* True if a received message equals one that is expected. */
bool tf_mqtt_echoes_match(tf_mqtt_echoes *echoes, tf_time now, const tf_mqtt_packet *publish);
/* Takes a match. `is_unacked`: its push has no ack yet, so no other client can have answered it. True: discard it. */
bool tf_mqtt_echoes_take(tf_mqtt_echoes *echoes, const tf_mqtt_packet *publish, bool is_unacked);

#endif
