/* Spooled messages that the relay refuses permanently. None is discarded. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "node/cli/pub_spool.h"

#define FILE_NAME "refused.jsonl"

/* Any other refusal concerns the sender or the channel, and would hit every message. */
static bool concerns_one_message(tf_slice code)
{
    tf_refusal refusal = tf_refusal_find(code);
    return refusal == TF_REFUSAL_MESSAGE_TOO_LARGE || refusal == TF_REFUSAL_CLIENT_ID_CONFLICT ||
           refusal == TF_REFUSAL_INVALID_MESSAGE || refusal == TF_REFUSAL_BAD_REQUEST ||
           tf_slice_eq(code, tf_slice_str("unknown"));
}

static bool append(FILE *file, uint64_t limit, const tf_spool_message *message, tf_slice code)
{
    char last = '\n';
    off_t size = lseek(fileno(file), 0, SEEK_END);
    if (size < 0 || (size > 0 && pread(fileno(file), &last, 1, size - 1) != 1)) {
        return false;
    }
    if ((uint64_t)size >= limit) {
        errno = EFBIG;
        return false;
    }
    (void)fprintf(file, "%s{\"v\":1", last == '\n' ? "" : "\n"); /* a crash may have cut the last line */
    tf_put_bytes_field(file, "code", code);
    tf_put_bytes_field(file, "client_id", message->client_id);
    tf_put_bytes_field(file, "meta", message->meta);
    tf_put_bytes_field(file, "body", message->body);
    (void)fputs("}\n", file);
    return fflush(file) == 0 && !ferror(file) && fdatasync(fileno(file)) == 0;
}

/* Returns 0 or an errno. */
static int save(const tf_pub_spool *s, const tf_node_event *refusal)
{
    int dir = open(s->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return errno;
    }
    int fd = openat(dir, FILE_NAME, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "a");
    tf_spool_message message = tf_spool_get(s->spool, refusal->cookie);
    uint64_t limit = s->bytes_max != 0 ? s->bytes_max : TF_SPOOL_BYTES;
    int error = file != NULL && append(file, limit, &message, refusal->code) && fsync(dir) == 0 ? 0 : errno;
    if (file != NULL) {
        (void)fclose(file);
    } else if (fd >= 0) {
        (void)close(fd);
    }
    (void)close(dir);
    return error;
}

bool tf_pub_spool_set_aside(tf_pub_spool *s, const tf_node_event *refusal)
{
    if (concerns_one_message(refusal->code)) {
        int error = save(s, refusal);
        if (error == 0) {
            if (!s->told_aside) {
                tf_complain("pub", "refused messages are saved in %s/" FILE_NAME, s->dir);
            }
            s->told_aside = true;
            return true;
        }
        tf_complain("pub", "cannot append to %s/" FILE_NAME ": %s", s->dir, strerror(error));
    }
    tf_complain("pub", "the unacknowledged messages are kept in %s", s->dir);
    return false;
}
