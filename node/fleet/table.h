/* A table is keyed state that is kept as a log of requests. Every replica applies the same requests in seq order, with
 * their timestamps as the only clock, and so reaches the same rows. Snapshots in the same log let its start be trimmed.
 *
 * This is one replica. It knows nothing of channels: table_node.h connects it to one. Pure. Not thread-safe. */
#ifndef TF_NODE_FLEET_TABLE_H
#define TF_NODE_FLEET_TABLE_H

#include "node/fleet/table_rows.h"

#define TF_TABLE_RECORD_MAX 8192u /* one message of the log */
#define TF_TABLE_REQUEST_MAX (TF_TABLE_RECORD_MAX - 32u)

typedef struct tf_table tf_table;

/* The meaning of a table's requests. */
typedef struct tf_table_rules {
    /* Applies a request, which may be malformed. The result must depend only on the arguments. *outcome is reported
     * to the replica that made the request. TF_ERR_NOMEM makes the table reload. */
    tf_err (*apply)(tf_rows *rows, tf_slice request, int64_t time_ms, uint32_t *outcome);
} tf_table_rules;

#endif
