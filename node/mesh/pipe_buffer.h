/* A byte queue in blocks. A zeroed one is empty, and an empty one holds no memory. The caller bounds it. Pure. */
#ifndef TF_NODE_MESH_PIPE_BUFFER_H
#define TF_NODE_MESH_PIPE_BUFFER_H

#include "proto/types.h"

typedef struct tf_pipe_buffer {
    struct tf_pipe_block *first;
    struct tf_pipe_block *last;
    size_t len;
} tf_pipe_buffer;

static inline size_t tf_pipe_min(size_t size, uint64_t limit)
{
    return size < limit ? size : (size_t)limit;
}

/* Returns the number of bytes added, which is short only if memory runs out. */
size_t tf_pipe_buffer_add(tf_pipe_buffer *buffer, const tf_mem *mem, tf_slice bytes);
tf_slice tf_pipe_buffer_peek(const tf_pipe_buffer *buffer);
/* Removes up to len bytes from the front. */
void tf_pipe_buffer_drop(tf_pipe_buffer *buffer, const tf_mem *mem, size_t len);

#endif
