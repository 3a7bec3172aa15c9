/* The last events of a log except routine ones, as JSON objects. A plain struct to embed; it must not move. */
#ifndef TF_NODE_MONITOR_EVENTS_H
#define TF_NODE_MONITOR_EVENTS_H

#include "node/sys/log.h"

#define TF_EVENTS_KEPT 64u

typedef struct tf_events {
    uint64_t count;
    uint64_t by_level[TF_LOG_INFO + 1];
    tf_log *log;
    tf_log *copy;
    char *lines[TF_EVENTS_KEPT];
} tf_events;

TF_MUST_CHECK tf_err tf_events_open(tf_events *events, tf_log *log);
/* A zeroed struct is fine. */
void tf_events_close(tf_events *events);
/* Age 0 is the newest. NULL: there is none so old. */
const char *tf_events_get(const tf_events *events, size_t age);

#endif
