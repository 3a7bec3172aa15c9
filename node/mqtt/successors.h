/* The front end that appends a topic's last retained message to its channel again, for a reader that would miss it:
 *
 * - The successor of a replaced peer inherits the cursors in its {peer} channels, so it starts after the messages.
 * - Retention is about to delete the message, and no bridge has passed it. The trim waits for the copy. */
#ifndef TF_NODE_MQTT_SUCCESSORS_H
#define TF_NODE_MQTT_SUCCESSORS_H

#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_successors_front;

#endif
