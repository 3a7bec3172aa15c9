/* Lets the direct route between two idle members rest (EXTENSIONS.md "Resting"). A NAT that forgets it between
 * two keepalives would otherwise have it rebuilt all day. A resting route keeps its socket and addresses, and
 * carries only probes that hold the NATs open. */
#ifndef TF_NODE_RUNTIME_DIRECT_REST_H
#define TF_NODE_RUNTIME_DIRECT_REST_H

#include "node/runtime/node_internal.h"

typedef enum tf_rest_phase {
    TF_REST_SILENT,  /* the NATs forget the packets that have failed */
    TF_REST_PROBING, /* the ends hold them open */
    TF_REST_WAKING
} tf_rest_phase;

typedef struct tf_direct_rest {
    tf_leg *leg; /* whose route rests; NULL: none */
    tf_rest_phase phase;
    unsigned unmatched; /* our probes since the peer's last one */
    tf_time ended_at;   /* see tf_direct_rest_end */
    tf_timer timer;
} tf_direct_rest;

void tf_direct_rest_init(tf_direct_rest *rest, tf_node *node);
void tf_direct_rest_free(tf_direct_rest *rest);
/* False: the route is needed, or the peer is not a member that can rest. */
bool tf_direct_rest_begin(tf_direct_rest *rest, tf_leg *leg);
/* Wakes the route if it rests. No rest begins for a while, so that new addresses or keys are tried first. */
void tf_direct_rest_end(tf_direct_rest *rest);
/* Ends the rest if the session has traffic, or no working circuit. */
void tf_direct_rest_review(tf_direct_rest *rest);
void tf_direct_rest_note_probe(tf_direct_rest *rest);

#endif
