#include "node/cli/agent_predecessor.h"

#include "node/hub/readers.h"
#include "proto/amounts.h"

#define RECALLED_RECORDS 1024u /* in which a start looks for the name */

/* Of several cursors with the predecessor's name, that of the own key counts, and otherwise the furthest. */
static int find_subscribers(tf_agent *a, tf_subscribers *found)
{
    tf_result_info info;
    const int code = tf_agent_ask_info(a, a->commands, &info);
    if (code != TF_EXIT_OK) {
        return code;
    }
    *found = (tf_subscribers){.connected = info.subscriptions, .head = info.state.head};
    const tf_node_id *self = tf_identity_node_id(a->cli->identity);
    tf_cursor_state cursor;
    tf_slice bytes;
    while (tf_items_next(&info.cursors, &bytes) && tf_cursor_state_read(bytes, &cursor) == TF_OK) {
        if (tf_readers_is_bridge(&cursor.owner, cursor.name)) {
            continue;
        }
        const size_t len = strlen(found->names);
        (void)snprintf(found->names + len, sizeof(found->names) - len, "%s%.*s", found->count++ > 0 ? ", " : "",
                       (int)cursor.name.len, (const char *)cursor.name.data);
        const bool has_name = a->predecessor[0] == '\0' || tf_slice_eq(cursor.name, tf_slice_str(a->predecessor));
        const bool is_further = cursor.next > found->next && !tf_node_id_eq(&found->owner, self);
        if (has_name && (is_further || tf_node_id_eq(&cursor.owner, self))) {
            found->next = cursor.next;
            found->owner = cursor.owner;
            (void)snprintf(found->name, sizeof(found->name), "%.*s", (int)cursor.name.len,
                           (const char *)cursor.name.data);
        }
    }
    return TF_EXIT_OK;
}

int tf_predecessor_choose(tf_agent *a, tf_subscribers *found)
{
    const tf_agent_config *config = a->config;
    const int code = find_subscribers(a, found);
    if (code != TF_EXIT_OK || found->count == 0) {
        return code;
    }
    if (config->durable == NULL && found->count > 1) {
        tf_complain("sub", "%s has several durable subscribers (%s); name the earlier agent with --durable NAME",
                    config->commands, found->names);
        return TF_EXIT_USAGE;
    }
    if (found->next == 0) {
        tf_complain("sub",
                    "--durable: %s has no subscriber %s, only %s; if none of them was an agent, delete them with "
                    "`twofold channel forget-cursor`",
                    config->commands, config->durable, found->names);
        return TF_EXIT_USAGE;
    }
    memcpy(a->predecessor, found->name, sizeof(a->predecessor));
    return TF_EXIT_OK;
}

/* Takes the name from the records of earlier starts. */
static int recall_predecessor(tf_agent *a)
{
    tf_result_read page = {.next = tf_excess(a->checked, RECALLED_RECORDS) + 1};
    int code = TF_EXIT_OK;
    for (uint64_t from = 0; code == TF_EXIT_OK && from < page.next && page.next <= a->checked;) {
        from = page.next;
        code = tf_agent_read(a, a->results, from, a->checked, &page);
        tf_activity message;
        tf_command_record record;
        while (code == TF_EXIT_OK && tf_page_next(&page, &message)) {
            if (tf_command_record_read(message.body, &record) && record.follows[0] != '\0') {
                memcpy(a->predecessor, record.follows, sizeof(a->predecessor));
            }
        }
    }
    return code;
}

int tf_predecessor_await(tf_agent *a, tf_subscribers *found)
{
    int code = a->predecessor[0] == '\0' ? recall_predecessor(a) : TF_EXIT_OK;
    for (bool has_told = false; code == TF_EXIT_OK && a->predecessor[0] != '\0'; has_told = true) {
        code = find_subscribers(a, found);
        if (code != TF_EXIT_OK || found->next == 0 || found->connected < found->count) {
            break;
        }
        if (!has_told) {
            tf_complain("sub", "waiting until the earlier agent, the durable subscriber %s, has ended", a->predecessor);
        }
        tf_node_run(a->cli->node, TF_SECOND);
        code = tf_cli_stop_code(a->cli);
    }
    return code;
}

int tf_predecessor_forget(tf_agent *a, tf_subscribers *found)
{
    tf_node_event answer;
    int code = TF_EXIT_OK;
    for (size_t left = found->count; code == TF_EXIT_OK && found->next != 0 && left > 0; left--) {
        const tf_err asked = tf_remote_ask_forget_of(a->commands, &found->owner, tf_slice_str(found->name), 0);
        code = tf_agent_await(a, asked, TF_EVENT_ANSWER, &answer);
        code = code != TF_EXIT_OK ? code : find_subscribers(a, found);
    }
    return code;
}

int tf_predecessor_check(tf_agent *a)
{
    tf_subscribers found = {};
    const int code = a->predecessor[0] != '\0' ? find_subscribers(a, &found) : TF_EXIT_OK;
    if (code != TF_EXIT_OK || found.next == 0) {
        return code;
    }
    tf_complain("sub",
                "the earlier agent, the durable subscriber %s, still reads %s; stop it, or give it another name if "
                "it runs no commands",
                a->predecessor, a->config->commands);
    return TF_EXIT_REFUSED;
}
