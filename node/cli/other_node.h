/* With -c and a file that has no `data`, a command uses the default directory, which may belong to another node. */
#ifndef TF_NODE_CLI_OTHER_NODE_H
#define TF_NODE_CLI_OTHER_NODE_H

#include "node/cli/cli.h"

/* True in that case, if the node at this admin socket runs a different text. It then prints a line that begins with
 * `prefix`. A file that cannot be read here, as in a container, does not count as different. */
bool tf_cli_report_other_node(const char *command, const tf_cli_store *where, const char *socket_path,
                              const char *prefix);

#endif
