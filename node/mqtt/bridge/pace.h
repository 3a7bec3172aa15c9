/* Spaces the messages that a bridge sends: by the configured rate, and more widely after the broker has reported that it
 * is over a quota. Pure, a value to embed. */
#ifndef TF_NODE_MQTT_BRIDGE_PACE_H
#define TF_NODE_MQTT_BRIDGE_PACE_H

#include "proto/types.h"

/* Long enough for a token bucket to gain a few messages, and short enough to waste little of a one-second window. */
#define TF_MQTT_THROTTLE_PAUSE (100 * TF_MS)

/* A zeroed one sets no limit. The owner may read `next_at`. */
typedef struct tf_mqtt_pace {
    tf_time next_at;
    tf_time configured_gap;
    tf_time learned_gap;
    tf_time slow_until;
    uint64_t accepted;
    uint64_t accepted_before; /* the last report */
} tf_mqtt_pace;

/* In messages a second; 0: no limit. */
void tf_mqtt_pace_set_rate(tf_mqtt_pace *pace, uint32_t rate);
void tf_mqtt_pace_sent(tf_mqtt_pace *pace, tf_time now);
void tf_mqtt_pace_accepted(tf_mqtt_pace *pace);
/* The broker has reported that the bridge is over a quota. */
void tf_mqtt_pace_throttled(tf_mqtt_pace *pace, tf_time now);
/* True for a while after such a report. A message that is sent ahead of an ack could then overtake a refused one. */
bool tf_mqtt_pace_is_slowed(const tf_mqtt_pace *pace, tf_time now);
/* When a further message may join `in_flight` others, of which the oldest was sent at `since`. A quota that is not known
 * yet usually ends within the first few hundred messages, so these are not sent in bursts. */
tf_time tf_mqtt_pace_ramp(const tf_mqtt_pace *pace, size_t in_flight, tf_time since);

#endif
