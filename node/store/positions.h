/* All positions of a store, in memory, with the totals of each sender. A part of the catalog. Pure. One thread. */
#ifndef TF_NODE_STORE_POSITIONS_H
#define TF_NODE_STORE_POSITIONS_H

#include "node/store/position.h"
#include "proto/map.h"

#define TF_POSITION_COST 256u /* bytes that one takes in memory or in an index, about */

typedef struct tf_push_totals {
    uint64_t positions;
    uint64_t lost;
    uint64_t expired;
    uint64_t conflicts;
    int64_t conflict_ms; /* of the last one; 0: there was none */
    int64_t lost_ms;     /* likewise for a loss */
    uint64_t rewinds;    /* positions that were lost, taken back or deleted for a refill since the store was opened */
} tf_push_totals;

typedef struct tf_positions {
    const tf_mem *mem;
    uint64_t hash_key;
    tf_map by_key;
    tf_map senders;
    tf_map targets; /* a hash of sender and target -> the number of their positions */
    tf_map origins; /* tf_position.origin -> the senders that have had it, chained */
    tf_push_totals totals;
} tf_positions;

void tf_positions_init(tf_positions *positions, const tf_mem *mem, uint64_t hash_key);
void tf_positions_clear(tf_positions *positions);

/* Sets a position, or deletes it if its generation is 0. TF_ERR_NOMEM: nothing changed. */
TF_MUST_CHECK tf_err tf_positions_put(tf_positions *positions, const tf_position *position);
/* See tf_position_advance. No-op if there is no such position. */
void tf_positions_advance(tf_positions *positions, const tf_position_key *key, tf_bridge_mark message, int64_t now_ms);
/* After all positions were loaded again: counts those that are behind their earlier state. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_positions_count_rewinds(tf_positions *positions, const tf_positions *earlier);

/* Only the key is set if there is no such position. */
tf_position tf_positions_get(const tf_positions *positions, const tf_position_key *key);
/* Iterates over the positions of a sender, starting with NULL. */
const tf_position *tf_positions_next(const tf_positions *positions, const tf_sender *sender, const tf_position *after);
/* The senders that have had a position with this origin since loading, newest first. NULL: `index` is past the last. */
const tf_sender *tf_positions_sender_of(const tf_positions *positions, uint64_t origin, size_t index);
/* Takes time in proportion to all positions. `visit` must not change them. */
void tf_positions_visit_target(const tf_positions *positions, uint64_t target,
                               void (*visit)(void *ctx, const tf_position *position), void *ctx);
uint64_t tf_positions_count(const tf_positions *positions, const tf_sender *sender, uint64_t target);
tf_push_totals tf_positions_totals(const tf_positions *positions, const tf_sender *sender);

#endif
