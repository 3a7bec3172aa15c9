#include "paths/link_flow_queue.h"

tf_flow_datagram *tf_flow_datagram_new(const tf_mem *mem, tf_time now, tf_slice bytes)
{
    tf_flow_datagram *datagram = tf_alloc(mem, sizeof(*datagram) + bytes.len);
    if (datagram == NULL) {
        return NULL;
    }
    *datagram = (tf_flow_datagram){.at = now, .mem = mem, .refs = 1, .len = bytes.len};
    if (bytes.data != NULL) {
        memcpy(datagram->data, bytes.data, bytes.len);
    }
    return datagram;
}

void tf_flow_datagram_unref(tf_flow_datagram *datagram)
{
    if (datagram != NULL && --datagram->refs == 0) {
        tf_free(datagram->mem, datagram, sizeof(*datagram) + datagram->len);
    }
}

size_t tf_flow_queue_push(tf_flow_queue *queue, tf_flow_datagram *datagram, size_t limit)
{
    size_t dropped = 0;
    queue->bytes += sizeof(*datagram) + datagram->len;
    for (; queue->first != NULL && queue->bytes > limit; dropped++) {
        tf_flow_datagram_unref(tf_flow_queue_pop(queue));
    }
    datagram->next = NULL;
    *(queue->last != NULL ? &queue->last->next : &queue->first) = datagram;
    queue->last = datagram;
    return dropped;
}

void tf_flow_queue_remove(tf_flow_queue *queue, const tf_flow_datagram *datagram)
{
    tf_flow_datagram *before = NULL;
    for (tf_flow_datagram *at = queue->first; at != datagram; at = at->next) {
        before = at;
    }
    *(before != NULL ? &before->next : &queue->first) = datagram->next;
    queue->last = queue->last == datagram ? before : queue->last;
    queue->bytes -= sizeof(*datagram) + datagram->len;
}

tf_flow_datagram *tf_flow_queue_pop(tf_flow_queue *queue)
{
    tf_flow_datagram *datagram = queue->first;
    if (datagram != NULL) {
        tf_flow_queue_remove(queue, datagram);
    }
    return datagram;
}

size_t tf_flow_queue_expire(tf_flow_queue *queue, tf_time now, tf_time age)
{
    size_t dropped = 0;
    for (; queue->first != NULL && queue->first->at + age <= now; dropped++) {
        tf_flow_datagram_unref(tf_flow_queue_pop(queue));
    }
    return dropped;
}
