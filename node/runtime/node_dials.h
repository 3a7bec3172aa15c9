/* Keeps the dialled peers of a node equal to a list. It frees peers, so it is only for a program that holds no tf_peer
 * and does not call tf_node_connect. */
#ifndef TF_NODE_RUNTIME_NODE_DIALS_H
#define TF_NODE_RUNTIME_NODE_DIALS_H

#include "node/sys/target.h"
#include "node/twofold.h"

typedef struct tf_node_dial {
    const tf_target *uri;
    bool join;
} tf_node_dial;

/* A key belongs to one entry. */
typedef struct tf_node_dials {
    tf_node_dial *list;
    size_t count;
} tf_node_dials;

/* Returns the reason why a URI of the list cannot be dialled, or NULL. */
const char *tf_node_check_dial(const tf_node *node, const tf_node_dials *dials, const tf_target *uri);

/* Stops the peers that are not listed, starts the new ones, and gives changed ones a new session. The others keep their
 * sessions, also if or= has changed for relays that they do not use now. Check every entry first. After TF_ERR_NOMEM,
 * some listed peers are not dialled until the next call. */
TF_MUST_CHECK tf_err tf_node_set_dials(tf_node *node, const tf_node_dials *dials);

#endif
