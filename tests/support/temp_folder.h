/* Chooses the temporary folder of a test that syncs often and does not need a real disk. */
#ifndef TF_TESTS_SUPPORT_TEMP_FOLDER_H
#define TF_TESTS_SUPPORT_TEMP_FOLDER_H

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

/* Several tests run at once, and some write over 64 MB, which is all that a container has by default. */
#define TF_TEST_MEMORY_ROOM ((uint64_t)1 << 30)

/* Creates the folder and writes its path. Syncs cost nothing in /dev/shm, so it goes there if that has room. */
static inline bool tf_test_make_folder(char *path, size_t size)
{
    const char *memory = "/dev/shm";
    struct statvfs space;
    const bool is_usable = access(memory, W_OK) == 0 && statvfs(memory, &space) == 0;
    const bool has_room = is_usable && (uint64_t)space.f_bavail * space.f_frsize >= TF_TEST_MEMORY_ROOM;
    (void)snprintf(path, size, "%s/twofold-test-XXXXXX", has_room ? memory : "/tmp");
    return mkdtemp(path) != NULL;
}

#endif
