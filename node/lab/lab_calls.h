/* The calls of a client of the lab, as a caller and as a server.
 *
 * A call passes a new object to the server, which calls that object and answers with a new one of its own. The caller
 * pipelines a second call to the answer. Neither keeps a reference, so in the end both owners must learn that their
 * objects were dropped, and the tables of the sessions must hold nothing that the calls have made. */
#ifndef TF_NODE_LAB_LAB_CALLS_H
#define TF_NODE_LAB_LAB_CALLS_H

#include "node/lab/lab_player.h"

/* Unanswered calls of one line of [traffic]. Further ones wait, so that an outage does not overload the server. */
#define TF_LAB_CALLS_WINDOW 64u

typedef struct tf_lab_caller {
    tf_local server;   /* TF_LOCAL_NONE: not found yet */
    tf_time lookup_at; /* TF_NEVER: a lookup is under way */
    struct {
        tf_local promise; /* TF_LOCAL_NONE: the slot is free */
        uint32_t number;
        tf_time due;
    } pending[TF_LAB_CALLS_WINDOW]; /* by number, modulo the window */
} tf_lab_caller;

typedef struct tf_lab_calls {
    tf_lab_player *player;
    tf_node *node;
    tf_peer *peer;
    tf_lab_caller callers[TF_SCENARIO_CALLS_MAX];
    uint64_t objects; /* passed to the other side, and not dropped yet */
    tf_time audit_at; /* TF_NEVER: the relay's table is being read */
    uint64_t relay_objects;
    uint64_t relay_promises;
} tf_lab_calls;

/* Call it once the first three fields are set and the rest is zero. */
bool tf_lab_calls_begin(tf_lab_calls *c);
/* True if every server of this client was found, or starts later. */
bool tf_lab_calls_are_ready(const tf_lab_calls *c);
/* Makes the calls that are due. start: of the traffic; 0: not known yet. Returns the time of the next call. */
tf_time tf_lab_calls_play(tf_lab_calls *c, tf_time start, tf_time now);
/* Ignores events that do not concern calls. */
void tf_lab_calls_hear(tf_lab_calls *c, const tf_node_event *event, tf_time now);

#endif
