#include "node/api/async/engine.h"

#include <stdlib.h>

#include "node/api/async/caller.h"
#include "node/api/async/publisher.h"
#include "node/api/async/server.h"
#include "node/api/async/subscriber.h"
#include "node/api/error.h"
#include "node/api/text_calls.h"
#include "node/runtime/peer.h"

#define EVENTS_PER_TURN 512u          /* then the program gets them, and the node runs again */
#define OUTAGE_AFTER (2 * TF_SECOND)  /* a relay restarts in less */
#define SLOWEST_DIAL (10 * TF_SECOND) /* a handshake takes three round trips, of up to 3 s each */

enum { OPEN_WAIT, OPEN_WARNINGS, OPEN_OPTIONS };

const tf_named tf_async_open_option_table[OPEN_OPTIONS + 1] = {
    [OPEN_WAIT] = {.name = "wait", .kind = TF_NAMED_FLAG},
    [OPEN_WARNINGS] = {.name = "warnings", .kind = TF_NAMED_FLAG}};

typedef struct engine {
    tf_async_env env;
    tf_async_tasks tasks;
    tf_async_references references;
    tf_async_publisher publisher;
    tf_async_subscriber subscriber;
    tf_async_caller caller;
    tf_async_server server;
    tf_async_task *opening; /* until its outcome */
    tf_wait_cause cause;    /* of the last TF_EVENT_DISCONNECTED */
    tf_time offline_since;
    unsigned warned; /* one bit for each cause of this outage */
    bool is_closing;
    bool is_draining;
    tf_time close_by;
    tf_async_reason failure; /* that has stopped the client */
} engine;

static bool has_failed(const engine *e)
{
    return e->failure.code[0] != '\0';
}

static void fail(engine *e, tf_async_failure failure)
{
    if (!has_failed(e)) {
        e->failure = tf_async_reason_of(failure);
    }
}

/* -- the connection ------------------------------------------------------------------------------------------------ */

static void withdraw_opening(void *owner, tf_async_task *task, tf_async_failure failure)
{
    engine *e = owner;
    tf_async_tasks_stop_timer(&e->tasks, task);
    fail(e, failure);
}

static void finish_opening(engine *e)
{
    if (e->opening != NULL) {
        tf_async_tasks_finish(&e->tasks, e->opening,
                              &(tf_node_event){.id = tf_slice_str(tf_node_text(e->env.node, "id"))});
        free(e->opening);
        e->opening = NULL;
    }
}

static tf_err dial(engine *e, const tf_async_command *command)
{
    tf_async_env *env = &e->env;
    tf_named_value values[OPEN_OPTIONS];
    tf_err err = tf_named_read(command->options, tf_async_open_option_table, values);
    err = err != TF_OK ? err : tf_node_open_checked(&env->node, command->name, command->options);
    if (err != TF_OK) {
        return err;
    }
    if (tf_node_fd(env->node) < 0) {
        return tf_fail(TF_ERR_IO, "epoll is not available");
    }
    env->has_spool = tf_named_text(command->options, "spool") != NULL;
    env->wants_warnings = values[OPEN_WARNINGS].number != 0;
    const tf_named_value wait = values[OPEN_WAIT];
    const bool awaits_route = wait.text != NULL ? wait.number != 0 : !env->has_spool;
    const bool may_precede_relay = !awaits_route || command->deadline != TF_NEVER;
    err = tf_node_add_peer_checked(env->node, command->name, command->options, may_precede_relay, &env->peer);
    if (err == TF_OK && !awaits_route) {
        finish_opening(e);
    }
    return err;
}

static void open_connection(engine *e, tf_async_command *command)
{
    e->opening = tf_async_tasks_start(&e->tasks, command, sizeof(*e->opening), withdraw_opening, e);
    if (e->opening == NULL) {
        fail(e, TF_ASYNC_NO_MEMORY);
    } else if (dial(e, command) != TF_OK) {
        fail(e, tf_async_last_failure());
    }
    tf_wipe(command, command->size); /* a ticket, or a proxy's password */
}

static const char *outage_code(const tf_peer *peer, tf_wait_cause cause)
{
    if (cause == TF_WAIT_WRONG_HOST) {
        return "wrong_host";
    }
    return cause == TF_WAIT_REFUSED && tf_peer_is_key_refused(peer) ? "unauthorized" : "";
}

