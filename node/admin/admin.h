/* The admin endpoints (deploy/docs/operations.md): on `admin.sock` in the data directory, and read-only on TCP.
 *
 * Each request is the last of its connection. The Unix socket takes
 * TF_ADMIN_CONNECTIONS at a time, TF_ADMIN_SPAN for a request to be there and for a reader to go on reading; an answer
 * is made piece by piece, as fast as it is read, so that neither its length nor a slow reader costs memory or a turn
 * of the loop. It belongs to the loop's thread. */
#ifndef TF_NODE_ADMIN_ADMIN_H
#define TF_NODE_ADMIN_ADMIN_H

#include "node/admin/view.h"
#include "node/sys/data_dir.h"

#define TF_ADMIN_CONNECTIONS 16u
#define TF_ADMIN_SPAN (10 * TF_SECOND)

typedef struct tf_admin tf_admin;

extern const tf_front_kind tf_admin_front;
/* tf_admin_connect for the relay's admin socket. */
int tf_admin_front_connect(const tf_front_host *host);

/* Where what is told comes from. */
typedef struct tf_admin_source {
    bool (*next_ref)(void *ctx, tf_node_refs_cursor *cursor, tf_node_ref *out); /* as tf_node_refs_next */
    void (*refs_stats)(void *ctx, tf_router_stats *out);
    void *ctx;
} tf_admin_source;

typedef struct tf_admin_config {
    struct event_base *base;
    const tf_mem *mem;
    const char *directory; /* NULL: serve on `address` instead */
    bool no_socket;        /* in the directory: only tf_admin_connect reaches it */
    tf_address address;
    tf_admin_source source;
    const tf_admin_view *view;    /* borrowed */
    json_t *(*reload)(void *ctx); /* returns the report, which has "ok" */
    void *ctx;
} tf_admin_config;

/* Makes the socket; one that a process which is gone has left is replaced. USAGE: somebody answers by it, or its path
 * is longer than a socket's can be; IO; NOMEM. why says what is wrong and what would be right. */
TF_MUST_CHECK tf_err tf_admin_new(tf_admin **out, const tf_admin_config *config, char why[TF_WHY_MAX]);
/* Returns the client's end of a new connection, or -1. */
int tf_admin_connect(tf_admin *admin);
/* The TCP address, with its actual port. */
const tf_address *tf_admin_address(const tf_admin *admin);
/* Ends all connections, removes the socket unless it is another's by now. NULL is fine. */
void tf_admin_free(tf_admin *admin);

#endif
