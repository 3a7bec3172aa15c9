/* The thread that runs a blocking client's node between the program's calls.
 *
 * A call runs the node itself, so a program that calls often pays for no thread switch. The thread takes over when no
 * call has been made for a short while, and sooner if the last one has left work unsent. An exit or a fork waits until it
 * has sent that work. It has all signals blocked.
 *
 * After a fork, both processes have the node and share its sockets, so only one of them may run it. A call, in either
 * process, takes it over. The parent's thread resumes when the child execs or exits, or has made no call for two seconds.
 * A process that takes over after the other has run the node starts new sessions. */
#ifndef TF_NODE_API_RELAY_THREAD_H
#define TF_NODE_API_RELAY_THREAD_H

#include "node/twofold.h"

typedef struct tf_relay_thread tf_relay_thread;

/* `turn` runs the node without waiting and handles its events. It returns false to rest until after the next call.
 * `yield` is called instead once another process has taken over.
 * The thread starts when the first call is left. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_relay_thread_new(tf_relay_thread **out, tf_node *node, bool (*turn)(void *context),
                                         void (*yield)(void *context), void *context);
/* Ends the thread. The node must still exist. */
void tf_relay_thread_free(tf_relay_thread *thread);

/* The node belongs to the caller from `enter` to `leave`. They do not nest. False and errno: the node must not be run or
 * freed, and there is nothing to leave. */
bool tf_relay_thread_enter(tf_relay_thread *thread);
/* Whether the current call may leave work unsent. False without a thread, and once the process is exiting. */
bool tf_relay_thread_can_send(const tf_relay_thread *thread);
/* Returns 0, or the errno of a thread that cannot start. The client then works only during its calls, each of which
 * tries again. */
int tf_relay_thread_leave(tf_relay_thread *thread, bool has_unsent);

#endif