static void watch_routes(engine *e)
{
    tf_wait wait = {.cause = TF_WAIT_NONE};
    const bool is_connected = tf_peer_window(e->env.peer) > 0;
    const bool has_cause = !is_connected && tf_peer_get_wait(e->env.peer, &wait) && wait.cause != TF_WAIT_NO_ANSWER;
    const bool has_new_cause = has_cause && wait.cause != e->cause && tf_peer_number(e->env.peer, "first_dial") == 0;
    if (is_connected == e->env.is_connected && !has_new_cause) {
        return;
    }
    if (e->env.is_connected) {
        e->offline_since = tf_edge_now();
        e->warned = 0;
    }
    e->env.is_connected = is_connected;
    e->cause = has_cause ? wait.cause : TF_WAIT_UNREACHABLE;
    if (is_connected) {
        tf_mailbox_emit(e->env.mailbox, tf_async_result_new(TF_EVENT_CONNECTED, 0, NULL));
        finish_opening(e);
    } else {
        const tf_node_event event = {.code = tf_slice_str(outage_code(e->env.peer, e->cause)),
                                     .text =
                                         has_cause && wait.text.len > 0 ? wait.text : tf_slice_str("no route works")};
        tf_mailbox_emit(e->env.mailbox, tf_async_result_new(TF_EVENT_DISCONNECTED, 0, &event));
    }
}

static void note_connect_failure(engine *e, const tf_node_event *event)
{
    const tf_async_reason reason = tf_async_reason_of(tf_async_failure_in(event));
    (void)tf_fail_connection(e->env.node, event->err, tf_connect_failure_code(event), reason.text);
    fail(e, tf_async_last_failure());
}

/* -- commands and events ------------------------------------------------------------------------------------------- */

static void cancel(engine *e, uint64_t cookie)
{
    tf_async_task *task = tf_async_tasks_find(&e->tasks, cookie);
    if (task != NULL) {
        task->withdraw(task->owner, task, tf_async_failure_of("cancelled", "the request was cancelled"));
    }
}

/* A part that keeps the command sets it to NULL. */
static void execute(engine *e, tf_async_command **command)
{
    switch ((*command)->verb) {
    case TF_ASYNC_OPEN:
        open_connection(e, *command);
        return;
    case TF_ASYNC_FLUSH:
        tf_async_publisher_flush(&e->publisher, *command);
        return;
    case TF_ASYNC_PUBLISH:
        tf_async_publisher_add(&e->publisher, command);
        return;
    case TF_ASYNC_SUBSCRIBE:
        tf_async_subscriber_add(&e->subscriber, command);
        return;
    case TF_ASYNC_CALL:
        tf_async_caller_add(&e->caller, command);
        return;
    case TF_ASYNC_SERVE:
        tf_async_server_add(&e->server, *command);
        return;
    case TF_ASYNC_CANCEL:
        cancel(e, (*command)->cookie);
        return;
    case TF_ASYNC_TAKEN:
        tf_async_subscriber_taken(&e->subscriber, *command);
        return;
    case TF_ASYNC_CONFIRM:
    case TF_ASYNC_DONE:
        tf_async_subscriber_confirm(&e->subscriber, *command);
        return;
    case TF_ASYNC_DROP:
        tf_async_references_drop(&e->references, (*command)->object);
        return;
    case TF_ASYNC_RELEASE:
        tf_async_server_release(&e->server, (*command)->object);
        return;
    case TF_ASYNC_REVOKE:
        tf_async_server_revoke(&e->server, *command);
        return;
    case TF_ASYNC_ANSWER:
    case TF_ASYNC_REJECT:
        tf_async_server_reply(&e->server, *command);
        return;
    }
    TF_UNREACHABLE();
}

static void take_commands(engine *e)
{
    tf_list commands;
    tf_list_init(&commands);
    const tf_mailbox_state state = tf_mailbox_take(e->env.mailbox, &commands);
    if (state.has_lost) {
        fail(e, TF_ASYNC_NO_MEMORY);
    }
    TF_LIST_FOR_EACH (at, &commands) {
        tf_async_command *command = TF_CONTAINER(at, tf_async_command, in_mailbox);
        if (!has_failed(e)) {
            execute(e, &command);
        } else if (tf_async_is_request(command->verb)) {
            tf_async_tasks_refuse(&e->tasks, command->cookie, tf_async_reason_view(&e->failure));
        }
        free(command);
    }
    e->close_by = state.close_by;
    if (state.is_closing && !e->is_closing) {
        e->is_closing = true;
        tf_async_subscriber_close(&e->subscriber, TF_ASYNC_CLOSED);
        tf_async_server_close(&e->server, TF_ASYNC_CLOSED);
    }
}

