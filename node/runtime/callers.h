/* The callers that joined relays have named to this member. Each is a known key while it has a session, and while the
 * relay in use confirms it. If no relay can be asked, it keeps its rights for session_timeout. */
#ifndef TF_NODE_RUNTIME_CALLERS_H
#define TF_NODE_RUNTIME_CALLERS_H

#include "node/mesh/circuit_wire.h"
#include "node/twofold.h"

typedef struct tf_callers tf_callers;

tf_callers *tf_callers_new(tf_node *node); /* NULL: no memory */
void tf_callers_free(tf_callers *callers); /* NULL is fine */

typedef enum tf_listing {
    TF_LISTED,     /* or the group is not this node's own */
    TF_NOT_LISTED, /* the list has room for the key, or this node has no list */
    TF_LEFT_OUT    /* the list is full */
} tf_listing;

/* Tells whether a caller, which this relay has named with this group, may have that group's rights. */
typedef tf_listing tf_listing_test(void *ctx, const tf_peer *relay, tf_slice group, const tf_node_id *id);

/* With NULL, the relays' word suffices for every group. */
void tf_node_set_listing_test(tf_node *node, tf_listing_test *test, void *ctx);

/* Takes the record that came with a circuit. It is ignored if no access list has one of its groups. It can close
 * sessions. *listing tells whether this node's own group was dropped from it. TF_ERR_NOMEM, TF_ERR_LIMIT_ITEMS. */
TF_MUST_CHECK tf_err tf_callers_add(tf_callers *callers, const tf_node_id *relay, const tf_caller_record *record,
                                    tf_listing *listing);

/* True if this peer has named the key. via may be NULL. */
bool tf_node_has_caller(const tf_node *node, const tf_node_id *id, const tf_peer *via);
/* Drops what the relays have said about the key, until one names it again. It can close sessions. */
void tf_node_forget_caller(tf_node *node, const tf_node_id *id);
/* Tells the relays that have named the key that it has opened a service, for their logs. */
void tf_node_report_service(tf_node *node, const tf_node_id *id, tf_slice service);

#endif
