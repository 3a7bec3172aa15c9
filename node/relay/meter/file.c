#include "node/relay/meter/file.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "node/sys/data_dir.h"
#include "node/sys/why.h"

#define RETRY (5 * TF_SECOND) /* a full or read-only disk refuses at once, so attempts are cheap */

/* The thread owns it from its start until it sets is_done. */
typedef struct write_job {
    tf_data_path path;
    tf_meter_usage usage;
    tf_err err;
    char why[TF_WHY_MAX];
    atomic_bool is_done;
} write_job;

struct tf_meter_file {
    tf_log *log;
    write_job job; /* the last one */
    pthread_t thread;
    bool has_thread;
    tf_time started_at;
    char load_problem[TF_WHY_MAX];
    char save_problem[TF_WHY_MAX];
};

/* Returns the reason of a failure, or NULL. */
static const char *load(const char *path, tf_meter_usage *usage)
{
    uint8_t room[TF_METER_FILE_MAX];
    const tf_slice bytes = tf_data_read(path, room, sizeof(room));
    if (bytes.data == NULL) {
        return errno == ENOENT ? NULL : strerror(errno);
    }
    return tf_meter_usage_read(usage, bytes) ? NULL : "it is damaged";
}

tf_meter_file *tf_meter_file_open(const char *data, tf_log *log, tf_meter_usage *usage)
{
    tf_meter_file *file = calloc(1, sizeof(*file));
    if (file == NULL) {
        return NULL;
    }
    file->log = log;
    file->job.path = tf_data_path_of(data, TF_METERED_FILE);
    const char *reason = load(file->job.path.text, &file->job.usage);
    if (reason != NULL) {
        (void)tf_why(file->load_problem, "the total restarted from zero: cannot read the file " TF_METERED_FILE ": %s",
                     reason);
        TF_LOG(log, TF_LOG_WARN, "metered_not_loaded", NULL, tf_log_str("reason", file->load_problem));
    }
    *usage = file->job.usage;
    return file;
}

static void *run_job(void *ctx)
{
    write_job *job = ctx;
    uint8_t bytes[TF_METER_FILE_MAX];
    job->err = tf_secret_file_replace(job->path.text, tf_meter_usage_write(&job->usage, bytes), job->why);
    atomic_store(&job->is_done, true);
    return NULL;
}

static void take_result(tf_meter_file *file)
{
    if (file->job.err == TF_OK) {
        file->save_problem[0] = '\0';
        return;
    }
    if (file->save_problem[0] == '\0') {
        TF_LOG(file->log, TF_LOG_WARN, "metered_not_saved", NULL, tf_log_str("reason", file->job.why));
    }
    (void)tf_why(file->save_problem, "the total is not saved: %s", file->job.why);
}

static void start_thread(tf_meter_file *file)
{
    sigset_t all;
    sigset_t before;
    atomic_store(&file->job.is_done, false);
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before); /* signals must wake the event loop */
    const int error = pthread_create(&file->thread, NULL, run_job, &file->job);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    file->has_thread = error == 0;
    if (error != 0) {
        file->job.err = tf_why(file->job.why, "cannot start a thread: %s", strerror(error));
        take_result(file);
    }
}

static void join_thread(tf_meter_file *file)
{
    if (file->has_thread) {
        (void)pthread_join(file->thread, NULL);
        file->has_thread = false;
        take_result(file);
    }
}

void tf_meter_file_update(tf_meter_file *file, const tf_meter_usage *usage, uint64_t limit, tf_time now)
{
    if (file->has_thread && !atomic_load(&file->job.is_done)) {
        return;
    }
    join_thread(file);
    const tf_time age = now - file->started_at;
    const bool has_failed = file->job.err != TF_OK;
    const bool is_due = has_failed ? age >= RETRY : tf_meter_usage_needs_save(usage, &file->job.usage, age, limit);
    if (is_due) {
        file->job.usage = *usage;
        file->started_at = now;
        start_thread(file);
    }
}

const char *tf_meter_file_problem(const tf_meter_file *file)
{
    return file->save_problem[0] != '\0' ? file->save_problem : file->load_problem;
}

void tf_meter_file_close(tf_meter_file *file, const tf_meter_usage *usage)
{
    join_thread(file);
    file->job.usage = *usage;
    (void)run_job(&file->job);
    take_result(file);
    free(file);
}
