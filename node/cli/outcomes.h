/* cat --results: joins commands with the records of the vehicles' agents, and tells the state of each.
 * Below TF_FILES_PREFIX, the last part of each channel's file takes the place of the commands, and the reports of
 * `receive` that of the records.
 *
 * Add all commands, then all channels of results, then their records, each channel's messages together and in order.
 * The functions that add return TF_ERR_NOMEM, or TF_ERR_LIMIT_BYTES beyond TF_OUTCOMES_BYTES_MAX. */
#ifndef TF_NODE_CLI_OUTCOMES_H
#define TF_NODE_CLI_OUTCOMES_H

#include "node/cli/command_record.h"
#include "node/twofold.h"

#define TF_OUTCOMES_BYTES_MAX ((size_t)1 << 30)

typedef struct tf_outcomes tf_outcomes;

/* The state of one command on one vehicle. */
typedef struct tf_outcome {
    tf_slice vehicle;
    const char *channel;
    const tf_activity *command; /* with its seq, id, timestamp, expiry and body */
    tf_command_state state;
    unsigned exit;
    uint64_t reported_ms; /* the timestamp of its record; 0: it has none */
} tf_outcome;

/* The level of a channel's name at the * of a pattern is the vehicle's name. False: it has no *, or other wildcards. */
bool tf_outcomes_pattern_is_valid(const char *pattern);

/* `commands` is a channel or a valid pattern, and `results` a valid pattern. NULL: out of memory. */
tf_outcomes *tf_outcomes_new(const char *commands, const char *results);
void tf_outcomes_free(tf_outcomes *outcomes);

/* A command that is not shown only helps to judge the earlier ones. */
TF_MUST_CHECK tf_err tf_outcomes_add_command(tf_outcomes *outcomes, const char *channel, const tf_activity *command,
                                             bool is_shown);
/* The timestamp from which on the records are needed, or UINT64_MAX if no command is shown. */
uint64_t tf_outcomes_records_from(const tf_outcomes *outcomes, uint64_t now_ms);
TF_MUST_CHECK tf_err tf_outcomes_add_results(tf_outcomes *outcomes, const char *channel);
/* Call it after the last channel was added. False: no command can have a record there. */
bool tf_outcomes_needs_results(tf_outcomes *outcomes, const char *channel);
TF_MUST_CHECK tf_err tf_outcomes_add_record(tf_outcomes *outcomes, const char *channel, const tf_activity *record);

/* Iterates over the vehicles that would get rows for a shared channel, and whose names should be those of the relay's
 * peers. *position starts at 0. NULL: no more. */
const char *tf_outcomes_next_peer(const tf_outcomes *outcomes, size_t *position);
/* The relay no longer has this peer, so it gets no more commands from shared channels. */
void tf_outcomes_mark_removed(tf_outcomes *outcomes, const char *name);

/* Visits the commands in order, and for each one the vehicles. `now_ms` is by the relay's clock. `visit` returns false
 * to stop. */
void tf_outcomes_visit(tf_outcomes *outcomes, uint64_t now_ms, bool (*visit)(void *ctx, const tf_outcome *outcome),
                       void *ctx);

#endif
