/* The front end that warns of messages for a peer that does not exist, such as a command with a mistyped name. They
 * are accepted, because the peer may enroll later. A member of a group has group/warnings.h instead. */
#ifndef TF_NODE_RELAY_MISADDRESSED_H
#define TF_NODE_RELAY_MISADDRESSED_H

#include "node/front/front.h"

extern const tf_front_kind tf_misaddressed_front;

#endif
