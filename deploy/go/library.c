#define _GNU_SOURCE /* for secure_getenv */
#include "library.h"

#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

typedef struct request {
    uint64_t cookie;
    int timeout_ms;
    const char *const *options;
} request;

typedef struct payload {
    const void *data;
    size_t len;
    const uint64_t *references;
    size_t reference_count;
} payload;

#define FUNCTIONS(X)                                                                                                   \
    X(int, tf_async_open, void **, const char *, const request *)                                                      \
    X(const void *, tf_async_pull, void *, int)                                                                        \
    X(int, tf_async_fd, const void *)                                                                                  \
    X(void, tf_async_cancel, void *, uint64_t)                                                                         \
    X(int, tf_async_flush, void *, const request *)                                                                    \
    X(void, tf_async_close, void *, int)                                                                               \
    X(void, tf_async_free, void *)                                                                                     \
    X(int, tf_async_publish, void *, const char *, const void *, size_t, const request *)                              \
    X(int, tf_async_subscribe, void *, const char *, const request *)                                                  \
    X(void, tf_async_taken, void *, uint64_t, size_t)                                                                  \
    X(int, tf_async_confirm, void *, uint64_t, uint64_t)                                                               \
    X(int, tf_async_done, void *, uint64_t, uint64_t)                                                                  \
    X(int, tf_async_call, void *, const char *, const char *, const payload *, const request *)                        \
    X(int, tf_async_call_object, void *, uint64_t, const char *, const payload *, const request *)                     \
    X(void, tf_async_drop, void *, uint64_t)                                                                           \
    X(int, tf_async_serve, void *, const char *, const request *)                                                      \
    X(int, tf_async_export, void *, const request *, uint64_t *)                                                       \
    X(void, tf_async_release, void *, uint64_t)                                                                        \
    X(int, tf_async_revoke, void *, uint64_t, bool, const char *, const char *)                                        \
    X(void, tf_async_answer, void *, uint64_t, const payload *)                                                        \
    X(void, tf_async_answer_object, void *, uint64_t, uint64_t)                                                        \
    X(void, tf_async_reject, void *, uint64_t, const char *, const char *)                                             \
    X(const char *, tf_error_code, void)                                                                               \
    X(const char *, tf_error_text, void)                                                                               \
    X(int, tf_event_type, const void *)                                                                                \
    X(uint64_t, tf_event_number, const void *, const char *)                                                           \
    X(const void *, tf_event_bytes, const void *, const char *, size_t *)                                              \
    X(uint64_t, tf_event_reference, const void *, size_t)                                                              \
    X(const char *, tf_event_copy, const void *, unsigned, const char *)

static twofold_result failure(const char *code, const char *text)
{
    return (twofold_result){.has_failed = true, .code = strdup(code), .text = strdup(text)};
}

#ifdef TWOFOLD_STATIC

#define DECLARE(result, name, ...) result name(__VA_ARGS__);
FUNCTIONS(DECLARE)
DECLARE(bool, tf_deadline_has_passed, uint64_t)

twofold_result twofold_load(void)
{
    return (twofold_result){.has_failed = false};
}

#else

#define DECLARE(result, name, ...) static result (*name)(__VA_ARGS__);
FUNCTIONS(DECLARE)
DECLARE(bool, tf_deadline_has_passed, uint64_t) /* libtwofold 0.8 lacks it, and gives no message a deadline */

/* The variable may be meant for an older Python package, so the loader's own choice comes first. */
static void *open_library(void)
{
    const char *path = secure_getenv("TWOFOLD_LIBRARY");
    void *library = dlopen("libtwofold.so.0", RTLD_NOW);
    const bool is_usable = library != NULL && dlsym(library, "tf_async_open") != NULL;
    return is_usable || path == NULL || path[0] == '\0' ? library : dlopen(path, RTLD_NOW);
}

