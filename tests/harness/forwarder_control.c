#include <errno.h>
#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "tests/harness/command.h"
#include "tests/harness/forwarder_control.h"

#define LINE_MAX_BYTES 256u
#define SESSIONS_MAX 32u
#define ANSWER_MAX 4096u
#define INPUT_MAX 65536u   /* commands of one session that wait */
#define UNREAD_MAX 262144u /* answers that one session has not read */

/* One who gives commands: a connection to the unix socket, or stdin. */
typedef struct session {
    struct session *next;
    tf_fwd_control *control;
    struct bufferevent *in;
    bool is_stdin;
} session;

struct tf_fwd_control {
    const tf_fwd_target *target;
    const char *path;
    int fd;
    struct event *acceptable;
    session *sessions;
    size_t session_count;
};

static bool command_stream(const tf_fwd_target *target, const tf_command *w)
{
    tf_fwd_directions directions = tf_command_directions(w, TF_CARRIER_UDP);
    if (directions == 0) {
        return false;
    }
    if (tf_command_is(w, 1, "stall") || tf_command_is(w, 1, "flow")) {
        tf_fwd_tcp_stall(target->tcp, directions, tf_command_is(w, 1, "stall"));
        return true;
    }
    if (w->count == 2 && (tf_command_is(w, 1, "cut") || tf_command_is(w, 1, "heal"))) {
        tf_fwd_tcp_cut(target->tcp, tf_command_is(w, 1, "cut"));
        return true;
    }
    return false;
}

static bool command_datagram(const tf_fwd_target *target, const tf_command *w)
{
    tf_fwd_directions directions = tf_command_directions(w, TF_CARRIER_UDP);
    if (directions == 0) {
        return false;
    }
    if (tf_command_is(w, 1, "cut") || tf_command_is(w, 1, "heal")) {
        tf_fwd_udp_fault(target->udp, directions, TF_FAULT_CUT, tf_command_is(w, 1, "cut") ? 1 : 0);
        return true;
    }
    if (w->count == 2 && tf_command_is(w, 1, "rebind")) {
        tf_fwd_udp_rebind(target->udp);
        return true;
    }
    return false;
}

static bool command_number(const tf_fwd_target *target, const tf_command *w)
{
    tf_fwd_directions directions = tf_command_directions(w, TF_CARRIER_UDP);
    tf_scenario_fault fault = TF_FAULT_DELAY;
    uint64_t value = 0;
    if (tf_command_fault(w, TF_CARRIER_UDP, &fault, &value) != 0) {
        tf_fwd_udp_fault(target->udp, directions, fault, value);
    } else if (tf_command_fault(w, TF_CARRIER_TCP, &fault, &value) != 0) {
        tf_fwd_tcp_fault(target->tcp, directions, fault, value);
    } else if (tf_command_is(w, 0, "tcp-close-every") && w->count == 2 &&
               tf_command_number(w, TF_COMMAND_MS_MAX, 1e3, &value)) {
        tf_fwd_tcp_close_every(target->tcp, value);
    } else if (tf_command_is(w, 0, "udp-reorder") && directions != 0 && tf_command_number(w, 100, 1e4, &value)) {
        tf_fwd_udp_reorder(target->udp, directions, value);
    } else {
        return false;
    }
    return true;
}

static void answer_stats(const tf_fwd_target *target, FILE *answer)
{
    tf_fwd_tcp_stats(target->tcp, answer);
    (void)fputc(' ', answer);
    tf_fwd_udp_stats(target->udp, answer);
    (void)fputc('\n', answer);
}

bool tf_fwd_command(const tf_fwd_target *target, char *line, FILE *answer)
{
    tf_command w = tf_command_split(line);
    bool done;
    if (w.count == 1 && tf_command_is(&w, 0, "stats") && answer != NULL) {
        answer_stats(target, answer);
        return true;
    }
    if (w.count == 1 && tf_command_is(&w, 0, "quit")) {
        done = event_base_loopexit(target->common->base, NULL) == 0;
    } else if (tf_command_is(&w, 0, "stream")) {
        done = command_stream(target, &w);
    } else if (tf_command_is(&w, 0, "datagram")) {
        done = command_datagram(target, &w);
    } else {
        done = command_number(target, &w);
    }
    if (answer != NULL) {
        (void)fputs(done ? "ok\n" : "error: unknown command or value out of range\n", answer);
    }
    return done;
}

static void session_free(session *s)
{
    tf_fwd_control *control = s->control;
    for (session **at = &control->sessions; *at != NULL; at = &(*at)->next) {
        if (*at == s) {
            *at = s->next;
            break;
        }
    }
    control->session_count--;
    bufferevent_free(s->in);
    free(s);
}

