/* Copies between a pipe and a TCP socket, or a pair of descriptors. Only an explicit end becomes EOF: anything else,
 * including the death of this process, resets the socket (N1). The process must ignore SIGPIPE. */
#ifndef TF_NODE_TUNNEL_BRIDGE_H
#define TF_NODE_TUNNEL_BRIDGE_H

#include "node/base/list.h"
#include "node/twofold.h"

/* A set of bridges. The owner fills it in and initializes the list. */
typedef struct tf_bridges {
    struct event_base *base;
    /* Optional. A bridge has ended. error is the errno of a descriptor, or 0 if the pipe is done or has failed. */
    void (*ended)(void *user, const tf_pipe_info *pipe, int error);
    void *user;
    tf_list list;
} tf_bridges;

/* Takes the pipe and the descriptors, which are equal for a TCP socket. May call `ended` before it returns. */
void tf_bridge_start(tf_bridges *bridges, tf_pipe *pipe, int in, int out);
/* Aborts all bridges without calling `ended`. */
void tf_bridges_clear(tf_bridges *bridges);
/* Selects whether closing a socket resets its connection. */
void tf_socket_reset_on_close(int fd, bool reset);

#endif