static void dispatch(engine *e, const tf_node_event *event)
{
    switch ((int)event->type) {
    case TF_EVENT_CONNECT_FAILED:
        note_connect_failure(e, event);
        return;
    case TF_EVENT_DISCONNECTED:
        tf_async_subscriber_lose_session(&e->subscriber);
        return;
    case TF_EVENT_ACK:
    case TF_EVENT_REFUSED:
        tf_async_publisher_note(&e->publisher, event);
        return;
    case TF_EVENT_SUBSCRIBED:
    case TF_EVENT_ACTIVITY:
    case TF_EVENT_GAP:
    case TF_EVENT_ENDED:
    case TF_EVENT_CONFIRMED:
    case TF_EVENT_CHANNEL_REFUSED:
        tf_async_subscriber_note(&e->subscriber, event);
        return;
    case TF_EVENT_SETTLED:
        tf_async_caller_note(&e->caller, event);
        return;
    case TF_EVENT_CALLED:
        tf_async_server_note_call(&e->server, event);
        return;
    case TF_EVENT_DROPPED:
        tf_async_server_note_drop(&e->server, event);
        return;
    case TF_EVENT_PUBLISHED:
    case TF_EVENT_PUBLISH_REFUSED:
    case TF_EVENT_WITHDRAWN:
        tf_async_server_note_name(&e->server, event);
        return;
    default:
        return;
    }
}

/* True: more may wait. After a failure it takes all, because they tell which messages may be stored. */
static bool take_events(engine *e)
{
    tf_node_event event;
    for (size_t count = 0; count < EVENTS_PER_TURN || has_failed(e); count++) {
        if (!tf_node_next_event(e->env.node, &event)) {
            return false;
        }
        dispatch(e, &event);
    }
    return true;
}

static tf_time next_deadline(const engine *e)
{
    const tf_async_task *task = tf_async_tasks_next_due(&e->tasks);
    return task != NULL ? task->deadline : TF_NEVER;
}

/* With the reason why the relay makes no progress, if one is known. */
static tf_async_reason describe_timeout(const engine *e, const char *what)
{
    tf_wait wait;
    const bool has_code = tf_peer_get_wait(e->env.peer, &wait) && wait.code.len > 0;
    const char *cause = tf_peer_text(e->env.peer, "waiting_text");
    (void)tf_fail(TF_ERR_TIMEOUT, "%s%s%s", what, cause[0] != '\0' ? ": " : "", cause);
    if (has_code) {
        (void)tf_fail(TF_ERR_TIMEOUT, "%s (%s)", tf_error_text(), tf_peer_text(e->env.peer, "waiting_code"));
    }
    return tf_async_reason_of(tf_async_last_failure());
}

/* Returns when to look again. Another key at the relay's address is reported at once, by its code. */
static tf_time warn_of_outage(engine *e, tf_time now)
{
    const unsigned cause = 1u << (e->cause == TF_WAIT_NONE ? TF_WAIT_UNREACHABLE : e->cause);
    const bool is_reported = (e->warned & cause) != 0 || e->cause == TF_WAIT_WRONG_HOST;
    if (!e->env.wants_warnings || e->env.is_connected || e->is_closing || is_reported) {
        return TF_NEVER;
    }
    const bool is_first_dial = tf_peer_number(e->env.peer, "first_dial") != 0;
    const tf_time due = e->offline_since + (is_first_dial ? SLOWEST_DIAL : OUTAGE_AFTER);
    if (now < due) {
        return due;
    }
    const tf_async_reason reason = describe_timeout(e, "waiting for the relay");
    const tf_node_event event = {.code = tf_slice_str("outage"), .text = tf_slice_str(reason.text)};
    tf_mailbox_emit(e->env.mailbox, tf_async_result_new(TF_EVENT_WARNING, 0, &event));
    e->warned |= cause;
    return TF_NEVER;
}

static void expire(engine *e, tf_time now)
{
    if (next_deadline(e) > now) {
        return;
    }
    const tf_async_reason reason = describe_timeout(e, "timed out");
    for (tf_async_task *task; (task = tf_async_tasks_next_due(&e->tasks)) != NULL && task->deadline <= now;) {
        task->withdraw(task->owner, task, tf_async_reason_view(&reason));
    }
}

/* -- closing ------------------------------------------------------------------------------------------------------- */

