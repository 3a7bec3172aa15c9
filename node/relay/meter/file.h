/* The file `metered` in the data directory. A thread writes it, because a sync can take seconds on a memory card.
 * Failures are logged, and stop nothing. */
#ifndef TF_NODE_RELAY_METER_FILE_H
#define TF_NODE_RELAY_METER_FILE_H

#include "node/relay/meter/usage.h"
#include "node/sys/log.h"

typedef struct tf_meter_file tf_meter_file;

/* Loads *usage, which is zeroed if the file is missing or damaged. NULL: out of memory. */
tf_meter_file *tf_meter_file_open(const char *data, tf_log *log, tf_meter_usage *usage);
/* Call it after each reading. It starts a write if one is due, and never waits. */
void tf_meter_file_update(tf_meter_file *file, const tf_meter_usage *usage, uint64_t limit, tf_time now);
/* Why the last write has failed, or else why the file could not be loaded. "": neither. */
const char *tf_meter_file_problem(const tf_meter_file *file);
/* Saves the usage, and waits for that. */
void tf_meter_file_close(tf_meter_file *file, const tf_meter_usage *usage);

#endif
