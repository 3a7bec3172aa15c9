/* The file that marks an embedded store as replaced by PostgreSQL, so that nobody takes it for the current one. */
#ifndef TF_NODE_CLI_STORE_COPY_H
#define TF_NODE_CLI_STORE_COPY_H

#include "node/cli/cli.h"

/* For a relay that has opened the PostgreSQL store `id`. Warns about an embedded store in `path` that was not copied
 * there, and marks it. */
void tf_moved_mark_unused(const char *path, const uint8_t *id, tf_log *log);
/* For a relay that has opened the embedded store in `path`. Removes the mark, with a warning. */
void tf_moved_unmark(const char *path, tf_log *log);
/* True: the store is marked, and the user was told. */
bool tf_moved_refuses(const tf_cli_store *s);

#endif
