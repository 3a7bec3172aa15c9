/* A point in time, as users write it. Any thread. */
#ifndef TF_NODE_SYS_MOMENT_H
#define TF_NODE_SYS_MOMENT_H

#include "proto/types.h"

/* Reads a duration before now ("90m", "1h ago"; it needs a unit) or a date, YYYY-MM-DD[THH:MM[:SS[.F]][Z|+HH[:MM]]].
 * A space may replace the T, and a date without a zone is local time. Both times are milliseconds since 1970, and the
 * result is at least 1. TF_ERR_USAGE leaves *out_ms unchanged. */
TF_MUST_CHECK tf_err tf_moment_parse(uint64_t *out_ms, const char *text, int64_t now_ms);

#define TF_MOMENT_TEXT_MAX 32u /* also for a year of nine digits, the most that 64 bits of milliseconds reach */

/* Writes YYYY-MM-DDTHH:MM:SS in UTC, and returns out. Unlike gmtime, it works after 2038 on 32-bit systems. */
const char *tf_moment_text(int64_t ms, char out[TF_MOMENT_TEXT_MAX]);

#endif
