/* The enrolled peers of a relay's store, each with the state of its best session on this relay. */
#ifndef TF_NODE_MONITOR_FLEET_H
#define TF_NODE_MONITOR_FLEET_H

#include "node/fleet/registry.h"
#include "node/monitor/peers.h"

/* In the order in which rows are listed. */
typedef enum tf_fleet_state {
    TF_FLEET_STALLED, /* it is connected, and reports that one of its bridges is refused */
    TF_FLEET_DOWN,
    TF_FLEET_DEGRADED,
    TF_FLEET_UP,
    TF_FLEET_OFFLINE,
    TF_FLEET_STATES
} tf_fleet_state;

const char *tf_fleet_state_name(tf_fleet_state state);

typedef struct tf_fleet_row {
    tf_node_id id;
    char name[TF_PEER_NAME_MAX + 1];
    tf_fleet_state state;
    tf_peer_report report;
    int64_t seen_ms;
    const tf_peer_row *session; /* in the survey; NULL: it has none */
} tf_fleet_row;

/* A copy that stays valid as long as the survey from which it was made. */
typedef struct tf_fleet {
    uint64_t enrolled;
    uint64_t states[TF_FLEET_STATES];
    uint64_t backlog;
    uint64_t sessions;
    uint64_t invitations; /* open ones */
    int64_t now_ms;
    const char *problem; /* static; NULL: the list of peers is up to date */
    tf_fleet_row *rows;  /* the selected ones, problems first */
    size_t row_count;
} tf_fleet;

typedef bool tf_fleet_select(const void *ctx, const tf_registry_peer *peer, tf_fleet_state state);

/* With `select` NULL, it only counts. TF_ERR_NOMEM. Clear the fleet in either case. */
TF_MUST_CHECK tf_err tf_monitor_fleet(const tf_monitor *monitor, const tf_survey *survey, tf_fleet_select *select,
                                      const void *ctx, tf_fleet *out);
void tf_fleet_clear(tf_fleet *fleet);
/* Puts the row with this name first, so that a search for car7 does not bury it under car70 to car7999. */
void tf_fleet_move_to_top(tf_fleet *fleet, tf_slice name);
/* False: the key is not enrolled, or no longer. */
bool tf_monitor_find_enrolled(const tf_monitor *monitor, const tf_node_id *id, tf_registry_peer *out);

#endif
