/* Warns the depot while a vehicle holds messages in a channel that no bridge pushes, as after a mistyped name.
 *
 * A channel that a [topic] section has led to gets `mqtt_stranded`. That warning outlasts the section's correction,
 * because the messages stay where they are. Any other channel gets `channel_stranded`, unless a program reads it. */
#ifndef TF_NODE_RELAY_STRANDED_H
#define TF_NODE_RELAY_STRANDED_H

#include "node/front/front.h"

extern const tf_front_kind tf_stranded_front;

#endif
