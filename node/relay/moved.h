/* The file that marks an embedded store as replaced by PostgreSQL, so that nobody takes it for the current one. */
#ifndef TF_NODE_RELAY_MOVED_H
#define TF_NODE_RELAY_MOVED_H

#include "node/sys/log.h"

#define TF_MOVED_MARK "moved-to-postgres"

/* The mark holds the identity of the store that has the copy, or nothing. False: errno says why. */
bool tf_moved_mark(const char *store, const uint8_t *id, size_t len);
/* For a relay that has opened the PostgreSQL store `id`. Warns about an embedded store in `path` that was not copied
 * there, and marks it. */
void tf_moved_mark_unused(const char *path, const uint8_t *id, tf_log *log);
/* For a relay that has opened the embedded store in `path`. Removes the mark, with a warning. */
void tf_moved_unmark(const char *path, tf_log *log);

#endif
