/* Calls to objects by name: the one place that looks names up, repeats lookups and waits for servers. Pure.
 *
 * Each call has a lookup of its own, so it reaches the name's current server. Unlike a call, a lookup is repeated in a new
 * session, so it also replaces a session that has ended unnoticed. Calls to one name are sent in order, at most once. */
#ifndef TF_NODE_CLIENT_CLIENT_CALLS_H
#define TF_NODE_CLIENT_CLIENT_CALLS_H

#include "node/client/client.h"
#include "node/router/router.h"
#include "node/rpc/calls.h"

typedef struct tf_named_call {
    tf_slice name;
    tf_router_send send; /* without a target. Without a method, the promise resolves to the object itself */
    /* In the first seconds of a session, a missing name is waited for if an earlier session had it, since its server is
     * probably reconnecting. With this, a name that any session has had is waited for until the call's deadline. */
    bool outlasts_server;
} tf_named_call;

/* *promise is held for the application, unless it is NULL. AGAIN: TF_APP_ITEMS or TF_APP_BYTES are waiting. CLOSED: the
 * client has stopped. Otherwise as tf_hub_call. */
TF_MUST_CHECK tf_err tf_client_call(tf_client *client, tf_time now, const tf_named_call *call, tf_local *promise);
/* Rejects the call with that promise as "cancelled". False: it neither waits here nor is deferred. */
bool tf_client_cancel_call(tf_client *client, tf_time now, tf_local promise);
/* False if this rejection shows that the call never started, or if it is one that its handler has chosen. */
bool tf_client_call_may_have_run(tf_slice rejection);

/* -- for the other files of the client -- */

struct tf_request;

TF_MUST_CHECK tf_err tf_client_calls_push(tf_client *client);
TF_MUST_CHECK tf_err tf_client_lookup_answered(struct tf_request *request, const tf_router_event *event);
void tf_client_lookup_refused(struct tf_request *request, const tf_result_refusal *refusal);
void tf_client_calls_tick(tf_client *client);
/* The session has ended. */
void tf_client_calls_reset(tf_client *client);
void tf_client_calls_stop(tf_client *client, const tf_result_refusal *refusal);
void tf_client_calls_clear(tf_client *client);
bool tf_client_has_calls(const tf_client *client);

#endif
