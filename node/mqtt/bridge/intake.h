/* The messages that a bridge has received from its broker and not yet acknowledged. Acks follow the commit, in the order
 * of arrival, and a QoS 2 resend is recognized. Pure, a value to embed; it starts zeroed. */
#ifndef TF_NODE_MQTT_BRIDGE_INTAKE_H
#define TF_NODE_MQTT_BRIDGE_INTAKE_H

#include "node/mqtt/codec/packet.h"

#define TF_MQTT_INTAKE_MAX 1024u
#define TF_MQTT_INTAKE_BYTES ((size_t)4 << 20)

typedef struct tf_mqtt_intake_entry {
    uint32_t size;
    uint16_t id;
    uint8_t qos;
    bool is_settled;
    bool needs_ack; /* its connection is still open */
} tf_mqtt_intake_entry;

typedef struct tf_mqtt_intake {
    uint64_t first; /* tickets */
    uint64_t next;
    size_t bytes;
    size_t unreleased;
    uint8_t unreleased_ids[65536 / 8]; /* of QoS 2 */
    tf_mqtt_intake_entry ring[TF_MQTT_INTAKE_MAX];
} tf_mqtt_intake;

bool tf_mqtt_intake_has_room(const tf_mqtt_intake *intake);
bool tf_mqtt_intake_is_resend(const tf_mqtt_intake *intake, const tf_mqtt_packet *publish);
/* Its ticket is intake->next. */
void tf_mqtt_intake_add(tf_mqtt_intake *intake, const tf_mqtt_packet *publish, bool is_settled);
/* The message is committed, or discarded for good. */
void tf_mqtt_intake_settle(tf_mqtt_intake *intake, uint64_t ticket);
/* The message is not stored, and gets no ack. False: it has QoS 0, so the broker will not send it again. */
bool tf_mqtt_intake_decline(tf_mqtt_intake *intake, uint64_t ticket);
bool tf_mqtt_intake_owes_ack(const tf_mqtt_intake *intake);
/* The next PUBACK or PUBREC that is due. */
bool tf_mqtt_intake_next_ack(tf_mqtt_intake *intake, tf_mqtt_packet *out);
void tf_mqtt_intake_release(tf_mqtt_intake *intake, uint16_t id);

void tf_mqtt_intake_disconnect(tf_mqtt_intake *intake);
/* The broker has started a new session. */
void tf_mqtt_intake_forget_ids(tf_mqtt_intake *intake);
/* After a disconnect: no unsettled message will be settled, so their resends are new. */
void tf_mqtt_intake_abandon(tf_mqtt_intake *intake);

#endif
