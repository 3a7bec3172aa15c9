/* Preloaded into a relay by tests/bench/fleet. Keeps the longest CPU time between two waits of the event loop, in
 * nanoseconds, in the first eight bytes of the file $TF_TURNS. The reader resets it. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define LOOP_EVENTS_LEAST 32 /* libevent asks for so many; the PostgreSQL store polls its own descriptor for fewer */

static volatile uint64_t *longest;
static thread_local uint64_t began;

__attribute__((constructor)) static void map_file(void)
{
    const char *path = getenv("TF_TURNS");
    int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd >= 0) {
        void *mapped = mmap(NULL, sizeof(*longest), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        longest = mapped != MAP_FAILED ? mapped : NULL;
        (void)close(fd);
    }
}

__attribute__((visibility("default"))) int epoll_wait(int fd, struct epoll_event *events, int count, int timeout)
{
    struct timespec time;
    if (longest != NULL && count >= LOOP_EVENTS_LEAST && clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) == 0) {
        const uint64_t now = (uint64_t)time.tv_sec * 1000000000u + (uint64_t)time.tv_nsec;
        if (began != 0 && now - began > *longest) {
            *longest = now - began;
        }
        began = now;
    }
    return epoll_pwait(fd, events, count, timeout, NULL);
}
