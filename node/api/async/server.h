/* The objects that a client serves, under a name or through references, and the calls to them. */
#ifndef TF_NODE_API_ASYNC_SERVER_H
#define TF_NODE_API_ASYNC_SERVER_H

#include "node/api/async/references.h"
#include "node/api/named.h"

typedef struct tf_async_server {
    const tf_async_env *env;
    tf_async_references *references;
    tf_map by_local;
    tf_list named;
    tf_list exported;
    tf_list withdrawing; /* cancelled ones whose name the relay may still have */
    tf_map running;      /* the calls that the program has, by their number */
    uint64_t numbers;
    bool has_replied; /* with an answer or a revocation, which only the link acks */
} tf_async_server;

extern const tf_named tf_async_serve_option_table[];

void tf_async_server_init(tf_async_server *server, const tf_async_env *env, tf_async_references *references);
/* Fails the remaining requests, and frees everything. */
void tf_async_server_end(tf_async_server *server, tf_async_failure failure);
/* The command's count is the concurrency. */
void tf_async_server_add(tf_async_server *server, const tf_async_command *command);
void tf_async_server_release(tf_async_server *server, tf_local number);
void tf_async_server_revoke(tf_async_server *server, const tf_async_command *command);
/* For TF_ASYNC_ANSWER and TF_ASYNC_REJECT. */
void tf_async_server_reply(tf_async_server *server, const tf_async_command *command);
/* Each takes the events that its name says. */
void tf_async_server_note_call(tf_async_server *server, const tf_node_event *event);
void tf_async_server_note_drop(tf_async_server *server, const tf_node_event *event);
void tf_async_server_note_name(tf_async_server *server, const tf_node_event *event);
void tf_async_server_step(tf_async_server *server);
/* Ends the named objects. The others may be needed by the calls that a close waits for. */
void tf_async_server_close(tf_async_server *server, tf_async_failure failure);
bool tf_async_server_is_busy(const tf_async_server *server);

#endif
