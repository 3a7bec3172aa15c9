/* The list of a group's members, for the errors of other commands. */
#ifndef TF_NODE_CLI_MEMBERS_H
#define TF_NODE_CLI_MEMBERS_H

#include "node/cli/cli.h"

/* Follows `not_found` for MEMBER/NAME: lists the members if MEMBER is none of them, and otherwise prints the advice.
 * It prints nothing unless `uri` is a local node in a group. It runs the client's node and discards its events. */
void tf_cli_explain_missing_name(tf_cli *cli, const char *uri, const char *name, const char *advice);

/* Asks for the list without waiting. False: `name` cannot be a MEMBER/NAME at `uri`, or the node cannot be asked. */
bool tf_cli_ask_for_members(const tf_cli *cli, const char *uri, const char *name, tf_local *promise);
/* By the answer to that question, `name` begins with the name of a member. */
bool tf_cli_names_member(const tf_node_event *answer, const char *name);

#endif
