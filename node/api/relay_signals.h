/* Decides which signals end a call of the blocking client. By default, every handled signal does. */
#ifndef TF_NODE_API_RELAY_SIGNALS_H
#define TF_NODE_API_RELAY_SIGNALS_H

#include <signal.h>

#include "node/api/error.h"

typedef struct tf_relay_signals {
    enum { TF_ENDED_BY_ANY, TF_ENDED_BY_NONE, TF_ENDED_BY_TERMINATION } mode;
    sigset_t callers_mask; /* with TF_ENDED_BY_TERMINATION */
} tf_relay_signals;

/* For a call that cannot be repeated: signals do not end it. Without a timeout SIGINT and SIGTERM do, so that the
 * program can still stop. This may change the thread's signal mask until tf_relay_signals_reset. */
void tf_relay_signals_outlast(tf_relay_signals *signals, int timeout_ms);
void tf_relay_signals_reset(tf_relay_signals *signals);

/* Like tf_node_wait, but returns TF_ERR_AGAIN only for a signal that ends the call. `wait_ms` is not negative. */
tf_err tf_relay_signals_wait(const tf_relay_signals *signals, tf_node *node, int wait_ms);

#endif
