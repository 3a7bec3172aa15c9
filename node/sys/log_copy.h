/* Not part of the library's API. */
#ifndef TF_NODE_SYS_LOG_COPY_H
#define TF_NODE_SYS_LOG_COPY_H

#include "node/sys/log.h"

/* Each event that `log` writes also goes to `copy`, subject to its level and in its format. NULL ends that. */
void tf_log_set_copy(tf_log *log, tf_log *copy);

#endif
