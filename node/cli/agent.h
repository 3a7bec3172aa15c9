/* sub --exec --results: the agent that runs each message of a channel as a command, at most once.
 *
 * It records a command as running and deletes it from the channel before it runs it, so no key, cursor or file holds a
 * position. Each agent begins with the record `ready`, which ends the turn of any earlier agent. An agent looks for such
 * a record after it has deleted a command: if there is none, a later agent can no longer receive that command. */
#ifndef TF_NODE_CLI_AGENT_H
#define TF_NODE_CLI_AGENT_H

#include "node/cli/cli.h"

typedef struct tf_agent_config {
    const char *commands; /* the two channels */
    const char *results;
    const char *script;  /* of --exec */
    const char *durable; /* the subscriber whose work it continues; NULL: not named */
    uint64_t count;      /* it exits after so many commands; 0: never */
    bool waits_for_channel;
} tf_agent_config;

/* The client must be started, without a channel. Returns the exit code. */
int tf_agent_run(tf_cli *cli, const tf_agent_config *config);

#endif
