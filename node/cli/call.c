/* call: sends a message to an object that was published under a name, and prints the answer. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "node/cli/cli.h"
#include "node/cli/members.h"
#include "node/cli/report.h"
#include "node/runtime/node_objects.h"
#include "node/sys/edge_mem.h"
#include "proto/limits.h"
#include "proto/mp.h"

#define NOTICE_AFTER (1500 * TF_MS)
#define ASK_AFTER (500 * TF_MS) /* most lookups have ended by then, and the list still arrives before the notice */

typedef struct call {
    tf_cli cli;
    const char *uri;
    const char *name;
    const char *method;
    const char *file; /* NULL: none */
    tf_slice body;
    uint8_t *read; /* what stdin or the file had; NULL: not read */
    tf_time notice_at; /* when to report that the reply is late */
    tf_time ask_at; /* when to ask whether the name is a MEMBER/NAME */
    tf_local members; /* the promise of that answer */
    tf_local promise;
    bool is_missing; /* it was rejected with not_found */
    int code; /* -1: goes on */
} call;

const tf_option tf_call_flags[] = {
    {'f', "file", "FILE", "read the body from FILE, or from stdin if FILE is -", TF_TEXT(call, file)},
    TF_CLI_TIMEOUT_OPTIONS,
    {0, "raw", NULL, "do not escape control bytes on a terminal", TF_FLAG(call, cli.raw)},
    TF_CLI_COMMON_OPTIONS,
    {0},
};

/* -- answers ------------------------------------------------------------------------------------------------------- */

static json_t *new_report(const call *c)
{
    return TF_REPORT(tf_field_str("name", c->name), tf_field_str("method", c->method));
}

static int print_failure(const call *c, const tf_rejection *failure)
{
    json_t *report =
        TF_REPORT_ADD(new_report(c), tf_field_text("code", failure->code), tf_field_text("message", failure->message),
                      tf_field_if(failure->has_status, tf_field_uint("status", failure->status)));
    tf_report_print(tf_out(), report, c->cli.json, "");
    return TF_EXIT_REFUSED;
}

static void complain_rejected(tf_slice data, const tf_rejection *rejection)
{
    FILE *err = tf_err_begin();
    if (err == NULL) {
        return;
    }
    (void)fputs("twofold call: ", err);
    if (rejection != NULL) {
        tf_put_escaped(err, rejection->code, true);
        (void)fputs(rejection->message.len > 0 ? ": " : "", err);
        tf_put_escaped(err, rejection->message, true);
    } else if (tf_utf8_is_valid(data)) {
        tf_put_escaped(err, data, true);
    } else {
        (void)fprintf(err, "rejected with %zu bytes of binary data", data.len);
    }
    (void)fputc('\n', err);
    tf_err_end();
}

static int rejected(call *c, tf_slice data)
{
    tf_rejection rejection;
    bool known = tf_rejection_read(data, &rejection) == TF_OK;
    if (known && c->cli.timeout != 0 && tf_slice_eq(rejection.code, tf_slice_str(TF_CALL_EXPIRED))) {
        tf_complain("call", "timed out waiting for the reply: the call did not start, and never will");
        return TF_EXIT_TIMEOUT;
    }
    c->is_missing = known && tf_refusal_find(rejection.code) == TF_REFUSAL_NOT_FOUND;
    complain_rejected(data, known ? &rejection : NULL);
    if (known) {
        return print_failure(c, &rejection);
    }
    tf_report_print(tf_out(), TF_REPORT_ADD(new_report(c), tf_field_bytes("rejection", data)), c->cli.json, "");
    return TF_EXIT_REFUSED;
}

static int answered(const call *c, tf_slice data)
{
    if (c->cli.json) {
        tf_report_print(tf_out(), TF_REPORT_ADD(new_report(c), tf_field_bytes("body", data)), true, "");
    } else if (tf_out_is_terminal() && !c->cli.raw) {
        tf_put_escaped(tf_out(), data, true);
    } else {
        (void)fwrite(data.data, 1, data.len, tf_out());
    }
    return TF_EXIT_OK;
}

