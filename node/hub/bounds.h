/* What retention has learned about each channel, so that it asks the store only when something may be due. Losing an
 * entry costs a lookup, and nothing else. Pure. */
#ifndef TF_NODE_HUB_BOUNDS_H
#define TF_NODE_HUB_BOUNDS_H

#include "node/base/numbered.h"
#include "node/hub/rest.h"
#include "node/store/store.h"

typedef struct tf_bounds {
    uint64_t epoch; /* this and the next: of the channel, to notice a restored store */
    uint64_t first;
    int64_t messages_ms; /* no kept message is older */
    int64_t keys_ms;     /* no key is older */
    uint64_t reach_ms;   /* how far ahead the next lookup by age looks; 0: only at what is due now */
    uint64_t sized_head; /* with this head, nothing had to go for a limit of sized_bytes */
    uint64_t sized_bytes;
    tf_rest rest;
} tf_bounds;

/* The channel's entry in `table`, which is made if there is none. NULL: out of memory. */
tf_bounds *tf_bounds_of(tf_numbered *table, const tf_mem *mem, const tf_store_channel *channel);
/* The channel has a message, and none that is older than this. */
void tf_bounds_raise(tf_bounds *bounds, int64_t timestamp_ms);
void tf_bounds_clear(tf_numbered *table, const tf_mem *mem);

#endif
