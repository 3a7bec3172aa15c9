/* Learns whether a relay reaches its store, on a stream that carries no session (PROTOCOL.md, "Watching a store").
 * outage.h is the other end. */
#ifndef TF_NODE_RUNTIME_STORE_WATCH_H
#define TF_NODE_RUNTIME_STORE_WATCH_H

#include "node/twofold.h"
#include "paths/stream.h"

/* The two reports are bytes on the wire. */
typedef enum tf_store_report {
    TF_WATCH_UNANSWERED,
    TF_WATCH_STORE_DOWN = 0xf0,
    TF_WATCH_STORE_WORKS = 0xf1
} tf_store_report;

/* A plain struct to embed, which must not move while it has a stream. Only store_watch.c changes it. */
typedef struct tf_store_watch {
    tf_stream *stream; /* NULL: it is not running */
    tf_time interval;
    tf_time deadline;       /* for the next report; 0: the stream has ended. The owner stops it then */
    tf_store_report report; /* the last one */
} tf_store_watch;

/* Takes a stream whose TLS handshake has ended. The relay reports at this interval, and after each change. */
void tf_store_watch_start(tf_store_watch *watch, tf_stream *stream, tf_time interval);
/* The same for a connected socket, which it takes. After an error the watch is not running. */
void tf_store_watch_connect(tf_store_watch *watch, const tf_node *node, int fd, const tf_node_id *relay,
                            tf_time interval);
/* A zeroed watch is fine. */
void tf_store_watch_stop(tf_store_watch *watch);
/* False if the payload of a HELLO is not the request of a watch. */
bool tf_store_watch_read_request(tf_slice payload, tf_time *interval);

#endif
