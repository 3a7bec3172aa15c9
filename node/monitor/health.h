/* Decides whether a session has lost its redundancy (deploy/docs/operations.md, "Watch a relay"). No I/O. */
#ifndef TF_NODE_MONITOR_HEALTH_H
#define TF_NODE_MONITOR_HEALTH_H

#include "node/twofold.h"

/* In the order in which peers are listed. */
typedef enum tf_health_state {
    TF_HEALTH_DOWN,
    TF_HEALTH_DEGRADED,
    TF_HEALTH_UP,
    TF_HEALTH_OFFLINE,
    TF_HEALTH_STATES
} tf_health_state;

typedef struct tf_health {
    const char *reason; /* static; "" if the state is up */
    tf_health_state state;
    unsigned paths;
    unsigned paths_up;
} tf_health;

const char *tf_health_name(tf_health_state state);
/* wants_two_legs: the session is known to want a second uplink or relay, although its routes may not show that. */
tf_health tf_health_judge(const tf_peer_stats *stats, bool wants_two_legs);

#endif
