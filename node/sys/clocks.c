#include "node/sys/clocks.h"

#include "node/sys/edge_mem.h"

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
