/* The state of a relay that the admin endpoints read, and the documents made from it. */
#ifndef TF_NODE_ADMIN_VIEW_H
#define TF_NODE_ADMIN_VIEW_H

#include <jansson.h>

#include "node/config/config.h"
#include "node/http/server.h"
#include "node/monitor/events.h"
#include "node/monitor/peers.h"

typedef struct tf_admin_view {
    tf_events events;
    tf_time started;
    int64_t started_ms; /* this and the next: since 1970 */
    int64_t loaded_ms;
    uint64_t reloads_succeeded;
    uint64_t reloads_failed;
    tf_node *node;
    tf_monitor *monitor;
    const struct tf_gateway *gateway; /* NULL: none; the next two are its reports */
    bool (*gateway_metrics)(const struct tf_gateway *gateway, struct evbuffer *out);
    json_t *(*gateway_status)(const struct tf_gateway *gateway, tf_slice match, uint64_t limit);
    const char *data;
    const tf_config_admin *config;
    tf_slice token;     /* empty: none is required */
    bool reload_failed; /* the last one */
    bool needs_restart;
} tf_admin_view;

/* Checks the Host header of a request that came by TCP, and its token if it needs one. */
bool tf_admin_admits(const tf_admin_view *view, const tf_http_request *request, bool needs_token,
                     tf_http_reply *refusal);

tf_http_body tf_admin_metrics(const tf_admin_view *view);
/* Lists at most `limit` peers and as many channels, whose name or id contains `match` in any case. */
tf_http_body tf_admin_status(const tf_admin_view *view, tf_slice match, uint64_t limit);
json_t *tf_admin_readiness(const tf_admin_view *view, bool is_authorized);
/* If the text is not UTF-8, its non-ASCII bytes become "?". */
json_t *tf_admin_string(const char *text);

#endif
