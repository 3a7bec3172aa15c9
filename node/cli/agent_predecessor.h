/* The durable subscriber that ran the commands before `sub --results`, whose work the agent continues. The functions
 * return TF_EXIT_OK, or the code to exit with. */
#ifndef TF_NODE_CLI_AGENT_PREDECESSOR_H
#define TF_NODE_CLI_AGENT_PREDECESSOR_H

#include "node/cli/agent_requests.h"

/* The durable subscribers of the commands. */
typedef struct tf_subscribers {
    size_t count;
    char names[256];    /* for an error message */
    uint64_t connected; /* subscriptions of any kind */
    uint64_t head;
    uint64_t next; /* this and the rest: of the predecessor's cursor, or of any without that name; 0: there is none */
    tf_node_id owner;
    char name[TF_CURSOR_NAME_MAX + 1];
} tf_subscribers;

/* For the first start. */
int tf_predecessor_choose(tf_agent *a, tf_subscribers *found);
/* For a later start. The predecessor has a cursor only if it has run again, and it may still be running. */
int tf_predecessor_await(tf_agent *a, tf_subscribers *found);
/* Deletes its cursors, or the relay would count every later command as deleted before it was read. */
int tf_predecessor_forget(tf_agent *a, tf_subscribers *found);
/* Fails if it has a cursor again, since it would run every command too. */
int tf_predecessor_check(tf_agent *a);

#endif
