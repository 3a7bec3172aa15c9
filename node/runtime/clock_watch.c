#include "node/runtime/clock_watch.h"

#include "node/hub/hub_time.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/node_internal.h"
#include "paths/system.h"

#define ASK_PAUSE (TF_SECOND / 2)

/* A time service steps the clock before it confirms it. So the hub reads the clock after the answer, or else it could
 * take the setting before the step for the confirmed one. */
static void ask(tf_node *node)
{
    tf_clock_watch *watch = &node->clock_watch;
    const tf_clock_trust otherwise = watch->has_hardware_clock ? TF_CLOCK_HARDWARE : TF_CLOCK_PLAIN;
    const tf_clock_trust trust = tf_os->is_clock_synchronized() ? TF_CLOCK_SYNCHRONIZED : otherwise;
    watch->sessions = node->stats.sessions;
    watch->ask_at = tf_edge_now() + ASK_PAUSE;
    tf_hub_set_clock_trust(tf_local_hub_enter(node), trust);
}

void tf_clock_watch_refresh(tf_node *node)
{
    tf_clock_watch *watch = &node->clock_watch;
    watch->is_regular = true;
    watch->stepped_ms = tf_hub_stepped(node->hub);
    watch->has_hardware_clock = tf_os->has_hardware_clock();
    ask(node);
}

void tf_clock_watch_run(tf_node *node, tf_time now)
{
    const tf_clock_watch *watch = &node->clock_watch;
    if (watch->is_regular && watch->stepped_ms != tf_hub_stepped(node->hub)) {
        tf_clock_watch_refresh(node);
    } else if (watch->sessions != node->stats.sessions || (watch->is_regular && now >= watch->ask_at)) {
        ask(node);
    }
}
