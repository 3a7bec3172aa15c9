#include "node/hub/clock_lag.h"

#define REACH_MOST_MS 600000 /* each extension costs a commit, but cannot be taken back */

typedef struct tf_lag_head {
    uint64_t channel;
    uint64_t seq;
} tf_lag_head;

void tf_clock_lag_suspect(tf_clock_lag *lag, const tf_store *store, const tf_mem *mem)
{
    tf_store_channel stored;
    size_t count = 0;
    for (uint64_t at = 0; store->table->channel_next(store->ctx, &at, &stored);) {
        count++;
    }
    lag->heads = count > 0 ? tf_alloc(mem, count * sizeof(*lag->heads)) : NULL;
    lag->is_unknown = count == 0 || lag->heads != NULL;
    for (uint64_t at = 0; lag->heads != NULL && store->table->channel_next(store->ctx, &at, &stored);) {
        TF_ASSERT(lag->head_count < count);
        lag->heads[lag->head_count++] = (tf_lag_head){stored.number, stored.head};
    }
}

void tf_clock_lag_clear(tf_clock_lag *lag, const tf_mem *mem)
{
    tf_free(mem, lag->heads, lag->head_count * sizeof(*lag->heads));
    *lag = (tf_clock_lag){0};
}

static int64_t smaller(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static void extend(tf_clock_lag *lag, int64_t below_ms)
{
    if (!lag->has_ended && below_ms > lag->below_ms) {
        lag->below_ms = below_ms;
    }
}

void tf_clock_lag_end(tf_clock_lag *lag, int64_t reading_ms)
{
    extend(lag, reading_ms + TF_CLOCK_STEP_MS);
    lag->has_ended = true;
}

void tf_clock_lag_compare(tf_clock_lag *lag, tf_own_clock own, int64_t ahead_ms)
{
    if (own.stepped_ms + ahead_ms < TF_CLOCK_LAG_LEAST_MS) {
        lag->is_unknown = false;
    }
}

void tf_clock_lag_measure(tf_clock_lag *lag, tf_own_clock own, int64_t right_ms)
{
    const int64_t ahead_ms = right_ms - own.wall_ms;
    if (lag->is_unknown) {
        /* After a step there are two opinions, and the smaller counts. */
        const int64_t lag_ms = lag->has_ended ? own.stepped_ms + smaller(ahead_ms, 0) : ahead_ms;
        lag->is_unknown = false;
        lag->ms = lag_ms >= TF_CLOCK_LAG_LEAST_MS ? lag_ms : 0;
    }
    const bool is_contradicted = right_ms != 0 && ahead_ms < lag->ms / 2;
    if (is_contradicted) {
        tf_clock_lag_end(lag, own.wall_ms);
    } else { /* only so far that a step to the right time jumps past it */
        extend(lag, own.wall_ms + smaller(lag->ms / 2, REACH_MOST_MS));
    }
}

uint64_t tf_clock_lag_first_seq(const tf_clock_lag *lag, uint64_t channel)
{
    for (size_t i = 0; i < lag->head_count; i++) {
        if (lag->heads[i].channel == channel) {
            return lag->heads[i].seq + 1;
        }
    }
    return 1;
}
