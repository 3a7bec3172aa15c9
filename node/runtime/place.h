/* The place of an exclusive key: one process at a time may hold it. A holder keeps it for as long as it answers. */
#ifndef TF_NODE_RUNTIME_PLACE_H
#define TF_NODE_RUNTIME_PLACE_H

#include "node/runtime/inspect.h"

#define TF_PLACE_PROBE (1 * TF_SECOND)     /* how long the holder may take to answer */
#define TF_PLACE_PROBE_MAX (5 * TF_SECOND) /* on a slow link; the newcomer abandons its dial after twice this time */

typedef enum tf_place_state { TF_PLACE_FREE, TF_PLACE_UNDECIDED, TF_PLACE_HELD } tf_place_state;

typedef struct tf_place_probe {
    uint64_t session;
    tf_time asked_at;
} tf_place_probe;

/* The exclusive session of a key at this node; NULL: there is none. */
tf_connection *tf_place_holder(const tf_node *node, const tf_node_id *key);
tf_time tf_place_held_since(const tf_connection *holder);
tf_place_probe tf_place_ask(tf_connection *holder);
/* Call it every TF_PLACE_PROBE after that, while it is undecided. It closes the session of a silent holder. */
tf_place_state tf_place_decide(const tf_node *node, const tf_place_probe *probe);
/* A newcomer ran at some time after its connection was accepted. If that was before the holder came, the newcomer may be
 * the holder's dead predecessor, whose HELLO was delayed. A real second process dials again. */
bool tf_place_has_overlapped(const tf_connection *holder, tf_time accepted_at);
/* Reports that a second process has the holder's key. */
void tf_place_contest(tf_connection *holder);
/* Closes its session in favor of another process. */
void tf_place_evict(tf_connection *holder);

#endif
