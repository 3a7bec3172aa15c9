/* The program's services and pipes. */
#ifndef TF_NODE_RUNTIME_NODE_PIPES_H
#define TF_NODE_RUNTIME_NODE_PIPES_H

#include "node/mesh/pipe.h"
#include "node/twofold.h"

TF_MUST_CHECK tf_err tf_services_init(tf_node *node);
void tf_services_free(tf_node *node);
tf_pipes *tf_services_pipes(const tf_node *node);
bool tf_services_have_events(const tf_node *node);
/* Calls the handlers of the pipes that are ready. */
void tf_services_dispatch(tf_node *node);
/* New pipes wait this long for a session, whatever the peer's connect_timeout. */
void tf_node_set_pipe_patience(tf_node *node, tf_time patience);

#endif
