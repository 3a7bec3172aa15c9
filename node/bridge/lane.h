/* A lane moves one source channel into its target. It keeps no messages: it reads with a durable cursor, sends under
 * derived client ids, and confirms the prefix that the target has answered. After any failure it closes both ends and
 * starts again at the cursor, and the target recognizes the resends. A push leaves its cursor and its start to push.h. */
#ifndef TF_NODE_BRIDGE_LANE_H
#define TF_NODE_BRIDGE_LANE_H

#include "node/bridge/bridge.h"
#include "node/bridge/unsent.h"
#include "node/bridge/window.h"
#include "node/client/client_lease.h"
#include "node/runtime/inspect.h"

typedef struct tf_lane tf_lane;

/* What the lanes of a bridge share. They change only `ready`, `all`, `unsent`, `windows` and the counts. */
typedef struct tf_lanes {
    tf_node *node;
    tf_node_view view; /* only its constant fields are used */
    const tf_bridge_config *config;
    bool (*is_merged)(tf_node *node, const char *target); /* several sources are pulled into it, by any bridge */
    tf_client *client;                                    /* NULL: the peer is not dialled */
    bool is_online;                                       /* at the bridge's last run */
    bool is_listing; /* likewise: the peer has not yet named all channels to pull; only with keepers */
    tf_time online_at;
    tf_list_node in_group; /* see tf_inlets_add_bridge */
    bool is_draining;
    tf_list all;
    tf_list ready; /* tf_inbox, whose owner is a lane that must run */
    tf_bridge_counts counts[TF_BRIDGE_DIRECTIONS];
    tf_unsent unsent;
    tf_windows windows;
    uint64_t cursor_saves; /* commits only for the cursor of a push */
} tf_lanes;

/* For the jitter of a pause that starts now. */
uint64_t tf_lanes_seed(const tf_lanes *lanes);
/* Of a push that has no lane, by its stored cursor. */
uint64_t tf_lanes_stored_backlog(const tf_lanes *lanes, const tf_bridge_rule *rule, const tf_store_channel *source);

/* `source` matches the rule. `key` is the bridge's. NULL: no memory. */
tf_lane *tf_lane_new(tf_lanes *lanes, const tf_bridge_rule *rule, tf_slice source, uint64_t key);
void tf_lane_free(tf_lane *lane);
/* Iterates over the lanes, starting with NULL. */
tf_lane *tf_lane_next(const tf_lanes *lanes, const tf_lane *lane);
uint64_t tf_lane_key(const tf_lane *lane);

/* False: the source no longer exists, and the lane must be freed. */
bool tf_lane_run(tf_lane *lane);
/* Before a pull first runs: if it has no position, it starts at this time, or with 0 after the last message. */
void tf_lane_skip_history(tf_lane *lane, int64_t before_ms);
/* The source exists and is readable. */
void tf_lane_listed(tf_lane *lane);
/* Call it regularly while there is a backlog: a full inbox gets no news of the source's deletion. */
void tf_lane_check_source(tf_lane *lane, bool is_online);
/* A local channel has been deleted. True: it is the lane's source. */
bool tf_lane_channel_deleted(tf_lane *lane, uint64_t number, uint64_t head);
/* The client has changed. */
void tf_lane_restart(tf_lane *lane);
/* The peer has confirmed the clock, or tf_hub_clock_version has changed. */
void tf_lane_follow_clock(tf_lane *lane, bool has_changed);
/* tf_push_time_save, for a push. */
bool tf_lane_save_lag(const tf_lane *lane);
/* The node's traffic settings have changed. */
void tf_lane_update_traffic(const tf_lane *lane);
void tf_lane_drain(const tf_lane *lane);
bool tf_lane_is_drained(const tf_lane *lane, bool is_online);
tf_bridge_channel tf_lane_inspect(const tf_lane *lane, bool is_online);

/* For its inlet, and those of the other lanes into its target: */
void tf_lane_alert(tf_lane *lane);
/* The peer has refused the source, or does not have it. */
bool tf_lane_lacks_source(const tf_lane *lane);
/* It has passed all messages that the source is known to have. */
bool tf_lane_is_idle(const tf_lane *lane);
void tf_lane_add_lost(tf_lane *lane, uint64_t count);
/* Also logs them. */
void tf_lane_count_lost(tf_lane *lane, uint64_t first, uint64_t end, tf_slice cause);

#endif
