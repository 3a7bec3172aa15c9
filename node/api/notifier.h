/* Turns "a descriptor is readable, or a timeout has passed" into a byte on a pipe, using a thread. */
#ifndef TF_NODE_API_NOTIFIER_H
#define TF_NODE_API_NOTIFIER_H

#include "node/twofold.h"

typedef struct tf_notifier tf_notifier;

/* `watched` must stay open until tf_notifier_free. TF_ERR_IO, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_notifier_new(tf_notifier **out, int watched);
void tf_notifier_free(tf_notifier *notifier);
/* Asks for one byte, replacing the previous request, and discards unread ones. Returns the pipe's read end. */
int tf_notifier_arm(tf_notifier *notifier, int timeout_ms);

#endif
