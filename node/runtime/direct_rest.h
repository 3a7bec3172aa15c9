/* Lets the direct route between two idle members of a group rest (EXTENSIONS.md "Resting"). A NAT that forgets it between
 * two keepalives would otherwise have it rebuilt all day. A resting route keeps its socket and addresses, but is silent. */
#ifndef TF_NODE_RUNTIME_DIRECT_REST_H
#define TF_NODE_RUNTIME_DIRECT_REST_H

#include "node/runtime/node_internal.h"

typedef struct tf_direct_rest {
    tf_leg *leg;      /* whose route is silent; NULL: none */
    tf_time ended_at; /* see tf_direct_rest_end */
    tf_timer waking;  /* set while the two ends open their NATs */
} tf_direct_rest;

void tf_direct_rest_init(tf_direct_rest *rest, tf_node *node);
void tf_direct_rest_free(tf_direct_rest *rest);
/* False: the route is needed, or might not return without a relay. */
bool tf_direct_rest_begin(tf_direct_rest *rest, tf_leg *leg);
/* Wakes the route if it rests. No rest begins for a while, so that new addresses or keys are tried first. */
void tf_direct_rest_end(tf_direct_rest *rest);
/* Ends the rest if the session has traffic, or no working circuit. */
void tf_direct_rest_review(tf_direct_rest *rest);
/* For a leg to a relay: keeps its NAT mapping, if it carries a circuit to a member. */
void tf_direct_keep_mapping(const tf_leg *leg);

#endif
