/* What a route does with a backlog, and why. Each end decides this for its own sending. */
#ifndef TF_PATHS_PLAN_REASON_H
#define TF_PATHS_PLAN_REASON_H

#include "paths/link.h"

/* The name, the role and the words of each reason. A "%s" stands for the uplink that carries the backlog. */
#define TF_REASONS(X)                                                                                                  \
    X(DOWN, "unused", "the route is not up")                                                                           \
    X(EXCLUDED, "unused", "the settings exclude this route")                                                           \
    X(SPARE, "standby", "enough other routes are in use")                                                              \
    X(METERED, "standby", "an unmetered uplink works")                                                                 \
    X(POOR, "standby", "the uplink is poor")                                                                           \
    X(NARROW, "standby", "the uplink is too slow for two copies")                                                      \
    X(NO_BACKLOG, "ready", "the link keeps up")                                                                        \
    X(SAVING, "resting", "it is metered, and another route works")                                                     \
    X(HELPING, "resting", "it only takes small messages from a slow route")                                            \
    X(PAUSED, "resting", "checking the round trip against max-delay")                                                  \
    X(SLOWER, "resting", "%s is faster")                                                                               \
    X(NOT_FASTER, "resting", "%s is about as fast")                                                                    \
    X(BEHIND, "resting", "the route has fallen behind")                                                                \
    X(SHARED, "resting", "another route fills this uplink")                                                            \
    X(BYPASSED, "resting", "a route without a relay carries it")                                                       \
    X(ONE_PER_POLICER, "resting", "the uplink drops datagrams above a fixed rate")                                     \
    X(TRIAL, "trial", "comparing this uplink with %s")                                                                 \
    X(STALLED, "sending", "the route has stalled")                                                                     \
    X(POLICED, "sending", "the uplink drops datagrams above a fixed rate")                                             \
    X(THROTTLED, "sending", "losses or a rate limit delay TCP on this uplink")                                         \
    X(CONTESTED, "sending", "other traffic or a recent pause delays this uplink")                                      \
    X(LOSSY, "sending", "the uplink loses packets")                                                                    \
    X(CARRIER, "sending", "no other unmetered uplink has proved faster")                                               \
    X(FULL, "sending", "as fast as the route delivers")

typedef enum tf_reason {
#define TF_X(name, role, words) TF_REASON_##name,
    TF_REASONS(TF_X)
#undef TF_X
} tf_reason;

tf_reason tf_link_reason(const tf_link *link, tf_route route);
/* The id of the leg that carries the backlog, if a reason names one. */
unsigned tf_link_carrier_id(const tf_link *link);

#endif
