#include "node/api/relay_thread.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "node/base/list.h"
#include "node/runtime/forked.h"
#include "node/runtime/guard.h"
#include "node/sys/edge_mem.h"
#include "node/sys/thread_start.h"

#define TAKE_OVER_MS 20       /* without a call; well below the time after which a peer resends or probes */
#define HURRY_MS 1            /* the same, if the last call has left work unsent */
#define UNSENT_WAIT TF_SECOND /* of an exit or a fork for the thread, at most */
#define LOAN (2 * TF_SECOND)  /* a child that continues the program has usually made its first call by then */

struct tf_relay_thread {
    tf_list_node in_all;
    tf_node *node;
    bool (*turn)(void *context);
    void (*yield)(void *context);
    void *context;
    atomic_uint calls;      /* counted before the lock is taken, so that a busy thread gives way */
    atomic_bool has_unsent; /* the last call has left work to the thread; false during a call */
    atomic_bool can_send;
    pthread_t id;
    int wake_fd; /* -1: this process has no thread */

    pthread_mutex_t lock; /* for the rest, and for the node outside calls; recursive, since a turn reads state */
    bool is_in_call;
    bool wants_wake;  /* the thread may wait for long, so the end of a call must wake it */
    bool is_hurrying; /* its wait ends within HURRY_MS */
    bool is_stopping;
    atomic_uint *takeovers; /* after forks; in memory that all the processes share */
    unsigned known;         /* that count, when this copy of the node was last current */
    tf_time lent_until;     /* unless 0, another process may have a current copy too */
    int child_fd;           /* gives EOF when the newest child has no copy any more; or -1 */
    int parent_fd;          /* the child's end of that socket; or -1 */
    int parent_wake_fd;     /* in a child, until its first call; or -1 */
    int pair[2];            /* the socket, during a fork */
};

static pthread_mutex_t all_lock = PTHREAD_MUTEX_INITIALIZER;
static tf_list all;
static atomic_bool is_exiting;

#define EACH_THREAD(t)                                                                                                 \
    for (tf_relay_thread * (t) = thread_at(all.head.next); (t) != NULL; (t) = thread_at((t)->in_all.next))

static tf_relay_thread *thread_at(tf_list_node *node)
{
    return node == &all.head ? NULL : TF_CONTAINER(node, tf_relay_thread, in_all);
}

static void close_fd(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd);
        *fd = -1;
    }
}

static void init_lock(tf_relay_thread *thread)
{
    pthread_mutexattr_t kind;
    (void)pthread_mutexattr_init(&kind);
    (void)pthread_mutexattr_settype(&kind, PTHREAD_MUTEX_RECURSIVE);
    (void)pthread_mutex_init(&thread->lock, &kind);
    (void)pthread_mutexattr_destroy(&kind);
}

/* -- the thread ---------------------------------------------------------------------------------------------------- */

static bool is_current(const tf_relay_thread *thread)
{
    return atomic_load(thread->takeovers) == thread->known;
}

/* Makes all other copies out of date, unless this one is. */
static void end_loan(tf_relay_thread *thread)
{
    unsigned expected = thread->known;
    if (atomic_compare_exchange_strong(thread->takeovers, &expected, expected + 1)) {
        thread->known++;
    }
    thread->lent_until = 0;
    close_fd(&thread->child_fd);
}

static void check_loan(tf_relay_thread *thread, tf_time now)
{
    char byte = 0;
    /* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): MSG_DONTWAIT does not block */
    const bool is_child_gone = thread->child_fd >= 0 && recv(thread->child_fd, &byte, 1, MSG_DONTWAIT) == 0;
    if (thread->lent_until != 0 && (is_child_gone || now >= thread->lent_until)) {
        end_loan(thread);
    }
}

/* Does what is due, with the lock held. Returns how long to wait, and sets *fd to a descriptor that ends the wait. */
static int step(tf_relay_thread *thread, unsigned *seen, int *fd)
{
    const unsigned calls = atomic_load(&thread->calls);
    thread->wants_wake = calls == *seen;
    const bool expects_unsent = thread->is_in_call ? thread->is_hurrying : atomic_load(&thread->has_unsent);
    thread->is_hurrying = calls != *seen && expects_unsent;
    if (calls != *seen) {
        *seen = calls;
        return thread->is_hurrying ? HURRY_MS : TAKE_OVER_MS;
    }
    if (thread->is_in_call) {
        return -1;
    }
    const tf_time now = tf_edge_now();
    check_loan(thread, now);
    if (!is_current(thread)) {
        thread->yield(thread->context);
        return -1;
    }
    if (thread->lent_until != 0) {
        *fd = thread->child_fd;
        return (int)((thread->lent_until - now) / TF_MS) + 1;
    }
    const bool continues = thread->turn(thread->context);
    atomic_store(&thread->has_unsent, false);
    if (!continues) {
        return -1;
    }
    *fd = tf_node_fd(thread->node);
    return *fd >= 0 ? tf_node_timeout(thread->node) : TAKE_OVER_MS;
}

