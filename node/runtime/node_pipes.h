/* The program's services and pipes. */
#ifndef TF_NODE_RUNTIME_NODE_PIPES_H
#define TF_NODE_RUNTIME_NODE_PIPES_H

#include "node/mesh/pipe.h"
#include "node/twofold.h"

typedef struct tf_node_pipes {
    tf_pipes *core;
    tf_list ready;
    struct tf_offered_service *services; /* one block, followed by the names and keys */
    size_t service_count;
    size_t services_size;
    tf_time patience; /* 0: the peer's connect_timeout */
} tf_node_pipes;

TF_MUST_CHECK tf_err tf_node_pipes_init(tf_node *node);
void tf_node_pipes_free(tf_node *node);
/* New pipes wait this long for a session, whatever the peer's connect_timeout. */
void tf_node_set_pipe_patience(tf_node *node, tf_time patience);
/* Calls the handlers of the pipes that are ready. */
void tf_node_pipes_dispatch(tf_node *node);

#endif
