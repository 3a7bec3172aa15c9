/* The front end that gives a replaced peer's retained commands to its successor. The successor inherits the cursors, so it
 * starts after them. The last retained message of each topic is therefore appended to its {peer} channel again. */
#ifndef TF_NODE_MQTT_SUCCESSORS_H
#define TF_NODE_MQTT_SUCCESSORS_H

#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_successors_front;

#endif
