/* The blocking client. Each call runs the node until its own result arrives, and a thread runs it in between.
 * So every public function does its work between `enter` and `leave`. */
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "handshake/openssl_exit.h"
#include "node/api/error.h"
#include "node/api/event.h"
#include "node/api/relay_burst.h"
#include "node/api/relay_inbox.h"
#include "node/api/relay_outbox.h"
#include "node/api/relay_signals.h"
#include "node/api/relay_thread.h"
#include "node/api/text_calls.h"
#include "node/base/name.h"
#include "node/runtime/peer.h"
#include "node/runtime/remote.h"
#include "node/runtime/spools.h"
#include "node/sys/local_relay.h"
#include "node/sys/log_copy.h"

#define DIAL_PATIENCE (2 * TF_SECOND) /* a relay that still refuses the key has usually said so by then */
#define RUN_EVERY (10 * TF_MS)        /* even while events are waiting, so that acks and keepalives leave */
#define UNSENT_MAX TF_MS              /* how long a series of calls may keep work from the thread without sending it */

struct tf_relay {
    tf_node *node;
    tf_peer *peer;
    tf_relay_thread *thread;
    tf_target uri;
    tf_connect_options options;
    bool is_stopped;   /* dialling has stopped, and the next call starts it again */
    tf_event *failure; /* why the thread last found it stopped */
    bool has_failure;
    atomic_bool is_interrupted;
    tf_time deadline; /* of the current call */
    bool has_run;     /* in the current call */
    tf_relay_signals signals;
    tf_time ran_at;
    tf_burst burst;
    tf_time unsent_since; /* when a call first queued work and did not run the node; 0: it has run since */
    tf_time dialled_at;
    uint64_t cookies;
    tf_inbox inbox;
    tf_outbox outbox;
    tf_event *message;
    tf_event *result;
    tf_event *spare;
    tf_event *refusal; /* the last one of a send whose publish had returned */
    size_t unreported; /* such refusals since the program was last told of one */
    tf_log *log;       /* of such refusals, and of a missing thread; made on first use */
    tf_log_level log_level;
    int thread_error; /* of the last attempt to start the thread; each cause is logged once */
    bool has_held;    /* an unreported refusal has left messages in the spool; `unreported` does not count it */
    tf_event *page;   /* of tf_relay_channels */
};

/* -- waiting ------------------------------------------------------------------------------------------------------- */

static tf_err fail_event(tf_err err, const char *what, const tf_event *event)
{
    const char *code = tf_event_text(event, "code");
    return tf_fail_code(err, code, "%s: %s (%s)", what, tf_event_text(event, "text"), code);
}

static tf_err fail_timeout(const tf_relay *relay)
{
    const char *text = tf_peer_text(relay->peer, "waiting_text");
    return tf_fail(TF_ERR_TIMEOUT, "timed out%s%s", text[0] != '\0' ? ": " : "", text);
}

static tf_err fail_connection(const tf_relay *relay)
{
    const tf_err err = (tf_err)tf_event_number(relay->failure, "err");
    const char *code = tf_event_text(relay->failure, "code");
    const char *text = tf_event_text(relay->failure, "text");
    return tf_fail_connection(relay->node, err, code, text);
}

static bool has_spool(const tf_relay *relay)
{
    return tf_peer_spools(relay->peer) != NULL;
}

/* This log needs no option, because it has failures that no call may ever return. False: no memory. */
static bool open_log(tf_relay *relay)
{
    const tf_log_config config = {.level = relay->log_level, .fd = STDERR_FILENO};
    return relay->log != NULL || tf_log_new(&relay->log, &config) == TF_OK;
}

static void log_refusal(tf_relay *relay, const tf_node_event *refusal)
{
    if (!open_log(relay)) {
        return;
    }
    char channel[TF_CHANNEL_NAME_MAX + 1];
    const tf_slice name = tf_fields_channel_of(refusal);
    (void)snprintf(channel, sizeof(channel), "%.*s", (int)name.len, name.len > 0 ? (const char *)name.data : "");
    const tf_log_field fields[] = {tf_log_str("channel", channel), tf_log_bytes("client_id", refusal->client_id),
                                   tf_log_bytes("code", refusal->code), tf_log_bytes("reason", refusal->text)};
    tf_log_tick(relay->log, tf_edge_now());
    tf_log_write_by_cause(relay->log, TF_LOG_WARN, "publish_refused", channel, fields,
                          sizeof(fields) / sizeof(fields[0]));
}

/* Calls wait through a refusal of the key, which unlike an outage needs a person. */
static void log_refused_key(void *context, const tf_wait *wait)
{
    tf_relay *relay = context;
    if (wait->cause == TF_WAIT_REFUSED && tf_peer_is_key_refused(relay->peer) && open_log(relay)) {
        tf_log_tick(relay->log, tf_edge_now());
        TF_LOG(relay->log, TF_LOG_WARN, "key_refused", NULL, tf_log_bytes("reason", wait->text));
    }
}

/* A message that is gone matters more than those that a spool still holds, so it stays the one to report. */
static tf_err note_late_refusal(tf_relay *relay, const tf_node_event *event)
{
    const bool is_held = has_spool(relay) && event->retryable;
    log_refusal(relay, event);
    relay->has_held |= is_held;
    if (is_held && relay->unreported > 0) {
        return TF_OK;
    }
    relay->unreported += !is_held;
    tf_fields_set(relay->refusal, event);
    return tf_fail_if(tf_fields_keep(relay->refusal));
}

