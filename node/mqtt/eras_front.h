/* Keeps the earlier [topic] sections (eras.h) for the listener and the broker bridges. It must precede both. */
#ifndef TF_NODE_MQTT_ERAS_FRONT_H
#define TF_NODE_MQTT_ERAS_FRONT_H

#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_eras_front;

#endif
