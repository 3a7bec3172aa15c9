/* What the files of the enrollment front end share. Only enrollment.c changes the struct. */
#ifndef TF_NODE_ENROLLMENT_INTERNAL_H
#define TF_NODE_ENROLLMENT_INTERNAL_H

#include "node/base/list.h"
#include "node/enrollment/enrollment.h"
#include "node/fleet/registry_node.h"
#include "node/sys/ticket.h"

typedef struct tf_registrar {
    tf_front_host *host;
    tf_registry_node *registry;
    tf_config_store_kind store;
    bool listens;
    tf_endpoint listener; /* port 0: none that peers can dial */
    struct event *retry;  /* pending while the node lacks the key of an enrolled peer */
    tf_list attempts;
    uint64_t results[TF_REGISTRY_OUTCOME_COUNT]; /* of enrollment requests */
} tf_registrar;

/* -- enrollment.c -- */

bool tf_registrar_is_wildcard(const tf_endpoint *endpoint);
/* The address that this relay gives to peers. NULL: it has none. */
const tf_endpoint *tf_registrar_address(const tf_registrar *r);
/* The relays of the store, beginning with this one if `own` is not NULL. */
void tf_registrar_relays(const tf_registrar *r, const tf_endpoint *own, tf_relay_list *out);
/* Why enrollment is stalled; NULL if it is not. */
const char *tf_registrar_problem(const tf_registrar *r);

/* -- changes.c, listing.c: the routes -- */

tf_http_reply tf_registrar_invite(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_revoke(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_remove(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_list_peers(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_list_invitations(void *front, const tf_http_request *request);

/* -- report.c -- */

/* False for a store in which nobody has invited. */
bool tf_registrar_is_in_use(const tf_registrar *r);
/* These two return NULL if memory runs out. */
json_t *tf_registrar_peer_json(const tf_registrar *r, tf_registry_peer peer);
json_t *tf_registrar_invitation_json(const tf_registry_invitation *invitation);
tf_http_reply tf_registrar_error(const char *status, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* The error for a registry that cannot be read or written now. */
tf_http_reply tf_registrar_unavailable(const tf_registrar *r);
json_t *tf_registrar_status(const void *front, tf_slice match, uint64_t limit);
bool tf_registrar_metrics(const void *front, struct evbuffer *out);

#endif