static int settled(call *c, const tf_node_event *event)
{
    switch (event->resolution) {
    case TF_RESOLUTION_DATA:
        return answered(c, event->data);
    case TF_RESOLUTION_REJECTION:
        return rejected(c, event->data);
    case TF_RESOLUTION_OBJECT:
        tf_complain("call", "the reply is an object reference and cannot be printed");
        return TF_EXIT_OK;
    }
    TF_UNREACHABLE();
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void handle(call *c, const tf_node_event *event)
{
    c->code = tf_cli_event(&c->cli, event);
    if (c->code < 0 && event->type == TF_EVENT_CONNECTED && !event->resumed) {
        c->notice_at = tf_edge_now() + NOTICE_AFTER;
        c->ask_at = tf_edge_now() + ASK_AFTER;
    } else if (c->code < 0 && event->type == TF_EVENT_SETTLED && event->local == c->promise) {
        c->code = settled(c, event);
    } else if (event->type == TF_EVENT_SETTLED && event->local == c->members) {
        c->cli.explains_silence = tf_cli_names_member(event, c->name);
    }
}

/* A local node answers a lookup at once, unless it has to ask another member. */
static void check_late_lookup(call *c)
{
    tf_wait wait;
    c->ask_at = TF_NEVER;
    if (tf_peer_get_wait(c->cli.peer, &wait) && wait.cause == TF_WAIT_NO_ANSWER) {
        (void)tf_cli_ask_for_members(&c->cli, c->uri, c->name, &c->members);
    }
}

static void report_late_reply(call *c, tf_time now)
{
    tf_wait wait;
    const bool has_wait = tf_peer_get_wait(c->cli.peer, &wait);
    if (has_wait && wait.cause == TF_WAIT_NO_ANSWER && c->cli.explains_silence) {
        c->notice_at = TF_NEVER;
        tf_complain("call", "waiting: no answer from the member %.*s", (int)strcspn(c->name, "/"), c->name);
        return;
    }
    if (has_wait) { /* the connection has its own notice */
        c->notice_at = now + NOTICE_AFTER;
        return;
    }
    c->notice_at = TF_NEVER;
    tf_complain("call", "waiting: no answer from %s: its server is busy or has died", c->name);
}

static int run(call *c)
{
    tf_node_event event;
    bool broken_pipe = false;
    tf_time end = tf_cli_deadline(&c->cli);
    while (c->code < 0) {
        tf_time now = tf_edge_now();
        if (c->cli.interrupted) {
            c->code = TF_EXIT_INTERRUPTED;
        } else if (now >= end) {
            tf_complain("call", "timed out waiting for the reply");
            c->code = TF_EXIT_TIMEOUT;
        } else if (now >= c->ask_at) {
            check_late_lookup(c);
        } else if (now >= c->notice_at) {
            report_late_reply(c, now);
        } else {
            tf_time due = tf_time_min(end, tf_time_min(c->ask_at, c->notice_at));
            tf_node_run(c->cli.node, due == TF_NEVER ? TF_NEVER : due - now);
        }
        while (c->code < 0 && tf_node_next_event(c->cli.node, &event)) {
            handle(c, &event);
        }
    }
    if (!tf_out_flush("call", &broken_pipe) && !broken_pipe) {
        return TF_EXIT_NEGATIVE;
    }
    return c->code;
}

/* -- the command line ---------------------------------------------------------------------------------------------- */

static int too_long(void)
{
    return tf_usage("call", "the body is longer than %u bytes", TF_BODY_MAX);
}

/* False: the timeout has passed. For a body of `-` it starts after the input. */
static bool await_input(const call *c, int fd)
{
    const tf_time end = c->file != NULL ? tf_cli_deadline(&c->cli) : TF_NEVER;
    for (tf_time now = tf_edge_now(); now < end; now = tf_edge_now()) {
        const int ready = poll(&(struct pollfd){fd, POLLIN, 0}, 1, (int)tf_time_min((end - now) / TF_MS + 1, INT32_MAX));
        if (ready > 0 || (ready < 0 && errno != EINTR)) {
            return true;
        }
    }
    return false;
}

static int read_body(call *c, int fd, const char *name)
{
    size_t room = (size_t)TF_BODY_MAX + 1;
    c->read = malloc(room);
    if (c->read == NULL) {
        return tf_cli_error(&c->cli, TF_ERR_NOMEM);
    }
    ssize_t got = 1;
    while (got != 0 && c->body.len < room) {
        if (!await_input(c, fd)) {
            tf_complain("call", "timed out reading %s; the call was not sent", name);
            return TF_EXIT_TIMEOUT;
        }
        got = read(fd, c->read + c->body.len, room - c->body.len);
        if (got < 0 && errno != EINTR && errno != EAGAIN) {
            tf_complain("call", "cannot read %s: %s", name, strerror(errno));
            return TF_EXIT_NEGATIVE;
        }
        c->body.len += got > 0 ? (size_t)got : 0;
    }
    c->body.data = c->read;
    return c->body.len > TF_BODY_MAX ? too_long() : TF_EXIT_OK;
}

static int read_file(call *c, const char *path)
{
    if (strcmp(path, "-") == 0) {
        return read_body(c, STDIN_FILENO, "stdin");
    }
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO may have no writer yet */
    if (fd < 0) {
        return tf_usage("call", "cannot open %s: %s", path, strerror(errno));
    }
    const int code = read_body(c, fd, path);
    (void)close(fd);
    return code;
}

/* Reading it instead would take the input of a script that makes calls in a loop. */
static void warn_of_unread_input(void)
{
    int waiting = 0;
    if (!isatty(STDIN_FILENO) && ioctl(STDIN_FILENO, FIONREAD, &waiting) == 0 && waiting > 0) {
        tf_complain("call", "warning: stdin was not read, and the body was empty; use -f - to send stdin, "
                            "or '' for an empty body");
    }
}

static int check(call *c, tf_options *o)
{
    const char *usage = "needs a URI, a name and a method: twofold call URI NAME METHOD [BODY]";
    if (!tf_cli_operands_and_body(o, 2, c->file != NULL, usage)) {
        return TF_EXIT_USAGE;
    }
    c->uri = o->operands[0];
    c->name = o->operands[1];
    c->method = o->operands[2];
    tf_slice method = tf_slice_str(c->method);
    if (method.len == 0 || method.len > TF_METHOD_MAX || !tf_utf8_is_valid(method)) {
        return tf_usage("call", "invalid method name '%s': expected 1 to %u bytes of UTF-8", c->method, TF_METHOD_MAX);
    }
    if (c->file != NULL) {
        c->cli.started = tf_edge_now();
        return o->operand_count == 4 ? tf_usage("call", "use either a body or --file") : read_file(c, c->file);
    }
    if (o->operand_count == 4 && strcmp(o->operands[3], "-") == 0) {
        return read_file(c, "-");
    }
    c->body = o->operand_count == 4 ? tf_slice_str(o->operands[3]) : (tf_slice){NULL, 0};
    return c->body.len > TF_BODY_MAX ? too_long() : TF_EXIT_OK;
}

static int start(call *c)
{
    int code = tf_cli_start(&c->cli, c->uri, NULL);
    if (code != TF_EXIT_OK) {
        return code;
    }
    const tf_time end = tf_cli_deadline(&c->cli);
    const tf_peer_message message = {.name = tf_slice_str(c->name),
                                     .call = {.method = tf_slice_str(c->method), .args = c->body},
                                     .timeout = end == TF_NEVER ? TF_NEVER : end - tf_time_min(end, tf_edge_now())};
    tf_err err = tf_peer_start_call(c->cli.peer, &message, &c->promise);
    return err == TF_ERR_USAGE ? tf_cli_bad_object_name("call", c->name) : tf_cli_error(&c->cli, err);
}

int tf_cmd_call(int argc, char **argv)
{
    tf_options o;
    call c = {.cli = {.command = "call"}, .notice_at = TF_NEVER, .ask_at = TF_NEVER, .code = -1};
    if (!tf_options_parse(&o, tf_call_flags, argc, argv, &c)) {
        return TF_EXIT_USAGE;
    }
    int code = check(&c, &o);
    if (code == TF_EXIT_OK) {
        code = start(&c);
    }
    if (code == TF_EXIT_OK) {
        tf_streams_open(c.cli.node, &c.cli, TF_NEVER);
        code = run(&c);
        if (c.is_missing) {
            tf_cli_explain_missing_name(&c.cli, c.uri, c.name,
                                        "MEMBER/NAME needs a program that serves NAME on that member, and a match for "
                                        "NAME in [mesh] call here");
        }
        if (c.file == NULL && o.operand_count == 3) {
            warn_of_unread_input();
        }
        code = tf_streams_close(code);
    }
    code = tf_cli_end(&c.cli, code);
    free(c.read);
    return code;
}
