/* Progress of long commands: one line on stderr, shown only on a terminal and erased at the end. */
#ifndef TF_NODE_CLI_PROGRESS_H
#define TF_NODE_CLI_PROGRESS_H

#include "proto/types.h"

/* Between these calls a thread shows the elapsed time and the process's file I/O. The caller must print nothing. */
void tf_progress_begin(const char *activity);
void tf_progress_end(void);

/* Zero-initialize it. */
typedef struct tf_spool_meter {
    uint64_t acked; /* as last shown */
    uint64_t waiting;
    tf_time next;
} tf_spool_meter;

/* Shows the state of a spool, a few times a second at most. Returns how soon to call it again, or TF_NEVER. */
tf_time tf_progress_spool(tf_spool_meter *meter, uint64_t acked, uint64_t waiting);

/* Zero-initialize it. The amounts are bytes. */
typedef struct tf_file_meter {
    bool is_shown;
    uint64_t total;
    uint64_t done;
    uint64_t moved;  /* since `started` */
    tf_time started; /* 0: not yet */
    tf_time next;
} tf_file_meter;

/* Shows a bar with the rate and the remaining time, or erases it if nothing is left. Returns how soon to call it again,
 * or TF_NEVER. */
tf_time tf_progress_file(tf_file_meter *meter, const char *name);

#endif
