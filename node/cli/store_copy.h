/* For commands that must not use an embedded store that is marked as moved (node/relay/moved.h). */
#ifndef TF_NODE_CLI_STORE_COPY_H
#define TF_NODE_CLI_STORE_COPY_H

#include "node/cli/cli.h"

/* True: the store is marked, and the user was told. */
bool tf_moved_refuses(const tf_cli_store *s);

#endif
