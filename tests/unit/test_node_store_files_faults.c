/* node/store/log/files over a system whose calls fail or do less than they were asked: cut reads and writes move everything; and a
 * commit log on real files keeps what it acked, whichever call fails with whatever error, and owes no descriptor. The linker
 * puts the calls below in place of the C library's (CMakeLists.txt). */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "node/lab/sim/support.h"
#include "node/store/log/commit_log.h"
#include "tests/support/check_main.h"
#include "tests/support/remove_tree.h"
#include "tests/support/sample.h"

#define GROUPS 6u

static uint64_t left = UINT64_MAX; /* calls before the one that fails */
static int error;
static unsigned failed;
static size_t most; /* bytes of one read or write; 0: all */
static bool interrupted; /* each second one is, first */
static unsigned turn;
static unsigned direct_writes;
static bool refuses_direct; /* like a device with larger sectors */

ssize_t real_pread(int fd, void *bytes, size_t len, off_t offset) __asm__("__real_pread64");
ssize_t real_pwritev(int fd, const struct iovec *parts, int count, off_t offset) __asm__("__real_pwritev64");
int real_fdatasync(int fd) __asm__("__real_fdatasync");
int real_fsync(int fd) __asm__("__real_fsync");
int real_openat(int dir, const char *name, int flags, mode_t mode) __asm__("__real_openat64");
int real_renameat(int from_dir, const char *from, int to_dir, const char *to) __asm__("__real_renameat");
int real_fallocate(int fd, off_t from, off_t len) __asm__("__real_posix_fallocate64");
ssize_t faulty_pread(int fd, void *bytes, size_t len, off_t offset) __asm__("__wrap_pread64");
ssize_t faulty_pwritev(int fd, const struct iovec *parts, int count, off_t offset) __asm__("__wrap_pwritev64");
int faulty_fdatasync(int fd) __asm__("__wrap_fdatasync");
int faulty_fsync(int fd) __asm__("__wrap_fsync");
int faulty_openat(int dir, const char *name, int flags, mode_t mode) __asm__("__wrap_openat64");
int faulty_renameat(int from_dir, const char *from, int to_dir, const char *to) __asm__("__wrap_renameat");
int faulty_fallocate(int fd, off_t from, off_t len) __asm__("__wrap_posix_fallocate64");

static bool fails(void)
{
    if (left > 0) {
        left -= left == UINT64_MAX ? 0 : 1;
        return false;
    }
    left = UINT64_MAX;
    failed++;
    errno = error;
    return true;
}

static bool is_interrupted(void)
{
    errno = EINTR;
    return interrupted && turn++ % 2 == 0;
}

ssize_t faulty_pread(int fd, void *bytes, size_t len, off_t offset)
{
    len = most > 0 && len > most ? most : len;
    return is_interrupted() || fails() ? -1 : real_pread(fd, bytes, len, offset);
}

ssize_t faulty_pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    struct iovec first = parts[0];
    if (is_interrupted() || fails()) {
        return -1;
    }
    if ((fcntl(fd, F_GETFL) & O_DIRECT) != 0) {
        direct_writes++;
        if (refuses_direct) {
            errno = EINVAL;
            return -1;
        }
    }
    if (most == 0) {
        return real_pwritev(fd, parts, count, offset);
    }
    first.iov_len = first.iov_len > most ? most : first.iov_len;
    return real_pwritev(fd, &first, 1, offset);
}

int faulty_fdatasync(int fd)
{
    return fails() ? -1 : real_fdatasync(fd);
}

int faulty_fsync(int fd)
{
    return fails() ? -1 : real_fsync(fd);
}

int faulty_openat(int dir, const char *name, int flags, mode_t mode)
{
    return fails() ? -1 : real_openat(dir, name, flags, mode);
}

int faulty_renameat(int from_dir, const char *from, int to_dir, const char *to)
{
    return fails() ? -1 : real_renameat(from_dir, from, to_dir, to);
}

/* Which gives its error and leaves errno alone. */
int faulty_fallocate(int fd, off_t from, off_t len)
{
    return fails() ? error : real_fallocate(fd, from, len);
}

/* -- a folder ------------------------------------------------------------------------------------------------------ */

