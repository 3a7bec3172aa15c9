/* Arithmetic on bytes, rates, counts and seqs. */
#ifndef TF_PROTO_AMOUNTS_H
#define TF_PROTO_AMOUNTS_H

#include <stddef.h>
#include <stdint.h>

/* a - b, or 0 if b is larger. For times and bytes. */
static inline uint64_t tf_excess(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static inline uint64_t tf_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t tf_max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static inline size_t tf_size_min(size_t a, size_t b)
{
    return a < b ? a : b;
}

static inline size_t tf_size_max(size_t a, size_t b)
{
    return a > b ? a : b;
}

#endif
