/* Unless their comments say otherwise, the functions here return TF_EXIT_OK, or the code to exit with. */
#include "node/cli/agent.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/cli/agent_predecessor.h"
#include "node/cli/agent_requests.h"
#include "node/cli/file_part.h"
#include "node/runtime/remote.h"
#include "node/store/store.h"
#include "node/sys/text.h"
#include "proto/amounts.h"
#include "proto/twofold_async.h"

#define EXIT_NOT_RUNNABLE 126u /* as a shell gives it */
#define EXPIRED_AT_ONCE 64u    /* records that share one wait for the disk */

/* -- other agents -------------------------------------------------------------------------------------------------- */

/* A record that is no longer stored may have been a start too. */
static bool shows_other_start(tf_result_read *page)
{
    tf_activity message;
    tf_command_record record;
    tf_slice hole;
    while (tf_page_next(page, &message)) {
        if (tf_command_record_read(message.body, &record) && record.state == TF_COMMAND_READY) {
            return true;
        }
    }
    return tf_items_next(&page->gaps, &hole);
}

static int check_turn(tf_agent *a)
{
    tf_result_read page;
    do {
        const int code = tf_agent_read(a, a->results, a->checked + 1, UINT64_MAX, &page);
        if (code != TF_EXIT_OK) {
            return code;
        }
        if (page.epoch != a->epoch) {
            tf_complain("sub", "%s was recreated or restored, so another agent may have taken over",
                        a->config->results);
            return TF_EXIT_REFUSED;
        }
        if (shows_other_start(&page)) {
            tf_complain("sub", "another agent that writes to %s has taken over", a->config->results);
            return TF_EXIT_REFUSED;
        }
        a->checked = page.next - 1;
    } while (a->checked < page.head);
    return TF_EXIT_OK;
}

/* -- the start ----------------------------------------------------------------------------------------------------- */

/* Ends the command of an earlier agent, if the record with this seq says that it is running. */
static int end_earlier_command(tf_agent *a, uint64_t seq, bool *is_other_message)
{
    tf_result_read page;
    tf_activity message;
    tf_command_record record;
    int code = tf_agent_read(a, a->results, seq, seq, &page);
    if (code != TF_EXIT_OK || !tf_page_next(&page, &message)) {
        return code;
    }
    *is_other_message = !tf_command_record_read(message.body, &record);
    if (*is_other_message || record.state != TF_COMMAND_RUNNING || record.seq == 0) {
        return TF_EXIT_OK;
    }
    code = tf_agent_read(a, a->commands, record.seq, record.seq, &page);
    if (code == TF_EXIT_OK && tf_page_next(&page, &message)) {
        /* A channel that was recreated has another command under that seq. */
        const tf_command_record stored = tf_command_record_of(record.state, message.seq, message.client_id);
        code = tf_command_record_matches(&record, &stored) ? tf_agent_delete_before(a, record.seq + 1) : TF_EXIT_OK;
    }
    return code != TF_EXIT_OK ? code : tf_agent_publish(a, record, TF_COMMAND_INTERRUPTED);
}

/* `follows` may be empty. */
static int announce_start(tf_agent *a, const char *follows)
{
    tf_command_record ready = {.state = TF_COMMAND_READY};
    tf_node_event ack;
    (void)snprintf(ready.follows, sizeof(ready.follows), "%s", follows);
    const int code = tf_agent_await_ack(a, tf_agent_send(a, &ready), &ack);
    if (code != TF_EXIT_OK || a->checked == ack.seq) {
        return code;
    }
    a->checked = ack.seq; /* the earlier agent has written meanwhile */
    return end_earlier_command(a, ack.seq - 1, &(bool){false});
}

static int take_turn(tf_agent *a)
{
    tf_result_info info;
    int code = tf_agent_ask_info(a, a->results, &info);
    if (code != TF_EXIT_OK) {
        return code;
    }
    a->epoch = info.state.epoch;
    a->checked = info.state.head;
    bool is_first_start = a->checked == 0;
    tf_subscribers found = {};
    code = is_first_start ? TF_EXIT_OK : end_earlier_command(a, a->checked, &is_first_start);
    if (code == TF_EXIT_OK) {
        code = is_first_start ? tf_predecessor_choose(a, &found) : tf_predecessor_await(a, &found);
    }
    if (code == TF_EXIT_OK && found.next != 0) {
        code = tf_agent_delete_before(a, tf_min(found.next, found.head + 1));
    }
    code = code != TF_EXIT_OK ? code : announce_start(a, found.name);
    return code != TF_EXIT_OK ? code : tf_predecessor_forget(a, &found);
}

