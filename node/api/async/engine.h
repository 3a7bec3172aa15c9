/* The client's thread. Only it uses the node, and it runs none of the program's code. */
#ifndef TF_NODE_API_ASYNC_ENGINE_H
#define TF_NODE_API_ASYNC_ENGINE_H

#include "node/api/async/mailbox.h"
#include "node/api/named.h"

/* The options of tf_async_open that tf_relay_connect lacks. */
extern const tf_named tf_async_open_option_table[];

/* Serves a tf_mailbox, whose first command is TF_ASYNC_OPEN, until the client stops. */
void *tf_async_engine_run(void *mailbox);

#endif
