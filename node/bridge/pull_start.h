/* Where the pulls of this store began. The peer keeps their positions, but a restore can take those away or back. The
 * target recognizes the messages that it has; these records cover the earlier ones, which it never had. They are written
 * once, as notes (pattern_cursor.h). A further note follows the messages that it has skipped as expired or
 * superseded, and with start = all, one follows this store's own position. All times are by the peer's clock. */
#ifndef TF_NODE_BRIDGE_PULL_START_H
#define TF_NODE_BRIDGE_PULL_START_H

#include "node/bridge/pull_search.h"

/* When a rule with start = new first reached the peer. 0: not yet. */
int64_t tf_first_contact_find(const tf_lanes *lanes, const tf_bridge_rule *rule);
void tf_first_contact_record(const tf_lanes *lanes, const tf_bridge_rule *rule, int64_t time_ms);

/* Of one lane. A zeroed one excludes nothing. */
typedef struct tf_pull_start {
    uint64_t key;
    uint64_t refetch_key; /* of the note that an operator has asked for the earlier messages too */
    bool is_target_empty; /* and the lane has not subscribed yet */
    bool is_wanted;       /* the next subscription may start after messages that the target never had */
    uint64_t later_epoch; /* of the current subscription; 0: the pull began in that epoch */
    uint64_t seq;         /* where the pull began; 0: unknown, or nothing is excluded */
    int64_t time_ms;      /* of the source's last message then */
    uint64_t epoch;       /* of the current subscription */
    uint64_t position_key;
    uint64_t skipped_key;
    uint64_t skipped_end;  /* of a gap that is not confirmed yet; the lane sets it */
    uint64_t passed_epoch; /* in this earlier epoch, the pull has passed the seqs below the next field */
    uint64_t passed_end;
    tf_pull_search search;
} tf_pull_start;

void tf_pull_start_init(tf_pull_start *start, const tf_lanes *lanes, const char *source, const char *target);
/* With start = all, the peer's cursor may be past messages that this store never had. *seq is where the pull must then
 * begin again, or else 0. False: it is not known yet, so call again shortly. */
bool tf_pull_start_find_skipped(tf_pull_start *start, const tf_lanes *lanes, const char *target,
                                const tf_node_event *subscribed, uint64_t *seq);
void tf_pull_start_subscribed(tf_pull_start *start, const tf_lanes *lanes, const tf_node_event *subscribed);
/* Every message before `done` is stored or skipped. */
void tf_pull_start_confirmed(tf_pull_start *start, const tf_lanes *lanes, uint64_t done);
/* True if a restore has brought back a message from before the pull began. */
bool tf_pull_start_excludes(const tf_pull_start *start, const tf_node_event *message);
/* The same for one from before the last message that the pull has skipped as expired or superseded. */
bool tf_pull_start_has_passed(const tf_pull_start *start, const tf_node_event *message);

#endif
