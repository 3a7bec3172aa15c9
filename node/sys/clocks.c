#include "node/sys/clocks.h"

#include <xxhash.h>

#include "node/sys/edge_mem.h"
#include "paths/system.h"

#define SPREAD_MAX (100 * TF_MS) /* far below the smallest step that counts */
#define ATTEMPTS_MAX 4u          /* a process that pauses in every attempt, as in a debugger, must still proceed */

tf_clocks tf_clocks_read(void)
{
    tf_clocks clocks = {.now = tf_edge_now()};
    for (unsigned attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        const tf_time before = clocks.now;
        clocks.wall_ms = tf_edge_wall_ms();
        clocks.now = tf_edge_now();
        if (clocks.now - before <= SPREAD_MAX) {
            break;
        }
    }
    return clocks;
}

tf_dating tf_clocks_dating(int64_t expires_ms)
{
    if (expires_ms == 0) {
        return (tf_dating){0};
    }
    const tf_clocks clocks = tf_clocks_read();
    return tf_dating_at(clocks.now, clocks.wall_ms);
}

uint64_t tf_clocks_boot(void)
{
    char id[64];
    return tf_os->read_line("/proc/sys/kernel/random/boot_id", id, sizeof(id)) ? XXH3_64bits(id, strlen(id)) : 0;
}