static void *serve(void *context)
{
    tf_relay_thread *thread = context;
    unsigned seen = 0;
    (void)pthread_mutex_lock(&thread->lock);
    while (!thread->is_stopping) {
        struct pollfd fds[] = {{thread->wake_fd, POLLIN, 0}, {-1, POLLIN, 0}};
        eventfd_t count = 0;
        const int wait_ms = step(thread, &seen, &fds[1].fd);
        (void)pthread_mutex_unlock(&thread->lock);
        if (poll(fds, 2, wait_ms) > 0 && fds[0].revents != 0) {
            (void)eventfd_read(fds[0].fd, &count);
        }
        (void)pthread_mutex_lock(&thread->lock);
    }
    (void)pthread_mutex_unlock(&thread->lock);
    return NULL;
}

/* Returns 0 or an errno. */
static int start(tf_relay_thread *thread)
{
    thread->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    const int error = thread->wake_fd >= 0 ? tf_thread_start(&thread->id, serve, thread) : errno;
    if (error != 0) {
        close_fd(&thread->wake_fd);
    }
    atomic_store(&thread->can_send, error == 0);
    return error;
}

static void wake(tf_relay_thread *thread)
{
    thread->wants_wake = false;
    if (thread->wake_fd >= 0) {
        (void)eventfd_write(thread->wake_fd, 1);
    }
}

/* A signal handler may call exit or fork, also inside malloc. So this leaves the run to the thread, and can give up. */
static void await_unsent(const tf_relay_thread *thread)
{
    const tf_time deadline = tf_edge_now() + UNSENT_WAIT;
    while (atomic_load(&thread->has_unsent) && atomic_load(&thread->can_send) && tf_edge_now() < deadline) {
        (void)poll(NULL, 0, HURRY_MS);
    }
}

static void stop(tf_relay_thread *thread)
{
    await_unsent(thread);
    atomic_store(&thread->can_send, false);
    atomic_fetch_add(&thread->calls, 1);
    (void)pthread_mutex_lock(&thread->lock);
    thread->is_stopping = true;
    wake(thread);
    (void)pthread_mutex_unlock(&thread->lock);
    if (thread->wake_fd >= 0) {
        (void)pthread_join(thread->id, NULL);
        close_fd(&thread->wake_fd);
    }
}

/* -- the process --------------------------------------------------------------------------------------------------- */

static void before_fork(void)
{
    const int error = errno;
    (void)pthread_mutex_lock(&all_lock);
    EACH_THREAD(t)
    {
        await_unsent(t);
        (void)pthread_mutex_lock(&t->lock);
        if (t->lent_until == 0) { /* further forks do not prolong it */
            t->lent_until = tf_edge_now() + LOAN;
        }
        const bool is_ours = t->wake_fd >= 0 && !t->is_in_call;
        if (!is_ours || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, t->pair) != 0) {
            t->pair[0] = t->pair[1] = -1;
        }
    }
    errno = error;
}

/* Only the newest child is watched. */
static void after_fork_in_parent(void)
{
    const int error = errno;
    EACH_THREAD(t)
    {
        close_fd(&t->child_fd);
        close_fd(&t->pair[1]);
        t->child_fd = t->pair[0];
        if (t->is_in_call) {
            end_loan(t);
        }
        wake(t);
        (void)pthread_mutex_unlock(&t->lock);
    }
    (void)pthread_mutex_unlock(&all_lock);
    errno = error;
}

/* A child that forks again before its first call passes its end of the socket on. */
static void after_fork_in_child(void)
{
    EACH_THREAD(t)
    {
        if (t->wake_fd >= 0) {
            t->parent_wake_fd = t->wake_fd;
            t->wake_fd = -1;
        }
        atomic_store(&t->can_send, false);
        close_fd(&t->child_fd);
        close_fd(&t->pair[0]);
        if (t->pair[1] >= 0) {
            t->parent_fd = t->pair[1];
        }
        init_lock(t); /* its owner has another thread id here */
    }
    (void)pthread_mutex_unlock(&all_lock);
}

