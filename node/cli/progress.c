#include "node/cli/progress.h"

#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "node/cli/cli.h"
#include "proto/mp.h"

#define INTERVAL_MS 200
#define TEXT_MAX 128u
#define BAR "===================="

static struct {
    const char *activity;
    pthread_t thread;
    int stop; /* an eventfd; -1: no thread runs */
} ticker = {.stop = -1};

/* A line that wraps cannot be erased, and a background job must not overwrite the prompt. */
static void show(char text[TEXT_MAX])
{
    struct winsize size;
    const char *terminal = getenv("TERM");
    pid_t foreground = tcgetpgrp(STDERR_FILENO);
    if (ioctl(STDERR_FILENO, TIOCGWINSZ, &size) != 0 || (foreground > 0 && foreground != getpgrp()) ||
        (terminal != NULL && strcmp(terminal, "dumb") == 0)) {
        return;
    }
    size_t len = strnlen(text, size.ws_col > 0 ? size.ws_col - 1u : TEXT_MAX);
    while (!tf_utf8_is_valid(tf_slice_of(text, len))) { /* a character was cut */
        len--;
    }
    text[len] = '\0';
    tf_err_set_status(text);
}

/* Writes nothing if the kernel keeps no I/O counters. */
static void describe_io(char *out, size_t cap)
{
    char counters[256] = "";
    FILE *file = fopen("/proc/self/io", "re");
    if (file == NULL) {
        return;
    }
    counters[fread(counters, 1, sizeof(counters) - 1, file)] = '\0';
    (void)fclose(file);
    const char *input = strstr(counters, "rchar:");
    const char *output = strstr(counters, "wchar:");
    if (input != NULL && output != NULL) {
        (void)snprintf(out, cap, ", %.1f MB read, %.1f MB written", strtod(input + strlen("rchar:"), NULL) / 1e6,
                       strtod(output + strlen("wchar:"), NULL) / 1e6);
    }
}

static void *tick(void *unused)
{
    tf_time started = tf_edge_now();
    do {
        char text[TEXT_MAX];
        uint64_t seconds = (tf_edge_now() - started) / TF_SECOND;
        (void)snprintf(text, sizeof(text), "%s: %" PRIu64 ":%02" PRIu64, ticker.activity, seconds / 60, seconds % 60);
        describe_io(text + strlen(text), sizeof(text) - strlen(text));
        show(text);
    } while (poll(&(struct pollfd){.fd = ticker.stop, .events = POLLIN}, 1, INTERVAL_MS) == 0);
    return unused;
}

void tf_progress_begin(const char *activity)
{
    ticker.activity = activity;
    ticker.stop = isatty(STDERR_FILENO) ? eventfd(0, EFD_CLOEXEC) : -1;
    const int error = ticker.stop >= 0 ? pthread_create(&ticker.thread, NULL, tick, NULL) : 0;
    if (error != 0) {
        tf_complain("", "warning: cannot start the progress thread: %s", strerror(error));
        (void)close(ticker.stop);
        ticker.stop = -1;
    }
}

void tf_progress_end(void)
{
    if (ticker.stop >= 0) {
        (void)eventfd_write(ticker.stop, 1);
        (void)pthread_join(ticker.thread, NULL);
        (void)close(ticker.stop);
        ticker.stop = -1;
        tf_err_set_status("");
    }
}

tf_time tf_progress_spool(tf_spool_meter *meter, uint64_t acked, uint64_t waiting)
{
    char text[TEXT_MAX];
    tf_time now = tf_edge_now();
    if (acked == meter->acked && waiting == meter->waiting) {
        return TF_NEVER;
    }
    if (now < meter->next) {
        return meter->next - now;
    }
    *meter = (tf_spool_meter){.acked = acked, .waiting = waiting, .next = now + INTERVAL_MS * TF_MS};
    (void)snprintf(text, sizeof(text), "spool: %" PRIu64 " acknowledged, %" PRIu64 " waiting (%" PRIu64 "%%)", acked,
                   waiting, waiting == 0 ? 100 : acked * 100 / (acked + waiting));
    show(text);
    return TF_NEVER;
}

tf_time tf_progress_file(tf_file_meter *meter, const char *name)
{
    char text[TEXT_MAX];
    char pace[TEXT_MAX / 2] = "";
    const tf_time now = tf_edge_now();
    if (!meter->is_shown || meter->done >= meter->total) {
        tf_err_set_status("");
        return TF_NEVER;
    }
    if (now < meter->next) {
        return meter->next - now;
    }
    meter->next = now + INTERVAL_MS * TF_MS;
    if (meter->moved > 0 && now > meter->started) {
        const double rate = (double)meter->moved * (double)TF_SECOND / (double)(now - meter->started);
        const uint64_t seconds = (uint64_t)((double)(meter->total - meter->done) / rate) + 1;
        (void)snprintf(pace, sizeof(pace), ", %.1f %s/s, %" PRIu64 ":%02" PRIu64 " left",
                       rate / (rate < 1e6 ? 1e3 : 1e6), rate < 1e6 ? "kB" : "MB", seconds / 60, seconds % 60);
    }
    const int width = (int)strlen(BAR);
    const int percent = (int)(100.0 * (double)meter->done / (double)meter->total);
    const int len = snprintf(text, sizeof(text), "[%-*.*s] %d%%%s: ", width, percent * width / 100, BAR, percent, pace);
    (void)snprintf(text + len, sizeof(text) - (size_t)len, "%s", name);
    show(text);
    return INTERVAL_MS * TF_MS;
}
