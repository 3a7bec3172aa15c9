/* How far behind the wall clock was when this process started. A board without a clock battery resumes the time at
 * which it was switched off. The lag is measured once, and lasts until the clock steps. It corrects the times of pushed
 * messages, and never expires anything. Pure. */
#ifndef TF_NODE_HUB_CLOCK_LAG_H
#define TF_NODE_HUB_CLOCK_LAG_H

#include "node/rpc/peer_clock.h"
#include "node/store/store.h"

#define TF_CLOCK_LAG_LEAST_MS 60000 /* a smaller difference may be drift, or the delay of a slow link */

/* To be embedded. Zeros mean no lag. Others may read the fields. */
typedef struct tf_clock_lag {
    bool is_unknown;           /* the clock is suspect, and has not been measured */
    bool has_ended;            /* below_ms is final */
    int64_t ms;                /* 0: none */
    int64_t below_ms;          /* the readings below it have the lag; it only grows */
    struct tf_lag_head *heads; /* of the channels at the start */
    size_t head_count;
} tf_clock_lag;

/* Call it before the process stores a message. Without memory, the clock counts as right. */
void tf_clock_lag_suspect(tf_clock_lag *lag, const tf_store *store, const tf_mem *mem);
void tf_clock_lag_clear(tf_clock_lag *lag, const tf_mem *mem);

/* Another clock is `ahead_ms` ahead. If it agrees with the own one as it was at the start, there is no lag. */
void tf_clock_lag_compare(tf_clock_lag *lag, tf_own_clock own, int64_t ahead_ms);
/* Takes the right time, or 0 if that is not known. The first call sets the lag, and later ones extend or end it. */
void tf_clock_lag_measure(tf_clock_lag *lag, tf_own_clock own, int64_t right_ms);
/* No reading after this one has the lag. */
void tf_clock_lag_end(tf_clock_lag *lag, int64_t reading_ms);
/* The first seq of a channel that this process has stored. No earlier process can have sent it. */
uint64_t tf_clock_lag_first_seq(const tf_clock_lag *lag, uint64_t channel);

#endif