static int subscribe(tf_agent *a, bool awaits)
{
    const tf_sub_options options = {.start = TF_START_FIRST, .awaits = awaits};
    return tf_cli_error(a->cli,
                        tf_sub_new(a->cli->peer, tf_slice_str(a->config->commands), &options, &a->subscription));
}

static int await_channel(tf_agent *a)
{
    tf_node_event event = {};
    int code = subscribe(a, true);
    while (code == TF_EXIT_OK && (event.type != TF_EVENT_SUBSCRIBED || event.seq == 0)) {
        code = tf_agent_next_event(a, 0, &event);
    }
    tf_sub_free(a->subscription);
    a->subscription = NULL;
    return code;
}

static int start(tf_agent *a)
{
    tf_peer *peer = a->cli->peer;
    int code = a->config->waits_for_channel ? await_channel(a) : TF_EXIT_OK;
    if (code != TF_EXIT_OK) {
        return code;
    }
    tf_err err = tf_remote_open(peer, tf_slice_str(a->config->commands), &a->commands);
    err = err != TF_OK ? err : tf_remote_open(peer, tf_slice_str(a->config->results), &a->results);
    code = tf_cli_error(a->cli, err);
    code = code != TF_EXIT_OK ? code : tf_agent_delete_before(a, 1); /* deletes nothing, but needs the right */
    code = code != TF_EXIT_OK ? code : take_turn(a);
    return code != TF_EXIT_OK ? code : subscribe(a, false);
}

/* -- commands ------------------------------------------------------------------------------------------------------ */

/* The command is this agent's alone if this succeeds. */
static int claim(tf_agent *a, const tf_command_record *record)
{
    int code = check_turn(a);
    code = code != TF_EXIT_OK ? code : tf_predecessor_check(a);
    code = code != TF_EXIT_OK ? code : tf_agent_publish(a, *record, TF_COMMAND_RUNNING);
    code = code != TF_EXIT_OK ? code : check_turn(a); /* a successor that came before the record needs the command */
    code = code != TF_EXIT_OK ? code : tf_agent_delete_before(a, record->seq + 1);
    return code != TF_EXIT_OK ? code : check_turn(a);
}

/* A restore brings back commands that may have run since the backup. They keep their ids in the channel's new epoch. */
static bool is_restored(const tf_node_event *message)
{
    uint8_t id[TF_ACTIVITY_ID_MAX];
    return !tf_slice_eq(message->id, tf_slice_of(id, tf_stored_id(message->epoch, message->seq, id)));
}

static int execute(tf_agent *a, const tf_node_event *message, tf_command_record record)
{
    if (is_restored(message)) {
        tf_complain("sub", "skipped seq %" PRIu64 ", which may have run before the store was restored", message->seq);
        return tf_agent_publish(a, record, TF_COMMAND_INTERRUPTED);
    }
    if (tf_deadline_has_passed(message->deadline)) { /* the claim can wait long, as for a relay that restarts */
        return tf_agent_publish(a, record, TF_COMMAND_EXPIRED);
    }
    unsigned status = 0;
    const bool is_done = tf_cli_stop_code(a->cli) == TF_EXIT_OK &&
                         tf_sub_exec(a->cli, a->config->script, message, &status) == TF_EXIT_OK;
    a->commands_run++;
    if (is_done) {
        return tf_agent_publish(a, record, TF_COMMAND_DONE);
    }
    if (tf_cli_stop_code(a->cli) != TF_EXIT_OK) {
        return tf_agent_publish(a, record, TF_COMMAND_INTERRUPTED);
    }
    record.exit = status;
    return tf_agent_publish(a, record, TF_COMMAND_FAILED);
}

/* `send depot all` differs from `send depot files/all` by a slip, and must not run the file on every vehicle. */
static int reject_file(tf_agent *a, tf_command_record record)
{
    tf_complain("sub", "skipped seq %" PRIu64 ", which is a part of a file from `twofold send`", record.seq);
    record.exit = EXIT_NOT_RUNNABLE;
    return tf_agent_publish(a, record, TF_COMMAND_FAILED);
}