/* Does what an event requires, whichever call is waiting. */
static tf_err note(tf_relay *relay, const tf_node_event *event)
{
    if (event->type == TF_EVENT_ACK || event->type == TF_EVENT_REFUSED) {
        const bool is_late = tf_outbox_settle(&relay->outbox, event) || has_spool(relay);
        if (is_late && event->type == TF_EVENT_REFUSED) {
            return note_late_refusal(relay, event);
        }
    } else if (event->type == TF_EVENT_CHANNEL_REFUSED) {
        tf_inbox_refuse(&relay->inbox, event);
    } else if (event->type == TF_EVENT_CONNECTED) {
        relay->has_failure = false;
    } else if (event->type == TF_EVENT_CONNECT_FAILED) {
        relay->is_stopped = true;
        relay->has_failure = false;
        tf_fields_set(relay->failure, event);
        return tf_fields_keep(relay->failure) == TF_OK ? fail_connection(relay) : tf_fail_if(TF_ERR_NOMEM);
    }
    return TF_OK;
}

/* Runs the node once without waiting, and leaves its events. */
static void send_now(tf_relay *relay)
{
    tf_node_run(relay->node, 0);
    relay->unsent_since = 0;
}

/* The same, but it handles the events. The inbox must be closed. */
static void catch_up(tf_relay *relay)
{
    tf_node_event event;
    send_now(relay);
    while (tf_node_next_event(relay->node, &event)) {
        if (note(relay, &event) != TF_OK) {
            relay->has_failure = relay->is_stopped;
        }
    }
}

/* The thread's turn. It rests while the program leaves messages unread and waits for nothing: the next call has its
 * result already, and the relay keeps the rest. */
static bool run_between_calls(void *context)
{
    tf_relay *relay = context;
    tf_wait wait;
    tf_inbox_set_open(&relay->inbox, false);
    catch_up(relay);
    return !tf_inbox_has_unread(&relay->inbox) || tf_peer_unacked(relay->peer) > 0 ||
           tf_inbox_is_confirming(&relay->inbox, NULL) || tf_peer_get_wait(relay->peer, &wait);
}

static void yield_to_other_process(void *context)
{
    const tf_relay *relay = context;
    tf_spools_release(tf_peer_spools(relay->peer));
}

/* The thread may have begun a handshake, which can be neither finished nor freed after OPENSSL_cleanup. */
static bool is_usable(void)
{
    if (tf_openssl_has_exited()) {
        (void)tf_fail(TF_ERR_USAGE, "the program has shut OpenSSL down");
        return false;
    }
    return true;
}

/* False, with the failure recorded: the client is NULL or cannot be used any more. */
static bool enter(tf_relay *relay)
{
    if (relay == NULL) {
        (void)tf_fail_if(TF_ERR_USAGE);
        return false;
    }
    if (!is_usable()) {
        return false;
    }
    if (!tf_relay_thread_enter(relay->thread)) {
        (void)tf_fail(TF_ERR_USAGE, "cannot take the client over after a fork: %s", strerror(errno));
        return false;
    }
    return true;
}

static tf_err leave(tf_relay *relay, tf_err err)
{
    relay->cookies++; /* late answers belong to no call */
    tf_relay_signals_reset(&relay->signals);
    if (relay->unsent_since != 0 &&
        (tf_edge_now() - relay->unsent_since >= UNSENT_MAX || !tf_relay_thread_can_send(relay->thread))) {
        send_now(relay);
    }
    const int error = tf_relay_thread_leave(relay->thread, relay->unsent_since != 0);
    if (error != 0 && error != relay->thread_error && open_log(relay)) {
        TF_LOG(relay->log, TF_LOG_WARN, "thread_failed", NULL, tf_log_str("thread", "client"),
               tf_log_str("reason", strerror(error)));
    }
    relay->thread_error = error;
    return err;
}

static tf_err run(tf_relay *relay, tf_time until)
{
    const tf_time now = tf_edge_now();
    const tf_time wait_ms = until <= now ? 0 : tf_time_min((until - now - 1) / TF_MS + 1, INT32_MAX);
    const bool is_interrupted = atomic_load(&relay->is_interrupted);
    const tf_err err = is_interrupted ? TF_OK : tf_relay_signals_wait(&relay->signals, relay->node, (int)wait_ms);
    relay->ran_at = tf_edge_now();
    relay->has_run = true;
    relay->unsent_since = is_interrupted ? relay->unsent_since : 0;
    if (atomic_exchange(&relay->is_interrupted, false)) {
        return tf_fail_code(TF_ERR_AGAIN, "interrupted", "interrupted");
    }
    return err;
}

/* Returns the next event, or the failure that ends the call. Without an event by `until`, returns TF_EVENT_ROOM. */
static tf_err pull_until(tf_relay *relay, tf_node_event *event, tf_time until)
{
    tf_err err = TF_OK;
    if (tf_edge_now() - relay->ran_at >= RUN_EVERY || atomic_load(&relay->is_interrupted)) {
        err = run(relay, 0);
    }
    while (err == TF_OK && !tf_node_next_event(relay->node, event)) {
        if (relay->has_run && relay->ran_at >= relay->deadline) {
            return fail_timeout(relay);
        }
        if (until == 0 || relay->ran_at >= until) {
            *event = (tf_node_event){.type = TF_EVENT_ROOM};
            return TF_OK;
        }
        err = run(relay, tf_time_min(until, relay->deadline));
    }
    return err != TF_OK ? err : note(relay, event);
}

