/* The records that are stored in the fields of a cursor, but are no reader's position. Each kind has a struct, an encoder
 * and a decoder here, and no other file knows which field holds which value. The fields are a stored format. Pure.
 *
 * A *hidden cursor* is stored in the channel that it describes, and its owner is all zeros (readers.h). A *note* is
 * stored under a key (pattern_cursor.h). Storing a cursor whose `next` is 0 deletes it. */
#ifndef TF_NODE_HUB_HIDDEN_CURSOR_H
#define TF_NODE_HUB_HIDDEN_CURSOR_H

#include "node/rpc/calls.h"
#include "node/store/store.h"

/* -- hidden cursors ------------------------------------------------------------------------------------------------ */

#define TF_MIRROR_HEAD_NAME tf_slice_str("head")
#define TF_MERGE_TAIL_NAME tf_slice_str("merged")
#define TF_KEY_HORIZON_NAME tf_slice_str("keys")

extern const tf_node_id tf_hidden_owner;

bool tf_hidden_cursor_find(const tf_store *store, uint64_t channel, tf_slice name, tf_store_cursor *out);

/* The generation of a push's position at its peer. The cursor has the same name as the push's own. */
typedef struct tf_push_generation {
    uint32_t peer_tag; /* a hash of the peer's key */
    uint32_t number;
    uint64_t start; /* its first seq; 0 deletes the cursor */
} tf_push_generation;

tf_store_cursor tf_push_generation_encode(uint64_t channel, tf_slice name, tf_push_generation generation);
tf_push_generation tf_push_generation_decode(const tf_store_cursor *cursor);

/* The last message of a mirror. */
tf_store_cursor tf_mirror_head_encode(tf_seen head);
tf_seen tf_mirror_head_decode(const tf_store_cursor *cursor);

/* The last message of a merge, by its writer's seq and clock. */
typedef struct tf_merge_tail {
    uint64_t seq;
    uint64_t time_ms;
} tf_merge_tail;

tf_store_cursor tf_merge_tail_encode(uint64_t channel, tf_merge_tail tail);
tf_merge_tail tf_merge_tail_decode(const tf_store_cursor *cursor);

/* From seq `first` to the next such cursor, a push adds `lag_ms` to the times below `below_ms`. */
typedef struct tf_time_note {
    uint64_t first;
    uint64_t below_ms; /* 0 deletes the cursor */
    uint64_t lag_ms;   /* modulo 2^64, so it can also subtract */
} tf_time_note;

/* The cursor points into `name`. */
tf_store_cursor tf_time_note_encode(tf_time_note note, uint8_t name[TF_CURSOR_NAME_MAX]);
/* `first` is 0 if the cursor is of another kind, or comes from a channel that this one has replaced. */
tf_time_note tf_time_note_decode(const tf_store_cursor *cursor);

/* An earlier head of a channel. The keys before it are the next to be forgotten. */
typedef struct tf_key_horizon {
    uint64_t epoch;
    uint64_t head;
    int64_t timestamp_ms;
} tf_key_horizon;

tf_store_cursor tf_key_horizon_encode(tf_key_horizon horizon);
tf_key_horizon tf_key_horizon_decode(const tf_store_cursor *cursor);

/* A reader has asked for the channel by name, although one of its patterns matches. Only the mark's existence is read. */
typedef struct tf_reader_mark {
    uint64_t reader_hash;
    bool is_set; /* false deletes the cursor */
} tf_reader_mark;

/* The cursor points into `name`. */
tf_store_cursor tf_reader_mark_encode(tf_reader_mark mark, uint8_t name[TF_CURSOR_NAME_MAX]);

/* The process that last subscribed with a reader's cursor in a shared store. */
typedef struct tf_active_subscriber {
    uint64_t reader_hash;
    uint64_t process;
    uint64_t replaced; /* the process before it, or 0 */
    uint64_t turn;     /* counts the processes; 0 deletes the cursor */
} tf_active_subscriber;

/* The cursor points into `name`. */
tf_store_cursor tf_active_subscriber_encode(tf_active_subscriber active, uint8_t name[TF_CURSOR_NAME_MAX]);
tf_active_subscriber tf_active_subscriber_decode(uint64_t reader_hash, const tf_store_cursor *cursor);

/* -- notes for tf_hub_note_add ------------------------------------------------------------------------------------- */

/* The time at which a pull first reached its peer. */
tf_store_cursor tf_first_contact_encode(int64_t time_ms);
int64_t tf_first_contact_decode(const tf_store_cursor *note);

/* Where a pull began in its peer's channel. */
typedef struct tf_pull_beginning {
    uint64_t epoch;
    uint64_t seq;         /* not 0 */
    int64_t head_time_ms; /* the timestamp of the channel's last message then */
} tf_pull_beginning;

tf_store_cursor tf_pull_beginning_encode(tf_pull_beginning beginning);
tf_pull_beginning tf_pull_beginning_decode(const tf_store_cursor *note);

/* A key has been a member of this node's group. Only the note's existence is read. */
tf_store_cursor tf_membership_encode(void);

/* -- notes for tf_hub_note_raise ----------------------------------------------------------------------------------- */

/* The messages that were deleted before they were pushed to a peer. */
typedef struct tf_unsent_total {
    uint64_t store_tag; /* random; it tells this total from that of a replaced store */
    uint64_t messages;
    int64_t changed_ms;
} tf_unsent_total;

tf_store_cursor tf_unsent_total_encode(tf_unsent_total total);
tf_unsent_total tf_unsent_total_decode(const tf_store_cursor *note);

/* -- notes for tf_hub_note_replace --------------------------------------------------------------------------------- */

/* A position in a peer's channel. It may move back. */
typedef struct tf_noted_position {
    uint64_t epoch;
    uint64_t seq;
} tf_noted_position;

tf_store_cursor tf_noted_position_encode(tf_noted_position position);
tf_noted_position tf_noted_position_decode(const tf_store_cursor *note);

/* The tail of a merge whose target was deleted. */
tf_store_cursor tf_deleted_tail_encode(tf_merge_tail tail);
tf_merge_tail tf_deleted_tail_decode(const tf_store_cursor *note);

/* The time at which an MQTT message was last dropped silently. 0: the warning has ended. */
tf_store_cursor tf_last_drop_encode(int64_t time_ms);
int64_t tf_last_drop_decode(const tf_store_cursor *note);

#endif
