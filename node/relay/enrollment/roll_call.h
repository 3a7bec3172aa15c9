/* Asks the other relays of a shared store to confirm that they have applied the registry's changes so far. */
#ifndef TF_NODE_RELAY_ENROLLMENT_ROLL_CALL_H
#define TF_NODE_RELAY_ENROLLMENT_ROLL_CALL_H

#include "node/front/front.h"

typedef struct tf_roll_call tf_roll_call;

/* Calls `done` once from the event loop, when all have confirmed or the time is up. It may free the roll call.
 * NULL: no memory. */
tf_roll_call *tf_roll_call_new(const tf_front_host *host, void (*done)(void *ctx), void *ctx);
void tf_roll_call_free(tf_roll_call *call); /* NULL is fine */
/* Returns the relays that have not confirmed, and appends a warning for each. */
json_t *tf_roll_call_report(const tf_roll_call *call, json_t *warnings);

#endif