/* A program may shut OpenSSL down while it has a client. */
static void stop_all(void)
{
    (void)pthread_mutex_lock(&all_lock);
    EACH_THREAD(t)
    {
        stop(t);
    }
    (void)pthread_mutex_unlock(&all_lock);
}

/* The threads keep running, since later exit handlers may use their clients. */
static void before_exit(void)
{
    struct timespec deadline;
    atomic_store(&is_exiting, true);
    (void)clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += (time_t)(UNSENT_WAIT / TF_SECOND);
    if (pthread_mutex_timedlock(&all_lock, &deadline) != 0) {
        return;
    }
    EACH_THREAD(t)
    {
        await_unsent(t);
    }
    (void)pthread_mutex_unlock(&all_lock);
}

static void watch_process(void)
{
    tf_list_init(&all);
    (void)atexit(before_exit);
    (void)pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);
#if OPENSSL_VERSION_MAJOR < 4
    (void)OPENSSL_atexit(stop_all);
#else /* OPENSSL_cleanup leaves its work to a destructor, which runs after the exit handlers */
    (void)atexit(stop_all);
#endif
}

/* -- the program's calls ------------------------------------------------------------------------------------------- */

tf_err tf_relay_thread_new(tf_relay_thread **out, tf_node *node, bool (*turn)(void *context),
                           void (*yield)(void *context), void *context)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    tf_relay_thread *thread = malloc(sizeof(*thread));
    if (thread == NULL) {
        return TF_ERR_NOMEM;
    }
    *thread = (tf_relay_thread){.node = node,
                                .turn = turn,
                                .yield = yield,
                                .context = context,
                                .wake_fd = -1,
                                .child_fd = -1,
                                .parent_fd = -1,
                                .parent_wake_fd = -1};
    thread->takeovers = mmap(NULL, sizeof(atomic_uint), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (thread->takeovers == MAP_FAILED) {
        free(thread);
        return TF_ERR_NOMEM;
    }
    init_lock(thread);
    tf_node_set_guard(node, &thread->lock);
    (void)pthread_once(&once, watch_process);
    (void)pthread_mutex_lock(&all_lock);
    tf_list_append(&all, &thread->in_all);
    (void)pthread_mutex_unlock(&all_lock);
    *out = thread;
    return TF_OK;
}

void tf_relay_thread_free(tf_relay_thread *thread)
{
    if (thread == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&all_lock);
    tf_list_remove(&thread->in_all);
    (void)pthread_mutex_unlock(&all_lock);
    stop(thread);
    close_fd(&thread->child_fd);
    close_fd(&thread->parent_fd);
    close_fd(&thread->parent_wake_fd);
    (void)munmap(thread->takeovers, sizeof(atomic_uint));
    tf_node_set_guard(thread->node, NULL);
    (void)pthread_mutex_destroy(&thread->lock);
    free(thread);
}

static bool take_over(tf_relay_thread *thread)
{
    end_loan(thread);
    if (!is_current(thread)) {
        const unsigned count = atomic_fetch_add(thread->takeovers, 1) + 1;
        if (!tf_node_abandon_sessions(thread->node)) {
            return false;
        }
        thread->known = count;
    }
    if (thread->parent_wake_fd >= 0) {
        (void)eventfd_write(thread->parent_wake_fd, 1);
    }
    close_fd(&thread->parent_wake_fd);
    close_fd(&thread->parent_fd);
    return true;
}

bool tf_relay_thread_enter(tf_relay_thread *thread)
{
    atomic_fetch_add(&thread->calls, 1);
    (void)pthread_mutex_lock(&thread->lock);
    const bool is_ours = (thread->lent_until == 0 && is_current(thread)) || take_over(thread);
    thread->is_in_call = is_ours;
    atomic_store(&thread->has_unsent, false);
    (void)pthread_mutex_unlock(&thread->lock);
    return is_ours;
}

bool tf_relay_thread_can_send(const tf_relay_thread *thread)
{
    return atomic_load(&thread->can_send) && !atomic_load(&is_exiting);
}

int tf_relay_thread_leave(tf_relay_thread *thread, bool has_unsent)
{
    int error = 0;
    (void)pthread_mutex_lock(&thread->lock);
    thread->is_in_call = false;
    atomic_store(&thread->has_unsent, has_unsent);
    if (thread->wake_fd < 0 && !thread->is_stopping) {
        error = start(thread);
    } else if (thread->wants_wake || (has_unsent && !thread->is_hurrying)) {
        thread->is_hurrying = true;
        wake(thread);
    }
    (void)pthread_mutex_unlock(&thread->lock);
    return error;
}
