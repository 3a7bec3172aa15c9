/* Resolves a host name without blocking, with c-ares. Each lookup reads /etc/hosts and /etc/resolv.conf anew, and
 * keeps no socket or cache afterwards. Runs on the event_base's thread. */
#ifndef TF_NODE_RESOLVE_H
#define TF_NODE_RESOLVE_H

#include "node/sys/endpoint.h"
#include "paths/address.h"
#include "proto/types.h"

struct event_base;

#define TF_RESOLVE_ADDRESSES_MAX 16u
#define TF_RESOLVE_UPLINKS_MAX 8u
#define TF_RESOLVE_LIMIT (7 * TF_SECOND)

typedef struct tf_resolve tf_resolve;

typedef struct tf_resolved {
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX]; /* all found so far, with the endpoint's port */
    size_t count;
    bool complete;     /* no further callback follows */
    const char *error; /* static; the reason if count is 0 */
} tf_resolved;

/* Called when addresses were added and when the lookup is complete, never from inside tf_resolve_start. A slow server or
 * uplink thus delays no other answer. The lookup may be freed in the callback, which ends the life of *result. */
typedef void tf_resolve_callback(void *ctx, const tf_resolved *result);

typedef struct tf_resolve_config {
    struct event_base *base;
    const tf_mem *mem;
    const char *servers; /* ADDRESS:PORT, separated by commas. NULL: those of /etc/resolv.conf */
    tf_time limit;       /* 0: TF_RESOLVE_LIMIT */
    tf_bind uplinks[TF_RESOLVE_UPLINKS_MAX]; /* queries leave by those that are set, and by the system's routes */
} tf_resolve_config;

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_resolve_start(tf_resolve **out, const tf_resolve_config *config, const tf_endpoint *endpoint,
                                      tf_resolve_callback *callback, void *ctx);
/* No callback follows. NULL is fine. */
void tf_resolve_free(tf_resolve *resolve);

#endif
