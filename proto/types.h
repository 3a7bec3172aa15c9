/* The types that every layer speaks: slices, time, memory and randomness as they are handed to pure cores.
 *
 * A pure core owns no clock, allocator or random source: it is given `now`, a tf_mem and a tf_rand. */
#ifndef TF_PROTO_TYPES_H
#define TF_PROTO_TYPES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "proto/err.h"

/* False for a slice that has a length but no data. */
static inline bool tf_slice_is_valid(tf_slice slice)
{
    return slice.data != NULL || slice.len == 0;
}

static inline bool tf_slice_eq(tf_slice a, tf_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

static inline tf_time tf_time_min(tf_time a, tf_time b)
{
    return a < b ? a : b;
}

static inline tf_time tf_time_max(tf_time a, tf_time b)
{
    return a > b ? a : b;
}

/* now + delay, TF_NEVER where that would overflow. */
static inline tf_time tf_time_add(tf_time now, tf_time delay)
{
    return now > TF_NEVER - delay ? TF_NEVER : now + delay;
}

/* The caller's allocator. alloc returns zeroed memory or NULL; free takes what alloc gave (NULL is fine) with the size
 * asked for, so that the owner can account for it. */
typedef struct tf_mem {
    void *(*alloc)(void *ctx, size_t size);
    void (*free)(void *ctx, void *memory, size_t size);
    void *ctx;
} tf_mem;

static inline void *tf_alloc(const tf_mem *mem, size_t size)
{
    return mem->alloc(mem->ctx, size);
}

static inline void tf_free(const tf_mem *mem, void *memory, size_t size)
{
    if (memory != NULL) {
        mem->free(mem->ctx, memory, size);
    }
}

/* The caller's source of randomness. Fills len bytes; cannot fail (the edge ends the process if the system's does). */
typedef struct tf_rand {
    void (*fill)(void *ctx, void *out, size_t len);
    void *ctx;
} tf_rand;

static inline uint64_t tf_rand_u64(const tf_rand *rand)
{
    uint64_t value = 0;
    rand->fill(rand->ctx, &value, sizeof(value));
    return value;
}

static inline bool tf_node_id_eq(const tf_node_id *a, const tf_node_id *b)
{
    return memcmp(a->bytes, b->bytes, TF_NODE_ID_LEN) == 0;
}

/* The transports of a connection. A slot is the writer end of one; slots are arrays indexed by this, so a third
 * transport is a new line here.
 * The numbers are on the wire (PROTOCOL.md W5). In a tf_routes, each is bit 1 << route. */
typedef enum tf_route {
    TF_ROUTE_STREAM = 0,
    TF_ROUTE_DATAGRAM = 1,
    TF_ROUTE_COUNT = 2
} tf_route;

/* A leg is a stream route and a datagram route on one uplink. A route's id is leg * TF_ROUTE_COUNT + kind. */
#define TF_LEGS_MAX 4u
#define TF_ROUTES_MAX 8u

static inline tf_route tf_route_kind(size_t id)
{
    return (tf_route)(id % TF_ROUTE_COUNT);
}

/* "stream" or "datagram". */
static inline const char *tf_route_name(tf_route route)
{
    return route == TF_ROUTE_STREAM ? "stream" : "datagram";
}

#endif