static void session_answer(session *s, char *line)
{
    char text[ANSWER_MAX];
    FILE *answer = fmemopen(text, sizeof(text), "w");
    if (answer == NULL) {
        return;
    }
    (void)tf_fwd_command(s->control->target, line, answer);
    long len = ftell(answer);
    (void)fclose(answer);
    if (len <= 0) {
        return;
    }
    if (s->is_stdin) {
        (void)fwrite(text, 1, (size_t)len, stdout);
        (void)fflush(stdout);
    } else {
        (void)bufferevent_write(s->in, text, (size_t)len);
    }
}

static void on_lines(struct bufferevent *in, void *ctx)
{
    session *s = ctx;
    struct evbuffer *input = bufferevent_get_input(in);
    char *line;
    while ((line = evbuffer_readln(input, NULL, EVBUFFER_EOL_LF)) != NULL) {
        session_answer(s, line);
        free(line);
    }
    bool silly =
        evbuffer_get_length(input) > LINE_MAX_BYTES || evbuffer_get_length(bufferevent_get_output(in)) > UNREAD_MAX;
    if (silly && !s->is_stdin) {
        session_free(s);
    } else if (silly) {
        (void)evbuffer_drain(input, evbuffer_get_length(input));
    }
}

static void on_end(struct bufferevent *in, short what, void *ctx)
{
    session *s = ctx;
    (void)in;
    (void)what;
    if (s->is_stdin) {
        (void)event_base_loopexit(s->control->target->common->base, NULL);
    }
    session_free(s);
}

/* Takes the descriptor, also when it fails. */
static bool session_new(tf_fwd_control *control, int fd, bool is_stdin)
{
    session *s = calloc(1, sizeof(*s));
    int options = is_stdin ? 0 : BEV_OPT_CLOSE_ON_FREE;
    struct bufferevent *in = s == NULL || control->session_count >= SESSIONS_MAX
                                 ? NULL
                                 : bufferevent_socket_new(control->target->common->base, fd, options);
    if (in == NULL) {
        free(s);
        (void)close(fd);
        return false;
    }
    *s = (session){.next = control->sessions, .control = control, .in = in, .is_stdin = is_stdin};
    control->sessions = s;
    control->session_count++;
    bufferevent_setwatermark(in, EV_READ, 0, INPUT_MAX);
    bufferevent_setcb(in, on_lines, NULL, on_end, s);
    return bufferevent_enable(in, EV_READ) == 0;
}

static void on_acceptable(evutil_socket_t listener, short what, void *ctx)
{
    (void)what;
    int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        (void)session_new(ctx, fd, false);
    }
}

static bool listen_unix(tf_fwd_control *control)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    struct stat status;
    size_t len = strlen(control->path);
    if (len >= sizeof(address.sun_path)) {
        errno = ENAMETOOLONG;
        return false;
    }
    memcpy(address.sun_path, control->path, len);
    if (lstat(control->path, &status) == 0 && S_ISSOCK(status.st_mode)) {
        (void)unlink(control->path);
    }
    control->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (control->fd < 0 || bind(control->fd, (const struct sockaddr *)&address, sizeof(address)) != 0 ||
        listen(control->fd, (int)SESSIONS_MAX) != 0) {
        return false;
    }
    struct event_base *base = control->target->common->base;
    control->acceptable = event_new(base, control->fd, EV_READ | EV_PERSIST, on_acceptable, control);
    return control->acceptable != NULL && event_add(control->acceptable, NULL) == 0;
}

tf_fwd_control *tf_fwd_control_new(const tf_fwd_target *target, const char *path, bool from_stdin)
{
    tf_fwd_control *control = calloc(1, sizeof(*control));
    if (control == NULL) {
        return NULL;
    }
    *control = (tf_fwd_control){.target = target, .path = path, .fd = -1};
    bool whole = path == NULL || listen_unix(control);
    if (whole && from_stdin) {
        whole = evutil_make_socket_nonblocking(STDIN_FILENO) == 0 && session_new(control, STDIN_FILENO, true);
    }
    if (!whole) {
        perror("tf-forwarder: control");
        tf_fwd_control_free(control);
        return NULL;
    }
    return control;
}

void tf_fwd_control_free(tf_fwd_control *control)
{
    if (control == NULL) {
        return;
    }
    for (session *s = control->sessions; s != NULL;) {
        session *next = s->next;
        session_free(s);
        s = next;
    }
    if (control->acceptable != NULL) {
        event_free(control->acceptable);
        (void)unlink(control->path);
    }
    if (control->fd >= 0) {
        (void)close(control->fd);
    }
    free(control);
}