static tf_err pull(tf_relay *relay, tf_node_event *event)
{
    return pull_until(relay, event, TF_NEVER);
}

/* Starts a call, and gives it the cookie relay->cookies. */
static tf_err begin(tf_relay *relay, int timeout_ms, bool takes_messages)
{
    tf_node_event event;
    relay->deadline = timeout_ms < 0 ? TF_NEVER : tf_edge_now() + (tf_time)timeout_ms * TF_MS;
    relay->has_run = false;
    relay->cookies++;
    char why[TF_WHY_MAX];
    tf_err err = relay->peer != NULL ? tf_spools_acquire(tf_peer_spools(relay->peer), why) : TF_OK;
    if (err != TF_OK) {
        return tf_fail(err, "spool: %s", why);
    }
    if (relay->is_stopped) {
        tf_inbox_set_open(&relay->inbox, false);
        while (tf_node_next_event(relay->node, &event)) {
            (void)note(relay, &event);
        }
        if (relay->peer != NULL && tf_local_relay_is_awaited(&relay->uri)) { /* the peer may have found it since */
            relay->uri = *tf_peer_target(relay->peer);
        }
        err = tf_peer_dial(relay->node, &relay->uri, &relay->options, &relay->peer);
        relay->is_stopped = err != TF_OK;
        relay->dialled_at = tf_edge_now();
    }
    tf_inbox_set_open(&relay->inbox, takes_messages);
    return err;
}

/* A timeout of 0 only starts the work. */
static tf_err unless_started(tf_err err, int timeout_ms)
{
    return err == TF_ERR_TIMEOUT && timeout_ms == 0 ? TF_OK : err;
}

/* Whether a call with a timeout of 0 may leave its work to a later call or to the thread. */
static bool may_share_run(const tf_relay *relay, tf_time now)
{
    return tf_burst_is_long(&relay->burst, now) && !atomic_load(&relay->is_interrupted);
}

static void leave_unsent(tf_relay *relay, tf_time now)
{
    if (relay->unsent_since == 0) {
        relay->unsent_since = now;
    }
}

static tf_err keep_result(tf_relay *relay, const tf_node_event *event)
{
    tf_event *previous = relay->result; /* the arguments of this call may point into it */
    relay->result = relay->spare;
    relay->spare = previous;
    tf_fields_set(relay->result, event);
    return tf_fail_if(tf_fields_keep(relay->result));
}

/* Fails if sends were refused after their publish had returned, and the program has neither heard of it nor retried
 * them. The last of them becomes the result. */
static tf_err report_refusals(tf_relay *relay)
{
    const bool are_all_retried = !has_spool(relay) && relay->outbox.refused + relay->outbox.forgotten == 0;
    const bool has_lost = relay->unreported > 0 && !are_all_retried;
    const bool is_still_held = relay->has_held && tf_spools_get_stats(tf_peer_spools(relay->peer)).refused > 0;
    relay->unreported = 0;
    relay->has_held = false;
    if (!has_lost && !is_still_held) {
        return TF_OK;
    }
    const tf_event *last = relay->refusal;
    const char *code = tf_event_text(last, "code");
    (void)keep_result(relay, &(tf_node_event){.type = TF_EVENT_REFUSED,
                                              .name = tf_slice_str(tf_event_text(last, "channel")),
                                              .client_id = tf_slice_str(tf_event_text(last, "client_id")),
                                              .code = tf_slice_str(code),
                                              .text = tf_slice_str(tf_event_text(last, "text")),
                                              .retryable = tf_event_number(last, "retryable") != 0});
    const char *channel = tf_event_text(last, "channel");
    const bool is_kept = has_spool(relay) && tf_event_number(last, "retryable") != 0;
    return tf_fail_code(TF_ERR_PEER_REFUSED, code, "earlier messages were refused%s: %s%s%s (%s)",
                        is_kept ? " and stay in the spool" : "", channel, channel[0] != '\0' ? ": " : "",
                        tf_event_text(last, "text"), code);
}

