#include "node/mesh/pipe_buffer.h"

typedef struct tf_pipe_block {
    struct tf_pipe_block *next;
    size_t start;
    size_t end;
    uint8_t bytes[16384];
} tf_pipe_block;

size_t tf_pipe_buffer_add(tf_pipe_buffer *buffer, const tf_mem *mem, tf_slice bytes)
{
    size_t added = 0;
    while (added < bytes.len) {
        tf_pipe_block *block = buffer->last;
        if (buffer->first == NULL || block->end == sizeof(block->bytes)) {
            block = tf_alloc(mem, sizeof(*block));
            if (block == NULL) {
                break;
            }
            *(buffer->first == NULL ? &buffer->first : &buffer->last->next) = block;
            buffer->last = block;
        }
        size_t len = tf_pipe_min(bytes.len - added, sizeof(block->bytes) - block->end);
        memcpy(block->bytes + block->end, bytes.data + added, len);
        block->end += len;
        added += len;
    }
    buffer->len += added;
    return added;
}

tf_slice tf_pipe_buffer_peek(const tf_pipe_buffer *buffer)
{
    const tf_pipe_block *block = buffer->first;
    return block == NULL ? tf_slice_str("") : tf_slice_of(block->bytes + block->start, block->end - block->start);
}

void tf_pipe_buffer_drop(tf_pipe_buffer *buffer, const tf_mem *mem, size_t len)
{
    while (len > 0 && buffer->first != NULL) {
        tf_pipe_block *block = buffer->first;
        size_t part = tf_pipe_min(len, block->end - block->start);
        block->start += part;
        buffer->len -= part;
        len -= part;
        if (block->start == block->end) {
            buffer->first = block->next;
            tf_free(mem, block, sizeof(*block));
        }
    }
}
