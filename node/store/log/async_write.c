#include "node/store/log/async_write.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAGE 4096u
#define QUICK (5 * TF_MS) /* between two commits */
#define STREAK 16u        /* quick commits before the first asynchronous one */
#define PROBES 8u         /* if so many submissions in a row sleep, the file system may not honor RWF_NOWAIT */
#define PAUSE_MIN (10 * TF_MS)
#define PAUSE_MAX (3600 * TF_SECOND)
#define RING_MAGIC 0xa10a10a1u

/* The start of the completion queue, which the kernel maps at the address that serves as the context's id. */
typedef struct ring {
    unsigned id;
    unsigned size;
    _Atomic unsigned head;
    _Atomic unsigned tail;
    unsigned magic;
} ring;

struct tf_async_writer {
    union {
        aio_context_t id; /* 0: not set up */
        const ring *ring;
    } context;
    uint8_t *buffer;
    size_t len; /* of the write in progress */
    tf_time last;
    tf_time pause; /* the latest, until a submission has not slept */
    tf_time paused_until;
    unsigned streak;
    unsigned slept;
    unsigned probed;
    bool is_unusable;
};

tf_async_writer *tf_async_writer_new(void)
{
    return calloc(1, sizeof(tf_async_writer));
}

void tf_async_writer_free(tf_async_writer *writer)
{
    if (writer == NULL) {
        return;
    }
    if (writer->context.id != 0) {
        (void)syscall(SYS_io_destroy, writer->context.id);
    }
    free(writer->buffer);
    free(writer);
}

static bool set_up(tf_async_writer *writer)
{
    writer->buffer = aligned_alloc(PAGE, TF_ASYNC_WRITE_MAX);
    return writer->buffer != NULL && syscall(SYS_io_setup, 1, &writer->context.id) == 0 &&
           writer->context.ring->magic == RING_MAGIC;
}

uint8_t *tf_async_writer_admit(tf_async_writer *writer, tf_time now)
{
    bool is_quick = now - writer->last < QUICK;
    writer->last = now;
    if (!is_quick || writer->streak < STREAK) {
        writer->streak = is_quick ? writer->streak + 1 : 0;
        return NULL;
    }
    if (writer->context.id == 0 && !writer->is_unusable) {
        writer->is_unusable = !set_up(writer);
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

bool tf_async_writer_start(tf_async_writer *writer, int fd, uint64_t offset, size_t len, int event_fd)
{
    struct iocb request = {.aio_lio_opcode = IOCB_CMD_PWRITE,
                           .aio_rw_flags = RWF_DSYNC | RWF_NOWAIT,
                           .aio_fildes = (uint32_t)fd,
                           .aio_buf = (uintptr_t)writer->buffer,
                           .aio_nbytes = len,
                           .aio_offset = (int64_t)offset,
                           .aio_flags = IOCB_FLAG_RESFD,
                           .aio_resfd = (uint32_t)event_fd};
    struct iocb *requests[] = {&request};
    /* Whether a write sleeps can depend on its size and its place in the file, so a sample is always watched. */
    bool probes = writer->slept > 0 || writer->probed++ % (PROBES * PROBES) < PROBES;
    long before = probes ? sleeps() : 0;
    if (syscall(SYS_io_submit, writer->context.id, 1L, requests) != 1) {
        writer->is_unusable = errno != EAGAIN;
        return false;
    }
    note_submission(writer, probes && sleeps() != before);
    writer->len = len;
    return true;
}

tf_err tf_async_writer_finish(tf_async_writer *writer, bool waits)
{
    const ring *queue = writer->context.ring;
    struct io_event event = {0};
    long count = 0;
    if (!waits && atomic_load(&queue->head) == atomic_load(&queue->tail)) {
        return TF_ERR_AGAIN;
    }
    do {
        count = syscall(SYS_io_getevents, writer->context.id, 1L, 1L, &event, NULL);
    } while (count < 0 && errno == EINTR);
    if (count == 1 && event.res == (int64_t)writer->len) {
        return TF_OK;
    }
    if (count != 1) {
        writer->is_unusable = true;
        return TF_ERR_IO;
    }
    errno = event.res < 0 ? (int)-event.res : EAGAIN; /* a short write is made again, like a declined one */
    writer->is_unusable = writer->is_unusable || errno == EINVAL || errno == EOPNOTSUPP;
    return errno == EAGAIN || errno == EINVAL || errno == EOPNOTSUPP ? TF_ERR_USAGE : TF_ERR_IO;
}
