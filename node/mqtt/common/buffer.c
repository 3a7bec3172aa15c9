#include "node/mqtt/common/buffer.h"

#define BUDGET ((size_t)256 << 20)
#define SMALL ((size_t)32 << 10) /* such a buffer may exceed the budget, so a small read always fits */

static void release(tf_mqtt_buffers *buffers, const tf_mqtt_buffer *buffer)
{
    tf_free(buffers->mem, buffer->data, buffer->cap);
    buffers->used -= buffer->cap;
}

static bool grow(tf_mqtt_buffers *buffers, tf_mqtt_buffer *buffer, size_t needed)
{
    size_t cap = needed + buffer->len / 2;
    uint8_t *data = cap <= SMALL || buffers->used + cap <= BUDGET ? tf_alloc(buffers->mem, cap) : NULL;
    if (data == NULL) {
        return false;
    }
    if (buffer->len > 0) {
        memcpy(data, buffer->data + buffer->start, buffer->len);
    }
    release(buffers, buffer);
    *buffer = (tf_mqtt_buffer){.data = data, .len = buffer->len, .cap = (uint32_t)cap};
    buffers->used += cap;
    return true;
}

bool tf_mqtt_buffer_add(tf_mqtt_buffers *buffers, tf_mqtt_buffer *buffer, tf_slice bytes)
{
    if (bytes.len == 0) {
        return true;
    }
    size_t needed = buffer->len + bytes.len;
    if (buffer->start + needed > buffer->cap && !grow(buffers, buffer, needed)) {
        return false;
    }
    memcpy(buffer->data + buffer->start + buffer->len, bytes.data, bytes.len);
    buffer->len = (uint32_t)needed;
    return true;
}

void tf_mqtt_buffer_drop(tf_mqtt_buffers *buffers, tf_mqtt_buffer *buffer, size_t len)
{
    if (len < buffer->len) {
        buffer->start += (uint32_t)len;
        buffer->len -= (uint32_t)len;
    } else {
        release(buffers, buffer);
        *buffer = (tf_mqtt_buffer){0};
    }
}
