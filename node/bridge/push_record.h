/* What a push stores in its source channel: its cursor, and a hidden cursor with the generation of its position. The
 * second tells a target that has lost the position from one that never had it. */
#ifndef TF_NODE_BRIDGE_PUSH_RECORD_H
#define TF_NODE_BRIDGE_PUSH_RECORD_H

#include "node/bridge/lane.h"
#include "node/hub/lazy_cursor.h"
#include "node/runtime/loop.h"

/* To be embedded. */
typedef struct tf_push_record {
    tf_lanes *lanes;
    tf_lazy_cursor cursor;
    tf_lazy_cursor generation;
    tf_timer save;
} tf_push_record;

/* The names are borrowed. */
void tf_push_record_init(tf_push_record *record, tf_lanes *lanes, const char *source, const char *cursor);
/* Queues what is not stored yet. It may be freed afterwards. */
void tf_push_record_flush(tf_push_record *record);
/* The stored cursor is at `next`. */
void tf_push_record_load(tf_push_record *record, const tf_store_channel *source, uint64_t next);
/* It was loaded from this channel, in this epoch. */
bool tf_push_record_is_of(const tf_push_record *record, const tf_store_channel *source);

void tf_push_record_move(tf_push_record *record, uint64_t next, bool is_urgent);
/* At the bridge's present peer, under any of its keys. 0: none. */
uint64_t tf_push_record_generation(const tf_push_record *record);
/* The first seq of that generation, at whichever peer. 0: the push is new, or has last used keys. */
uint64_t tf_push_record_start(const tf_push_record *record);
void tf_push_record_set_generation(tf_push_record *record, uint64_t generation, uint64_t start);

#endif
