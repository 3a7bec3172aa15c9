/* Warns the depot while a vehicle holds MQTT messages in a channel that no bridge pushes, as after a mistyped [topic]
 * section. The warning outlasts the correction, because the messages stay where they are. */
#ifndef TF_NODE_MQTT_TOPICS_STRANDED_H
#define TF_NODE_MQTT_TOPICS_STRANDED_H

#include "node/front/front.h"
#include "node/mqtt/topics/eras.h"

/* Zero-initialize it, and again at each reload, so that the log repeats the warning. */
typedef struct tf_mqtt_stranded {
    size_t channels; /* with such messages, at the last run */
} tf_mqtt_stranded;

/* Call it before the eras are saved, or it misses their change. Returns when to run it again. */
tf_time tf_mqtt_stranded_run(tf_mqtt_stranded *stranded, const tf_front_host *host, const tf_mqtt_eras *eras);

#endif
