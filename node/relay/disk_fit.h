/* The front end that keeps MQTT's default retention within the disk. While free space is short, it trims the channels
 * that have no max_bytes of their own. */
#ifndef TF_NODE_RELAY_DISK_FIT_H
#define TF_NODE_RELAY_DISK_FIT_H

#include "node/front/front.h"

extern const tf_front_kind tf_disk_fit_front;

#endif
