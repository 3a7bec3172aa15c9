/* Asynchronous writes on the real system. The tests also pass where it refuses them. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "node/store/log/async_write.h"
#include "tests/support/check_main.h"

enum { SECTOR = 512, SECTORS = 64 };

static int event_fd;

static uint8_t *admit_many(tf_async_writer *writer, tf_time *now, tf_time interval)
{
    uint8_t *buffer = NULL;
    for (int i = 0; i < 20; i++) {
        *now += interval;
        buffer = tf_async_writer_admit(writer, *now, event_fd);
    }
    return buffer;
}

START_TEST(a_slow_or_idle_disk_is_left_to_the_thread)
{
    tf_async_writer *writer = tf_async_writer_new();
    tf_time now = TF_SECOND;
    ck_assert_ptr_null(admit_many(writer, &now, 6 * TF_MS));
    const uint8_t *when_quick = admit_many(writer, &now, TF_MS);
    now += 100 * TF_MS;
    ck_assert_ptr_null(tf_async_writer_admit(writer, now, event_fd));
    ck_assert_ptr_null(tf_async_writer_admit(writer, now + TF_MS, event_fd));
    ck_assert_ptr_eq(admit_many(writer, &now, TF_MS), when_quick);
    tf_async_writer_free(writer);
}
END_TEST

/* True: the sector was written. */
static bool write_sector(tf_async_writer *writer, int fd, uint8_t number)
{
    tf_time now = TF_SECOND;
    eventfd_t count = 0;
    uint8_t *buffer = admit_many(writer, &now, 0);
    if (buffer == NULL) {
        return false;
    }
    memset(buffer, number + 1, SECTOR);
    if (!tf_async_writer_start(writer, fd, (uint64_t)number * SECTOR, SECTOR)) {
        return false;
    }
    ck_assert_int_eq(eventfd_read(event_fd, &count), 0);
    tf_err err = tf_async_writer_finish(writer, false);
    ck_assert(err == TF_OK || err == TF_ERR_USAGE);
    return err == TF_OK;
}

START_TEST(each_write_signals_its_end_and_is_stored_unless_declined)
{
    static uint8_t bytes[SECTORS * SECTOR];
    bool is_written[SECTORS];
    char path[] = "/tmp/tf-test-async-XXXXXX";
    int fd = mkstemp(path);
    tf_async_writer *writer = tf_async_writer_new();
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_eq(write(fd, bytes, sizeof(bytes)), sizeof(bytes));
    ck_assert_int_eq(fsync(fd), 0);
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    (void)fcntl(fd, F_SETFL, O_DIRECT);
    for (size_t i = 0; i < SECTORS; i++) {
        is_written[i] = write_sector(writer, fd, (uint8_t)i);
    }
    ck_assert_int_eq(fcntl(fd, F_SETFL, 0), 0);
    ck_assert_int_eq(pread(fd, bytes, sizeof(bytes), 0), sizeof(bytes));
    for (size_t i = 0; i < sizeof(bytes); i++) {
        ck_assert(bytes[i] == i / SECTOR + 1 || (bytes[i] == 0 && !is_written[i / SECTOR]));
    }
    tf_async_writer_free(writer);
    (void)close(fd);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_slow_or_idle_disk_is_left_to_the_thread,
                                  each_write_signals_its_end_and_is_stored_unless_declined, NULL};
    event_fd = eventfd(0, 0);
    return tf_test_run_waiting("node/store/async_write", tests);
}
