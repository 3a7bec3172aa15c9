/* Shares the memory of a bridge among the windows of its pulls. Each pull gets an equal part, and more while it carries
 * much of the bridge's traffic. So a backlog gets a full window, however many quiet channels there are. Pure. */
#ifndef TF_NODE_BRIDGE_WINDOW_H
#define TF_NODE_BRIDGE_WINDOW_H

#include "proto/types.h"

#define TF_WINDOW_FULL ((uint64_t)4 << 20)
#define TF_WINDOW_LEAST ((uint64_t)64 << 10)
#define TF_WINDOWS_BUDGET (4 * TF_WINDOW_FULL) /* for the equal parts, and again for the busy pulls */

/* Of a bridge. A value to embed; it starts zeroed. */
typedef struct tf_windows {
    uint64_t count;
    uint64_t taken;  /* bytes, by all pulls */
    uint64_t queued; /* bytes that have arrived, and wait to be taken */
} tf_windows;

/* Of one pull. A value to embed. */
typedef struct tf_window {
    tf_windows *all;
    uint64_t recent; /* bytes that it has taken, halved for each period since */
    uint64_t period; /* in which `recent` was last changed */
    uint64_t queued;
    uint64_t largest; /* that its subscription was granted */
} tf_window;

void tf_window_join(tf_window *window, tf_windows *all);
void tf_window_leave(tf_window *window);
/* Its subscription has ended, and the queue is gone. */
void tf_window_reset(tf_window *window);
void tf_window_took(tf_window *window, uint64_t bytes);
/* Returns the window for a pull that now has so many bytes in its queue. */
uint64_t tf_window_grant(tf_window *window, uint64_t queued);
/* A peer keeps the credit of an earlier, larger window. True if the bridge is over its budget, and this pull has
 * queued much more than its present window for that reason. It must then subscribe again. */
bool tf_window_is_overrun(const tf_window *window);

#endif
