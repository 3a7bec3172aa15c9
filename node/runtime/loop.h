/* The node's event loop, and its timers. */
#ifndef TF_NODE_RUNTIME_LOOP_H
#define TF_NODE_RUNTIME_LOOP_H

#include <event2/event.h>
#include <event2/event_struct.h>

#include "node/twofold.h"

/* Sets node->base. */
TF_MUST_CHECK tf_err tf_loop_init(tf_node *node, char why[TF_WHY_MAX]);
void tf_loop_free(tf_node *node);
/* Replaces the epoll instance that a fork has shared with another process. False and errno: that failed. */
bool tf_loop_renew(tf_node *node);
/* Runs the callbacks that are due. waits: first block until there is one, or a signal handler has run. */
void tf_loop_run(tf_node *node, bool waits);
/* For callbacks of which each session has one. After a number of them, the turn ends. */
void tf_loop_count_callback(const tf_node *node);

/* A plain struct to embed. It must not move while it is set. */
typedef struct tf_timer {
    struct event event;
    void (*fire)(void *ctx);
    void *ctx;
} tf_timer;

void tf_timer_init(tf_timer *timer, const tf_node *node, void (*fire)(void *ctx), void *ctx);
/* deadline: by tf_edge_now. TF_NEVER stops it. */
void tf_timer_set(tf_timer *timer, tf_time deadline);
/* A zeroed timer is fine. */
void tf_timer_stop(tf_timer *timer);
bool tf_timer_is_set(const tf_timer *timer);
/* Like tf_timer_set, for any event. */
void tf_node_arm(struct event *timer, tf_time deadline);

#endif
