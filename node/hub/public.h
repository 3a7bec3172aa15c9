/* Public API: channel statistics. */
#ifndef TF_NODE_HUB_PUBLIC_H
#define TF_NODE_HUB_PUBLIC_H

#include "node/base/refusal.h"
#include "node/router/public.h"

#define TF_RIGHT_READ 1u  /* subscribe, read, info, gaps, forget one's own cursor */
#define TF_RIGHT_WRITE 2u /* send, trim, close, create, delete, forget keys or another's cursor */

typedef struct tf_hub_stats {
    uint64_t conns;
    uint64_t channels; /* in memory */
    uint64_t names;    /* published */
    uint64_t subscriptions;
    uint64_t lagging;    /* of these: fed from the store */
    uint64_t committing; /* sends that wait for their commit */
    uint64_t committing_bytes;
    uint64_t sends;      /* received */
    uint64_t accepted;   /* committed */
    uint64_t duplicates; /* acked again */
    uint64_t delivered;  /* activities handed to sessions */
    uint64_t from_store; /* of these: read from the store */
    uint64_t refused[TF_REFUSAL_COUNT];
    tf_router_stats refs;
} tf_hub_stats;

#endif
