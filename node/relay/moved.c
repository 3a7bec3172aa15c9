#include "node/relay/moved.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "node/store/postgres/postgres.h"
#include "node/sys/keyfile.h"

typedef struct file_path {
    char text[TF_PATH_MAX + 32];
} file_path;

static file_path path_in(const char *store, const char *name)
{
    file_path path;
    (void)snprintf(path.text, sizeof(path.text), "%s/%s", store, name);
    return path;
}

bool tf_moved_mark(const char *store, const uint8_t *id, size_t len)
{
    file_path path = path_in(store, TF_MOVED_MARK);
    (void)unlink(path.text);
    int fd = open(path.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return false;
    }
    bool is_written = write(fd, id, len) == (ssize_t)len && fsync(fd) == 0;
    return close(fd) == 0 && is_written;
}

void tf_moved_mark_unused(const char *path, const uint8_t *id, tf_log *log)
{
    uint8_t marked[TF_SHARED_STORE_ID_LEN];
    if (access(path_in(path, "index.db").text, F_OK) != 0) {
        return;
    }
    int fd = open(path_in(path, TF_MOVED_MARK).text, O_RDONLY | O_CLOEXEC);
    bool is_copied = false;
    if (fd >= 0) {
        is_copied = read(fd, marked, sizeof(marked)) == sizeof(marked) && memcmp(marked, id, sizeof(marked)) == 0;
        (void)close(fd);
    } else {
        (void)tf_moved_mark(path, id, 0); /* the warning is enough where the directory is read-only */
    }
    if (!is_copied) {
        TF_LOG(log, TF_LOG_WARN, "store_ignored", NULL, tf_log_str("path", path),
               tf_log_str("reason", "this embedded store is not served, and has no record of a copy to this database; "
                                    "run `twofold store copy`, or delete it if it is no longer needed"));
    }
}

void tf_moved_unmark(const char *path, tf_log *log)
{
    if (unlink(path_in(path, TF_MOVED_MARK).text) == 0) {
        TF_LOG(log, TF_LOG_WARN, "store_was_moved", NULL, tf_log_str("path", path),
               tf_log_str("reason", "this embedded store had been moved to PostgreSQL, and lacks the messages that "
                                    "were sent there"));
    }
}
