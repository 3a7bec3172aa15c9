#include "node/client/unfinished.h"

/* A pool of workers finishes messages out of order, but rarely by this much. */
#define OVERDUE_SEQS 100u
#define OVERDUE_AFTER (60 * TF_SECOND)

typedef struct tf_unfinished_run {
    uint64_t first;
    uint64_t last;
} run;

void tf_unfinished_clear(tf_unfinished *set, const tf_mem *mem)
{
    tf_free(mem, set->runs, set->capacity * sizeof(run));
    *set = (tf_unfinished){.runs = NULL};
}

static tf_err insert(tf_unfinished *set, const tf_mem *mem, uint32_t at, run added)
{
    if (set->count == TF_UNFINISHED_RUNS_MAX) {
        return TF_ERR_LIMIT_ITEMS;
    }
    if (set->count == set->capacity) {
        const uint32_t capacity = set->capacity == 0 ? 1 : 2 * set->capacity;
        run *runs = tf_alloc(mem, capacity * sizeof(run));
        if (runs == NULL) {
            return TF_ERR_NOMEM;
        }
        if (set->count > 0) {
            memcpy(runs, set->runs, set->count * sizeof(run));
        }
        tf_free(mem, set->runs, set->capacity * sizeof(run));
        set->runs = runs;
        set->capacity = capacity;
    }
    memmove(&set->runs[at + 1], &set->runs[at], (set->count - at) * sizeof(run));
    set->runs[at] = added;
    set->count++;
    return TF_OK;
}

static void erase(tf_unfinished *set, uint32_t at, uint32_t count)
{
    if (count > 0) {
        set->count -= count;
        memmove(&set->runs[at], &set->runs[at + count], (set->count - at) * sizeof(run));
    }
}

/* The first run that ends at or after the seq. */
static uint32_t find(const tf_unfinished *set, uint64_t seq)
{
    uint32_t low = 0;
    for (uint32_t high = set->count; low < high;) {
        const uint32_t middle = low + (high - low) / 2;
        if (set->runs[middle].last < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

void tf_unfinished_add(tf_unfinished *set, const tf_mem *mem, uint64_t seq)
{
    while (set->count > 0 && set->runs[set->count - 1].first >= seq) {
        set->count--;
    }
    if (set->finished >= seq) {
        set->finished = seq - 1;
    }
    if (set->count > 0 && set->runs[set->count - 1].last + 1 >= seq) {
        set->runs[set->count - 1].last = seq;
    } else if (insert(set, mem, set->count, (run){seq, seq}) != TF_OK) {
        set->unlisted = seq;
    }
}

tf_err tf_unfinished_finish(tf_unfinished *set, const tf_mem *mem, uint64_t seq)
{
    if (set->unlisted != 0) {
        return TF_ERR_LIMIT_ITEMS;
    }
    const uint32_t at = find(set, seq);
    if (at == set->count || set->runs[at].first > seq) {
        return TF_OK;
    }
    const run found = set->runs[at];
    if (found.first == found.last) {
        erase(set, at, 1);
    } else if (seq == found.first) {
        set->runs[at].first++;
    } else {
        const tf_err err = seq == found.last ? TF_OK : insert(set, mem, at + 1, (run){seq + 1, found.last});
        if (err != TF_OK) {
            return err;
        }
        set->runs[at].last = seq - 1;
    }
    if (seq > set->finished) {
        set->finished = seq;
    }
    return TF_OK;
}

void tf_unfinished_finish_through(tf_unfinished *set, uint64_t seq)
{
    erase(set, 0, find(set, seq + 1));
    if (set->count > 0 && set->runs[0].first <= seq) {
        set->runs[0].first = seq + 1;
    }
    if (seq > set->finished) {
        set->finished = seq;
    }
    if (seq >= set->unlisted) {
        set->unlisted = 0;
    }
}

uint64_t tf_unfinished_position(const tf_unfinished *set)
{
    return set->count > 0 && set->runs[0].first <= set->finished ? set->runs[0].first - 1 : set->finished;
}

uint64_t tf_unfinished_overdue(tf_unfinished *set, tf_time now, bool is_closing)
{
    const uint64_t position = tf_unfinished_position(set);
    if (set->has_reported || set->finished - position <= OVERDUE_SEQS) {
        return 0;
    }
    if (set->lagging != position + 1) {
        set->lagging = position + 1;
        set->lagging_since = now;
    }
    set->has_reported = is_closing || now >= set->lagging_since + OVERDUE_AFTER;
    return set->has_reported ? set->lagging : 0;
}
