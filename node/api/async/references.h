/* The numbers by which the program knows objects. They differ from the node's, because an export has its number before
 * the client's thread has seen it. Exports have odd numbers, and other objects even ones. Unknown numbers are ignored. */
#ifndef TF_NODE_API_ASYNC_REFERENCES_H
#define TF_NODE_API_ASYNC_REFERENCES_H

#include "node/api/async/env.h"

typedef struct tf_async_references {
    const tf_async_env *env;
    tf_map by_number;
    tf_map by_local;
    tf_list unused; /* exports that may have lost their last use */
    tf_local last_import;
} tf_async_references;

void tf_async_references_init(tf_async_references *all, const tf_async_env *env);
void tf_async_references_clear(tf_async_references *all);

/* Holds the event's references and object for the program, and replaces their numbers. The event then borrows `room`.
 * After a failure, which is recorded, nothing is held. */
TF_MUST_CHECK tf_err tf_async_references_import(tf_async_references *all, tf_node_event *event,
                                                tf_mention room[TF_REFS_PER_MESSAGE]);
void tf_async_references_drop(tf_async_references *all, tf_local number);
/* A reference may be a promise. This lets it stand for the outcome in a TF_EVENT_SETTLED. */
void tf_async_references_settle(tf_async_references *all, const tf_node_event *event);

/* Keeps references for a call that waits, so that no drop overtakes it. The numbers must have passed a resolve. */
void tf_async_references_pin(tf_async_references *all, const tf_local *numbers, size_t count);
void tf_async_references_unpin(tf_async_references *all, const tf_local *numbers, size_t count);
/* Gives the node's numbers, or records why one cannot be used. */
TF_MUST_CHECK tf_err tf_async_references_resolve(const tf_async_references *all, const tf_local *numbers, size_t count,
                                                 tf_local *locals);
/* The node has sent these in a call or an answer. */
void tf_async_references_lend(tf_async_references *all, const tf_local *locals, size_t count);

/* Adds an export with one pin, that of the program. */
TF_MUST_CHECK tf_err tf_async_references_export(tf_async_references *all, tf_local number, tf_local local);
/* Its last holder has gone. False: it was not lent. */
bool tf_async_references_end_loan(tf_async_references *all, tf_local number);
/* The node's number of an export that has no pin and no holder, or TF_LOCAL_NONE. */
tf_local tf_async_references_next_unused(tf_async_references *all);
void tf_async_references_unexport(tf_async_references *all, tf_local number);

#endif
