/* An event as programs see it: fields that are read by name. */
#ifndef TF_NODE_API_EVENT_H
#define TF_NODE_API_EVENT_H

#include "node/twofold.h"

/* Returns NULL without memory. A new event has no fields. */
tf_event *tf_fields_new(void);
void tf_fields_free(tf_event *event);

/* Shows a node's event, borrowing its bytes. */
void tf_fields_set(tf_event *event, const tf_node_event *from);

/* What the asynchronous client adds to a node's event. */
typedef struct tf_async_fields {
    int type; /* replaces that of the event */
    bool sent;
    uint64_t history;
    uint64_t timeout_ms;
} tf_async_fields;

void tf_fields_set_async(tf_event *event, const tf_node_event *from, const tf_async_fields *fields);
/* Copies the borrowed bytes, so that the event stays readable while the node runs. */
TF_MUST_CHECK tf_err tf_fields_keep(tf_event *event);

/* The name of the event's channel; empty if it has none. */
tf_slice tf_fields_channel_of(const tf_node_event *event);
/* The code of a TF_EVENT_CONNECT_FAILED that was just pulled: "unreachable", "wrong_host" or "unauthorized". */
const char *tf_connect_failure_code(const tf_node_event *event);

#endif