twofold_result twofold_load(void)
{
    void *library = open_library();
#define LOAD(result, name, ...)                                                                                        \
    if (library == NULL || ((name) = dlsym(library, #name)) == NULL) {                                                 \
        return failure("no_library", dlerror());                                                                       \
    }
    FUNCTIONS(LOAD)
    tf_deadline_has_passed = dlsym(library, "tf_deadline_has_passed");
    return (twofold_result){.has_failed = false};
}

#endif

/* For the verbs that cannot fail. */
static void notify(void *client, const twofold_command *c, const char *const *words, const payload *body)
{
    switch (c->verb) {
    case VERB_CLOSE:
        tf_async_close(client, c->timeout_ms);
        return;
    case VERB_CANCEL:
        tf_async_cancel(client, c->subject);
        return;
    case VERB_TAKEN:
        tf_async_taken(client, c->subject, 1);
        return;
    case VERB_DROP:
        tf_async_drop(client, c->number);
        return;
    case VERB_RELEASE:
        tf_async_release(client, c->number);
        return;
    case VERB_ANSWER:
        tf_async_answer(client, c->subject, body);
        return;
    case VERB_ANSWER_OBJECT:
        tf_async_answer_object(client, c->subject, c->number);
        return;
    case VERB_REJECT:
        tf_async_reject(client, c->subject, words[0], words[1]);
        return;
    default:
        return;
    }
}

static int dispatch(void **client, const twofold_command *c, const char *const *words, const payload *body,
                    uint64_t *object)
{
    const request r = {c->subject, c->timeout_ms, words + 2};
    switch (c->verb) {
    case VERB_OPEN:
        return tf_async_open(client, words[0][0] != '\0' ? words[0] : NULL, &r);
    case VERB_FLUSH:
        return tf_async_flush(*client, &r);
    case VERB_PUBLISH:
        return tf_async_publish(*client, words[0], body->data, body->len, &r);
    case VERB_SUBSCRIBE:
        return tf_async_subscribe(*client, words[0], &r);
    case VERB_CONFIRM:
        return tf_async_confirm(*client, c->subject, c->number);
    case VERB_DONE:
        return tf_async_done(*client, c->subject, c->number);
    case VERB_LOOKUP:
        return tf_async_call(*client, words[0], NULL, NULL, &r);
    case VERB_CALL:
        return tf_async_call(*client, words[0], words[1], body, &r);
    case VERB_CALL_OBJECT:
        return tf_async_call_object(*client, c->number, words[1], body, &r);
    case VERB_SERVE:
        return tf_async_serve(*client, words[0], &r);
    case VERB_EXPORT:
        return tf_async_export(*client, &r, object);
    case VERB_REVOKE:
    case VERB_REVOKE_HARD:
        return tf_async_revoke(*client, c->number, c->verb == VERB_REVOKE_HARD, words[0], words[1]);
    default:
        notify(*client, c, words, body);
        return 0;
    }
}

twofold_result twofold_run(uintptr_t client, twofold_command command, const char *words, const char *data,
                           const uint64_t *references)
{
    const char *list[2 + 2 * OPTIONS_MAX + 1] = {"", ""};
    if (command.word_count >= sizeof(list) / sizeof(list[0])) {
        return failure("usage", "too many options");
    }
    for (size_t i = 0; i < command.word_count; i++) {
        list[i] = words;
        words += strlen(words) + 1;
    }
    const payload body = {data, command.data_len, references, command.reference_count};
    void *handle = (void *)client;
    uint64_t object = 0;
    if (dispatch(&handle, &command, list, &body, &object) != 0) {
        return failure(tf_error_code(), tf_error_text());
    }
    return (twofold_result){.client = (uintptr_t)handle, .object = object};
}

int twofold_fd(uintptr_t client)
{
    return tf_async_fd((void *)client);
}

static twofold_bytes bytes_of(const void *event, const char *field)
{
    twofold_bytes bytes;
    bytes.data = tf_event_bytes(event, field, &bytes.len);
    return bytes;
}

twofold_event twofold_pull(uintptr_t client)
{
    const void *from = tf_async_pull((void *)client, 0);
    twofold_event to = {.handle = (uintptr_t)from, .kind = tf_event_type(from)};
    to.cookie = tf_event_number(from, "cookie");
    to.seq = tf_event_number(from, "seq");
    switch (to.kind) {
    case EVENT_ACTIVITY:
        to.history = tf_event_number(from, "history");
        to.timestamp_ms = tf_event_number(from, "timestamp_ms");
        to.expires_ms = tf_event_number(from, "expires_ms");
        to.deadline = to.expires_ms != 0 ? tf_event_number(from, "deadline") : 0;
        to.source_seq = tf_event_number(from, "source_seq");
        to.source_time = to.source_seq != 0 ? tf_event_number(from, "source_time") : 0;
        to.channel = bytes_of(from, "channel");
        to.body = bytes_of(from, "body");
        to.meta = bytes_of(from, "meta");
        to.id = bytes_of(from, "id");
        to.client_id = bytes_of(from, "client_id");
        to.sender = bytes_of(from, "sender");
        to.fingerprint = bytes_of(from, "fingerprint");
        break;
    case EVENT_DONE:
        to.duplicate = tf_event_number(from, "duplicate");
        to.has_receipt = tf_event_copy(from, 0, "kind") != NULL;
        to.id = bytes_of(from, "id");
        to.body = bytes_of(from, "data");
        to.references = tf_event_number(from, "references");
        to.object = tf_event_number(from, "object");
        break;
    case EVENT_CALLED:
        to.promise = tf_event_number(from, "promise");
        to.timeout_ms = tf_event_number(from, "timeout_ms");
        to.method = bytes_of(from, "method");
        to.body = bytes_of(from, "data");
        to.references = tf_event_number(from, "references");
        break;
    default:
        to.first = tf_event_number(from, "first");
        to.sent = tf_event_number(from, "sent");
        to.channel = bytes_of(from, "channel");
        to.code = bytes_of(from, "code");
        to.text = bytes_of(from, "text");
    }
    return to;
}

bool twofold_has_passed(uint64_t deadline)
{
    return tf_deadline_has_passed(deadline);
}

void twofold_free(uintptr_t client)
{
    tf_async_free((void *)client);
}

uint64_t twofold_reference(uintptr_t event, size_t index)
{
    return tf_event_reference((const void *)event, index);
}

twofold_copy twofold_receipt(uintptr_t event, unsigned route)
{
    const void *ack = (const void *)event;
    return (twofold_copy){tf_event_copy(ack, route, "kind"), tf_event_copy(ack, route, "state"),
                          tf_event_copy(ack, route, "reason")};
}
