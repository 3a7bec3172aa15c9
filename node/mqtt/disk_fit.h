/* Trims MQTT's channels when the disk is nearly full. In a memory store it trims only set-aside messages. */
#ifndef TF_NODE_MQTT_DISK_FIT_H
#define TF_NODE_MQTT_DISK_FIT_H

#include "node/bridge/awaited.h"
#include "node/front/front.h"

/* Which of MQTT's default limits a channel has. */
typedef struct tf_mqtt_defaults {
    bool max_bytes;
    bool dedup_age;  /* the short one */
    bool is_refused; /* it holds the messages that a bridge has set aside */
} tf_mqtt_defaults;

/* What it needs to know from the relay. */
typedef struct tf_disk_fit_relay {
    tf_mqtt_defaults (*defaults_of)(const tf_config *config, const char *channel);
    tf_awaited_config readers;
} tf_disk_fit_relay;

/* The functions of a tf_front_kind. */
TF_MUST_CHECK tf_err tf_disk_fit_start(void **front, const tf_front_host *host, tf_disk_fit_relay relay,
                                       char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_disk_fit_reload(void *front, bool is_accepted);
void tf_disk_fit_free(void *front);

#endif
