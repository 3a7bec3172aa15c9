/* The messages of one channel that a consumer has received but not finished. Consecutive seqs share one entry, so a
 * consumer that works in order needs only one. */
#ifndef TF_NODE_CLIENT_UNFINISHED_H
#define TF_NODE_CLIENT_UNFINISHED_H

#include "proto/types.h"

#define TF_UNFINISHED_RUNS_MAX 65536u /* 1 MiB, and far more separate jobs than a consumer runs at once */

typedef struct tf_unfinished {
    struct tf_unfinished_run *runs; /* ascending */
    uint32_t count;
    uint32_t capacity;
    uint64_t finished; /* the highest finished seq */
    uint64_t unlisted; /* the highest received seq for which there was no room; 0: none */
    uint64_t lagging;  /* the last seq that was found far behind `finished` */
    tf_time lagging_since;
    bool has_reported;
} tf_unfinished;

/* Also frees its memory. A zeroed value is empty. */
void tf_unfinished_clear(tf_unfinished *set, const tf_mem *mem);
/* A seq that is not above the earlier ones replaces those from there on. */
void tf_unfinished_add(tf_unfinished *set, const tf_mem *mem, uint64_t seq);
/* TF_ERR_LIMIT_ITEMS or TF_ERR_NOMEM: there is no room to list it, or there was none for a message that is unfinished. */
TF_MUST_CHECK tf_err tf_unfinished_finish(tf_unfinished *set, const tf_mem *mem, uint64_t seq);
void tf_unfinished_finish_through(tf_unfinished *set, uint64_t seq);
/* Every received message up to this seq is finished. */
uint64_t tf_unfinished_position(const tf_unfinished *set);
/* The seq that tf_sub_overdue reports, or 0. */
uint64_t tf_unfinished_overdue(tf_unfinished *set, tf_time now, bool is_closing);

#endif
