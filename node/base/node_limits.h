#ifndef TF_NODE_BASE_NODE_LIMITS_H
#define TF_NODE_BASE_NODE_LIMITS_H

#include "proto/limits.h"
#include "proto/types.h"

/* The defaults serve the 100,000 peers of a full registry: ten channels each, and two cursors each in one channel. The
 * maximums keep a mistyped setting within the memory of a server. */
#define TF_LIMIT_CHANNELS (1u << 20)
#define TF_LIMIT_CHANNELS_MAX (1u << 24)
#define TF_LIMIT_CURSORS (1u << 18)
#define TF_LIMIT_CURSORS_MAX (1u << 22)

#define TF_KEEPALIVE_METERED (60 * TF_SECOND) /* the default for a URI with metered= */

/* The limits of a node, one row each: type, name, unit, minimum, maximum, default, and whether a running node accepts
 * a change. Every row is an option of tf_node_open and a field of tf_limits; tf_node_set changes it.
 * max_in_flight stays 0 unless it is set, because the hub derives the bursts of rate limits from an explicit one.
 * So does keepalive, because its default depends on the peer: see tf_node_keepalive. */
#define TF_LIMITS(X)                                                                                                   \
    X(uint32_t, max_in_flight, COUNT, 1, TF_MAX_IN_FLIGHT_MAX, 0, false)                                               \
    X(uint32_t, max_message, SIZE, TF_MESSAGE_MIN_LIMIT, TF_MESSAGE_MAX, TF_MESSAGE_MAX, false)                        \
    X(uint32_t, window_segments, COUNT, TF_WINDOW_SEGMENTS_MIN, TF_WINDOW_SEGMENTS_MAX, TF_WINDOW_SEGMENTS, true)      \
    X(uint32_t, window_bytes, SIZE, TF_WINDOW_BYTES_MIN, TF_WINDOW_BYTES_MAX, TF_WINDOW_BYTES, true)                   \
    X(uint32_t, peers, COUNT, 1, UINT32_MAX, TF_CONNECTIONS, true)                                                     \
    X(uint32_t, handshakes, COUNT, 1, UINT32_MAX, TF_HANDSHAKES, true)                                                 \
    X(uint32_t, channels, COUNT, 1, UINT32_MAX, TF_LIMIT_CHANNELS, false)                                              \
    X(uint32_t, cursors, COUNT, 1, TF_LIMIT_CURSORS_MAX, TF_LIMIT_CURSORS, false)                                      \
    X(uint32_t, matches, COUNT, 1, TF_LIMIT_CHANNELS_MAX, TF_LIMIT_CHANNELS, false)                                    \
    X(uint64_t, store_bytes, SIZE, 1, UINT64_MAX, TF_STORE_MEMORY_BYTES, false)                                        \
    X(tf_time, session_timeout, DURATION, 1, TF_NEVER, TF_SESSION_TIMEOUT, false)                                      \
    X(tf_time, keepalive, DURATION, (TF_KEEPALIVE_MS_MIN * TF_MS), (TF_KEEPALIVE_MS_MAX * TF_MS), 0, true)             \
    X(uint32_t, key_phase_packets, COUNT, TF_KEY_PHASE_PACKETS_MIN, TF_KEY_PHASE_PACKETS, TF_KEY_PHASE_PACKETS, true)  \
    X(tf_time, rehandshake, DURATION, 1, TF_NEVER, TF_REHANDSHAKE_AGE, true)                                           \
    X(uint32_t, instances, COUNT, 1, UINT32_MAX, TF_INSTANCES_PER_PEER, true)

typedef struct tf_limits {
#define TF_X(type, name, ...) type name;
    TF_LIMITS(TF_X)
#undef TF_X
} tf_limits;

#define TF_KEEP_FOR_MAX 32u         /* names in [store] keep_for; each has a bit in a mask */
#define TF_MQTT_INFLIGHT 256u       /* the default of [mqtt] max_inflight */
#define TF_MQTT_INFLIGHT_MAX 10000u /* a session's record lists them all, and an ack may search them all */

#endif
