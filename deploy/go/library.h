/* The part of libtwofold's <twofold_async.h> that this package uses. The library is loaded at run time, so that a missing
 * or older one is an error of Connect. Each operation is one call from Go, because an error's details belong to a thread,
 * and goroutines change threads between calls. */
#ifndef TWOFOLD_GO_LIBRARY_H
#define TWOFOLD_GO_LIBRARY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    EVENT_CONNECTED = 0,
    EVENT_DISCONNECTED = 2,
    EVENT_REFUSED = 5,
    EVENT_SUBSCRIBED = 6,
    EVENT_ACTIVITY = 7,
    EVENT_GAP = 8,
    EVENT_ROOM = 14,
    EVENT_PUBLISHED = 17,
    EVENT_CALLED = 30,
    EVENT_DROPPED = 31,
    EVENT_DONE = 40,
    EVENT_FAILED = 41,
    EVENT_STOPPED = 42,
    EVENT_WARNING = 43
};

typedef enum twofold_verb {
    VERB_OPEN,
    VERB_FLUSH,
    VERB_CLOSE,
    VERB_CANCEL,
    VERB_PUBLISH,
    VERB_SUBSCRIBE,
    VERB_TAKEN,
    VERB_CONFIRM,
    VERB_DONE,
    VERB_LOOKUP,
    VERB_CALL,
    VERB_CALL_OBJECT,
    VERB_DROP,
    VERB_SERVE,
    VERB_EXPORT,
    VERB_RELEASE,
    VERB_REVOKE,
    VERB_REVOKE_HARD,
    VERB_ANSWER,
    VERB_ANSWER_OBJECT,
    VERB_REJECT
} twofold_verb;

enum { OPTIONS_MAX = 64 }; /* about twice as many as exist */

typedef struct twofold_command {
    twofold_verb verb;
    int timeout_ms;
    uint64_t subject; /* a cookie, a history or a promise */
    uint64_t number;  /* an object or a seq */
    size_t word_count;
    size_t data_len;
    size_t reference_count;
} twofold_command;

typedef struct twofold_result {
    bool has_failed;
    char *code; /* this and the text are for free() */
    char *text;
    uintptr_t client; /* of VERB_OPEN */
    uint64_t object;  /* of VERB_EXPORT */
} twofold_result;

typedef struct twofold_bytes {
    const char *data;
    size_t len;
} twofold_bytes;

/* Only the fields of its type are set. */
typedef struct twofold_event {
    uintptr_t handle; /* 0: there is no event */
    int kind;
    bool duplicate, sent, has_receipt;
    uint64_t cookie, seq, first, history, timestamp_ms, expires_ms, deadline, source_seq, source_time;
    uint64_t object, references, promise, timeout_ms;
    twofold_bytes channel, body, meta, id, client_id, sender, fingerprint, method, code, text;
} twofold_event;

twofold_result twofold_load(void);
/* `words` are strings with their NULs: a name or a code, a method or a text, and then the options. */
twofold_result twofold_run(uintptr_t client, twofold_command command, const char *words, const char *data,
                           const uint64_t *references);
int twofold_fd(uintptr_t client);
twofold_event twofold_pull(uintptr_t client);
bool twofold_has_passed(uint64_t deadline);
void twofold_free(uintptr_t client);
uint64_t twofold_reference(uintptr_t event, size_t index);

typedef struct twofold_copy {
    const char *kind, *state, *reason; /* NULL after the last route */
} twofold_copy;

twofold_copy twofold_receipt(uintptr_t event, unsigned route);

#endif
