/* What the acceptor asks about the other relays of a shared store. acceptor.c implements it. */
#ifndef TF_NODE_RUNTIME_OTHER_RELAYS_H
#define TF_NODE_RUNTIME_OTHER_RELAYS_H

#include "node/runtime/place.h"

typedef struct tf_other_relays {
    /* True for the key of one. It may watch this relay's store, and gains no other right. */
    bool (*has_key)(void *ctx, const tf_node_id *key);
    /* Whether a process other than `instance` holds the key at one. After TF_PLACE_UNDECIDED, call tf_node_review_place. */
    tf_place_state (*claim)(void *ctx, const tf_node_id *key, uint64_t instance, tf_time accepted_at);
    void *ctx;
} tf_other_relays;

/* It is copied. NULL removes it. */
void tf_node_set_other_relays(tf_node *node, const tf_other_relays *others);
bool tf_node_is_other_relay(const tf_node *node, const tf_node_id *key);
/* The handshakes that wait for this key claim it again, in the next turn. */
void tf_node_review_place(tf_node *node, const tf_node_id *key);

#endif
