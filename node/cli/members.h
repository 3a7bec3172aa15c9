/* The list of a group's members, for the errors of other commands. */
#ifndef TF_NODE_CLI_MEMBERS_H
#define TF_NODE_CLI_MEMBERS_H

#include "node/cli/cli.h"

/* These two print nothing unless `uri` is the local node, that is a member, and `name` has the form MEMBER/NAME. They
 * run the client's node and discard its events, so call them only when the command has failed. */

/* After `not_found`: lists the members if MEMBER is none of them, and otherwise prints the advice. */
void tf_cli_explain_missing_name(tf_cli *cli, const char *uri, const char *name, const char *advice);
/* After a timeout: says so if MEMBER is away. */
void tf_cli_explain_absence(tf_cli *cli, const char *uri, const char *name);

#endif
