/* EINTR does not name its signal. To notice only SIGINT and SIGTERM, these are blocked between waits, and all others
 * during a wait. */
#include "node/api/relay_signals.h"

#include "node/api/text_calls.h"

#define HANDLER_DELAY_MS 20 /* the longest wait of another handler; 50 wake-ups a second cost little */

static const int terminating[] = {SIGINT, SIGTERM};

void tf_relay_signals_outlast(tf_relay_signals *signals, int timeout_ms)
{
    if (timeout_ms >= 0) {
        signals->mode = TF_ENDED_BY_NONE;
        return;
    }
    sigset_t blocked;
    (void)sigemptyset(&blocked);
    for (size_t i = 0; i < sizeof(terminating) / sizeof(terminating[0]); i++) {
        (void)sigaddset(&blocked, terminating[i]);
    }
    (void)pthread_sigmask(SIG_BLOCK, &blocked, &signals->callers_mask);
    signals->mode = TF_ENDED_BY_TERMINATION;
}

void tf_relay_signals_reset(tf_relay_signals *signals)
{
    if (signals->mode == TF_ENDED_BY_TERMINATION) {
        (void)pthread_sigmask(SIG_SETMASK, &signals->callers_mask, NULL);
    }
    signals->mode = TF_ENDED_BY_ANY;
}

static tf_err wait_for_termination(const sigset_t *callers_mask, tf_node *node, int wait_ms)
{
    sigset_t blocked;
    (void)sigfillset(&blocked);
    for (size_t i = 0; i < sizeof(terminating) / sizeof(terminating[0]); i++) {
        if (sigismember(callers_mask, terminating[i]) == 0) {
            (void)sigdelset(&blocked, terminating[i]);
        }
    }
    return tf_node_wait_masked(node, wait_ms < HANDLER_DELAY_MS ? wait_ms : HANDLER_DELAY_MS, &blocked);
}

tf_err tf_relay_signals_wait(const tf_relay_signals *signals, tf_node *node, int wait_ms)
{
    if (signals->mode == TF_ENDED_BY_TERMINATION) {
        return wait_for_termination(&signals->callers_mask, node, wait_ms);
    }
    const tf_err err = tf_node_wait(node, wait_ms);
    return err == TF_ERR_AGAIN && signals->mode == TF_ENDED_BY_NONE ? TF_OK : err;
}
