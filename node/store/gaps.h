/* The ranges of a mirrored channel that its home could not supply (N9). A gap takes the same space whatever its length:
 * stores keep messages densely by rank, which is the seq minus the seqs skipped before it. Pure. */
#ifndef TF_NODE_STORE_GAPS_H
#define TF_NODE_STORE_GAPS_H

#include "proto/types.h"

#define TF_STORE_GAPS_MAX 65536u /* per channel */
#define TF_STORE_SEQ_END ((uint64_t)1 << 61)

/* These numbers are stored on disk. */
typedef enum tf_skip { TF_SKIP_NONE, TF_SKIP_TRIMMED, TF_SKIP_DAMAGED, TF_SKIP_TOO_LARGE, TF_SKIP_END } tf_skip;

typedef struct tf_store_gap {
    uint64_t first;
    uint64_t last;
    uint64_t skipped_before; /* set by tf_gaps_add */
    tf_skip reason;
} tf_store_gap;

/* Zero-initialize. */
typedef struct tf_gaps {
    tf_store_gap *at; /* ascending */
    size_t count;
    size_t capacity;
    uint64_t skipped; /* including gaps that were dropped */
} tf_gaps;

/* The reason as it is written on the wire, and the inverse. An unknown reason counts as damage. */
tf_slice tf_skip_name(tf_skip reason);
tf_skip tf_skip_of(tf_slice name);
bool tf_store_gap_is_valid(uint64_t first, uint64_t last, uint64_t reason);

void tf_gaps_clear(tf_gaps *gaps, const tf_mem *mem);
/* False: out of memory, or more than TF_STORE_GAPS_MAX. */
TF_MUST_CHECK bool tf_gaps_reserve(tf_gaps *gaps, const tf_mem *mem, size_t extra);
/* The gap is above all others, and has a reserved place. */
void tf_gaps_add(tf_gaps *gaps, tf_store_gap gap);
/* Drops the gaps that end below `first`. Ranks from there on do not change. */
void tf_gaps_trim(tf_gaps *gaps, uint64_t first);

/* The gap that contains seq, or NULL. */
const tf_store_gap *tf_gaps_find(const tf_gaps *gaps, uint64_t seq);
/* The rank of the first message at or after seq, and the seq of a rank. */
uint64_t tf_gaps_rank(const tf_gaps *gaps, uint64_t seq);
uint64_t tf_gaps_seq(const tf_gaps *gaps, uint64_t rank);

#endif
