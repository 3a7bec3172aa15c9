/* The lock of a store or a spool. It ends with the process that took it: the child of a fork does not hold it. It is a
 * flock, as in all releases, so that they exclude each other. Any thread. */
#ifndef TF_NODE_STORE_FILE_LOCK_H
#define TF_NODE_STORE_FILE_LOCK_H

#include "node/base/list.h"

/* Starts as zeros, and must not move while it is held. */
typedef struct tf_file_lock {
    tf_list_node in_process;
    int fd;
} tf_file_lock;

/* `dir` and `name` are as for openat. An exclusive lock creates its file. False and errno: it failed, with EWOULDBLOCK
 * if the lock is taken. If `name` is NULL, `dir` is the open file itself. That lock lasts until it is released, or until
 * every process has closed `dir`. */
bool tf_file_lock_take(tf_file_lock *lock, int dir, const char *name, bool is_shared);
/* These two also work on a read-only file system. */
bool tf_file_lock_take_directory(tf_file_lock *lock, const char *path);
bool tf_file_is_locked(const char *path);

bool tf_file_lock_is_held(const tf_file_lock *lock);
/* Does nothing unless it is held. */
void tf_file_lock_release(tf_file_lock *lock);

#endif
