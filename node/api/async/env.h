/* What the parts of a client use in common, on its thread. Only the engine changes it. */
#ifndef TF_NODE_API_ASYNC_ENV_H
#define TF_NODE_API_ASYNC_ENV_H

#include "node/api/async/tasks.h"

typedef struct tf_async_env {
    tf_node *node;
    tf_peer *peer;
    tf_mailbox *mailbox;
    tf_async_tasks *tasks;
    bool is_connected; /* a route works */
    bool has_spool;
    bool wants_warnings;
} tf_async_env;

/* For a map whose values are pointers. */
static inline void tf_async_map_init(tf_map *map)
{
    tf_map_init(map, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
}

static inline void *tf_async_map_find(const tf_map *map, uint64_t key)
{
    return (void *)(uintptr_t)tf_map_value(map, key);
}

#endif
