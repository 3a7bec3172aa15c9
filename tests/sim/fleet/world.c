#include "tests/sim/fleet/world.h"

#include <fcntl.h>
#include <ftw.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "paths/system.h"
#include "tests/sim/nodes/threads.h"

#define LOCAL_DELAY 100u /* microseconds */
#define STEPS_AT_ONCE_MAX 1000000u

static struct {
    sim_world *hosts;
    process *polled; /* those with a deadline */
    struct event_base *events;
    tf_test_random random;
    const char *replay;
    bool verbose;
    char directory[PATH_LEN];
} world;

void world_log(const char *format, ...)
{
    if (world.verbose) {
        va_list arguments;
        va_start(arguments, format);
        (void)printf("%12.3f ", (double)world_now() / TF_SECOND);
        (void)vprintf(format, arguments);
        (void)putchar('\n');
        va_end(arguments);
    }
}

void world_fail(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)printf("FAILED at %.3f s: ", (double)world_now() / TF_SECOND);
    (void)vprintf(format, arguments);
    va_end(arguments);
    (void)printf("\nreplay: %s --verbose\n", world.replay);
    (void)fflush(stdout);
    world_remove_tree(world.directory);
    _exit(1);
}

void *world_alloc(size_t size)
{
    void *memory = calloc(1, size);
    TF_ASSERT(memory != NULL);
    return memory;
}

/* -- files --------------------------------------------------------------------------------------------------------- */

const char *world_directory(void)
{
    return world.directory;
}

void world_write_file(const char *path, tf_slice bytes)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    REQUIRE(fd >= 0 && (bytes.len == 0 || write(fd, bytes.data, bytes.len) == (ssize_t)bytes.len) && close(fd) == 0);
}

char *world_read_file(const char *path, size_t *len)
{
    struct stat file;
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    REQUIRE(fd >= 0 && fstat(fd, &file) == 0);
    *len = (size_t)file.st_size;
    char *bytes = world_alloc(*len + 1);
    REQUIRE(read(fd, bytes, *len) == (ssize_t)*len && close(fd) == 0);
    return bytes;
}

static int remove_entry(const char *path, const struct stat *file, int type, struct FTW *place)
{
    (void)file, (void)type, (void)place;
    return remove(path);
}

void world_remove_tree(const char *path)
{
    (void)nftw(path, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

/* -- processes and time -------------------------------------------------------------------------------------------- */

void world_begin(uint64_t seed, const char *replay, bool verbose)
{
    const char *temporary = getenv("TMPDIR");
    tf_test_random_init(&world.random, ~seed);
    world.hosts = sim_world_new(seed);
    world.polled = NULL;
    world.events = event_base_new();
    world.replay = replay;
    world.verbose = verbose;
    char directory[PATH_LEN];
    FORMAT(directory, "%s/sim_fleet-XXXXXX", temporary != NULL ? temporary : "/tmp");
    REQUIRE(world.events != NULL && mkdtemp(directory) != NULL);
    memcpy(world.directory, directory, sizeof(directory));
    threads_begin(seed);
    (void)sqlite3_initialize();
    (void)sqlite3_test_control(SQLITE_TESTCTRL_PRNG_SEED, 1, NULL); /* its write-ahead log has random bytes */
}

uint64_t world_end(void)
{
    const uint64_t trace = sim_world_trace(world.hosts) ^ threads_trace();
    threads_end();
    sim_world_free(world.hosts);
    event_base_free(world.events);
    world_remove_tree(world.directory);
    return trace;
}

void world_add(process *p, const tf_mem *mem)
{
    p->host = sim_host_new(world.hosts, mem, p);
    if (p->deadline != NULL) {
        p->next = world.polled;
        world.polled = p;
    }
}

static void run_events(void *ctx)
{
    (void)ctx;
    tf_os->event_loop(world.events, false);
}

sim_host *world_add_event_host(process *p)
{
    p->run = run_events;
    world_add(p, NULL);
    return p->host;
}

struct event_base *world_events(void)
{
    return world.events;
}

void world_connect(sim_interface *first, sim_interface *second)
{
    net *n = sim_wire_net(sim_wire_new(first, second));
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(n, end)->delay = net_pipe_of(n, end)->delay = LOCAL_DELAY;
    }
}

tf_time world_now(void)
{
    return sim_world_now(world.hosts);
}

unsigned world_draw(unsigned below)
{
    return (unsigned)tf_test_random_below(&world.random, below);
}

void world_run(tf_time span)
{
    const tf_time until = world_now() + span;
    for (unsigned at_once = 0; world_now() < until; at_once++) {
        const tf_time before = world_now();
        for (const process *p = world.polled; p != NULL; p = p->next) {
            sim_host_wake_at(p->host, p->deadline(p->ctx));
        }
        const sim_host *host = sim_world_next(world.hosts, tf_time_min(until, threads_deadline()));
        threads_run(world_now());
        if (host != NULL) {
            const process *p = sim_host_user(host);
            p->run(p->ctx);
        }
        if (world_now() > before) {
            at_once = 0;
        }
        REQUIRE(at_once < STEPS_AT_ONCE_MAX);
    }
}
