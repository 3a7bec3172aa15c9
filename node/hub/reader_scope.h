/* What a durable reader reads. Claims, the status and a release all ask here. Pure.
 *
 * A reader is a key and a durable name. It has one cursor in each channel that it has opened, and one or more
 * *subscriptions* that use those cursors: patterns (pattern_cursor.h) and single channels. A cursor outside all of its
 * patterns is such a single channel. Inside one, a hidden cursor records that the reader has asked for the channel itself.
 * Its name is "named:" and a hash of the reader, and its fields have no meaning. */
#ifndef TF_NODE_HUB_READER_SCOPE_H
#define TF_NODE_HUB_READER_SCOPE_H

#include "node/hub/pattern_cursor.h"

/* Records whether a durable subscriber has come to the channel through one of its patterns. */
void tf_reader_scope_note_subscribe(const tf_port_call *call, const tf_args_subscribe *args);
/* Call it when the deletion of a cursor is committed. */
void tf_reader_scope_note_deletion(tf_hub *hub, const tf_pending *deletion);
/* Call it before a cursor moves to the key `to`. If the old key read the channel singly, the new one does too. */
void tf_reader_scope_hand_over(tf_hub *hub, const tf_store_channel *channel, const tf_store_cursor *cursor,
                               const tf_node_id *to);

/* Finds the newest pattern through which the reader uses a channel's cursor. False: it reads the channel singly. */
bool tf_reader_scope_find_pattern(tf_hub *hub, const tf_store_channel *channel, const tf_store_cursor *cursor,
                                  tf_store_cursor *out);
/* True if the pattern waits for all of a channel that was created after it began, and that it has not opened. It does
 * not if its key was removed or never had the right, or if the channel is outside its shares. `memo` starts empty, and
 * keeps the results of searches through all channels. Clear it when cursors or rights may have changed. */
bool tf_reader_scope_awaits(tf_hub *hub, tf_map *memo, const tf_store_cursor *pattern, const tf_store_channel *channel);
/* True if any pattern that may read the channel has yet to open it. */
bool tf_reader_scope_is_expected(tf_hub *hub, const tf_store_channel *channel);

/* For reports. The pattern stores only a hash of its durable name, so this looks for a cursor. Empty: there is none. */
tf_slice tf_reader_scope_find_name(const tf_hub *hub, const tf_store_cursor *pattern);
/* True if the reader has begun another pattern after this one. */
bool tf_reader_scope_has_successor(tf_hub *hub, const tf_store_cursor *pattern);
/* True if the key is known to lack the right to read the channel. */
bool tf_reader_scope_is_barred(const tf_hub *hub, const tf_node_id *owner, tf_slice channel);

typedef struct tf_release {
    tf_node_id owner;
    /* A channel or a pattern, and the durable name. For a pattern, that may be its hash, or empty if there is only one. */
    tf_args_watch reader;
    bool keeps_used; /* spare the cursors that are running, or that another subscription of the reader uses */
} tf_release;

typedef enum tf_release_result {
    TF_RELEASE_DONE,    /* nothing is left to delete */
    TF_RELEASE_AGAIN,   /* deletions are queued, so repeat the call */
    TF_RELEASE_RUNNING, /* what is left is in use */
    TF_RELEASE_AMBIGUOUS
} tf_release_result;

/* Deletes a subscription and its cursors. It checks no rights. */
tf_release_result tf_reader_scope_release(tf_hub *hub, const tf_release *release);

#endif
