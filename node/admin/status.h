/* Shared by status.c (the document) and status_fleet.c (its member "fleet"). */
#ifndef TF_NODE_ADMIN_STATUS_H
#define TF_NODE_ADMIN_STATUS_H

#include "node/admin/view.h"
#include "node/monitor/fleet.h"

/* The parameters of GET /api/v1/status. */
typedef struct tf_status_query {
    tf_slice match;
    uint64_t limit;
    uint64_t fleet_offset;
    uint64_t fleet_limit;
    tf_fleet_state fleet_state; /* TF_FLEET_STATES: any */
    bool omits_enrolled;        /* from "peers" */
    bool may_summarize;
} tf_status_query;

/* Whether the text contains the query's `match`, in any letter case. */
bool tf_status_matches(const tf_status_query *query, tf_slice text);
json_t *tf_status_id(const tf_node_id *id);

/* A tf_fleet_select whose ctx is the query. */
bool tf_status_selects(const void *query, const tf_registry_peer *peer, const tf_fleet_row *row);
/* The members of "fleet" except "peers". */
json_t *tf_status_fleet(const tf_fleet *fleet, const tf_status_query *query);
json_t *tf_status_fleet_row(const tf_monitor *monitor, const tf_fleet_row *row);
/* Sets "backlog", "stalled" and "stall_reason". */
void tf_status_add_report(json_t *object, tf_peer_report report, const char *stall);

#endif
