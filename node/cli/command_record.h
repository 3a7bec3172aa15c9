/* The JSON records that `sub --results` publishes and `cat --results` reads. twofold(1) has the format. */
#ifndef TF_NODE_CLI_COMMAND_RECORD_H
#define TF_NODE_CLI_COMMAND_RECORD_H

#include "proto/limits.h"
#include "proto/types.h"

#define TF_COMMAND_RECORD_MAX 320u

typedef enum tf_command_state {
    TF_COMMAND_READY, /* an agent has started; the record is about no command */
    TF_COMMAND_RUNNING,
    TF_COMMAND_DONE,
    TF_COMMAND_FAILED,
    TF_COMMAND_INTERRUPTED,
    TF_COMMAND_EXPIRED,
    /* These describe a command without a record, and are never published. */
    TF_COMMAND_WAITING,
    TF_COMMAND_OVERDUE,
    TF_COMMAND_UNKNOWN,
    /* These describe a file. */
    TF_COMMAND_OK,
    TF_COMMAND_INCOMPLETE /* its last part is not stored */
} tf_command_state;

typedef struct tf_command_record {
    tf_command_state state;
    uint64_t seq;        /* in the agent's channel */
    uint64_t source_seq; /* in the channel from which a bridge has pulled it; 0: it was not pulled */
    uint64_t source_time_ms;
    uint64_t source_hash;                 /* of the bridge's client id; 0: not given */
    unsigned exit;                        /* of TF_COMMAND_FAILED */
    char follows[TF_CURSOR_NAME_MAX + 1]; /* of TF_COMMAND_READY: the durable subscriber that was the agent, or "" */
} tf_command_record;

const char *tf_command_state_name(tf_command_state state);

/* A record about the message with this seq and client id. */
tf_command_record tf_command_record_of(tf_command_state state, uint64_t seq, tf_slice client_id);
/* Both records name the same message. */
bool tf_command_record_matches(const tf_command_record *a, const tf_command_record *b);

/* The result points into `out`. It is empty if memory runs out. */
tf_slice tf_command_record_write(const tf_command_record *record, char out[TF_COMMAND_RECORD_MAX]);
/* False: the body is no record. Unknown fields are ignored. */
bool tf_command_record_read(tf_slice body, tf_command_record *out);

#endif
