/* Runs processes on virtual hosts, and the threads of their stores, in one virtual time. There is one world at a time. */
#ifndef TF_TESTS_SIM_FLEET_WORLD_H
#define TF_TESTS_SIM_FLEET_WORLD_H

#include <event2/event.h>

#include "node/lab/sim/host.h"

#define MINUTE (60 * TF_SECOND)
#define HOUR (60 * MINUTE)
#define DAY (24 * HOUR)
#define KIB 1024u
#define PATH_LEN 512u
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define REQUIRE(condition) ((condition) ? (void)0 : world_fail("%s:%d: %s", __FILE__, __LINE__, #condition))
#define FORMAT(array, ...) REQUIRE((size_t)snprintf(array, sizeof(array), __VA_ARGS__) < sizeof(array))

/* The program on one host. */
typedef struct process {
    sim_host *host;
    void (*run)(void *ctx);
    tf_time (*deadline)(void *ctx); /* optional: of work that no event of the host announces */
    void *ctx;
    struct process *next;
} process;

/* `replay` is the command that repeats this run. It is printed if it fails in any way. */
void world_begin(uint64_t seed, const char *replay, bool verbose);
/* Returns a hash of all events. */
uint64_t world_end(void);
/* Gives the process a host. It must stay in place until the world ends. `mem` may be NULL. */
void world_add(process *p, const tf_mem *mem);
/* A host whose program consists of events of world_events(). */
sim_host *world_add_event_host(process *p);
struct event_base *world_events(void);
/* A fast link without faults. */
void world_connect(sim_interface *first, sim_interface *second);

tf_time world_now(void);
void world_run(tf_time span);
unsigned world_draw(unsigned below);

/* A real directory, which is removed when the world ends. */
const char *world_directory(void);
void world_write_file(const char *path, tf_slice bytes);
/* The caller frees the result, which has a NUL appended. */
char *world_read_file(const char *path, size_t *len);
void world_remove_tree(const char *path);

/* Zeroed memory. */
__attribute__((returns_nonnull)) void *world_alloc(size_t size);
/* Prints a line in a verbose run. */
__attribute__((format(printf, 1, 2))) void world_log(const char *format, ...);
[[noreturn]] __attribute__((format(printf, 1, 2))) void world_fail(const char *format, ...);

#endif
