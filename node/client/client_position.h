/* How a push asks its peer about the position: with the `open` of its lease, or else with a query (C41). Pure. */
#ifndef TF_NODE_CLIENT_POSITION_H
#define TF_NODE_CLIENT_POSITION_H

#include "node/client/client_lease.h"

/* It belongs to the push, which keeps `args` current and lends it to one lease at a time. */
typedef struct tf_exchange {
    tf_args_position args;
    tf_push_claim asked;       /* the claim when it was last sent */
    bool has_result;           /* the client sets it and alerts the lease; the push clears it */
    tf_result_position result; /* its marks are valid until the lease ends or has another result */
} tf_exchange;

/* Right after tf_lease_open: each `open` carries the claim. */
void tf_lease_claim(const tf_lease *lease, tf_exchange *exchange);
/* Calls `position` once in each session, and waits out refusals. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_lease_query(tf_lease *lease, tf_client *client, tf_time now, tf_exchange *exchange);

#endif
