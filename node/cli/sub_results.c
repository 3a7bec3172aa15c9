/* Unless their comments say otherwise, the functions here return TF_EXIT_OK, or the code to exit with. */
#include "node/cli/sub_results.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/cli/command_record.h"
#include "node/hub/readers.h"
#include "node/runtime/remote.h"
#include "node/sys/text.h"
#include "proto/amounts.h"
#include "proto/twofold_async.h"

#define LAST_RECORD_WAIT (2 * TF_SECOND) /* for the relay's answers, once the agent is asked to stop */
#define EXPIRED_AT_ONCE 64u              /* records that share one wait for the disk */

typedef struct agent {
    tf_cli *cli;
    const tf_agent_config *config;
    tf_remote *commands;
    tf_remote *results;
    tf_sub *subscription; /* paused during a command, so that the relay's answers pass the later commands */
    uint64_t epoch;       /* of the results */
    uint64_t checked;     /* no other agent has started up to this seq of the results */
    uint64_t commands_run;
    tf_time gives_up_at; /* 0: it was not asked to stop */
} agent;

/* -- requests ------------------------------------------------------------------------------------------------------ */

static int stop_code(const agent *a)
{
    if (a->cli->interrupted) {
        return TF_EXIT_INTERRUPTED;
    }
    return tf_edge_now() >= tf_cli_deadline(a->cli) ? TF_EXIT_TIMEOUT : TF_EXIT_OK;
}

static int failure_of(agent *a, const tf_node_event *event)
{
    const bool is_refused = event->type == TF_EVENT_REFUSED || (event->type == TF_EVENT_ANSWER && event->code.len > 0);
    if (is_refused || event->type == TF_EVENT_ENDED) {
        tf_complain("sub", "%s: %.*s: %.*s", is_refused ? "refused" : "subscription ended", (int)event->code.len,
                    (const char *)event->code.data, (int)event->text.len, (const char *)event->text.data);
        return TF_EXIT_REFUSED;
    }
    const int code = tf_cli_event(a->cli, event);
    return code < 0 ? TF_EXIT_OK : code;
}

/* A stop ends the wait after `patience`. The event is valid until the node runs again. */
static int next_event(agent *a, tf_time patience, tf_node_event *event)
{
    while (!tf_node_next_event(a->cli->node, event)) {
        const tf_time now = tf_edge_now();
        const int code = stop_code(a);
        if (code != TF_EXIT_OK && a->gives_up_at == 0) {
            a->gives_up_at = now + patience;
        }
        if (code != TF_EXIT_OK && (now >= a->gives_up_at || a->cli->stops > 1)) {
            return code;
        }
        const tf_time end = code != TF_EXIT_OK ? a->gives_up_at : tf_cli_deadline(a->cli);
        tf_node_run(a->cli->node, end == TF_NEVER ? TF_NEVER : end - now);
    }
    return failure_of(a, event);
}

/* `asked` is the result of making the request. */
static int await(agent *a, tf_err asked, tf_node_event_type type, tf_node_event *event)
{
    *event = (tf_node_event){};
    const tf_time patience = a->subscription != NULL ? LAST_RECORD_WAIT : 0;
    int code = asked == TF_ERR_CLOSED ? TF_EXIT_OK : tf_cli_error(a->cli, asked); /* a refusal's event follows */
    for (bool has_answer = false; code == TF_EXIT_OK && !has_answer; has_answer = event->type == type) {
        code = next_event(a, patience, event);
    }
    return code;
}

static int ask_info(agent *a, tf_remote *channel, tf_result_info *out)
{
    tf_node_event answer;
    const int code = await(a, tf_remote_ask_info(channel, 0), TF_EVENT_ANSWER, &answer);
    return code != TF_EXIT_OK ? code : tf_cli_error(a->cli, tf_result_info_read(answer.data, out));
}

static int read_page(agent *a, tf_remote *channel, uint64_t from, uint64_t to, tf_result_read *out)
{
    tf_node_event answer;
    const int code = await(a, tf_remote_ask_read(channel, from, to, 0), TF_EVENT_ANSWER, &answer);
    return code != TF_EXIT_OK ? code : tf_cli_error(a->cli, tf_result_read_read(answer.data, out));
}

static bool next_message(tf_result_read *page, tf_activity *out)
{
    tf_slice bytes;
    return tf_items_next(&page->items, &bytes) && tf_activity_read(bytes, out) == TF_OK;
}

static int delete_before(agent *a, uint64_t seq)
{
    tf_node_event answer;
    return await(a, tf_remote_ask_trim(a->commands, seq, 0), TF_EVENT_ANSWER, &answer);
}