/* NULL: nothing would be lost. */
static const char *unfinished_work(const engine *e)
{
    if (e->publisher.unfinished > 0) {
        return "closed before all messages were acknowledged";
    }
    if (tf_async_subscriber_is_busy(&e->subscriber)) {
        return "closed before all confirmations were stored";
    }
    if (tf_async_caller_is_busy(&e->caller) || tf_async_server_is_busy(&e->server)) {
        return "closed before all calls were answered";
    }
    return NULL;
}

static bool is_idle(const engine *e)
{
    return unfinished_work(e) == NULL && !tf_async_publisher_is_busy(&e->publisher);
}

static void drain_when_idle(engine *e)
{
    if (e->is_closing && e->server.has_replied && !e->is_draining && is_idle(e)) {
        e->is_draining = true;
        tf_node_drain(e->env.node);
    }
}

static bool has_closed(const engine *e, tf_time now)
{
    const bool awaits_link = e->is_draining && e->env.is_connected && !tf_node_is_drained(e->env.node);
    return e->is_closing && (now >= e->close_by || (is_idle(e) && !awaits_link));
}

static tf_async_reason judge_close(const engine *e)
{
    const char *unfinished = unfinished_work(e);
    if (unfinished != NULL) {
        return describe_timeout(e, unfinished);
    }
    const tf_async_reason *refusal = tf_async_publisher_unreported(&e->publisher);
    return refusal != NULL ? *refusal : (tf_async_reason){.code = ""};
}

static void stop(engine *e)
{
    const tf_async_reason verdict = has_failed(e) ? e->failure : judge_close(e);
    const bool has_unfinished = unfinished_work(e) != NULL;
    fail(e, TF_ASYNC_CLOSED);
    const tf_async_failure failure = tf_async_reason_view(&e->failure);
    tf_mailbox_shut(e->env.mailbox, failure);
    take_commands(e);
    if (e->opening != NULL) {
        tf_async_tasks_fail(&e->tasks, e->opening, failure);
        free(e->opening);
    }
    tf_async_publisher_end(&e->publisher, failure);
    tf_async_subscriber_end(&e->subscriber, failure);
    tf_async_caller_end(&e->caller, failure);
    tf_async_server_end(&e->server, failure);
    tf_async_references_clear(&e->references);
    tf_async_tasks_clear(&e->tasks);
    tf_peer_free(e->env.peer); /* so that freeing the node does not wait beyond the timeout */
    tf_node_free(e->env.node);
    tf_mailbox_finish(e->env.mailbox, tf_async_reason_view(&verdict), has_unfinished);
}

/* -- the thread ---------------------------------------------------------------------------------------------------- */

/* Commands go between the node's input and its events, so a revocation covers every call that arrived after it.
 * False: the client must stop. */
static bool turn(engine *e)
{
    tf_node_run(e->env.node, 0);
    watch_routes(e);
    take_commands(e);
    bool has_more = take_events(e);
    expire(e, tf_edge_now());
    if (has_failed(e)) {
        return false;
    }
    has_more |= tf_async_publisher_step(&e->publisher);
    has_more |= tf_async_caller_step(&e->caller);
    tf_async_subscriber_step(&e->subscriber);
    tf_async_server_step(&e->server);
    tf_mailbox_set_handling(e->env.mailbox, tf_async_server_is_busy(&e->server));
    drain_when_idle(e);

    const int wait_ms = tf_node_timeout(e->env.node); /* this also sends */
    const tf_time now = tf_edge_now();
    if (has_closed(e, now)) {
        return false;
    }
    const tf_time node_due = wait_ms < 0 ? TF_NEVER : now + (tf_time)wait_ms * TF_MS;
    const tf_time own_due = tf_time_min(warn_of_outage(e, now), e->close_by);
    const tf_time due = tf_time_min(node_due, tf_time_min(next_deadline(e), own_due));
    tf_mailbox_wait(e->env.mailbox, tf_node_fd(e->env.node), has_more ? now : due);
    return true;
}

void *tf_async_engine_run(void *mailbox)
{
    engine e = {.env = {.mailbox = mailbox, .tasks = &e.tasks}, .offline_since = tf_edge_now()};
    tf_async_tasks_init(&e.tasks, mailbox);
    tf_async_references_init(&e.references, &e.env);
    tf_async_publisher_init(&e.publisher, &e.env);
    tf_async_subscriber_init(&e.subscriber, &e.env);
    tf_async_caller_init(&e.caller, &e.env, &e.references);
    tf_async_server_init(&e.server, &e.env, &e.references);
    take_commands(&e);
    bool is_running = !has_failed(&e);
    while (is_running) {
        is_running = turn(&e);
    }
    stop(&e);
    return NULL;
}
