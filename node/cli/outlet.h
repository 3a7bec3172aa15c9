/* A stdio stream whose bytes reach a pipe, socket or terminal without blocking the event loop. The owner bounds the
 * queue by waiting or by dropping lines. A regular file can have an outlet too, which writes all of its queue or none. */
#ifndef TF_NODE_CLI_OUTLET_H
#define TF_NODE_CLI_OUTLET_H

#include <stdio.h>

#include "node/twofold.h"

typedef struct tf_outlet {
    FILE *stream; /* NULL: not open */
    char *bytes;
    size_t len; /* of the queue; reset when all of it is written */
    size_t written;
    int fd;
    int error; /* errno of a failed write; later output is discarded */
    bool reader_gone;
    bool is_file;
    bool can_block; /* the descriptor is shared with other processes */
    struct event *writable;
    struct event *hangup;
} tf_outlet;

/* Leaves the outlet closed if the descriptor is a file, or if resources are lacking. Write directly in that case. */
void tf_outlet_open(tf_outlet *outlet, int fd, tf_node *node);
/* Opens a closed outlet if the descriptor is a regular file. The owner must write the queue only between records. */
void tf_outlet_open_file(tf_outlet *outlet, int fd);
/* Writes as much as the reader accepts now; the node's loop writes the rest. True: nothing is left. */
bool tf_outlet_write(tf_outlet *outlet);
/* Writes the rest without running the loop. False: the reader did not accept it within `limit`. */
bool tf_outlet_drain(tf_outlet *outlet, tf_time limit);
/* Discards the queue. Call it before freeing the node. */
void tf_outlet_close(tf_outlet *outlet);

#endif
