/* sub --exec: runs the command for one message. The node keeps running meanwhile, and its events wait. */
#include <event2/event.h>
#include <signal.h>

#include "node/cli/cli.h"
#include "node/cli/serve_child.h"
#include "node/sys/edge_mem.h"
#include "node/sys/fingerprint.h"

#define STOP_WAIT (10 * TF_SECOND) /* for a command that was asked to stop, as long as `serve` waits for its own */
#define NOT_STARTED_STATUS 126u    /* both as in a shell */
#define SIGNAL_STATUS 128u

static void on_child(evutil_socket_t number, short what, void *node)
{
    (void)number;
    (void)what;
    tf_node_wake(node);
}

/* False: it is still running when the wait ends. */
static bool await_end(const tf_cli *cli, tf_child *child, tf_time deadline, unsigned stops, tf_child_result *result)
{
    while (!tf_child_look(child, result)) {
        const tf_time now = tf_edge_now();
        if (cli->stops > stops || now >= deadline) {
            return false;
        }
        tf_node_run(cli->node, deadline == TF_NEVER ? TF_NEVER : deadline - now);
    }
    return true;
}

static int supervise(const tf_cli *cli, tf_child *child, const char *what, unsigned *status)
{
    const char *consequence = status == NULL ? "; the message is not confirmed" : "";
    tf_child_result result;
    const bool is_stopped = !await_end(cli, child, tf_cli_deadline(cli), 0, &result);
    if (is_stopped) {
        tf_child_signal(child, cli->interrupted && !cli->terminated ? SIGINT : SIGTERM);
    }
    const bool has_ended = !is_stopped || await_end(cli, child, tf_edge_now() + STOP_WAIT, cli->stops, &result);
    if (has_ended && !result.signalled && result.code == 0) {
        return TF_EXIT_OK;
    }
    if (is_stopped) {
        tf_complain("sub", "%s: stopped the command%s", what, consequence);
        return cli->interrupted ? TF_EXIT_INTERRUPTED : TF_EXIT_TIMEOUT;
    }
    tf_complain("sub", "%s: the command %s %u%s", what, result.signalled ? "was ended by signal" : "exited with",
                result.code, consequence);
    if (status != NULL) {
        *status = result.signalled ? SIGNAL_STATUS + result.code : result.code;
    }
    return TF_EXIT_NEGATIVE;
}

static bool names_fourth_at(const char *text)
{
    return strncmp(text, "$4", 2) == 0 || strncmp(text, "${4", 3) == 0;
}

/* False for a $4 that is quoted, as for awk. */
static bool expands_fourth(const char *command)
{
    char quote = '\0';
    for (const char *at = command; *at != '\0'; at++) {
        if (*at == quote) {
            quote = '\0';
        } else if (quote == '\0' && (*at == '\'' || *at == '"')) {
            quote = *at;
        } else if (quote != '\'' && *at == '\\' && at[1] != '\0') {
            at++;
        } else if (quote != '\'' && names_fourth_at(at)) {
            return true;
        }
    }
    return false;
}

/* A command such as `load "$@"` may have been written for exactly three arguments. */
static bool wants_fingerprint(const tf_cli *cli, const char *command)
{
    bool names_fourth = false;
    bool uses_all = false;
    for (const char *at = strchr(command, '$'); at != NULL; at = strchr(at + 1, '$')) {
        const char *name = at + 1 + (at[1] == '{');
        names_fourth = names_fourth || names_fourth_at(at);
        uses_all = uses_all || strspn(name, "@*#") > 0;
    }
    return cli->with_fingerprint || (uses_all ? expands_fourth(command) : names_fourth);
}

int tf_sub_exec(const tf_cli *cli, const char *command, const tf_node_event *message, unsigned *status)
{
    char shell[] = "/bin/sh";
    char option[] = "-c";
    char channel[TF_CHANNEL_NAME_MAX + 1];
    char seq[24];
    char id[TF_ACTIVITY_ID_MAX + 1];
    char what[sizeof(channel) + sizeof(seq) + 8];
    char why[TF_WHY_MAX] = "out of memory";
    const tf_slice name = tf_remote_name(message->channel);
    (void)snprintf(channel, sizeof(channel), "%.*s", (int)name.len, (const char *)name.data);
    (void)snprintf(seq, sizeof(seq), "%llu", (unsigned long long)message->seq);
    (void)snprintf(id, sizeof(id), "%.*s", (int)message->id.len, (const char *)message->id.data);
    (void)snprintf(what, sizeof(what), "%s: seq %s", channel, seq);
    tf_fingerprint fingerprint =
        tf_fingerprint_of(name, &message->sender, (uint64_t)message->timestamp_ms, message->client_id);
    char *const fourth = wants_fingerprint(cli, command) ? fingerprint.text : NULL;
    char *const argv[] = {shell, option, (char *)(uintptr_t)command, shell, channel, seq, id, fourth, NULL};
    const tf_child_config config = {.argv = argv, .body = message->body, .shares_output = true};
    struct event *ended = evsignal_new(tf_node_loop(cli->node), SIGCHLD, on_child, cli->node);
    tf_child *child = NULL;
    int code = TF_EXIT_NEGATIVE;
    if (ended != NULL && event_add(ended, NULL) == 0 && tf_child_start(&child, &config, why) == TF_OK) {
        code = supervise(cli, child, what, status);
    } else {
        tf_complain("sub", "%s: cannot run the command: %s", what, why);
        if (status != NULL) {
            *status = NOT_STARTED_STATUS;
        }
    }
    tf_child_free(child);
    if (ended != NULL) {
        event_free(ended);
    }
    tf_node_wake(cli->node); /* the caller has not seen the events or signals that came meanwhile */
    return code;
}
