/* Connects a socket to another program's server: resolves its name, and tries its addresses in turn. It leaves the
 * process's last descriptors to the store. Peers are dialled by the node instead, which has uplinks and proxies. */
#ifndef TF_NODE_FRONT_CONNECTOR_H
#define TF_NODE_FRONT_CONNECTOR_H

#include "node/sys/resolve.h"

typedef struct tf_connector tf_connector;

typedef struct tf_connected {
    int fd;          /* now the callee's; -1: every address has failed */
    bool is_unknown; /* the name has no address */
    const char *why; /* of the last failure; valid during the callback */
} tf_connected;

typedef struct tf_connector_config {
    struct event_base *base;
    const tf_mem *mem;
    int type;           /* SOCK_STREAM or SOCK_DGRAM */
    tf_time next_after; /* the timeout of an address that is not the last; that one has TF_DIAL_LIMIT */
    /* Optional. Orders the addresses, so none is tried before the lookup is complete. */
    void (*sort)(tf_address *addresses, size_t count);
    void (*prepare)(int fd); /* optional; sets the options of a socket before it connects */
    /* Called once, and never from tf_connector_new. It may free the connector. */
    void (*done)(void *ctx, const tf_connected *result);
    void *ctx;
} tf_connector_config;

/* NULL: out of memory. */
tf_connector *tf_connector_new(const tf_connector_config *config, const tf_endpoint *server);
/* No callback follows. NULL is fine. */
void tf_connector_free(tf_connector *connector);

#endif
