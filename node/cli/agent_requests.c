#include "node/cli/agent_requests.h"

#define LAST_RECORD_WAIT (2 * TF_SECOND) /* for the relay's answers, once the agent is asked to stop */

static int failure_of(tf_agent *a, const tf_node_event *event)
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

int tf_agent_next_event(tf_agent *a, tf_time patience, tf_node_event *event)
{
    while (!tf_node_next_event(a->cli->node, event)) {
        const tf_time now = tf_edge_now();
        const int code = tf_cli_stop_code(a->cli);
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

int tf_agent_await(tf_agent *a, tf_err asked, tf_node_event_type type, tf_node_event *event)
{
    *event = (tf_node_event){};
    const tf_time patience = a->subscription != NULL ? LAST_RECORD_WAIT : 0;
    int code = asked == TF_ERR_CLOSED ? TF_EXIT_OK : tf_cli_error(a->cli, asked); /* a refusal's event follows */
    for (bool has_answer = false; code == TF_EXIT_OK && !has_answer; has_answer = event->type == type) {
        code = tf_agent_next_event(a, patience, event);
    }
    return code;
}

int tf_agent_ask_info(tf_agent *a, tf_remote *channel, tf_result_info *out)
{
    tf_node_event answer;
    const int code = tf_agent_await(a, tf_remote_ask_info(channel, 0), TF_EVENT_ANSWER, &answer);
    return code != TF_EXIT_OK ? code : tf_cli_error(a->cli, tf_result_info_read(answer.data, out));
}

int tf_agent_read(tf_agent *a, tf_remote *channel, uint64_t from, uint64_t to, tf_result_read *out)
{
    tf_node_event answer;
    const int code = tf_agent_await(a, tf_remote_ask_read(channel, from, to, 0), TF_EVENT_ANSWER, &answer);
    return code != TF_EXIT_OK ? code : tf_cli_error(a->cli, tf_result_read_read(answer.data, out));
}

bool tf_page_next(tf_result_read *page, tf_activity *out)
{
    tf_slice bytes;
    return tf_items_next(&page->items, &bytes) && tf_activity_read(bytes, out) == TF_OK;
}

int tf_agent_delete_before(tf_agent *a, uint64_t seq)
{
    tf_node_event answer;
    return tf_agent_await(a, tf_remote_ask_trim(a->commands, seq, 0), TF_EVENT_ANSWER, &answer);
}

tf_err tf_agent_send(const tf_agent *a, const tf_command_record *record)
{
    char text[TF_COMMAND_RECORD_MAX];
    const tf_slice body = tf_command_record_write(record, text);
    return body.len == 0 ? TF_ERR_NOMEM : tf_remote_send(a->results, &(tf_remote_send_args){.body = body});
}

int tf_agent_await_ack(tf_agent *a, tf_err sent, tf_node_event *ack)
{
    const int code = tf_agent_await(a, sent, TF_EVENT_ACK, ack);
    if (code == TF_EXIT_OK && ack->seq == a->checked + 1) {
        a->checked = ack->seq;
    }
    return code;
}

int tf_agent_publish(tf_agent *a, tf_command_record record, tf_command_state state)
{
    tf_node_event ack;
    record.state = state;
    return tf_agent_await_ack(a, tf_agent_send(a, &record), &ack);
}
