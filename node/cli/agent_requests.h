/* The state of `sub --results`, and its requests to the relay. Each request waits for its answer, which is valid until
 * the next one. Functions that return int give TF_EXIT_OK, or the code to exit with. */
#ifndef TF_NODE_CLI_AGENT_REQUESTS_H
#define TF_NODE_CLI_AGENT_REQUESTS_H

#include "node/cli/agent.h"
#include "node/cli/command_record.h"

typedef struct tf_agent {
    tf_cli *cli;
    const tf_agent_config *config;
    tf_remote *commands;
    tf_remote *results;
    tf_sub *subscription; /* paused during a command, so that the relay's answers pass the later commands */
    uint64_t epoch;       /* of the results */
    uint64_t checked;     /* no other agent has started up to this seq of the results */
    uint64_t commands_run;
    char predecessor[TF_CURSOR_NAME_MAX + 1]; /* the durable subscriber that was the agent; "": none is known */
    tf_time gives_up_at;                      /* 0: it was not asked to stop */
} tf_agent;

/* A stop ends the wait after `patience`. The event is valid until the node runs again. */
int tf_agent_next_event(tf_agent *a, tf_time patience, tf_node_event *event);
/* `asked` is the result of making the request. */
int tf_agent_await(tf_agent *a, tf_err asked, tf_node_event_type type, tf_node_event *event);
int tf_agent_ask_info(tf_agent *a, tf_remote *channel, tf_result_info *out);
int tf_agent_read(tf_agent *a, tf_remote *channel, uint64_t from, uint64_t to, tf_result_read *out);
bool tf_page_next(tf_result_read *page, tf_activity *out);
int tf_agent_delete_before(tf_agent *a, uint64_t seq);
tf_err tf_agent_send(const tf_agent *a, const tf_command_record *record);
int tf_agent_await_ack(tf_agent *a, tf_err sent, tf_node_event *ack);
int tf_agent_publish(tf_agent *a, tf_command_record record, tf_command_state state);

#endif
