/* A will and its record. The record exists from before CONNACK until the will is cancelled or stored. Pure. */
#ifndef TF_NODE_MQTT_WILL_H
#define TF_NODE_MQTT_WILL_H

#include "node/mqtt/publication.h"
#include "node/mqtt/receipt.h"

typedef struct tf_mqtt_will {
    tf_mqtt_id id; /* under which it is sent */
    tf_mqtt_publication publication;
    size_t size;
    uint8_t bytes[];
} tf_mqtt_will;

/* Copies an authorized will and puts its record. The errors are those of tf_mqtt_records_put. */
TF_MUST_CHECK tf_err tf_mqtt_will_new(tf_mqtt_will **out, const tf_mqtt_publication *publication);
/* Puts its record again. */
TF_MUST_CHECK tf_err tf_mqtt_will_put(const tf_mqtt_will *will);
/* Reads whose will a record is. False: it is malformed. */
bool tf_mqtt_will_read_owner(tf_slice value, tf_slice *user, tf_slice *client_id);
/* From a record. TF_ERR_DAMAGED. TF_ERR_USAGE: its user is no longer admitted. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_will_load(tf_mqtt_will **out, tf_mqtt_broker *broker, tf_mqtt_id id, tf_slice value);
/* Keeps the record, so the will is sent at the next start unless that is removed. NULL is fine. */
void tf_mqtt_will_free(tf_mqtt_will *will);
/* Removes the record and frees the will. NULL is fine. */
void tf_mqtt_will_cancel(tf_mqtt_will *will);

#endif
