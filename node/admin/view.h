/* The state of a relay that the admin endpoints read, and the documents made from it. */
#ifndef TF_NODE_ADMIN_VIEW_H
#define TF_NODE_ADMIN_VIEW_H

#include <jansson.h>

#include "node/front/front.h"
#include "node/http/server.h"
#include "node/monitor/events.h"
#include "node/monitor/peers.h"
#include "node/monitor/summary.h"

typedef struct tf_admin_view {
    const tf_front_host *host;
    tf_node *node; /* the host's */
    tf_monitor *monitor;
    tf_time started;
    int64_t started_ms; /* this and the next: since 1970 */
    int64_t loaded_ms;
    tf_slice token; /* empty: none is required */
} tf_admin_view;

/* Checks the Host header of a request that came by TCP, and its token if it needs one. */
bool tf_admin_admits(const tf_admin_view *view, const tf_http_request *request, bool needs_token,
                     tf_http_reply *refusal);

void tf_admin_summarize(const tf_admin_view *view, tf_summary *out);
tf_http_body tf_admin_metrics(const tf_admin_view *view);
tf_http_reply tf_admin_status(const tf_admin_view *view, const tf_http_request *request);
json_t *tf_admin_readiness(const tf_admin_view *view, bool is_authorized);
/* If the text is not UTF-8, its non-ASCII bytes become "?". */
json_t *tf_admin_string(const char *text);

#endif
