/* The process's stdout and stderr. While a reader stalls, data waits and diagnostics are dropped. */
#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <unistd.h>

#include "node/cli/cli.h"
#include "node/cli/outlet.h"
#include "node/config/secret.h"

#define ERASE_LINE "\r\033[K"
#define EXIT_WAIT TF_SECOND /* for a slow reader, once the command must exit */

static struct {
    tf_outlet out;
    tf_outlet err;
    const tf_cli *waiter;
    tf_time deadline;
    bool abandoned; /* a signal or the deadline ended the wait for stdout */
    size_t dropped; /* diagnostics */
    char status[128];
} streams;

void tf_streams_open(tf_node *node, const tf_cli *waiter, tf_time deadline)
{
    tf_outlet_open(&streams.out, STDOUT_FILENO, node);
    tf_outlet_open(&streams.err, STDERR_FILENO, node);
    tf_out_redirect(streams.out.stream);
    streams.waiter = waiter;
    streams.deadline = deadline;
}

void tf_out_keep_records_whole(void)
{
    (void)signal(SIGXFSZ, SIG_IGN); /* a limit on file size must fail the write, and not end the process */
    tf_outlet_open_file(&streams.out, STDOUT_FILENO);
    tf_out_redirect(streams.out.stream);
}

static FILE *err_stream(void)
{
    return streams.err.stream != NULL ? streams.err.stream : stderr;
}

FILE *tf_err_begin(void)
{
    FILE *err = err_stream();
    if (!tf_outlet_write(&streams.err) && streams.err.len >= TF_CLI_QUEUE_MAX) {
        streams.dropped++;
        return NULL;
    }
    if (streams.status[0] != '\0') {
        (void)fputs(ERASE_LINE, err);
    }
    if (streams.dropped > 0) {
        (void)fprintf(err, "twofold: dropped %zu diagnostics while stderr was not read\n", streams.dropped);
        streams.dropped = 0;
    }
    return err;
}

void tf_err_end(void)
{
    (void)fputs(streams.status, err_stream());
    (void)fflush(stderr);
    (void)tf_outlet_write(&streams.err);
}

void tf_err_set_status(const char *text)
{
    bool stalled = text[0] != '\0' && !tf_outlet_write(&streams.err);
    if (!stalled && strcmp(text, streams.status) != 0) {
        (void)snprintf(streams.status, sizeof(streams.status), "%s", text);
        (void)fputs(ERASE_LINE, err_stream());
        tf_err_end();
    }
}

int tf_streams_close(int code)
{
    tf_err_set_status("");
    if (!streams.abandoned) {
        (void)tf_outlet_drain(&streams.out, EXIT_WAIT);
    } else if (code == TF_EXIT_OK && tf_out_queued() > 0) {
        code = streams.waiter->interrupted ? TF_EXIT_INTERRUPTED : TF_EXIT_TIMEOUT;
    }
    if (tf_outlet_drain(&streams.err, EXIT_WAIT) && tf_err_begin() != NULL) { /* reports the dropped ones */
        tf_err_end();
    }
    tf_out_redirect(NULL);
    tf_outlet_close(&streams.out);
    tf_outlet_close(&streams.err);
    streams.waiter = NULL;
    return code;
}

size_t tf_out_queued(void)
{
    return streams.out.stream != NULL && fflush(streams.out.stream) == 0 ? streams.out.len : 0;
}

bool tf_out_reader_is_gone(void)
{
    return streams.out.reader_gone;
}

/* The node's events stay queued meanwhile, which makes the relay pause. */
static void wait_for_reader(const tf_cli *cli)
{
    while (!streams.abandoned && !tf_outlet_write(&streams.out)) {
        tf_time now = tf_edge_now();
        if (cli->interrupted || now >= streams.deadline) {
            streams.abandoned = !tf_outlet_drain(&streams.out, EXIT_WAIT);
        } else {
            tf_node_run(cli->node, streams.deadline == TF_NEVER ? TF_NEVER : streams.deadline - now);
        }
    }
    tf_node_wake(cli->node); /* the caller has not seen those events or signals */
}

bool tf_out_flush(const char *command, bool *broken_pipe)
{
    if (!tf_outlet_write(&streams.out) && streams.waiter != NULL) {
        wait_for_reader(streams.waiter);
    }
    errno = streams.out.error != 0 ? streams.out.error : tf_out_write_error();
    bool ok = errno == 0 && fflush(stdout) == 0 && ferror(stdout) == 0;
    *broken_pipe = !ok && errno == EPIPE;
    if (!ok && !*broken_pipe) {
        tf_complain(command, "cannot write to stdout: %s", strerror(errno));
    }
    return ok;
}

int tf_out_finish(const char *command, int code)
{
    bool broken_pipe = false;
    return tf_out_flush(command, &broken_pipe) || broken_pipe ? code : TF_EXIT_NEGATIVE;
}

__attribute__((format(printf, 3, 0))) static void report(const char *command, bool usage, const char *format,
                                                         va_list args)
{
    char text[2 * TF_PATH_MAX];
    const char *space = command[0] == '\0' ? "" : " ";
    FILE *err = tf_err_begin();
    if (err == NULL) {
        return;
    }
    (void)vsnprintf(text, sizeof(text), format, args);
    (void)tf_withhold_secrets(text, usage);
    if (strcmp(command, "relay") == 0 && tf_log_is_journal(STDERR_FILENO)) {
        (void)fputs("<3>", err); /* the priority of an error; a relay writes all else to its log */
    }
    (void)fprintf(err, "twofold%s%s: ", space, command);
    tf_put_escaped(err, tf_slice_str(text), false);
    if (usage) {
        (void)fprintf(err, "\nSee `twofold help%s%s`.", space, command);
    }
    (void)fputc('\n', err);
    tf_err_end();
}

void tf_complain(const char *command, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    report(command, false, format, args);
    va_end(args);
}

int tf_usage(const char *command, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    report(command, true, format, args);
    va_end(args);
    return TF_EXIT_USAGE;
}
