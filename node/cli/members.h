/* The list of a group's members, for the errors of other commands. */
#ifndef TF_NODE_CLI_MEMBERS_H
#define TF_NODE_CLI_MEMBERS_H

#include "node/cli/cli.h"

/* Follows `not_found` for MEMBER/NAME: lists the members if MEMBER is none of them, and otherwise prints the advice.
 * It prints nothing unless `uri` is a local node in a group. It runs the client's node and discards its events. */
void tf_cli_explain_missing_name(tf_cli *cli, const char *uri, const char *name, const char *advice);

#endif
