/* The stored position of a merge: the target's newest pulled message, and a hidden cursor that outlives its trim.
 * A note (pattern_cursor.h) outlives the deletion of the target. */
#ifndef TF_NODE_BRIDGE_MERGE_RECORD_H
#define TF_NODE_BRIDGE_MERGE_RECORD_H

#include "node/bridge/merge.h"
#include "node/bridge/pull_search.h"
#include "node/hub/lazy_cursor.h"

/* To be embedded, and not moved. */
typedef struct tf_merge_record {
    const tf_node_view *node;
    char target[TF_CHANNEL_NAME_MAX + 1];
    tf_lazy_cursor cursor; /* holds a tf_merge_tail */
    uint64_t head;         /* the merge knows the target up to this seq */
    uint64_t search_head;  /* of the target when the search began; 0: none is under way */
    tf_pull_search search;
} tf_merge_record;

tf_place tf_place_of(tf_slice client_id);

bool tf_merge_record_exists(const tf_node_view *node, uint64_t channel);
/* Gives the merge the tail of the cursor or the note. `node` is borrowed. */
void tf_merge_record_init(tf_merge_record *record, const tf_node_view *node, tf_slice target, tf_merge *merge);
void tf_merge_record_note_deletion(const tf_merge_record *record, tf_place tail);
/* Gives the merge its tail, also after sends whose answers were lost. False: the store is reading. */
bool tf_merge_record_load(tf_merge_record *record, const tf_lanes *lanes, tf_merge *merge);
/* The target has this message at `seq`. */
void tf_merge_record_move(tf_merge_record *record, const tf_lanes *lanes, tf_place place, uint64_t seq);
/* TF_MERGE_KEY_UNASKED: the store is reading. */
tf_merge_key tf_merge_record_find(const tf_merge_record *record, tf_slice client_id);
/* Queues what is not stored yet. It may be freed afterwards. */
void tf_merge_record_flush(tf_merge_record *record);

#endif
