/* What the files of the enrollment front end share. Only enrollment.c changes the struct. */
#ifndef TF_NODE_RELAY_ENROLLMENT_INTERNAL_H
#define TF_NODE_RELAY_ENROLLMENT_INTERNAL_H

#include "node/fleet/admitter.h"
#include "node/relay/enrollment/enrollment.h"

typedef struct tf_registrar {
    const tf_front_host *host;
    tf_admitter *admitter;
    tf_registry_node *registry; /* the admitter's */
    tf_config_store_kind store;
    bool listens;
    tf_endpoint listener;         /* port 0: none that peers can dial */
    struct tf_rollback *rollback; /* NULL: the store is in memory */
    bool is_shared;               /* the store; otherwise the rest is NULL */
    struct tf_holders *holders;
    struct tf_address_watch *address_watch;
    struct tf_shedding *shedding;
} tf_registrar;

/* -- enrollment.c -- */

bool tf_registrar_is_wildcard(const tf_endpoint *endpoint);
/* The address that this relay gives to peers. NULL: it has none. */
const tf_endpoint *tf_registrar_address(const tf_registrar *r);

/* -- changes.c, listing.c: the routes -- */

tf_http_reply tf_registrar_invite(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_revoke(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_remove(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_set(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_resume(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_list_peers(void *front, const tf_http_request *request);
tf_http_reply tf_registrar_list_invitations(void *front, const tf_http_request *request);

/* -- report.c -- */

/* NULL: out of memory. */
json_t *tf_registrar_peer_json(const tf_registrar *r, tf_registry_peer peer);
tf_http_reply tf_registrar_error(const char *status, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* The error for a registry that cannot be read or written now. */
tf_http_reply tf_registrar_unavailable(const tf_registrar *r);
json_t *tf_registrar_status(const void *front, tf_slice match, uint64_t limit);
bool tf_registrar_metrics(const void *front, struct evbuffer *out);

#endif
