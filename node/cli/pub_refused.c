/* Messages that the relay refuses permanently, or that pub has read but cannot spool. None is discarded. */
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

static bool prepare(FILE *file, uint64_t limit)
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
    return last == '\n' || fputc('\n', file) != EOF; /* a crash may have cut the last line */
}

/* NULL and errno if the file cannot be opened or has reached its limit. */
static FILE *open_file(const tf_pub_spool *s)
{
    char path[TF_PATH_MAX + sizeof(FILE_NAME)];
    (void)snprintf(path, sizeof(path), "%s/" FILE_NAME, s->dir);
    int fd = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "a");
    if (file != NULL && prepare(file, s->bytes_max != 0 ? s->bytes_max : TF_SPOOL_BYTES)) {
        return file;
    }
    int error = errno;
    if (file != NULL) {
        (void)fclose(file);
    } else if (fd >= 0) {
        (void)close(fd);
    }
    errno = error;
    return NULL;
}

/* Syncs and closes the result of open_file. Reports a failure of either. */
static bool finish(const tf_pub_spool *s, FILE *file)
{
    bool ok = file != NULL && fflush(file) == 0 && !ferror(file) && fdatasync(fileno(file)) == 0 &&
              s->files.table->sync_dir(s->files.ctx, "") == TF_OK;
    if (!ok) {
        tf_complain("pub", "cannot append to %s/" FILE_NAME ": %s", s->dir, strerror(errno));
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    return ok;
}

static void append(FILE *file, const tf_spool_message *message, tf_slice code)
{
    if (file == NULL) {
        return;
    }
    (void)fputs("{\"v\":1", file);
    tf_put_bytes_field(file, "code", code);
    tf_put_bytes_field(file, "client_id", message->client_id);
    tf_put_bytes_field(file, "meta", message->meta);
    tf_put_bytes_field(file, "body", message->body);
    (void)fputs("}\n", file);
}

static void append_unspooled(void *file, const tf_spool_message *message)
{
    append(file, message, tf_slice_str("not_spooled"));
}

void tf_pub_spool_save_rest(tf_pub_spool *s, const tf_pub_input *input)
{
    tf_spool_stats stats;
    tf_spool_get_stats(s->spool, &stats);
    size_t count = stats.unsynced;
    tf_slice rest = tf_pub_input_rest(input);
    if (count == 0 && rest.len == 0) {
        return;
    }
    FILE *file = open_file(s);
    tf_spool_each_unsynced(s->spool, append_unspooled, file);
    for (; rest.len > 0; count++) {
        tf_spool_message message = {0};
        bool is_complete = tf_pub_input_split(input, &rest, &message.body);
        append(file, &message, tf_slice_str(is_complete ? "not_spooled" : "incomplete"));
    }
    if (finish(s, file)) {
        tf_complain("pub", "%zu messages were read but not spooled; they are saved in %s/" FILE_NAME, count, s->dir);
    } else {
        tf_complain("pub", "%zu messages were read but not spooled, and are lost", count);
    }
}

bool tf_pub_spool_set_aside(tf_pub_spool *s, const tf_node_event *refusal)
{
    if (concerns_one_message(refusal->code)) {
        tf_spool_message message = tf_spool_get(s->spool, refusal->cookie);
        FILE *file = open_file(s);
        append(file, &message, refusal->code);
        if (finish(s, file)) {
            if (!s->told_aside) {
                tf_complain("pub", "refused messages are saved in %s/" FILE_NAME, s->dir);
            }
            s->told_aside = true;
            return true;
        }
    }
    tf_complain("pub", "the unacknowledged messages are kept in %s", s->dir);
    return false;
}
