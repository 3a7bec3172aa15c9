#include "node/store/log/async_write.h"

#include <errno.h>
#include <liburing.h>
#include <linux/magic.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/vfs.h>

#define PAGE 4096u
#define QUICK (5 * TF_MS) /* between two commits */
#define STREAK 16u        /* quick commits before the first asynchronous one */
#define PROBES 8u         /* if so many submissions in a row sleep, the file system may not honor RWF_NOWAIT */
#define PAUSE_MIN (10 * TF_MS)
#define PAUSE_MAX (3600 * TF_SECOND)

struct tf_async_writer {
    struct io_uring ring; /* with one entry */
    uint8_t *buffer;
    size_t len; /* of the write in progress */
    tf_time last;
    tf_time pause; /* the latest, until a submission has not slept */
    tf_time paused_until;
    unsigned streak;
    unsigned slept;
    unsigned probed;
    bool has_ring;
    bool is_unusable;
};

static bool open_ring(tf_async_writer *writer, int event_fd)
{
    writer->has_ring = io_uring_queue_init(1, &writer->ring, 0) == 0;
    return writer->has_ring && io_uring_register_eventfd(&writer->ring, event_fd) == 0;
}

bool tf_async_write_is_durable(int fd)
{
    struct statfs system;
    return fstatfs(fd, &system) == 0 && (system.f_type == EXT4_SUPER_MAGIC || system.f_type == XFS_SUPER_MAGIC);
}

tf_async_writer *tf_async_writer_new(void)
{
    return calloc(1, sizeof(tf_async_writer));
}

void tf_async_writer_free(tf_async_writer *writer)
{
    if (writer == NULL) {
        return;
    }
    if (writer->has_ring) {
        io_uring_queue_exit(&writer->ring);
    }
    free(writer->buffer);
    free(writer);
}

uint8_t *tf_async_writer_admit(tf_async_writer *writer, tf_time now, int event_fd)
{
    bool is_quick = now - writer->last < QUICK;
    writer->last = now;
    if (!is_quick || writer->streak < STREAK) {
        writer->streak = is_quick ? writer->streak + 1 : 0;
        return NULL;
    }
    if (writer->buffer == NULL && !writer->is_unusable) {
        writer->buffer = aligned_alloc(PAGE, TF_ASYNC_WRITE_MAX);
        writer->is_unusable = writer->buffer == NULL || !open_ring(writer, event_fd);
    }
    return writer->is_unusable || now < writer->paused_until ? NULL : writer->buffer;
}

/* How often this thread has slept. */
static long sleeps(void)
{
    struct rusage usage = {0};
    (void)getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_nvcsw;
}

/* A submission also sleeps if its write ends before it returns, because the kernel then flushes the device at once. That
 * happens in runs on a busy machine, so the pause is short at first and doubles with each further attempt that sleeps. */
static void note_submission(tf_async_writer *writer, bool has_slept)
{
    writer->slept = has_slept ? writer->slept + 1 : 0;
    if (writer->slept < PROBES) {
        writer->pause = 0;
        return;
    }
    writer->pause = tf_time_min(tf_time_max(2 * writer->pause, PAUSE_MIN), PAUSE_MAX);
    writer->paused_until = writer->last + writer->pause;
}

bool tf_async_writer_start(tf_async_writer *writer, int fd, uint64_t offset, size_t len)
{
    struct io_uring_sqe *request = io_uring_get_sqe(&writer->ring);
    TF_ASSERT(request != NULL); /* the previous one was submitted */
    io_uring_prep_write(request, fd, writer->buffer, (unsigned)len, offset);
    request->rw_flags = RWF_DSYNC | RWF_NOWAIT;
    /* Whether a write sleeps can depend on its size and its place in the file, so a sample is always watched. */
    bool probes = writer->slept > 0 || writer->probed++ % (PROBES * PROBES) < PROBES;
    long before = probes ? sleeps() : 0;
    if (io_uring_submit(&writer->ring) != 1) {
        writer->is_unusable = true; /* so the request, which is still queued, is never submitted */
        return false;
    }
    note_submission(writer, probes && sleeps() != before);
    writer->len = len;
    return true;
}

tf_err tf_async_writer_finish(tf_async_writer *writer, bool waits)
{
    struct io_uring_cqe *completion = NULL;
    while (io_uring_peek_cqe(&writer->ring, &completion) != 0) {
        if (!waits) {
            return TF_ERR_AGAIN;
        }
        (void)poll(&(struct pollfd){.fd = writer->ring.ring_fd, .events = POLLIN}, 1, -1);
    }
    const int result = completion->res;
    io_uring_cqe_seen(&writer->ring, completion);
    if (result == (int)writer->len) {
        return TF_OK;
    }
    errno = result < 0 ? -result : EAGAIN; /* a short write is made again, like a declined one */
    writer->is_unusable = writer->is_unusable || errno == EINVAL || errno == EOPNOTSUPP;
    return errno == EAGAIN || errno == EINVAL || errno == EOPNOTSUPP ? TF_ERR_USAGE : TF_ERR_IO;
}
