/* Not part of the library's API. */
#ifndef TF_NODE_SYS_LOG_COPY_H
#define TF_NODE_SYS_LOG_COPY_H

#include "node/sys/log.h"

#define TF_LOG_CAUSE_MAX 64u

/* Each event that `log` writes also goes to `copy`, subject to its level and in its format. NULL ends that. */
void tf_log_set_copy(tf_log *log, tf_log *copy);

/* Like tf_log_line, but the journal gets the level's priority. */
void tf_log_line_at(tf_log *log, tf_log_level level, const char *text);
/* For an event whose caller limits the rate. */
void tf_log_write_unlimited(tf_log *log, tf_log_level level, const char *event, const tf_log_field *fields,
                            size_t count);
/* Writes an event about no peer, with a rate limit for each cause. Summaries name the cause, of which the first
 * TF_LOG_CAUSE_MAX bytes count. When too many causes are active, further ones share the event's limit. */
void tf_log_write_by_cause(tf_log *log, tf_log_level level, const char *event, const char *cause,
                           const tf_log_field *fields, size_t count);

#endif