/* It does not wait for spooled messages that a refusal holds up. */
static tf_err await_sent(tf_relay *relay)
{
    tf_node_event event;
    tf_err err = TF_OK;
    while (err == TF_OK && (tf_peer_unacked(relay->peer) > tf_spools_get_stats(tf_peer_spools(relay->peer)).refused ||
                            tf_inbox_is_confirming(&relay->inbox, NULL))) {
        err = pull(relay, &event);
    }
    if (err == TF_OK && tf_peer_unacked(relay->peer) > 0) {
        catch_up(relay); /* the cause may still be among the events */
    }
    return err;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void free_relay(tf_relay *relay)
{
    tf_node *node = relay->node;
    tf_relay_thread_free(relay->thread);
    relay->node = NULL; /* a signal handler may still call tf_relay_interrupt */
    tf_inbox_clear(&relay->inbox);
    tf_outbox_clear(&relay->outbox);
    tf_peer_free(relay->peer); /* so that freeing the node does not wait beyond the caller's timeout */
    tf_node_free(node);
    tf_log_free(relay->log);
    tf_fields_free(relay->message);
    tf_fields_free(relay->result);
    tf_fields_free(relay->spare);
    tf_fields_free(relay->failure);
    tf_fields_free(relay->refusal);
    tf_fields_free(relay->page);
    tf_wipe(&relay->uri, sizeof(relay->uri)); /* a proxy's password */
    free(relay);
}

static tf_err start(tf_relay *relay, const char *uri, tf_options_list options)
{
    char key[TF_PATH_MAX];
    static const tf_named *const tables[] = {tf_node_option_table, tf_peer_option_table, tf_limit_option_table, NULL};
    const char *name = NULL;
    tf_outbox_init(&relay->outbox);
    relay->is_stopped = true;
    relay->message = tf_fields_new();
    relay->result = tf_fields_new();
    relay->spare = tf_fields_new();
    relay->failure = tf_fields_new();
    relay->refusal = tf_fields_new();
    uri = uri != NULL ? uri : getenv("TWOFOLD_URI");
    relay->page = tf_fields_new();
    const bool has_events =
        relay->message && relay->result && relay->spare && relay->failure && relay->refusal && relay->page;
    tf_err err = tf_fail_if(has_events ? TF_OK : TF_ERR_NOMEM);
    err = err != TF_OK ? err : tf_named_check(options, tables);
    relay->log_level = err != TF_OK ? TF_LOG_WARN : tf_node_log_level(options);
    err = err != TF_OK ? err : tf_peer_options_read(options, &relay->options, &name);
    relay->options.waiting = log_refused_key;
    relay->options.user = relay;
    err = err != TF_OK ? err : tf_target_read(&relay->uri, uri, true, key);
    err = err != TF_OK ? err : tf_node_open_checked(&relay->node, uri, options);
    if (err == TF_OK) {
        err = tf_fail_if(
            tf_relay_thread_new(&relay->thread, relay->node, run_between_calls, yield_to_other_process, relay));
    }
    return err != TF_OK ? err : tf_target_follow(relay->node, uri, name);
}

/* A spool of release 0.4 knows the local relay only by its key, so it cannot be opened before that relay answers. */
static tf_err open_spool(tf_relay *relay, tf_options_list options, int timeout_ms)
{
    tf_node_event event;
    tf_err err = tf_peer_open_spool(relay->peer, &relay->uri, options);
    if (err == TF_OK || timeout_ms == 0 || strcmp(tf_error_code(), "unreachable") != 0) {
        return err;
    }
    do {
        err = pull_until(relay, &event, tf_edge_now() + TF_LOCAL_RELAY_POLL);
    } while (err == TF_OK && tf_local_relay_is_awaited(tf_peer_target(relay->peer)));
    relay->uri = *tf_peer_target(relay->peer);
    return err != TF_OK ? err : tf_peer_open_spool(relay->peer, &relay->uri, options);
}

tf_err tf_relay_connect(tf_relay **out, const char *uri, tf_options_list options, int timeout_ms)
{
    tf_node_event event = {.type = TF_EVENT_ROOM};
    if (out == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    *out = NULL;
    tf_relay *relay = calloc(1, sizeof(*relay));
    if (relay == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    tf_err err = start(relay, uri, options);
    err = err != TF_OK ? err : begin(relay, timeout_ms, false);
    err = err != TF_OK ? err : open_spool(relay, options, timeout_ms);
    while (err == TF_OK && timeout_ms != 0 && !has_spool(relay) && event.type != TF_EVENT_CONNECTED) {
        err = pull(relay, &event);
    }
    if (err == TF_ERR_TIMEOUT && tf_local_relay_is_awaited(tf_peer_target(relay->peer))) {
        err = tf_fail_code(TF_ERR_IO, "unreachable", TF_LOCAL_RELAY_ABSENT, relay->uri.local_port);
    }
    if (err != TF_OK) {
        free_relay(relay);
        return err;
    }
    if (!has_spool(relay)) {
        tf_client_watch_refusals(tf_peer_client(relay->peer));
    }
    *out = relay;
    return leave(relay, TF_OK);
}

tf_err tf_relay_close(tf_relay *relay, int timeout_ms)
{
    if (relay == NULL) {
        return TF_OK;
    }
    if (!enter(relay)) {
        return TF_ERR_USAGE;
    }
    atomic_store(&relay->is_interrupted, false);
    tf_relay_signals_outlast(&relay->signals, timeout_ms);
    tf_err err = begin(relay, timeout_ms, false);
    err = err != TF_OK ? err : await_sent(relay);
    tf_relay_signals_reset(&relay->signals);
    if (relay->peer != NULL && has_spool(relay)) {
        err = tf_inbox_is_confirming(&relay->inbox, NULL) ? err : report_refusals(relay);
    } else if (err != TF_OK && tf_peer_unacked(relay->peer) > 0) {
        (void)tf_fail_code(err, tf_error_code(), "%s; messages that may not be stored: %zu", tf_error_text(),
                           tf_peer_unacked(relay->peer));
    }
    err = err != TF_OK ? err : tf_outbox_check(&relay->outbox);
    free_relay(relay);
    return err;
}

void tf_relay_interrupt(tf_relay *relay)
{
    if (relay != NULL) {
        atomic_store(&relay->is_interrupted, true);
        tf_node_wake(relay->node);
    }
}

const tf_event *tf_relay_result(const tf_relay *relay)
{
    return relay != NULL ? relay->result : NULL;
}

const tf_peer *tf_relay_peer(const tf_relay *relay)
{
    return relay != NULL ? relay->peer : NULL;
}

/* -- publishing ---------------------------------------------------------------------------------------------------- */

static tf_err queue(tf_relay *relay, const char *name, tf_options_list options, const tf_named_send *send)
{
    for (;;) {
        tf_node_event event;
        tf_err err = tf_peer_send_checked(relay->peer, name, options, send);
        if (err != TF_ERR_AGAIN && err != TF_ERR_CLOSED) {
            return err;
        }
        err = pull(relay, &event); /* room, or the reason why the peer has stopped */
        if (err != TF_OK) {
            return tf_fail_code(err, tf_error_code(), "%s; the message was not queued", tf_error_text());
        }
    }
}

/* TF_OK: *event is the ack or refusal. */
static tf_err await_answer(tf_relay *relay, const char *channel, const tf_remote_send_args *send, tf_node_event *event)
{
    tf_err err = TF_OK;
    do {
        err = pull(relay, event);
    } while (err == TF_OK &&
             ((event->type != TF_EVENT_ACK && event->type != TF_EVENT_REFUSED) || event->cookie != send->cookie));
    if (err == TF_OK || relay->is_stopped) {
        return err;
    }
    tf_outbox_add(&relay->outbox, channel, send);
    return tf_fail_code(err, tf_error_code(), "%s; the message %.*s stays queued", tf_error_text(),
                        (int)send->client_id.len, (const char *)send->client_id.data);
}

/* Half of a window is in use, so that one run may soon not send all that is queued. */
static bool has_backlog(const tf_relay *relay)
{
    tf_client_stats stats;
    const tf_client *client = tf_peer_client(relay->peer);
    tf_client_get_stats(client, &stats);
    return stats.queued_items >= tf_client_window(client) / 2 || stats.queued_bytes >= TF_WINDOW_BYTES / 2;
}

/* await_answer for a timeout of 0. A call that shares a run times out at once, and records no failure. */
static tf_err poll_answer(tf_relay *relay, const char *channel, const tf_remote_send_args *send, tf_node_event *event)
{
    const tf_time now = tf_edge_now();
    if (may_share_run(relay, now)) {
        if (!has_backlog(relay) || !tf_burst_count_backlog(&relay->burst, now, send->body.len)) {
            tf_outbox_add(&relay->outbox, channel, send);
            leave_unsent(relay, now);
            return TF_ERR_TIMEOUT;
        }
        relay->deadline = now + TF_MS;
        tf_relay_signals_outlast(&relay->signals, 0);
    }
    const tf_err err = await_answer(relay, channel, send, event);
    tf_burst_count_run(&relay->burst, now, tf_edge_now());
    return err;
}

/* Queues the message unless an earlier call has, and waits for its answer. Its cookie is 0 if it was not queued. */
static tf_err attempt(tf_relay *relay, const char *channel, tf_options_list options, tf_named_send *send,
                      int timeout_ms, tf_node_event *event)
{
    tf_err err = tf_outbox_take(&relay->outbox, channel, &send->args, &send->args.cookie);
    if (err == TF_OK && send->args.cookie == 0) {
        send->args.cookie = ++relay->cookies;
        err = queue(relay, channel, options, send);
    }
    if (err != TF_OK) {
        send->args.cookie = 0;
        return err;
    }
    return timeout_ms == 0 ? poll_answer(relay, channel, &send->args, event)
                           : await_answer(relay, channel, &send->args, event);
}

static tf_err spool(tf_relay *relay, const char *channel, tf_options_list options, const tf_named_send *send)
{
    tf_err err = queue(relay, channel, options, send);
    if (err != TF_OK) {
        (void)keep_result(relay, &(tf_node_event){.type = TF_EVENT_REFUSED, .client_id = send->args.client_id});
        return err;
    }
    catch_up(relay); /* the message is safe whatever else has failed */
    (void)keep_result(relay, &(tf_node_event){.type = TF_EVENT_ACK, .client_id = send->args.client_id});
    return TF_OK;
}

static tf_err check_key_not_refused(tf_relay *relay, tf_node_event refusal)
{
    const bool has_cost_messages = relay->has_failure && relay->unreported > 0;
    const bool may_be_outage = tf_edge_now() - relay->dialled_at >= DIAL_PATIENCE;
    const bool is_refused = relay->is_stopped || (has_cost_messages && !may_be_outage);
    if (!is_refused) {
        return TF_OK;
    }
    const tf_err err = fail_connection(relay);
    relay->has_failure = err == TF_ERR_PEER_REFUSED; /* a refused key counts during the next dial */
    refusal.code = tf_slice_str(tf_event_text(relay->failure, "code"));
    (void)keep_result(relay, &refusal);
    return err;
}

static tf_err check_channel_not_refused(tf_relay *relay, const char *channel, tf_options_list options,
                                        tf_node_event refusal)
{
    const tf_refusal code = tf_peer_lasting_refusal(relay->peer, channel, options);
    if (code == TF_REFUSAL_NONE || !tf_peer_is_online(relay->peer)) { /* the cause may end during an outage */
        return TF_OK;
    }
    const bool has_relays_text = strcmp(tf_event_text(relay->refusal, "channel"), channel) == 0 &&
                                 strcmp(tf_event_text(relay->refusal, "code"), tf_refusal_name(code)) == 0;
    const char *text = has_relays_text ? tf_event_text(relay->refusal, "text") : tf_refusal_text(code);
    refusal.code = tf_refusal_code(code);
    refusal.text = tf_slice_str(text);
    (void)keep_result(relay, &refusal);
    return tf_fail_code(TF_ERR_PEER_REFUSED, tf_refusal_name(code), "%s: %s (%s); the message was not queued", channel,
                        text, tf_refusal_name(code));
}

/* For a publish that will not wait for its answer: fails if the relay is known to refuse it. */
static tf_err check_not_refused(tf_relay *relay, const char *channel, tf_options_list options, tf_slice client_id)
{
    if (relay->has_failure || tf_peer_lasting_refusal(relay->peer, channel, options) != TF_REFUSAL_NONE) {
        catch_up(relay); /* the thread does not run while the program retries without a pause */
    }
    const tf_node_event refusal = {.type = TF_EVENT_REFUSED, .name = tf_slice_str(channel), .client_id = client_id};
    const tf_err err = check_key_not_refused(relay, refusal);
    return err != TF_OK ? err : check_channel_not_refused(relay, channel, options, refusal);
}

static tf_err publish(tf_relay *relay, const char *channel, const void *body, size_t len, tf_options_list options,
                      int timeout_ms)
{
    static const tf_named *const tables[] = {tf_send_option_table, tf_channel_option_table, NULL};
    uint8_t id[TF_CLIENT_ID_MAX];
    tf_named_send send;
    tf_node_event event;
    if (channel == NULL) {
        return tf_fail_name("channel name", channel);
    }
    tf_err err = tf_named_check(options, tables);
    err = err != TF_OK ? err : tf_named_send_read(&send, tf_slice_of(body, len), options);
    err = err != TF_OK ? err : begin(relay, timeout_ms, false);
    if (err != TF_OK) {
        return err;
    }
    if (send.args.client_id.len == 0) {
        send.args.client_id = tf_slice_of(id, tf_peer_make_client_id(relay->peer, id));
    }
    if (has_spool(relay)) {
        return spool(relay, channel, options, &send);
    }
    err = timeout_ms == 0 ? check_not_refused(relay, channel, options, send.args.client_id) : TF_OK;
    if (err != TF_OK) {
        return err;
    }
    err = attempt(relay, channel, options, &send, timeout_ms, &event);
    if (err == TF_OK && tf_slice_eq(event.code, tf_refusal_code(TF_REFUSAL_CHANNEL_NOT_FOUND))) {
        /* it may have been deleted since it was opened */
        err = attempt(relay, channel, options, &send, timeout_ms, &event);
    }
    if (err != TF_OK) {
        (void)keep_result(relay, &(tf_node_event){.type = TF_EVENT_REFUSED, .client_id = send.args.client_id});
        return send.args.cookie != 0 ? unless_started(err, timeout_ms) : err;
    }
    err = keep_result(relay, &event);
    return err != TF_OK || event.type == TF_EVENT_ACK ? err : fail_event(TF_ERR_PEER_REFUSED, channel, relay->result);
}

tf_err tf_relay_publish(tf_relay *relay, const char *channel, const void *body, size_t len, tf_options_list options,
                        int timeout_ms)
{
    return enter(relay) ? leave(relay, publish(relay, channel, body, len, options, timeout_ms)) : TF_ERR_USAGE;
}

static tf_err flush(tf_relay *relay, int timeout_ms)
{
    tf_err err = begin(relay, timeout_ms, false);
    err = err != TF_OK ? err : await_sent(relay);
    if (err == TF_OK && tf_peer_unacked(relay->peer) > 0) {
        relay->has_held = true;
    }
    return report_refusals(relay) != TF_OK ? TF_ERR_PEER_REFUSED : err;
}

tf_err tf_relay_flush(tf_relay *relay, int timeout_ms)
{
    return enter(relay) ? leave(relay, flush(relay, timeout_ms)) : TF_ERR_USAGE;
}

/* -- subscribing --------------------------------------------------------------------------------------------------- */

static tf_err subscribe(tf_relay *relay, const char *name, tf_options_list options, int timeout_ms)
{
    tf_node_event event = {.type = TF_EVENT_ROOM};
    tf_err err = begin(relay, timeout_ms, false);
    err = err != TF_OK ? err : tf_inbox_add(&relay->inbox, relay->peer, name, options, relay->cookies);
    if (err != TF_OK || timeout_ms == 0) {
        return err;
    }
    while (err == TF_OK && !((event.type == TF_EVENT_SUBSCRIBED || event.type == TF_EVENT_CHANNEL_REFUSED) &&
                             event.cookie == relay->cookies && tf_slice_eq(event.name, tf_slice_str(name)))) {
        err = pull(relay, &event);
    }
    err = err != TF_OK ? err : keep_result(relay, &event);
    if (err == TF_OK && event.type == TF_EVENT_CHANNEL_REFUSED) {
        err = fail_event(TF_ERR_PEER_REFUSED, name, relay->result);
    }
    if (err != TF_OK) {
        (void)tf_inbox_remove(&relay->inbox, name);
    }
    return err;
}

tf_err tf_relay_subscribe(tf_relay *relay, const char *name, tf_options_list options, int timeout_ms)
{
    return enter(relay) ? leave(relay, subscribe(relay, name, options, timeout_ms)) : TF_ERR_USAGE;
}

/* A refusal is reported after the messages that arrived before it. */
static tf_err await_message(tf_relay *relay)
{
    for (;;) {
        tf_node_event event;
        const bool has_refusal = relay->inbox.refusals > 0;
        tf_err err = pull_until(relay, &event, has_refusal ? 0 : TF_NEVER);
        if (err == TF_OK &&
            (event.type == TF_EVENT_ACTIVITY || event.type == TF_EVENT_GAP || event.type == TF_EVENT_ENDED)) {
            tf_fields_set(relay->message, &event);
            return TF_OK;
        }
        const bool is_idle = err == TF_ERR_TIMEOUT || (err == TF_OK && event.type == TF_EVENT_ROOM);
        if (is_idle && tf_inbox_take_refusal(&relay->inbox, relay->message)) {
            return TF_OK;
        }
        if (err != TF_OK) {
            return err;
        }
    }
}

static tf_err next(tf_relay *relay, const tf_event **message, int timeout_ms)
{
    if (message == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    *message = NULL;
    tf_err err = relay->inbox.subs == NULL ? tf_fail(TF_ERR_USAGE, "there is no subscription") : TF_OK;
    err = err != TF_OK ? err : begin(relay, timeout_ms, true);
    err = err != TF_OK ? err : await_message(relay);
    if (err == TF_ERR_TIMEOUT && relay->has_failure) { /* a program that only polls would never learn of it */
        relay->has_failure = false;
        return fail_connection(relay);
    }
    err = err != TF_OK ? err : tf_fail_if(tf_fields_keep(relay->message));
    err = err != TF_OK ? err : tf_inbox_deliver(&relay->inbox, relay->message);
    if (err != TF_OK) {
        return err;
    }
    *message = relay->message;
    const int type = tf_event_type(*message);
    if (type == TF_EVENT_ACTIVITY) {
        return TF_OK;
    }
    return fail_event(type == TF_EVENT_GAP ? TF_ERR_GAP : TF_ERR_CLOSED, tf_event_text(*message, "channel"), *message);
}

tf_err tf_relay_next(tf_relay *relay, const tf_event **message, int timeout_ms)
{
    return enter(relay) ? leave(relay, next(relay, message, timeout_ms)) : TF_ERR_USAGE;
}

static tf_err await_confirmed(tf_relay *relay, const char *name)
{
    tf_node_event event;
    tf_err err = TF_OK;
    while (err == TF_OK && tf_inbox_is_confirming(&relay->inbox, name)) {
        err = pull(relay, &event);
    }
    return err;
}

/* Ends a call that has queued confirmations. */
static tf_err send_confirmations(tf_relay *relay, int timeout_ms)
{
    if (timeout_ms != 0) {
        return await_confirmed(relay, NULL);
    }
    const tf_time now = tf_edge_now();
    if (!tf_inbox_is_confirming(&relay->inbox, NULL)) {
        return TF_OK;
    }
    if (may_share_run(relay, now)) {
        leave_unsent(relay, now);
        return TF_OK;
    }
    const tf_err err = await_confirmed(relay, NULL);
    tf_burst_count_run(&relay->burst, now, tf_edge_now());
    return unless_started(err, timeout_ms);
}

static tf_err confirm(tf_relay *relay, int timeout_ms)
{
    tf_err err = begin(relay, timeout_ms, false);
    err = err != TF_OK ? err : tf_inbox_confirm(&relay->inbox);
    return err != TF_OK ? err : send_confirmations(relay, timeout_ms);
}

tf_err tf_relay_confirm(tf_relay *relay, int timeout_ms)
{
    return enter(relay) ? leave(relay, confirm(relay, timeout_ms)) : TF_ERR_USAGE;
}

static tf_err finish(tf_relay *relay, const char *channel, uint64_t seq, int timeout_ms)
{
    tf_err err = channel == NULL ? tf_fail_name("channel name", channel) : begin(relay, timeout_ms, false);
    if (err == TF_OK) {
        err = tf_inbox_done(&relay->inbox, channel, seq);
    }
    return err != TF_OK ? err : send_confirmations(relay, timeout_ms);
}

tf_err tf_relay_done(tf_relay *relay, const char *channel, uint64_t seq, int timeout_ms)
{
    return enter(relay) ? leave(relay, finish(relay, channel, seq, timeout_ms)) : TF_ERR_USAGE;
}

static tf_err unsubscribe(tf_relay *relay, const char *name, int timeout_ms)
{
    tf_err err = name == NULL ? tf_fail_if(TF_ERR_USAGE) : begin(relay, timeout_ms, false);
    if (err != TF_OK) {
        return err;
    }
    tf_relay_signals_outlast(&relay->signals, timeout_ms);
    err = await_confirmed(relay, name);
    if (!tf_inbox_remove(&relay->inbox, name)) {
        return tf_fail(TF_ERR_USAGE, "not subscribed to %s", tf_quote(tf_slice_str(name)).text);
    }
    send_now(relay);
    return err;
}

tf_err tf_relay_unsubscribe(tf_relay *relay, const char *name, int timeout_ms)
{
    return enter(relay) ? leave(relay, unsubscribe(relay, name, timeout_ms)) : TF_ERR_USAGE;
}

/* -- listing and trimming ------------------------------------------------------------------------------------------ */

/* `err` is the result of asking. */
static tf_err await_query(tf_relay *relay, tf_err err, const char *what, tf_node_event *event)
{
    event->type = TF_EVENT_ROOM;
    err = tf_fail_if(err);
    while (err == TF_OK && (event->type != TF_EVENT_ANSWER || event->cookie != relay->cookies)) {
        err = pull(relay, event);
    }
    if (err != TF_OK || event->code.len == 0) {
        return err;
    }
    err = keep_result(relay, event);
    return err != TF_OK ? err : fail_event(TF_ERR_PEER_REFUSED, what, relay->result);
}

static tf_err list(tf_relay *relay, const tf_event **channel, int timeout_ms)
{
    tf_node_event event;
    if (channel == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    bool is_first = *channel == NULL;
    const tf_event *found = is_first ? NULL : tf_event_next_channel(relay->page);
    tf_err err = begin(relay, timeout_ms, false);
    while (err == TF_OK && found == NULL && (is_first || tf_event_number(relay->page, "next") != 0)) {
        const uint64_t after = is_first ? 0 : tf_event_number(relay->page, "next");
        err = await_query(relay, tf_peer_ask_channels(relay->peer, after, relay->cookies), "list", &event);
        if (err == TF_OK) {
            tf_fields_set(relay->page, &event);
            err = tf_fail_if(tf_fields_keep(relay->page));
            found = tf_event_next_channel(relay->page);
            is_first = false;
        }
    }
    if (err == TF_OK) {
        *channel = found;
    }
    return err;
}

tf_err tf_relay_channels(tf_relay *relay, const tf_event **channel, int timeout_ms)
{
    return enter(relay) ? leave(relay, list(relay, channel, timeout_ms)) : TF_ERR_USAGE;
}

static tf_err trim(tf_relay *relay, const char *name, uint64_t before, int timeout_ms)
{
    tf_remote *channel = NULL;
    tf_node_event event;
    tf_err err = tf_channel_name_is_valid(tf_slice_str(name)) ? begin(relay, timeout_ms, false)
                                                              : tf_fail_name("channel name", name);
    if (err == TF_OK && before == 0) {
        err = tf_fail(TF_ERR_USAGE, "before must be at least 1");
    }
    err = err != TF_OK ? err : tf_fail_if(tf_remote_find(relay->peer, tf_slice_str(name), &channel));
    err = err != TF_OK ? err : await_query(relay, tf_remote_ask_trim(channel, before, relay->cookies), name, &event);
    err = err != TF_OK ? err : keep_result(relay, &event);
    tf_remote_free(channel);
    return err;
}

tf_err tf_relay_trim(tf_relay *relay, const char *channel, uint64_t before, int timeout_ms)
{
    return enter(relay) ? leave(relay, trim(relay, channel, before, timeout_ms)) : TF_ERR_USAGE;
}

/* -- calling ------------------------------------------------------------------------------------------------------- */

static tf_err queue_call(tf_relay *relay, const char *object, tf_node_message call, tf_local *promise)
{
    for (;;) {
        tf_node_event event;
        const tf_time now = tf_edge_now();
        const tf_time left = relay->deadline == TF_NEVER ? TF_NEVER : tf_time_max(relay->deadline, now) - now;
        const tf_peer_message message = {tf_slice_str(object), call, left, .outlasts_server = true};
        tf_err err = tf_peer_call_message(relay->peer, object, &message, promise);
        if (err != TF_ERR_CLOSED || (err = pull(relay, &event)) != TF_OK) { /* the reason why the peer has stopped */
            return err;
        }
    }
}

static tf_err fail_call(const tf_relay *relay, const char *object)
{
    if (relay->deadline == TF_NEVER || strcmp(tf_event_text(relay->result, "code"), TF_CALL_EXPIRED) != 0) {
        return fail_event(TF_ERR_PEER_REFUSED, object, relay->result);
    }
    if (tf_peer_text(relay->peer, "waiting")[0] != '\0') {
        return fail_timeout(relay);
    }
    return tf_fail(TF_ERR_TIMEOUT, "timed out: %s: %s", object, tf_event_text(relay->result, "text"));
}

/* For a call that has failed without an answer. The result then tells only whether it may have run. */
static void withdraw_call(tf_relay *relay, tf_local promise)
{
    tf_async_fields fields = {.type = TF_EVENT_SETTLED};
    if (promise != TF_LOCAL_NONE) {
        fields.sent = !tf_peer_cancel_call(relay->peer, promise);
        tf_node_drop(relay->node, promise);
    }
    tf_fields_set_async(relay->result, &(tf_node_event){.type = TF_EVENT_SETTLED}, &fields);
}

static tf_err call(tf_relay *relay, const char *object, const char *method, const void *args, size_t len,
                   int timeout_ms)
{
    tf_node_event event = {.type = TF_EVENT_ROOM};
    tf_local promise = TF_LOCAL_NONE;
    const tf_node_message message = {.method = tf_slice_str(method != NULL ? method : ""),
                                     .args = tf_slice_of(args, len)};
    tf_err err = begin(relay, timeout_ms, false);
    err = err != TF_OK ? err : queue_call(relay, object, message, &promise);
    while (err == TF_OK && (event.type != TF_EVENT_SETTLED || event.local != promise)) {
        err = pull(relay, &event);
    }
    if (err != TF_OK) {
        withdraw_call(relay, promise);
        return err;
    }
    err = keep_result(relay, &event);
    return err == TF_OK && event.resolution == TF_RESOLUTION_REJECTION ? fail_call(relay, object) : err;
}

tf_err tf_relay_call(tf_relay *relay, const char *object, const char *method, const void *args, size_t len,
                     int timeout_ms)
{
    return enter(relay) ? leave(relay, call(relay, object, method, args, len, timeout_ms)) : TF_ERR_USAGE;
}
