/* Shared by metrics.c (peers), metrics_vehicles.c and metrics_node.c (everything else). False means out of memory. */
#ifndef TF_NODE_ADMIN_METRICS_H
#define TF_NODE_ADMIN_METRICS_H

#include "node/admin/view.h"
#include "node/monitor/fleet.h"

bool tf_metrics_node(struct evbuffer *out, const tf_admin_view *view, const tf_survey *survey, const tf_fleet *fleet);

/* A tf_fleet_select for the rows that tf_metrics_vehicles needs. It takes no ctx. */
bool tf_metrics_selects(const void *ctx, const tf_registry_peer *peer, const tf_fleet_row *row);
/* Sorts the rows. */
bool tf_metrics_vehicles(struct evbuffer *out, tf_fleet *fleet);

#endif
