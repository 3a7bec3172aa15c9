/* The report of tf_peer_stats, for `--stats` and `ping`. */
#ifndef TF_NODE_CLI_STATS_H
#define TF_NODE_CLI_STATS_H

#include "node/cli/report.h"

/* The bucket in which the part (of 1000) of the second copies lies, counted from the earliest: its bound, TF_NEVER for the
 * last one. False: there was no second copy. */
bool tf_late_quantile(const uint64_t late[TF_LATE_BUCKETS], unsigned per_mille, tf_time *bound);

/* False for an id without a route, such as a direct route that has never worked. */
bool tf_stats_has_route(const tf_peer_stats *stats, size_t id);
/* An object that identifies a route: its kind, its interface and id if there are several uplinks, and `_name`. */
json_t *tf_stats_route_label(const tf_peer_stats *stats, size_t id);
/* An object with the state and counters of a route. */
json_t *tf_stats_route(const tf_peer_stats *stats, size_t id);

/* These add fields to a report and return it: sessions, routes and keys; rate, queue, metered bytes and poor uplinks. */
json_t *tf_stats_add(json_t *report, const tf_peer_stats *stats);
json_t *tf_stats_add_traffic(json_t *report, const tf_peer_stats *stats, const tf_traffic_stats *traffic);
/* Adds the role and its reason to each route of the report. */
void tf_stats_add_roles(json_t *report, const tf_peer *peer);

/* One line without its newline, from tf_stats_route: state, address, round trip, loss and packet size. */
void tf_stats_print_route(const json_t *route, FILE *out);
/* Two lines: sessions and dials, and datagram keys. */
void tf_stats_print_sessions(const json_t *report, FILE *out);
/* A table with a column for each route, then the histograms, the sessions and, if the report has it, the traffic. */
void tf_stats_print(const json_t *report, FILE *out);

#endif
