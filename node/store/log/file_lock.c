#include "node/store/log/file_lock.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/file.h>
#include <unistd.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static tf_list held = {{&held.head, &held.head}};

static void enter(void)
{
    (void)pthread_mutex_lock(&mutex);
}

static void leave(void)
{
    (void)pthread_mutex_unlock(&mutex);
}

static void forget(tf_file_lock *lock)
{
    (void)close(lock->fd);
    tf_list_remove(&lock->in_process);
}

static void after_fork_in_child(void)
{
    for (tf_list_node *node; (node = tf_list_first(&held)) != NULL;) {
        forget(TF_CONTAINER(node, tf_file_lock, in_process));
    }
    leave();
}

/* Registered before the blocking client's handlers, so that a fork takes the two mutexes in the order of its thread. */
__attribute__((constructor(101))) static void watch_forks(void)
{
    (void)pthread_atfork(enter, leave, after_fork_in_child);
}

/* Without a name, it locks a duplicate of `at`. */
static bool take(tf_file_lock *lock, int at, const char *name, int flags, int kind)
{
    enter();
    lock->fd = name != NULL ? openat(at, name, flags | O_CLOEXEC, 0600) : fcntl(at, F_DUPFD_CLOEXEC, 0);
    const bool is_ours = lock->fd >= 0 && flock(lock->fd, kind | LOCK_NB) == 0;
    const int error = errno;
    if (is_ours) {
        tf_list_append(&held, &lock->in_process);
    } else if (lock->fd >= 0) {
        forget(lock);
    }
    leave();
    errno = error;
    return is_ours;
}

bool tf_file_lock_take(tf_file_lock *lock, int dir, const char *name, bool is_shared)
{
    return take(lock, dir, name, O_RDWR | O_NOFOLLOW | (is_shared ? 0 : O_CREAT), is_shared ? LOCK_SH : LOCK_EX);
}

bool tf_file_lock_take_directory(tf_file_lock *lock, const char *path)
{
    return take(lock, AT_FDCWD, path, O_RDONLY | O_DIRECTORY, LOCK_EX);
}

bool tf_file_is_locked(const char *path)
{
    tf_file_lock probe = {0};
    const bool is_locked = !take(&probe, AT_FDCWD, path, O_RDONLY | O_NOFOLLOW, LOCK_SH) && errno == EWOULDBLOCK;
    tf_file_lock_release(&probe);
    return is_locked;
}

bool tf_file_lock_is_held(const tf_file_lock *lock)
{
    enter();
    const bool is_held = tf_list_has(&lock->in_process);
    leave();
    return is_held;
}

void tf_file_lock_release(tf_file_lock *lock)
{
    enter();
    if (tf_list_has(&lock->in_process)) {
        (void)flock(lock->fd, LOCK_UN); /* a new child may not have closed its copy yet */
        forget(lock);
    }
    leave();
}
