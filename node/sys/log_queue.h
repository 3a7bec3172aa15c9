/* Log lines on their way to a descriptor. Lines that it cannot take yet wait in a bounded queue. */
#ifndef TF_NODE_SYS_LOG_QUEUE_H
#define TF_NODE_SYS_LOG_QUEUE_H

#include "proto/types.h"

#define TF_LOG_QUEUE_BYTES 65536u

/* Zeroed: empty. */
typedef struct tf_log_queue {
    uint64_t dropped; /* lines that did not fit; the owner reports and resets it */
    size_t len;
    char bytes[TF_LOG_QUEUE_BYTES];
} tf_log_queue;

/* Queues one line, which ends in a newline and has at most PIPE_BUF bytes, or counts it as dropped. */
void tf_log_queue_add(tf_log_queue *queue, const char *line, size_t len);
/* Writes lines while the descriptor is writable, waiting at most `wait` in total. A write error empties the queue. */
void tf_log_queue_flush(tf_log_queue *queue, int fd, tf_time wait);

#endif