static tf_err send_record(const agent *a, const tf_command_record *record)
{
    char text[TF_COMMAND_RECORD_MAX];
    const tf_slice body = tf_command_record_write(record, text);
    return body.len == 0 ? TF_ERR_NOMEM : tf_remote_send(a->results, &(tf_remote_send_args){.body = body});
}

static int await_ack(agent *a, tf_err sent, tf_node_event *ack)
{
    const int code = await(a, sent, TF_EVENT_ACK, ack);
    if (code == TF_EXIT_OK && ack->seq == a->checked + 1) {
        a->checked = ack->seq;
    }
    return code;
}

static int publish(agent *a, tf_command_record record, tf_command_state state)
{
    tf_node_event ack;
    record.state = state;
    return await_ack(a, send_record(a, &record), &ack);
}

/* -- other agents -------------------------------------------------------------------------------------------------- */

/* A record that is no longer stored may have been a start too. */
static bool shows_other_start(tf_result_read *page)
{
    tf_activity message;
    tf_command_record record;
    tf_slice hole;
    while (next_message(page, &message)) {
        if (tf_command_record_read(message.body, &record) && record.state == TF_COMMAND_READY) {
            return true;
        }
    }
    return tf_items_next(&page->gaps, &hole);
}

static int check_turn(agent *a)
{
    tf_result_read page;
    do {
        const int code = read_page(a, a->results, a->checked + 1, UINT64_MAX, &page);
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
static int end_earlier_command(agent *a, uint64_t seq, bool *is_other_message)
{
    tf_result_read page;
    tf_activity message;
    tf_command_record record;
    int code = read_page(a, a->results, seq, seq, &page);
    if (code != TF_EXIT_OK || !next_message(&page, &message)) {
        return code;
    }
    *is_other_message = !tf_command_record_read(message.body, &record);
    if (*is_other_message || record.state != TF_COMMAND_RUNNING || record.seq == 0) {
        return TF_EXIT_OK;
    }
    code = read_page(a, a->commands, record.seq, record.seq, &page);
    if (code == TF_EXIT_OK && next_message(&page, &message)) {
        /* A channel that was recreated has another command under that seq. */
        const tf_command_record stored = tf_command_record_of(record.state, message.seq, message.client_id);
        code = tf_command_record_matches(&record, &stored) ? delete_before(a, record.seq + 1) : TF_EXIT_OK;
    }
    return code != TF_EXIT_OK ? code : publish(a, record, TF_COMMAND_INTERRUPTED);
}

/* The durable subscriber whose work the agent continues. */
typedef struct predecessor {
    uint64_t next; /* 0: there is none */
    tf_node_id owner;
    char name[TF_CURSOR_NAME_MAX + 1];
    size_t candidates; /* the durable subscribers of any name */
    char names[256];   /* theirs, for an error message */
} predecessor;

/* Of several cursors with the given name, that of the own key counts, and otherwise the furthest. */
static void find_predecessor(const agent *a, tf_items cursors, predecessor *found)
{
    const tf_node_id *self = tf_identity_node_id(a->cli->identity);
    tf_cursor_state cursor;
    tf_slice bytes;
    while (tf_items_next(&cursors, &bytes) && tf_cursor_state_read(bytes, &cursor) == TF_OK) {
        if (tf_readers_is_bridge(&cursor.owner, cursor.name)) {
            continue;
        }
        const size_t len = strlen(found->names);
        (void)snprintf(found->names + len, sizeof(found->names) - len, "%s%.*s", found->candidates++ > 0 ? ", " : "",
                       (int)cursor.name.len, (const char *)cursor.name.data);
        const bool has_name = a->config->durable == NULL || tf_slice_eq(cursor.name, tf_slice_str(a->config->durable));
        const bool is_further = cursor.next > found->next && !tf_node_id_eq(&found->owner, self);
        if (has_name && (is_further || tf_node_id_eq(&cursor.owner, self))) {
            found->next = cursor.next;
            found->owner = cursor.owner;
            (void)snprintf(found->name, sizeof(found->name), "%.*s", (int)cursor.name.len,
                           (const char *)cursor.name.data);
        }
    }
}

/* Deletes the commands that the predecessor has confirmed. After the first start, only a named one counts. */
static int follow_predecessor(agent *a, bool is_first_start, predecessor *earlier)
{
    const tf_agent_config *config = a->config;
    if (!is_first_start && config->durable == NULL) {
        return TF_EXIT_OK;
    }
    tf_result_info info;
    const int code = ask_info(a, a->commands, &info);
    if (code != TF_EXIT_OK) {
        return code;
    }
    find_predecessor(a, info.cursors, earlier);
    if (config->durable == NULL && earlier->candidates > 1) {
        tf_complain("sub", "%s has several durable subscribers (%s); name the earlier agent with --durable NAME",
                    config->commands, earlier->names);
        return TF_EXIT_USAGE;
    }
    if (is_first_start && earlier->candidates > 0 && earlier->next == 0) {
        tf_complain("sub",
                    "--durable: %s has no subscriber %s, only %s; if none of them was an agent, delete them with "
                    "`twofold channel forget-cursor`",
                    config->commands, config->durable, earlier->names);
        return TF_EXIT_USAGE;
    }
    return earlier->next > 1 ? delete_before(a, tf_min(earlier->next, info.state.head + 1)) : TF_EXIT_OK;
}

/* The relay would count every later command as deleted before that subscriber has read it. */
static int forget_predecessor(agent *a, const predecessor *earlier)
{
    tf_node_event answer;
    const tf_err asked = tf_remote_ask_forget_of(a->commands, &earlier->owner, tf_slice_str(earlier->name), 0);
    return await(a, asked, TF_EVENT_ANSWER, &answer);
}

static int announce_start(agent *a, bool follows_durable)
{
    const tf_command_record ready = {.state = TF_COMMAND_READY, .follows_durable = follows_durable};
    tf_node_event ack;
    const int code = await_ack(a, send_record(a, &ready), &ack);
    if (code != TF_EXIT_OK || a->checked == ack.seq) {
        return code;
    }
    a->checked = ack.seq; /* the earlier agent has written meanwhile */
    return end_earlier_command(a, ack.seq - 1, &(bool){false});
}

static int take_turn(agent *a)
{
    tf_result_info info;
    int code = ask_info(a, a->results, &info);
    if (code != TF_EXIT_OK) {
        return code;
    }
    a->epoch = info.state.epoch;
    a->checked = info.state.head;
    bool is_first_start = a->checked == 0;
    predecessor earlier = {};
    code = is_first_start ? TF_EXIT_OK : end_earlier_command(a, a->checked, &is_first_start);
    code = code != TF_EXIT_OK ? code : follow_predecessor(a, is_first_start, &earlier);
    code = code != TF_EXIT_OK ? code : announce_start(a, earlier.next > 1);
    return code != TF_EXIT_OK || earlier.next == 0 ? code : forget_predecessor(a, &earlier);
}

static int subscribe(agent *a, bool awaits)
{
    const tf_sub_options options = {.start = TF_START_FIRST, .awaits = awaits};
    return tf_cli_error(a->cli,
                        tf_sub_new(a->cli->peer, tf_slice_str(a->config->commands), &options, &a->subscription));
}

static int await_channel(agent *a)
{
    tf_node_event event = {};
    int code = subscribe(a, true);
    while (code == TF_EXIT_OK && (event.type != TF_EVENT_SUBSCRIBED || event.seq == 0)) {
        code = next_event(a, 0, &event);
    }
    tf_sub_free(a->subscription);
    a->subscription = NULL;
    return code;
}

static int start(agent *a)
{
    tf_peer *peer = a->cli->peer;
    int code = a->config->waits_for_channel ? await_channel(a) : TF_EXIT_OK;
    if (code != TF_EXIT_OK) {
        return code;
    }
    tf_err err = tf_remote_open(peer, tf_slice_str(a->config->commands), &a->commands);
    err = err != TF_OK ? err : tf_remote_open(peer, tf_slice_str(a->config->results), &a->results);
    code = tf_cli_error(a->cli, err);
    code = code != TF_EXIT_OK ? code : delete_before(a, 1); /* deletes nothing, but needs the right */
    code = code != TF_EXIT_OK ? code : take_turn(a);
    return code != TF_EXIT_OK ? code : subscribe(a, false);
}

/* -- commands ------------------------------------------------------------------------------------------------------ */

/* The command is this agent's alone if this succeeds. */
static int claim(agent *a, const tf_command_record *record)
{
    int code = check_turn(a);
    code = code != TF_EXIT_OK ? code : publish(a, *record, TF_COMMAND_RUNNING);
    code = code != TF_EXIT_OK ? code : check_turn(a); /* a successor that came before the record needs the command */
    code = code != TF_EXIT_OK ? code : delete_before(a, record->seq + 1);
    return code != TF_EXIT_OK ? code : check_turn(a);
}

static int execute(agent *a, const tf_node_event *message, tf_command_record record)
{
    if (tf_deadline_has_passed(message->deadline)) { /* the claim can wait long, as for a relay that restarts */
        return publish(a, record, TF_COMMAND_EXPIRED);
    }
    unsigned status = 0;
    const bool is_done =
        stop_code(a) == TF_EXIT_OK && tf_sub_exec(a->cli, a->config->script, message, &status) == TF_EXIT_OK;
    a->commands_run++;
    if (is_done) {
        return publish(a, record, TF_COMMAND_DONE);
    }
    if (stop_code(a) != TF_EXIT_OK) {
        return publish(a, record, TF_COMMAND_INTERRUPTED);
    }
    record.exit = status;
    return publish(a, record, TF_COMMAND_FAILED);
}

/* The event does not outlast the claim, so this copies what the script gets. */
static int obey(agent *a, const tf_node_event *event)
{
    const tf_command_record record = tf_command_record_of(TF_COMMAND_RUNNING, event->seq, event->client_id);
    char *id = tf_text_copy(event->id);
    char *client_id = tf_text_copy(event->client_id);
    char *body = tf_text_copy(event->body);
    const tf_node_event message = {.channel = a->commands,
                                   .seq = event->seq,
                                   .id = tf_slice_of(id, event->id.len),
                                   .sender = event->sender,
                                   .client_id = tf_slice_of(client_id, event->client_id.len),
                                   .timestamp_ms = event->timestamp_ms,
                                   .body = tf_slice_of(body, event->body.len),
                                   .deadline = event->deadline};
    const bool has_copy = id != NULL && client_id != NULL && body != NULL;
    int code = has_copy ? claim(a, &record) : tf_cli_error(a->cli, TF_ERR_NOMEM);
    code = code != TF_EXIT_OK ? code : execute(a, &message, record);
    free(id);
    free(client_id);
    free(body);
    return code;
}

/* Records and deletes the first of the expired commands from *from to before `end`, and advances *from. */
static int record_expired(agent *a, uint64_t *from, uint64_t end)
{
    tf_result_read page;
    tf_activity message;
    tf_node_event ack;
    size_t sent = 0;
    tf_err err = TF_OK;
    int code = check_turn(a);
    code =
        code != TF_EXIT_OK ? code : read_page(a, a->commands, *from, tf_min(end, *from + EXPIRED_AT_ONCE) - 1, &page);
    if (code != TF_EXIT_OK) {
        return code;
    }
    for (; err == TF_OK && next_message(&page, &message); sent++) {
        const tf_command_record record = tf_command_record_of(TF_COMMAND_EXPIRED, message.seq, message.client_id);
        err = send_record(a, &record);
    }
    for (; code == TF_EXIT_OK && sent > 0; sent--) {
        code = await_ack(a, err, &ack);
    }
    *from = page.next > *from ? page.next : end;
    return code != TF_EXIT_OK ? code : delete_before(a, *from);
}

static int pass_gap(agent *a, const tf_node_event *gap)
{
    if (tf_slice_eq(gap->code, tf_slice_str("epoch"))) {
        tf_complain("sub", "gap: %.*s: seq %" PRIu64 " is next", (int)gap->text.len, (const char *)gap->text.data,
                    gap->seq);
        return TF_EXIT_OK;
    }
    const bool has_expired = tf_slice_eq(gap->code, tf_slice_str("expired"));
    tf_complain("sub", "%s: %.*s: seq %" PRIu64 " to %" PRIu64, has_expired ? "skipped" : "gap", (int)gap->text.len,
                (const char *)gap->text.data, gap->first, gap->seq - 1);
    const uint64_t end = gap->seq;
    int code = TF_EXIT_OK;
    for (uint64_t from = gap->first; has_expired && code == TF_EXIT_OK && from < end;) {
        code = record_expired(a, &from, end);
    }
    return code;
}

static int take_next(agent *a)
{
    tf_node_event event;
    tf_sub_pause(a->subscription, false);
    int code = stop_code(a);
    code = code != TF_EXIT_OK ? code : next_event(a, 0, &event);
    if (code != TF_EXIT_OK || (event.type != TF_EVENT_ACTIVITY && event.type != TF_EVENT_GAP)) {
        return code;
    }
    if (stop_code(a) != TF_EXIT_OK) { /* the command stays for the next start */
        return stop_code(a);
    }
    tf_sub_pause(a->subscription, true);
    return event.type == TF_EVENT_ACTIVITY ? obey(a, &event) : pass_gap(a, &event);
}

int tf_agent_run(tf_cli *cli, const tf_agent_config *config)
{
    agent a = {.cli = cli, .config = config};
    tf_streams_open(cli->node, cli, tf_cli_deadline(cli));
    int code = start(&a);
    while (code == TF_EXIT_OK && (config->count == 0 || a.commands_run < config->count)) {
        code = take_next(&a);
    }
    return tf_streams_close(code);
}
