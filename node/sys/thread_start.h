/* Starts a background thread, also inside a user's program. */
#ifndef TF_NODE_SYS_THREAD_START_H
#define TF_NODE_SYS_THREAD_START_H

#include <pthread.h>

/* Starts a thread that takes no signals, and waits until it runs. Returns 0 or an errno.
 * The program may fork at once. A thread that is still starting can hold a lock of AddressSanitizer's allocator, which
 * would stay locked in the child. */
int tf_thread_start(pthread_t *id, void *(*run)(void *context), void *context);

#endif
