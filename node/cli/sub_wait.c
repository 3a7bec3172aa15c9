/* sub --wait-for-channel: polls the channel list of a relay before release 0.3, which announces no new channels. */
#include "node/cli/cli.h"

#define PAGE_PAUSE (50 * TF_MS)
#define LIST_PAUSE (500 * TF_MS)

typedef struct search {
    uint64_t after;
    tf_time ask_at; /* TF_NEVER: a query is pending */
} search;

static int take_page(const tf_cli *cli, search *s, const tf_node_event *event)
{
    tf_result_channels page = {0};
    tf_channel_state state;
    tf_slice bytes;
    if (event->code.len > 0) {
        tf_complain("sub", "cannot list the channels: %.*s: %.*s", (int)event->code.len, (const char *)event->code.data,
                    (int)event->text.len, (const char *)event->text.data);
        return TF_EXIT_REFUSED;
    }
    if (tf_result_channels_read(event->data, &page) != TF_OK) {
        return tf_cli_error(cli, TF_ERR_PEER_SYNTAX);
    }
    while (tf_items_next(&page.items, &bytes) && tf_channel_state_read(bytes, &state) == TF_OK) {
        if (tf_slice_eq(state.name, tf_remote_name(cli->channel))) {
            return TF_EXIT_OK;
        }
    }
    *s = (search){.after = page.next, .ask_at = tf_edge_now() + (page.next != 0 ? PAGE_PAUSE : LIST_PAUSE)};
    return -1;
}

int tf_sub_wait_for_channel(tf_cli *cli, tf_time deadline)
{
    tf_node_event event;
    search s = {.ask_at = tf_edge_now() + LIST_PAUSE};
    int code = -1;
    while (code < 0 && !cli->interrupted && !tf_out_reader_is_gone()) {
        tf_time now = tf_edge_now();
        if (now >= deadline) {
            return TF_EXIT_TIMEOUT;
        }
        if (now >= s.ask_at) {
            s.ask_at = tf_peer_ask_channels(cli->peer, s.after, 0) == TF_OK ? TF_NEVER : now + LIST_PAUSE;
        }
        tf_time until = tf_time_min(deadline, s.ask_at);
        tf_node_run(cli->node, until == TF_NEVER ? TF_NEVER : until - now);
        while (code < 0 && tf_node_next_event(cli->node, &event)) {
            code = event.type == TF_EVENT_ANSWER ? take_page(cli, &s, &event) : tf_cli_event(cli, &event);
        }
    }
    return cli->interrupted ? TF_EXIT_INTERRUPTED : code < 0 ? TF_EXIT_OK : code;
}
