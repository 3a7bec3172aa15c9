/* Public API: pipes. A pipe is a reliable byte stream in each direction between two connected nodes. It survives the
 * loss of routes, but not of its session. No function blocks. */
#ifndef TF_NODE_MESH_PIPE_PUBLIC_H
#define TF_NODE_MESH_PIPE_PUBLIC_H

#include "node/base/traffic_public.h"
#include "proto/types.h"

TF_PUBLIC_BEGIN

#define TF_PIPES_MAX 1024u    /* per connection */
#define TF_PIPE_BUFFER 32768u /* bytes that were written and wait to be sent */
#define TF_SERVICES_MAX 256u
#define TF_FLOW_DATAGRAM_MAX 65535u

typedef struct tf_pipe tf_pipe;

/* `ready` is called when a pipe has new input, more room or a new state. It is not called again for input that it
 * leaves unread. It runs under the same rules as a tf_object_handler, and may free the pipe. */
typedef struct tf_pipe_handler {
    void (*ready)(void *user, tf_pipe *pipe);
    void *user;
} tf_pipe_handler;

typedef enum tf_pipe_state {
    TF_PIPE_OPENING,
    TF_PIPE_OPEN,
    TF_PIPE_DONE,  /* both sides have ended, and the peer has received all output */
    TF_PIPE_FAILED /* refused, aborted, or the session was lost */
} tf_pipe_state;

/* The slices are valid until the pipe is freed. */
typedef struct tf_pipe_info {
    tf_node_id peer;
    tf_slice service;
    tf_slice code; /* this and text: why the pipe failed; they may come from the peer */
    tf_slice text;
    size_t room; /* bytes that tf_pipe_write would take */
    tf_pipe_state state;
    bool input_ended; /* all input has arrived; it is EOF once tf_pipe_peek is empty */
    bool datagrams;   /* it is a flow; after tf_peer_check_service: the service takes flows */
} tf_pipe_info;

tf_pipe_info tf_pipe_get_info(const tf_pipe *pipe);
void tf_pipe_set_handler(tf_pipe *pipe, const tf_pipe_handler *handler);
/* Orders this side's output among the other traffic of the connection. It has no effect on a flow, whose datagrams
 * never wait for a backlog. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_pipe_set_priority(tf_pipe *pipe, tf_priority priority);

/* The next part of the input, valid until it is consumed; empty if there is none. Works in every state. */
tf_slice tf_pipe_peek(const tf_pipe *pipe);
/* Removes up to len bytes of input, which lets the peer send more. */
void tf_pipe_consume(tf_pipe *pipe, size_t len);
/* Queues as many bytes as fit, also while the pipe is opening. TF_ERR_AGAIN: there is no room. TF_ERR_CLOSED: the output
 * has ended or the pipe has failed. */
TF_MUST_CHECK tf_err tf_pipe_write(tf_pipe *pipe, tf_slice bytes, size_t *written);
/* Ends the output after the queued bytes. Input continues. */
void tf_pipe_end(tf_pipe *pipe);
/* Frees the handle. After tf_pipe_end the node still delivers the output; otherwise this aborts with "aborted". */
void tf_pipe_free(tf_pipe *pipe);
/* Frees the handle, and makes the peer's side fail with this code and text, truncated to 64 and 256 bytes. */
void tf_pipe_abort(tf_pipe *pipe, tf_slice code, tf_slice text);

TF_PUBLIC_END

#endif
