/* Holds a trim by retention until the retained values that it would delete, and that no bridge has passed, are appended
 * again (reappend.h). After a restart, the trim that is still due shows that a channel has work. */
#ifndef TF_NODE_MQTT_RETAINED_TRIM_KEEPER_H
#define TF_NODE_MQTT_RETAINED_TRIM_KEEPER_H

#include "node/hub/trims.h"
#include "node/mqtt/retained/reappend.h"

/* A value to embed. Its owner runs the cause. */
typedef struct tf_mqtt_trim_keeper {
    tf_mqtt_reappend_cause cause;
    tf_trim_hold hold;
    tf_map jobs; /* by the hash of the channel's name. A job stays between its rounds, so it reads each message once */
} tf_mqtt_trim_keeper;

void tf_mqtt_trim_keeper_start(tf_mqtt_trim_keeper *keeper, tf_mqtt_reappend_context *context);
/* A zeroed one is fine. */
void tf_mqtt_trim_keeper_stop(tf_mqtt_trim_keeper *keeper);

#endif
