#include "node/sys/edge_mem.h"

#include <stdlib.h>

#ifdef __GLIBC__ /* known since the headers above */
#include <malloc.h>
#endif

#include "paths/system.h"

#define KEPT_BYTES (8 << 20) /* several of the largest messages */

static void *edge_alloc(void *ctx, size_t size)
{
    (void)ctx;
    return calloc(1, size);
}

static void edge_free(void *ctx, void *memory, size_t size)
{
    (void)ctx, (void)size;
    free(memory);
}

const tf_mem *tf_edge_mem(void)
{
    static const tf_mem mem = {edge_alloc, edge_free, NULL};
    return &mem;
}

void tf_edge_mem_trim(void)
{
#ifdef __GLIBC__
    (void)malloc_trim(0);
#endif
}

void tf_edge_mem_keep(void)
{
#ifdef __GLIBC__
    (void)mallopt(M_MMAP_THRESHOLD, KEPT_BYTES);
    (void)mallopt(M_TRIM_THRESHOLD, KEPT_BYTES);
#endif
}

static void edge_fill(void *ctx, void *out, size_t len)
{
    (void)ctx;
    tf_os->random(out, len);
}

const tf_rand *tf_edge_rand(void)
{
    static const tf_rand rand = {edge_fill, NULL};
    return &rand;
}

tf_time tf_edge_now(void)
{
    return tf_os->now();
}

int64_t tf_edge_wall_ms(void)
{
    return tf_os->wall_ms();
}