/* The event does not outlast the claim, so this copies what the script gets. */
static int obey(tf_agent *a, const tf_node_event *event)
{
    const tf_command_record record = tf_command_record_of(TF_COMMAND_RUNNING, event->seq, event->client_id);
    const bool is_file = tf_file_part_read(event->meta, event->body.len, &(tf_file_part){}) == NULL;
    char *id = tf_text_copy(event->id);
    char *client_id = tf_text_copy(event->client_id);
    char *body = tf_text_copy(event->body);
    const tf_node_event message = {.channel = a->commands,
                                   .epoch = event->epoch,
                                   .seq = event->seq,
                                   .id = tf_slice_of(id, event->id.len),
                                   .sender = event->sender,
                                   .client_id = tf_slice_of(client_id, event->client_id.len),
                                   .timestamp_ms = event->timestamp_ms,
                                   .body = tf_slice_of(body, event->body.len),
                                   .deadline = event->deadline};
    const bool has_copy = id != NULL && client_id != NULL && body != NULL;
    int code = has_copy ? claim(a, &record) : tf_cli_error(a->cli, TF_ERR_NOMEM);
    if (has_copy && code == TF_EXIT_OK) {
        code = is_file ? reject_file(a, record) : execute(a, &message, record);
    }
    free(id);
    free(client_id);
    free(body);
    return code;
}

/* Records and deletes the first of the expired commands from *from to before `end`, and advances *from. */
static int record_expired(tf_agent *a, uint64_t *from, uint64_t end)
{
    tf_result_read page;
    tf_activity message;
    tf_node_event ack;
    size_t sent = 0;
    tf_err err = TF_OK;
    int code = check_turn(a);
    code = code != TF_EXIT_OK ? code
                              : tf_agent_read(a, a->commands, *from, tf_min(end, *from + EXPIRED_AT_ONCE) - 1, &page);
    if (code != TF_EXIT_OK) {
        return code;
    }
    for (; err == TF_OK && tf_page_next(&page, &message); sent++) {
        const tf_command_record record = tf_command_record_of(TF_COMMAND_EXPIRED, message.seq, message.client_id);
        err = tf_agent_send(a, &record);
    }
    for (; code == TF_EXIT_OK && sent > 0; sent--) {
        code = tf_agent_await_ack(a, err, &ack);
    }
    *from = page.next > *from ? page.next : end;
    return code != TF_EXIT_OK ? code : tf_agent_delete_before(a, *from);
}

static int pass_gap(tf_agent *a, const tf_node_event *gap)
{
    tf_cli_tell_gap("sub", gap);
    const bool has_expired = tf_slice_eq(gap->code, tf_slice_str("expired"));
    const uint64_t end = gap->seq;
    int code = TF_EXIT_OK;
    for (uint64_t from = gap->first; has_expired && code == TF_EXIT_OK && from < end;) {
        code = record_expired(a, &from, end);
    }
    return code;
}

static int take_next(tf_agent *a)
{
    tf_node_event event;
    tf_sub_pause(a->subscription, false);
    int code = tf_cli_stop_code(a->cli);
    code = code != TF_EXIT_OK ? code : tf_agent_next_event(a, 0, &event);
    if (code != TF_EXIT_OK || (event.type != TF_EVENT_ACTIVITY && event.type != TF_EVENT_GAP)) {
        return code;
    }
    if (tf_cli_stop_code(a->cli) != TF_EXIT_OK) { /* the command stays for the next start */
        return tf_cli_stop_code(a->cli);
    }
    tf_sub_pause(a->subscription, true);
    return event.type == TF_EVENT_ACTIVITY ? obey(a, &event) : pass_gap(a, &event);
}

int tf_agent_run(tf_cli *cli, const tf_agent_config *config)
{
    tf_agent a = {.cli = cli, .config = config};
    (void)snprintf(a.predecessor, sizeof(a.predecessor), "%s", config->durable != NULL ? config->durable : "");
    tf_streams_open(cli->node, cli, tf_cli_deadline(cli));
    int code = start(&a);
    while (code == TF_EXIT_OK && (config->count == 0 || a.commands_run < config->count)) {
        code = take_next(&a);
    }
    return tf_streams_close(code);
}
