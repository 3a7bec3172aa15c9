#include "node/store/log/async_write.h"

#include <errno.h>
#include <linux/io_uring.h>
#include <linux/magic.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#define PAGE 4096u
#define QUICK (5 * TF_MS) /* between two commits */
#define STREAK 16u        /* quick commits before the first asynchronous one */
#define PROBES 8u         /* if so many submissions in a row sleep, the file system may not honor RWF_NOWAIT */
#define PAUSE_MIN (10 * TF_MS)
#define PAUSE_MAX (3600 * TF_SECOND)

/* A ring with one entry. */
typedef struct ring {
    struct io_uring_params layout;
    uint8_t *queues; /* both, in one mapping */
    struct io_uring_sqe *request;
    int fd; /* -1: not set up */
} ring;

struct tf_async_writer {
    ring ring;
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

static size_t queues_size(const ring *r)
{
    size_t completions = r->layout.cq_off.cqes + r->layout.cq_entries * sizeof(struct io_uring_cqe);
    size_t submissions = r->layout.sq_off.array + r->layout.sq_entries * sizeof(uint32_t);
    return completions > submissions ? completions : submissions;
}

static _Atomic uint32_t *counter(const ring *r, uint32_t offset)
{
    return (_Atomic uint32_t *)(void *)(r->queues + offset);
}

static void *map(const ring *r, size_t size, off_t offset)
{
    void *at = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, r->fd, offset);
    return at == MAP_FAILED ? NULL : at;
}

static bool open_ring(ring *r, int event_fd)
{
    r->fd = (int)syscall(SYS_io_uring_setup, 1, &r->layout);
    if (r->fd < 0 || (r->layout.features & IORING_FEAT_SINGLE_MMAP) == 0) {
        return false;
    }
    r->queues = map(r, queues_size(r), IORING_OFF_SQ_RING);
    r->request = map(r, sizeof(*r->request), IORING_OFF_SQES);
    return r->queues != NULL && r->request != NULL &&
           syscall(SYS_io_uring_register, r->fd, IORING_REGISTER_EVENTFD, &event_fd, 1) == 0;
}

bool tf_async_write_is_durable(int fd)
{
    struct statfs system;
    return fstatfs(fd, &system) == 0 && (system.f_type == EXT4_SUPER_MAGIC || system.f_type == XFS_SUPER_MAGIC);
}

tf_async_writer *tf_async_writer_new(void)
{
    tf_async_writer *writer = calloc(1, sizeof(*writer));
    if (writer != NULL) {
        writer->ring.fd = -1;
    }
    return writer;
}

void tf_async_writer_free(tf_async_writer *writer)
{
    if (writer == NULL) {
        return;
    }
    if (writer->ring.queues != NULL) {
        (void)munmap(writer->ring.queues, queues_size(&writer->ring));
    }
    if (writer->ring.request != NULL) {
        (void)munmap(writer->ring.request, sizeof(*writer->ring.request));
    }
    if (writer->ring.fd >= 0) {
        (void)close(writer->ring.fd);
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
        writer->is_unusable = writer->buffer == NULL || !open_ring(&writer->ring, event_fd);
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
    const ring *r = &writer->ring;
    *r->request = (struct io_uring_sqe){.opcode = IORING_OP_WRITE,
                                        .fd = fd,
                                        .off = offset,
                                        .addr = (uintptr_t)writer->buffer,
                                        .len = (uint32_t)len,
                                        .rw_flags = RWF_DSYNC | RWF_NOWAIT};
    (void)atomic_fetch_add(counter(r, r->layout.sq_off.tail), 1);
    /* Whether a write sleeps can depend on its size and its place in the file, so a sample is always watched. */
    bool probes = writer->slept > 0 || writer->probed++ % (PROBES * PROBES) < PROBES;
    long before = probes ? sleeps() : 0;
    if (syscall(SYS_io_uring_enter, r->fd, 1, 0, 0, NULL, 0) != 1) {
        writer->is_unusable = true; /* so the request, which is still queued, is never submitted */
        return false;
    }
    note_submission(writer, probes && sleeps() != before);
    writer->len = len;
    return true;
}

tf_err tf_async_writer_finish(tf_async_writer *writer, bool waits)
{
    const ring *r = &writer->ring;
    const struct io_cqring_offsets *at = &r->layout.cq_off;
    uint32_t head = atomic_load(counter(r, at->head));
    while (head == atomic_load(counter(r, at->tail))) {
        if (!waits) {
            return TF_ERR_AGAIN;
        }
        (void)poll(&(struct pollfd){.fd = r->fd, .events = POLLIN}, 1, -1);
    }
    const struct io_uring_cqe *completions = (const void *)(r->queues + at->cqes);
    int result = completions[head % r->layout.cq_entries].res;
    atomic_store(counter(r, at->head), head + 1);
    if (result == (int)writer->len) {
        return TF_OK;
    }
    errno = result < 0 ? -result : EAGAIN; /* a short write is made again, like a declined one */
    writer->is_unusable = writer->is_unusable || errno == EINVAL || errno == EOPNOTSUPP;
    return errno == EAGAIN || errno == EINVAL || errno == EOPNOTSUPP ? TF_ERR_USAGE : TF_ERR_IO;
}
