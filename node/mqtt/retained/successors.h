/* The successor of a replaced peer inherits the cursors in its {peer} channels, so it starts after their retained messages.
 * This front end has them appended again (reappend.h). It also runs the trim keeper, whose jobs share its routes. */
#ifndef TF_NODE_MQTT_RETAINED_SUCCESSORS_H
#define TF_NODE_MQTT_RETAINED_SUCCESSORS_H

#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_successors_front;

#endif
