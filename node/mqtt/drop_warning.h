/* Warns the peers that this node dials for a day after a message was discarded without telling its publisher: by
 * refused = drop, or at QoS 0 because the store had no room for what a bridge would have sent. The warning survives
 * restarts, and does not end before a peer has had it. */
#ifndef TF_NODE_MQTT_DROP_WARNING_H
#define TF_NODE_MQTT_DROP_WARNING_H

#include "node/front/front.h"
#include "node/mqtt/common/broker.h"

/* Zero-initialize it. */
typedef struct tf_mqtt_drop_warning {
    bool is_loaded;
    uint64_t drops;     /* the broker's count at the last run */
    int64_t dropped_ms; /* the time of the last drop; 0: there is no warning */
    int64_t saved_ms;   /* the stored value of that time */
    tf_time told_at;    /* when a peer was first online with the warning; 0: not yet */
} tf_mqtt_drop_warning;

/* Returns when to run it again. */
tf_time tf_mqtt_drop_warning_run(tf_mqtt_drop_warning *warning, const tf_mqtt_broker *broker,
                                 const tf_front_host *host);

#endif
