/* Public API: store statistics. */
#ifndef TF_NODE_STORE_PUBLIC_H
#define TF_NODE_STORE_PUBLIC_H

#include "proto/types.h"

typedef enum tf_store_state {
    TF_STORE_WRITABLE,
    TF_STORE_FULL,       /* appends are refused store_full; it tries again by itself */
    TF_STORE_UNAVAILABLE /* it cannot write for another reason (read-only, a failed fsync); it tries again by itself */
} tf_store_state;

typedef struct tf_store_stats {
    tf_store_state state;
    uint64_t channels;
    uint64_t messages;       /* that are kept */
    uint64_t bytes;          /* used, overhead included */
    uint64_t bytes_max;      /* 0: no bound of its own */
    uint64_t groups;         /* committed */
    uint64_t commits_failed; /* writes or syncs that failed */
    uint64_t unapplied;      /* ops that are committed and not yet in the index (S11) */
} tf_store_stats;

#endif