typedef struct world {
    char folder[64];
    tf_disk_files *disk;
    tf_files files;
    unsigned open_files;
} world;

static void begin(world *w)
{
    (void)snprintf(w->folder, sizeof(w->folder), "/tmp/tf-test-files-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(w->folder));
    ck_assert_int_eq(tf_disk_files_new(&w->disk, w->folder, tf_test_mem()), TF_OK);
    w->files = tf_disk_files_get(w->disk);
    w->open_files = tf_test_open_files();
}

static void end(world *w)
{
    ck_assert_uint_eq(tf_test_open_files(), w->open_files);
    tf_disk_files_free(w->disk);
    ck_assert_int_eq(tf_test_remove_tree(w->folder), 0);
    ck_assert_uint_eq(tf_test_heap_shared()->live_blocks, 0);
}

START_TEST(files_cut_and_interrupted_calls_move_everything)
{
    static const size_t cuts[] = {1, 2, 7, 64};
    uint8_t bytes[300];
    uint8_t read[400];
    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] = (uint8_t)(i * 7);
    }
    const tf_slice parts[] = {{bytes, 10}, {bytes + 10, 0}, {bytes + 10, 91}, {bytes + 101, 199}};
    for (size_t i = 0; i < sizeof(cuts) / sizeof(cuts[0]); i++) {
        world w;
        tf_file *file = NULL;
        size_t got = 0;
        begin(&w);
        ck_assert_int_eq(tf_files_open(&w.files, "f", TF_FILE_CREATE, &file), TF_OK);
        most = cuts[i];
        interrupted = true;
        ck_assert_int_eq(w.files.table->write_at(w.files.ctx, file, 5, parts, 4), TF_OK);
        ck_assert_int_eq(tf_files_read(&w.files, file, 5, read, sizeof(read), &got), TF_OK);
        most = 0;
        interrupted = false;
        ck_assert_uint_eq(got, sizeof(bytes));
        ck_assert_int_eq(memcmp(read, bytes, sizeof(bytes)), 0);
        tf_files_close(&w.files, file);
        end(&w);
    }
}
END_TEST

static bool supports_direct(const world *w)
{
    _Alignas(512) static const uint8_t sector[512];
    char path[80];
    (void)snprintf(path, sizeof(path), "%s/probe", w->folder);
    int fd = open(path, O_WRONLY | O_CREAT | O_DIRECT, 0600);
    bool works = fd >= 0 && pwrite(fd, sector, sizeof(sector), 512) == sizeof(sector);
    (void)close(fd);
    return works;
}

/* A reader keeps the whole file in the cache, while commits of all sizes go through the cache or past it. */
static void commit_and_read(const world *w)
{
    static const size_t sizes[] = {512, 512, 32768, 33280, 1024, 700, 324, 512, 65536, 512};
    static uint8_t expected[256u << 10];
    static uint8_t read[sizeof(expected)];
    tf_file *reader = NULL;
    tf_file *writer = NULL;
    size_t at = 0;
    size_t got = 0;
    memset(expected, 0, sizeof(expected));
    ck_assert_int_eq(tf_files_open(&w->files, "f", TF_FILE_CREATE, &reader), TF_OK);
    ck_assert_int_eq(w->files.table->reserve(w->files.ctx, reader, sizeof(expected)), TF_OK);
    ck_assert_int_eq(tf_files_open(&w->files, "f", TF_FILE_COMMITS, &writer), TF_OK);
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); at += sizes[i++]) {
        memset(expected + at, (int)i + 1, sizes[i]);
        const tf_slice parts[] = {{expected + at, 48}, {expected + at + 48, sizes[i] - 48}};
        ck_assert_int_eq(w->files.table->write_at(w->files.ctx, writer, at, parts, 2), TF_OK);
        ck_assert_int_eq(tf_files_sync(&w->files, writer), TF_OK);
        ck_assert_int_eq(tf_files_read(&w->files, reader, 0, read, sizeof(read), &got), TF_OK);
        ck_assert_msg(got == sizeof(read) && memcmp(read, expected, got) == 0, "after commit %zu", i);
    }
    tf_files_close(&w->files, writer);
    tf_files_close(&w->files, reader);
}

