#include "node/relay/moved.h"

#include <fcntl.h>
#include <unistd.h>

#include "node/store/postgres/postgres.h"
#include "node/sys/data_dir.h"

bool tf_moved_mark(const char *store, const uint8_t *id, size_t len)
{
    tf_data_path path = tf_data_path_of(store, TF_MOVED_MARK);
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
    if (access(tf_data_path_of(path, "index.db").text, F_OK) != 0) {
        return;
    }
    const tf_slice mark = tf_data_read(tf_data_path_of(path, TF_MOVED_MARK).text, marked, sizeof(marked));
    if (mark.data == NULL) {
        (void)tf_moved_mark(path, id, 0); /* the warning is enough where the directory is read-only */
    }
    if (mark.data == NULL || !tf_slice_eq(mark, tf_slice_of(id, sizeof(marked)))) {
        TF_LOG(log, TF_LOG_WARN, "store_ignored", NULL, tf_log_str("path", path),
               tf_log_str("reason", "this embedded store is not served, and has no record of a copy to this database; "
                                    "run `twofold store copy`, or delete it if it is no longer needed"));
    }
}

void tf_moved_unmark(const char *path, tf_log *log)
{
    if (unlink(tf_data_path_of(path, TF_MOVED_MARK).text) == 0) {
        TF_LOG(log, TF_LOG_WARN, "store_was_moved", NULL, tf_log_str("path", path),
               tf_log_str("reason", "this embedded store had been moved to PostgreSQL, and lacks the messages that "
                                    "were sent there"));
    }
}
