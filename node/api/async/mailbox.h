/* All that the program's threads share with the client's thread: commands in one direction, and results in the other. */
#ifndef TF_NODE_API_ASYNC_MAILBOX_H
#define TF_NODE_API_ASYNC_MAILBOX_H

#include "node/api/async/command.h"
#include "node/api/async/result.h"

typedef struct tf_mailbox tf_mailbox;

/* Failures are recorded for tf_error_text. */
TF_MUST_CHECK tf_err tf_mailbox_new(tf_mailbox **out);
void tf_mailbox_free(tf_mailbox *box);

/* -- any thread ---------------------------------------------------------------------------------------------------- */

/* Queues a copy. A closing client refuses new work, except that which its handlers may need. A shut one refuses all. */
tf_err tf_mailbox_post(tf_mailbox *box, const tf_async_command *command);
void tf_mailbox_close(tf_mailbox *box, tf_time deadline);
bool tf_mailbox_is_closing(tf_mailbox *box);
int tf_mailbox_fd(const tf_mailbox *box);

/* -- the thread that pulls ----------------------------------------------------------------------------------------- */

/* The result is valid until the next call. NULL: as from tf_async_pull. */
const tf_async_result *tf_mailbox_pull(tf_mailbox *box, tf_time deadline);

/* -- the client's thread ------------------------------------------------------------------------------------------- */

typedef struct tf_mailbox_state {
    bool is_closing;
    bool has_lost; /* there was no memory for a result or a command, so the client must stop */
    tf_time close_by;
} tf_mailbox_state;

/* Appends the queued commands to a list, including all that precede a close that the state shows. */
tf_mailbox_state tf_mailbox_take(tf_mailbox *box, tf_list *commands);
/* Takes a result, or NULL if it could not be made. The program gets it at the next wait. */
void tf_mailbox_emit(tf_mailbox *box, tf_async_result *result);
/* Tells whether the program has calls to answer. It must precede their delivery. */
void tf_mailbox_set_handling(tf_mailbox *box, bool is_handling);
/* Delivers the results, and waits for a command, for input on `fd`, or for the deadline. */
void tf_mailbox_wait(tf_mailbox *box, int fd, tf_time deadline);
/* Refuses all further commands for this reason. */
void tf_mailbox_shut(tf_mailbox *box, tf_async_failure failure);
/* Delivers the results, followed by TF_EVENT_STOPPED. */
void tf_mailbox_finish(tf_mailbox *box, tf_async_failure failure, bool sent);

#endif
