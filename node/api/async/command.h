/* What the program asks of the client's thread. */
#ifndef TF_NODE_API_ASYNC_COMMAND_H
#define TF_NODE_API_ASYNC_COMMAND_H

#include "node/base/dating.h"
#include "node/base/list.h"
#include "node/twofold.h"

/* Bytes that may wait with wait_for_room. Only a program that publishes on without waiting gets this far. */
#define TF_ASYNC_PATIENT_MAX ((size_t)2 << 30)

typedef enum tf_async_verb {
    /* Requests, which have an outcome */
    TF_ASYNC_OPEN,
    TF_ASYNC_FLUSH,
    TF_ASYNC_PUBLISH,
    TF_ASYNC_SUBSCRIBE,
    TF_ASYNC_CALL,
    TF_ASYNC_SERVE,
    /* The rest */
    TF_ASYNC_CANCEL,
    TF_ASYNC_TAKEN,
    TF_ASYNC_CONFIRM,
    TF_ASYNC_DONE,
    TF_ASYNC_DROP,
    TF_ASYNC_RELEASE,
    TF_ASYNC_REVOKE,
    TF_ASYNC_ANSWER,
    TF_ASYNC_REJECT
} tf_async_verb;

/* A verb uses the members that its public function has as arguments. */
typedef struct tf_async_command {
    tf_list_node in_mailbox;
    tf_async_verb verb;
    bool is_hard;
    bool waits_for_room;
    size_t size; /* of a copy, with all that it points to */
    uint64_t cookie;
    tf_time deadline;
    int64_t expires_ms; /* a ttl counts from the call, however long the message then waits */
    tf_dating dating;   /* of expires_ms */
    uint64_t count;
    uint64_t history;
    uint64_t seq;
    uint64_t promise;
    tf_local object;
    const char *name; /* or the URI */
    const char *method;
    const char *code;
    const char *text; /* of an answer: why it is invalid, or NULL */
    tf_options_list options;
    tf_payload payload;
} tf_async_command;

/* A deep copy in one block, for free(). Each option must have a value. NULL: no memory. */
tf_async_command *tf_async_command_copy(const tf_async_command *from);

static inline bool tf_async_is_request(tf_async_verb verb)
{
    return verb < TF_ASYNC_CANCEL;
}

#endif
