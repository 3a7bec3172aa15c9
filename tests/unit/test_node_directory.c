/* A new directory is durable only once its parent is synced. */
#include <sys/stat.h>

#include "tests/unit/library_world.h"

static ino_t synced[8];
static size_t count;

int recording_fsync(int fd) __asm__("__wrap_fsync");
int recording_fsync(int fd)
{
    struct stat status;
    ck_assert(fstat(fd, &status) == 0 && count < 8);
    synced[count++] = status.st_ino;
    return 0;
}

START_TEST(directory_make_syncs_every_new_name)
{
    static const char *const parents[] = {"", "/a", "/a/b"};
    char path[TF_PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/a//b/c/", disk().directory);
    OK(tf_directory_make(path, NULL));
    ck_assert(count == 3);
    for (size_t i = 0; i < 3; i++) {
        struct stat status;
        (void)snprintf(path, sizeof(path), "%s%s", directory, parents[i]);
        ck_assert(stat(path, &status) == 0 && status.st_ino == synced[i]);
    }
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {directory_make_syncs_every_new_name, NULL};
    return tf_test_run("node/directory", tests);
}
