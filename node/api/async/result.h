/* An event on its way from the client's thread to the program. */
#ifndef TF_NODE_API_ASYNC_RESULT_H
#define TF_NODE_API_ASYNC_RESULT_H

#include "node/api/event.h"
#include "node/base/list.h"
#include "proto/twofold_async.h"

typedef struct tf_async_result {
    tf_list_node in_mailbox;
    tf_node_event event; /* without handles; its bytes follow the references */
    tf_async_fields fields;
    tf_time deadline; /* of a call */
    tf_mention references[];
} tf_async_result;

/* Copies an event, or an empty one for NULL, and gives it the program's type and cookie. NULL: no memory. */
tf_async_result *tf_async_result_new(int type, uint64_t cookie, const tf_node_event *from);

/* Writes a text for the gap that a program can log as it is. */
tf_slice tf_async_gap_text(const tf_node_event *gap, char text[TF_WHY_MAX]);

/* Borrowed texts. */
typedef struct tf_async_failure {
    tf_slice code;
    tf_slice text;
} tf_async_failure;

tf_async_failure tf_async_failure_of(const char *code, const char *text);
/* Of a refusal, an ended subscription or a rejected promise. */
tf_async_failure tf_async_failure_in(const tf_node_event *event);
/* That of tf_error_code. */
tf_async_failure tf_async_last_failure(void);
bool tf_async_failure_is(tf_async_failure failure, const char *code);

#define TF_ASYNC_CLOSED tf_async_failure_of("closed", "the connection is closed")
#define TF_ASYNC_NO_MEMORY tf_async_failure_of("no_memory", "out of memory")

/* A failure that owns its texts. Zeroed: none. */
typedef struct tf_async_reason {
    char code[TF_REFUSAL_CODE_MAX + 1];
    char text[2 * TF_WHY_MAX];
} tf_async_reason;

tf_async_reason tf_async_reason_of(tf_async_failure failure);
tf_async_failure tf_async_reason_view(const tf_async_reason *reason);

#endif
