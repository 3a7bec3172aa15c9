#include "node/store/gaps.h"

#include "node/store/store.h"

tf_slice tf_skip_name(tf_skip reason)
{
    if (reason == TF_SKIP_TRIMMED) {
        return tf_slice_str("trimmed");
    }
    return reason == TF_SKIP_TOO_LARGE ? tf_slice_str("too_large") : tf_slice_str("damaged");
}

tf_skip tf_skip_of(tf_slice name)
{
    if (tf_slice_eq(name, tf_skip_name(TF_SKIP_TRIMMED))) {
        return TF_SKIP_TRIMMED;
    }
    return tf_slice_eq(name, tf_skip_name(TF_SKIP_TOO_LARGE)) ? TF_SKIP_TOO_LARGE : TF_SKIP_DAMAGED;
}

bool tf_store_gap_is_valid(uint64_t first, uint64_t last, uint64_t reason)
{
    return first >= 1 && first <= last && last < TF_STORE_SEQ_END && reason != TF_SKIP_NONE && reason < TF_SKIP_END;
}

void tf_gaps_clear(tf_gaps *gaps, const tf_mem *mem)
{
    tf_free(mem, gaps->at, gaps->capacity * sizeof(*gaps->at));
    *gaps = (tf_gaps){0};
}

bool tf_gaps_reserve(tf_gaps *gaps, const tf_mem *mem, size_t extra)
{
    size_t needed = gaps->count + extra;
    if (needed > gaps->capacity && needed <= TF_STORE_GAPS_MAX) {
        gaps->at = tf_store_grow(mem, gaps->at, &gaps->capacity, 2 * needed, sizeof(*gaps->at));
    }
    return needed <= gaps->capacity && needed <= TF_STORE_GAPS_MAX;
}

void tf_gaps_add(tf_gaps *gaps, tf_store_gap gap)
{
    TF_ASSERT(gaps->count < gaps->capacity);
    gap.skipped_before = gaps->skipped;
    gaps->at[gaps->count++] = gap;
    gaps->skipped += gap.last + 1 - gap.first;
}

/* The number of gaps that lie wholly before a seq or a rank. */
static size_t count_before(const tf_gaps *gaps, uint64_t value, bool is_rank)
{
    size_t low = 0;
    for (size_t high = gaps->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        const tf_store_gap *gap = &gaps->at[middle];
        if (is_rank ? gap->first - gap->skipped_before <= value : gap->last < value) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

void tf_gaps_trim(tf_gaps *gaps, uint64_t first)
{
    size_t dropped = count_before(gaps, first, false);
    if (dropped > 0) {
        gaps->count -= dropped;
        memmove(gaps->at, gaps->at + dropped, gaps->count * sizeof(*gaps->at));
    }
}

const tf_store_gap *tf_gaps_find(const tf_gaps *gaps, uint64_t seq)
{
    size_t i = count_before(gaps, seq, false);
    return i < gaps->count && gaps->at[i].first <= seq ? &gaps->at[i] : NULL;
}

uint64_t tf_gaps_rank(const tf_gaps *gaps, uint64_t seq)
{
    size_t i = count_before(gaps, seq, false);
    if (i == gaps->count) {
        return seq - gaps->skipped;
    }
    return (seq < gaps->at[i].first ? seq : gaps->at[i].first) - gaps->at[i].skipped_before;
}

uint64_t tf_gaps_seq(const tf_gaps *gaps, uint64_t rank)
{
    size_t i = count_before(gaps, rank, true);
    return rank + (i == gaps->count ? gaps->skipped : gaps->at[i].skipped_before);
}
