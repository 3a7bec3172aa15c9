/* Shared by metrics.c (peers) and metrics_node.c (everything else). False means out of memory. */
#ifndef TF_NODE_ADMIN_METRICS_H
#define TF_NODE_ADMIN_METRICS_H

#include "node/admin/view.h"
#include "node/monitor/fleet.h"

bool tf_metrics_node(struct evbuffer *out, const tf_admin_view *view, const tf_survey *survey, const tf_fleet *fleet);

#endif
