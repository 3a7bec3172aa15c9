/* Remembers earlier [topic] sections while channels hold messages that were stored under them. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_TOPICS_ERAS_H
#define TF_NODE_MQTT_TOPICS_ERAS_H

#include "node/hub/port.h"
#include "node/mqtt/records/records.h"
#include "node/mqtt/topics/routes.h"

typedef struct tf_mqtt_eras tf_mqtt_eras;

/* It starts with no sections in force, and with a past that is not loaded. NULL: out of memory. */
tf_mqtt_eras *tf_mqtt_eras_new(const tf_mem *mem, const tf_hub *hub, const tf_mqtt_peers *peers);
/* Free the routes that use its past first. NULL is fine. */
void tf_mqtt_eras_free(tf_mqtt_eras *eras);
/* The pointer stays valid. The list of retired channels changes only in tf_mqtt_eras_load and tf_mqtt_eras_change. */
const tf_mqtt_past *tf_mqtt_eras_past(const tf_mqtt_eras *eras);
/* The sections in force, without the past's channels. Only once that is loaded, and valid until the next change. */
const tf_mqtt_routes *tf_mqtt_eras_current(const tf_mqtt_eras *eras);

/* Reads the record, if there are `records`, and makes these sections the current ones. TF_ERR_NOMEM: call it again. */
TF_MUST_CHECK tf_err tf_mqtt_eras_load(tf_mqtt_eras *eras, const tf_mqtt_records *records,
                                       const tf_config_topic *topics, size_t count);
/* If the sections differ, the former ones stay valid until tf_mqtt_eras_close. TF_ERR_NOMEM: nothing has changed. */
TF_MUST_CHECK tf_err tf_mqtt_eras_change(tf_mqtt_eras *eras, const tf_config_topic *topics, size_t count);
/* Former sections apply to no message that is stored from now on. */
void tf_mqtt_eras_close(tf_mqtt_eras *eras);

/* Readers keep their places in the channel: it has keep_unread, or no size or count deletes what they wait for. Its
 * earlier sections are remembered even if it has none of their messages. */
bool tf_mqtt_keeps_unread(const tf_hub *hub, tf_slice channel);

bool tf_mqtt_eras_are_saved(const tf_mqtt_eras *eras);
/* An error is the records'. */
TF_MUST_CHECK tf_err tf_mqtt_eras_save(tf_mqtt_eras *eras, tf_mqtt_records *records);

#endif
