/* A receipt is the record that makes a QoS 2 publish or a will be stored once across a crash. It is committed before the
 * send, and names the send's client id and the place in the channel after which the message can be. Pure. */
#ifndef TF_NODE_MQTT_RECEIPT_H
#define TF_NODE_MQTT_RECEIPT_H

#include "node/mqtt/common/broker.h"
#include "node/mqtt/records/records.h"

#define TF_MQTT_ID_KEY_LEN 16u

/* The two numbers of a generated client id (node/base/name.h). They are the key of a receipt and of a will. */
typedef struct tf_mqtt_id {
    uint64_t instance;
    uint64_t counter;
} tf_mqtt_id;

/* The numbers are stored. */
typedef enum tf_mqtt_receipt_state {
    TF_MQTT_RECEIPT_SENDING,
    TF_MQTT_RECEIPT_STORED,
    TF_MQTT_RECEIPT_MISSED /* a search after a crash did not find the message */
} tf_mqtt_receipt_state;

typedef struct tf_mqtt_receipt {
    tf_mqtt_id id;
    tf_mqtt_receipt_state state;
    uint16_t packet_id; /* 0: of a will */
    uint64_t digest;    /* of the topic and the body */
    tf_slice user;
    tf_slice client_id;
    tf_slice channel; /* this and the next two: only while sending */
    uint64_t epoch;
    uint64_t head;
} tf_mqtt_receipt;

tf_slice tf_mqtt_id_write(tf_mqtt_id id, uint8_t room[TF_MQTT_ID_KEY_LEN]);
bool tf_mqtt_id_read(tf_slice key, tf_mqtt_id *out);
/* Removes the receipt or the will with this id. Without memory the record stays until the next start. */
void tf_mqtt_id_remove(tf_mqtt_broker *broker, tf_mqtt_record_kind kind, tf_mqtt_id id);

/* The errors are those of tf_mqtt_records_put. */
TF_MUST_CHECK tf_err tf_mqtt_receipt_put(tf_mqtt_broker *broker, const tf_mqtt_receipt *receipt);
/* The slices of *out point into the value. False: it is malformed. */
bool tf_mqtt_receipt_read(tf_slice key, tf_slice value, tf_mqtt_receipt *out);

#endif
