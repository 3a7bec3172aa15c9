/* A port's requests that wait for a lookup in the store (S6). */
#ifndef TF_NODE_HUB_QUEUE_H
#define TF_NODE_HUB_QUEUE_H

#include "node/hub/port.h"

/* A request on a channel that may have to wait for the store, or must not overtake one that does. */
typedef struct tf_hub_request {
    /* Serves it, or changes nothing, sets is_waiting and returns TF_OK. */
    tf_err (*attempt)(const tf_port_call *call, struct tf_hub_request *request);
    bool is_waiting;
    bool is_shed;      /* a send whose content was not kept */
    uint64_t acked;    /* a send: what its sender had processed (S7) */
    uint64_t ticket;   /* unless 0, it first waits for this sync of a shared store */
    uint64_t deferred; /* unless 0, it first waits for so many deferred sends, at most until the next field */
    tf_time deferred_until;
    tf_args_send send; /* with its effective origin */
    tf_args_subscribe subscribe;
    tf_args_open open;
    tf_args_read range;
    tf_args_channels listing;
    tf_args_watch watch;
    tf_push_search search;
    struct {
        uint64_t channel;  /* the number of the one that it has asked to delete; 0: there was none */
        uint64_t failures; /* of all refills before that */
    } refill;
    bool has_begun;   /* a search; a claim: it has asked for its channel's creation */
    unsigned commits; /* a watch, claim or refill: how many it has asked for */
} tf_hub_request;

/* call->channel may be NULL. */
TF_MUST_CHECK tf_err tf_hub_request_run(const tf_port_call *call, tf_hub_request *request);
/* The same for a request whose answer must reflect all that other hubs have committed so far (S13). */
TF_MUST_CHECK tf_err tf_hub_request_synced(const tf_port_call *call, tf_hub_request *request);
/* Like tf_hub_request_synced with a shared store. Otherwise the request is served at once, ahead of the queue, unless
 * it must wait for deferred sends. */
TF_MUST_CHECK tf_err tf_hub_request_query(const tf_port_call *call, tf_hub_request *request);
TF_MUST_CHECK tf_err tf_hub_requests_resume(tf_port *port);
bool tf_hub_requests_init(tf_port *port);
void tf_hub_requests_free(tf_port *port);

#endif