START_TEST(small_commits_bypass_the_cache_where_they_can_and_are_read_back)
{
    for (unsigned mode = 0; mode < 3; mode++) {
        world w;
        begin(&w);
        direct_writes = 0;
        refuses_direct = mode == 1;
        most = mode == 2 ? 1000 : 0;
        commit_and_read(&w);
        if (mode < 2 && supports_direct(&w)) {
            ck_assert_uint_eq(direct_writes, refuses_direct ? 1 : 6);
        }
        refuses_direct = false;
        most = 0;
        end(&w);
    }
}
END_TEST

/* -- a log --------------------------------------------------------------------------------------------------------- */

static tf_err open_log(world *w, tf_commit_log **log, uint64_t *records)
{
    const tf_commit_log_config config = {.files = w->files,
                                         .mem = tf_test_mem(),
                                         .rand = tf_test_rand(3),
                                         .segment_size = TF_LOG_SEGMENT_SIZE_MIN,
                                         .segments_max = TF_LOG_SEGMENTS_MIN};
    tf_log_item item;
    tf_err err = tf_commit_log_open(log, &config, 0, NULL);
    *records = 0;
    while (err == TF_OK && (err = tf_commit_log_next(*log, &item)) == TF_OK) {
        ck_assert_int_eq(item.type, TF_LOG_RECORD);
        ck_assert_uint_eq(item.record.lsn, ++*records);
    }
    if (err != TF_ERR_CLOSED) {
        tf_commit_log_close(*log);
        *log = NULL;
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* Groups of one record until one is not taken; how many were acked. */
static uint64_t append_some(tf_commit_log *log)
{
    uint8_t record[512];
    uint64_t acked = 0;
    for (unsigned i = 0; i < GROUPS; i++) {
        const tf_store_op op = {.kind = TF_STORE_TRIM, .channel = 1, .seq = i + 1};
        size_t len = tf_record_write(record, sizeof(record), tf_commit_log_key(log), tf_commit_log_next_lsn(log), &op);
        tf_err err = tf_commit_log_append(log, &(tf_commit_group){tf_slice_of(record, len), 1, false});
        for (int again = 0; err != TF_OK && tf_commit_log_is_pending(log) && again < 3; again++) {
            err = tf_commit_log_retry(log);
        }
        if (err != TF_OK) {
            return acked;
        }
        acked++;
    }
    return acked;
}

/* False: no call failed. */
static bool run_log(uint64_t k, int with)
{
    world w;
    tf_commit_log *log = NULL;
    uint64_t records = 0;
    uint64_t acked = 0;
    begin(&w);
    left = k;
    error = with;
    failed = 0;
    if (open_log(&w, &log, &records) == TF_OK) {
        acked = append_some(log);
        while (tf_commit_log_wants_prepare(log) && tf_commit_log_prepare(log) == TF_OK) {
        }
        tf_commit_log_close(log);
    }
    left = UINT64_MAX;
    ck_assert_int_eq(open_log(&w, &log, &records), TF_OK);
    ck_assert_msg(records == acked || (records == acked + 1 && failed > 0), "call %u, %s: %u acked, %u there",
                  (unsigned)k, strerror(with), (unsigned)acked, (unsigned)records);
    ck_assert_uint_eq(append_some(log), GROUPS);
    tf_commit_log_close(log);
    ck_assert_int_eq(open_log(&w, &log, &acked), TF_OK);
    ck_assert_uint_eq(acked, records + GROUPS);
    tf_commit_log_close(log);
    end(&w);
    return failed > 0;
}

START_TEST(log_on_real_files_keeps_what_it_acked_whichever_call_fails)
{
    static const int errors[] = {EIO, ENOSPC, EMFILE, EROFS, EDQUOT};
    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
        uint64_t k = 0;
        while (run_log(k, errors[i])) {
            k += tf_test_stride(4);
        }
        ck_assert_uint_gt(k, 20);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {files_cut_and_interrupted_calls_move_everything,
                                  small_commits_bypass_the_cache_where_they_can_and_are_read_back,
                                  log_on_real_files_keeps_what_it_acked_whichever_call_fails, NULL};
    return tf_test_run_waiting("node/store/files_faults", tests);
}
