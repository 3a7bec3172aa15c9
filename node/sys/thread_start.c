#include "node/sys/thread_start.h"

#include <errno.h>
#include <semaphore.h>
#include <signal.h>

typedef struct launch {
    void *(*run)(void *context);
    void *context;
    sem_t running;
} launch;

static void *announce_and_run(void *argument)
{
    launch *shared = argument;
    void *(*run)(void *) = shared->run;
    void *context = shared->context;
    (void)sem_post(&shared->running); /* `shared` is invalid from here on */
    return run(context);
}

static void await_running(launch *shared)
{
    int cancel_state = 0;
    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state); /* the new thread reads this one's stack */
    while (sem_wait(&shared->running) != 0 && errno == EINTR) {
    }
    (void)pthread_setcancelstate(cancel_state, NULL);
}

int tf_thread_start(pthread_t *id, void *(*run)(void *context), void *context)
{
    launch shared = {.run = run, .context = context};
    sigset_t every;
    sigset_t before;
    (void)sem_init(&shared.running, 0, 0);
    (void)sigfillset(&every);
    (void)pthread_sigmask(SIG_SETMASK, &every, &before);
    const int error = pthread_create(id, NULL, announce_and_run, &shared);
    if (error == 0) {
        await_running(&shared);
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)sem_destroy(&shared.running);
    return error;
}
