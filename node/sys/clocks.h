/* Reads the monotonic clock and the wall clock as a pair, for code that detects steps from their difference. */
#ifndef TF_NODE_SYS_CLOCKS_H
#define TF_NODE_SYS_CLOCKS_H

#include "proto/types.h"

typedef struct tf_clocks {
    tf_time now;
    int64_t wall_ms;
} tf_clocks;

/* Both values are of the same moment, even if the process is stopped or the machine suspended during the call. */
tf_clocks tf_clocks_read(void);

#endif
