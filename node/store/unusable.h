/* Stands in for a store that could not be opened. Every channel is unavailable, so nothing is read, acknowledged or
 * reported as missing. Pure. */
#ifndef TF_NODE_STORE_UNUSABLE_H
#define TF_NODE_STORE_UNUSABLE_H

#include "node/store/catalog.h"

/* A value to embed. It holds no memory. */
typedef struct tf_unusable_store {
    tf_catalog catalog; /* first; empty */
    bool has_group;
} tf_unusable_store;

tf_store tf_unusable_store_init(tf_unusable_store *store);

#endif
