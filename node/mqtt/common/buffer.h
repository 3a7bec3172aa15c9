/* Byte queues that hold no memory while they are empty, and share a budget. Pure. */
#ifndef TF_NODE_MQTT_COMMON_BUFFER_H
#define TF_NODE_MQTT_COMMON_BUFFER_H

#include "proto/types.h"

/* Start it zeroed. */
typedef struct tf_mqtt_buffer {
    uint8_t *data;
    uint32_t start;
    uint32_t len;
    uint32_t cap;
} tf_mqtt_buffer;

typedef struct tf_mqtt_buffers {
    const tf_mem *mem;
    size_t used;
} tf_mqtt_buffers;

/* False: out of memory, or the budget is used up and this buffer is large. Nothing changed. */
TF_MUST_CHECK bool tf_mqtt_buffer_add(tf_mqtt_buffers *buffers, tf_mqtt_buffer *buffer, tf_slice bytes);
/* Removes at most `len` bytes from the start. */
void tf_mqtt_buffer_drop(tf_mqtt_buffers *buffers, tf_mqtt_buffer *buffer, size_t len);

/* Valid until the buffer changes. */
static inline tf_slice tf_mqtt_buffer_bytes(const tf_mqtt_buffer *buffer)
{
    return tf_slice_of(buffer->len == 0 ? NULL : buffer->data + buffer->start, buffer->len);
}

#endif
