/* Reads the monotonic clock and the wall clock as a pair, for code that detects steps from their difference. */
#ifndef TF_NODE_SYS_CLOCKS_H
#define TF_NODE_SYS_CLOCKS_H

#include "node/base/dating.h"

typedef struct tf_clocks {
    tf_time now;
    int64_t wall_ms;
} tf_clocks;

/* Both values are of the same moment, even if the process is stopped or the machine suspended during the call. */
tf_clocks tf_clocks_read(void);
/* For an expiry that was just computed from the wall clock. It reads no clock for 0. */
tf_dating tf_clocks_dating(int64_t expires_ms);
/* Names the boot, and with it the origin of the monotonic clock. 0: unknown. */
uint64_t tf_clocks_boot(void);

#endif
