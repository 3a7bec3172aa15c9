#include "node/cli/command_record.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/base/bridge_id.h"
#include "node/base/name.h"

#define BODY_MAX 65536u /* another program's record may have further fields */
#define EXIT_MAX 255

static const char *const state_names[] = {
    [TF_COMMAND_READY] = "ready",     [TF_COMMAND_RUNNING] = "running",         [TF_COMMAND_DONE] = "done",
    [TF_COMMAND_FAILED] = "failed",   [TF_COMMAND_INTERRUPTED] = "interrupted", [TF_COMMAND_EXPIRED] = "expired",
    [TF_COMMAND_WAITING] = "waiting", [TF_COMMAND_OVERDUE] = "overdue",         [TF_COMMAND_UNKNOWN] = "unknown",
    [TF_COMMAND_OK] = "ok",           [TF_COMMAND_INCOMPLETE] = "incomplete",
};

const char *tf_command_state_name(tf_command_state state)
{
    return state_names[state];
}

tf_command_record tf_command_record_of(tf_command_state state, uint64_t seq, tf_slice client_id)
{
    const tf_bridge_mark mark = tf_bridge_id_mark(client_id);
    const uint64_t time_ms = tf_bridge_id_read(client_id).time_ms;
    if (mark.seq == 0 || time_ms > INT64_MAX) {
        return (tf_command_record){.state = state, .seq = seq};
    }
    return (tf_command_record){
        .state = state, .seq = seq, .source_seq = mark.seq, .source_time_ms = time_ms, .source_hash = mark.hash};
}

bool tf_command_record_matches(const tf_command_record *a, const tf_command_record *b)
{
    return a->seq == b->seq && a->source_seq == b->source_seq && a->source_time_ms == b->source_time_ms;
}

/* NULL for 0, which leaves the field out. */
static json_t *nonzero(uint64_t value)
{
    return value != 0 ? json_integer((json_int_t)value) : NULL;
}

tf_slice tf_command_record_write(const tf_command_record *record, char out[TF_COMMAND_RECORD_MAX])
{
    char hash[TF_BRIDGE_HASH_DIGITS + 1];
    (void)snprintf(hash, sizeof(hash), "%016" PRIx64, record->source_hash);
    json_t *object =
        json_pack("{s:o*, s:o*, s:o*, s:s*, s:s, s:o*, s:s*}", "seq", nonzero(record->seq), "source_seq",
                  nonzero(record->source_seq), "source_time", nonzero(record->source_time_ms), "source_hash",
                  record->source_hash != 0 ? hash : NULL, "state", state_names[record->state], "exit",
                  nonzero(record->exit), "follows", record->follows[0] != '\0' ? record->follows : NULL);
    const size_t len = json_dumpb(object, out, TF_COMMAND_RECORD_MAX, JSON_COMPACT);
    json_decref(object);
    TF_ASSERT(len <= TF_COMMAND_RECORD_MAX);
    return tf_slice_of(out, len);
}

static bool read_state(const char *name, tf_command_state *out)
{
    for (unsigned state = TF_COMMAND_READY; state <= TF_COMMAND_EXPIRED; state++) {
        if (strcmp(name, state_names[state]) == 0) {
            *out = (tf_command_state)state;
            return true;
        }
    }
    return false;
}

static bool is_hash(const char *text)
{
    return strlen(text) == TF_BRIDGE_HASH_DIGITS && strspn(text, "0123456789abcdef") == TF_BRIDGE_HASH_DIGITS;
}

static bool read_fields(json_t *object, tf_command_record *out)
{
    const char *state = NULL;
    const char *hash = NULL;
    const char *follows = NULL;
    json_int_t seq = 0;
    json_int_t source_seq = 0;
    json_int_t source_time = 0;
    json_int_t status = 0;
    if (json_unpack(object, "{s:s, s?I, s?I, s?I, s?s, s?I, s?s}", "state", &state, "seq", &seq, "source_seq",
                    &source_seq, "source_time", &source_time, "source_hash", &hash, "exit", &status, "follows",
                    &follows) != 0) {
        return false;
    }
    if (seq < 0 || source_seq < 0 || source_time < 0 || status < 0 || status > EXIT_MAX ||
        (hash != NULL && !is_hash(hash)) || (follows != NULL && !tf_cursor_name_is_valid(tf_slice_str(follows)))) {
        return false;
    }
    *out = (tf_command_record){.seq = (uint64_t)seq,
                               .source_seq = (uint64_t)source_seq,
                               .source_time_ms = (uint64_t)source_time,
                               .source_hash = hash != NULL ? strtoull(hash, NULL, 16) : 0,
                               .exit = (unsigned)status};
    (void)snprintf(out->follows, sizeof(out->follows), "%s", follows != NULL ? follows : "");
    return read_state(state, &out->state) && (out->state == TF_COMMAND_READY || seq > 0 || source_seq > 0);
}

bool tf_command_record_read(tf_slice body, tf_command_record *out)
{
    json_t *object = body.len <= BODY_MAX ? json_loadb((const char *)body.data, body.len, 0, NULL) : NULL;
    const bool is_record = object != NULL && read_fields(object, out);
    json_decref(object);
    return is_record;
}
