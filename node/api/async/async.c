/* The public functions of the asynchronous client. They run on the program's threads, so they only check their
 * arguments and use the mailbox. */
#include <stdatomic.h>
#include <stdlib.h>

#include "node/api/async/engine.h"
#include "node/api/async/publisher.h"
#include "node/api/async/server.h"
#include "node/api/error.h"
#include "node/api/text_calls.h"
#include "node/base/name.h"
#include "node/runtime/remote.h"
#include "node/sys/thread_start.h"
#include "proto/mp.h"

struct tf_async {
    tf_mailbox *mailbox;
    pthread_t thread;
    char gap_text[TF_WHY_MAX]; /* that `event` may borrow */
    tf_event *event;           /* the one that was pulled last */
    _Atomic uint64_t exports;
};

static tf_time deadline_of(int timeout_ms)
{
    if (timeout_ms <= 0) {
        return timeout_ms == 0 ? 0 : TF_NEVER;
    }
    return tf_edge_now() + (tf_time)timeout_ms * TF_MS;
}

static tf_err post(tf_async *client, const tf_async_command *command)
{
    return client == NULL ? tf_fail_if(TF_ERR_USAGE) : tf_mailbox_post(client->mailbox, command);
}

static tf_err read_request(tf_async_command *command, const tf_async_request *request)
{
    if (request == NULL || request->cookie == 0) {
        return tf_fail(TF_ERR_USAGE, "a request needs a cookie above 0");
    }
    command->cookie = request->cookie;
    command->deadline = request->timeout_ms == 0 ? TF_NEVER : deadline_of(request->timeout_ms);
    command->options = request->options;
    return TF_OK;
}

static tf_err read_plain_request(tf_async_command *command, const tf_async_request *request)
{
    const tf_err err = read_request(command, request);
    if (err == TF_OK && command->options != NULL && command->options[0] != NULL) {
        return tf_fail(TF_ERR_USAGE, "unknown option %s", tf_quote(tf_slice_str(command->options[0])).text);
    }
    return err;
}

/* -- connection ---------------------------------------------------------------------------------------------------- */

static void free_client(tf_async *client)
{
    tf_mailbox_free(client->mailbox);
    tf_fields_free(client->event);
    free(client);
}

static tf_err start(tf_async *client, const char *uri, const tf_async_request *request)
{
    static const tf_named *const tables[] = {tf_async_open_option_table, tf_node_option_table, tf_peer_option_table,
                                             tf_limit_option_table, NULL};
    tf_async_command command = {.verb = TF_ASYNC_OPEN, .name = uri != NULL ? uri : getenv("TWOFOLD_URI")};
    client->event = tf_fields_new();
    tf_err err = client->event == NULL ? tf_fail_if(TF_ERR_NOMEM) : read_request(&command, request);
    err = err != TF_OK ? err : tf_named_check(command.options, tables);
    err = err != TF_OK ? err : tf_mailbox_new(&client->mailbox);
    err = err != TF_OK ? err : post(client, &command);
    if (err != TF_OK) {
        return err;
    }
    const int error = tf_thread_start(&client->thread, tf_async_engine_run, client->mailbox);
    return error == 0 ? TF_OK : tf_fail(TF_ERR_IO, "cannot start the client's thread: %s", strerror(error));
}

tf_err tf_async_open(tf_async **out, const char *uri, const tf_async_request *request)
{
    if (out == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    *out = calloc(1, sizeof(**out));
    if (*out == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    const tf_err err = start(*out, uri, request);
    if (err != TF_OK) {
        free_client(*out);
        *out = NULL;
    }
    return err;
}

/* The message has expired before the program came for it. */
static void show_expired(tf_async *client, const tf_async_result *result)
{
    tf_node_event gap = tf_expired_gap(&result->event);
    gap.text = tf_async_gap_text(&gap, client->gap_text);
    tf_fields_set_async(client->event, &gap, &(tf_async_fields){.type = TF_EVENT_GAP});
    if (result->fields.history != 0) {
        (void)tf_async_done(client, result->fields.history, result->event.seq);
    }
}

/* False: it is a call whose timeout has passed before the program came for it. */
static bool show(tf_async *client, const tf_async_result *result)
{
    tf_async_fields fields = result->fields;
    if (tf_deadline_has_passed(result->event.deadline)) {
        show_expired(client, result);
        return true;
    }
    if (result->deadline != TF_NEVER) {
        const tf_time now = tf_edge_now();
        if (result->deadline < now + TF_MS) {
            return false;
        }
        fields.timeout_ms = (result->deadline - now) / TF_MS;
    }
    tf_fields_set_async(client->event, &result->event, &fields);
    return true;
}

const tf_event *tf_async_pull(tf_async *client, int timeout_ms)
{
    if (client == NULL) {
        return NULL;
    }
    const tf_time deadline = deadline_of(timeout_ms);
    for (const tf_async_result *result; (result = tf_mailbox_pull(client->mailbox, deadline)) != NULL;) {
        if (show(client, result)) {
            return client->event;
        }
        tf_async_reject(client, result->event.local, TF_CALL_EXPIRED, "the call waited too long for its handler");
        for (size_t i = 0; i < result->event.ref_count; i++) {
            tf_async_drop(client, result->references[i].local);
        }
    }
    return NULL;
}

int tf_async_fd(const tf_async *client)
{
    return client != NULL ? tf_mailbox_fd(client->mailbox) : -1;
}

void tf_async_cancel(tf_async *client, uint64_t cookie)
{
    (void)post(client, &(tf_async_command){.verb = TF_ASYNC_CANCEL, .cookie = cookie});
}

tf_err tf_async_flush(tf_async *client, const tf_async_request *request)
{
    tf_async_command command = {.verb = TF_ASYNC_FLUSH};
    const tf_err err = read_plain_request(&command, request);
    return err != TF_OK ? err : post(client, &command);
}

void tf_async_close(tf_async *client, int timeout_ms)
{
    if (client != NULL) {
        tf_mailbox_close(client->mailbox, deadline_of(timeout_ms));
    }
}

void tf_async_free(tf_async *client)
{
    if (client == NULL) {
        return;
    }
    if (!tf_mailbox_is_closing(client->mailbox)) {
        tf_async_close(client, 0);
    }
    (void)pthread_join(client->thread, NULL);
    free_client(client);
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

tf_err tf_async_publish(tf_async *client, const char *channel, const void *body, size_t len,
                        const tf_async_request *request)
{
    tf_async_command command = {.verb = TF_ASYNC_PUBLISH, .name = channel, .payload = {.data = body, .len = len}};
    tf_err err = read_request(&command, request);
    err = err != TF_OK ? err : tf_async_publish_prepare(&command);
    return err != TF_OK ? err : post(client, &command);
}

tf_err tf_async_subscribe(tf_async *client, const char *name, const tf_async_request *request)
{
    tf_async_command command = {.verb = TF_ASYNC_SUBSCRIBE, .name = name};
    tf_sub_options checked; /* an invalid subscription must not take another one over */
    tf_err err = read_request(&command, request);
    err = err != TF_OK ? err : tf_follow_options_read(name, command.options, &checked);
    return err != TF_OK ? err : post(client, &command);
}

void tf_async_taken(tf_async *client, uint64_t cookie, size_t count)
{
    (void)post(client, &(tf_async_command){.verb = TF_ASYNC_TAKEN, .cookie = cookie, .count = count});
}

static tf_err confirm(tf_async *client, tf_async_verb verb, uint64_t history, uint64_t seq)
{
    if (history == 0) {
        return tf_fail_confirmation(TF_ERR_USAGE, "");
    }
    return post(client, &(tf_async_command){.verb = verb, .history = history, .seq = seq});
}

tf_err tf_async_confirm(tf_async *client, uint64_t history, uint64_t seq)
{
    return confirm(client, TF_ASYNC_CONFIRM, history, seq);
}

tf_err tf_async_done(tf_async *client, uint64_t history, uint64_t seq)
{
    return confirm(client, TF_ASYNC_DONE, history, seq);
}

/* -- objects ------------------------------------------------------------------------------------------------------- */

static tf_err read_payload(tf_async_command *command, const tf_payload *payload)
{
    if (payload == NULL) {
        return TF_OK;
    }
    const bool lacks_data = payload->data == NULL && payload->len > 0;
    const bool lacks_references = payload->references == NULL && payload->reference_count > 0;
    if (lacks_data || lacks_references) {
        return tf_fail(TF_ERR_USAGE, "the payload's data or references are NULL");
    }
    if (payload->reference_count > TF_REFS_PER_MESSAGE) {
        return tf_fail(TF_ERR_USAGE, "a call or an answer has at most %u references", TF_REFS_PER_MESSAGE);
    }
    if (payload->len > TF_MESSAGE_MAX) {
        return tf_fail(TF_ERR_LIMIT_BYTES, "a call or an answer must be smaller than %u bytes", TF_MESSAGE_MAX);
    }
    command->payload = *payload;
    return TF_OK;
}

static tf_err call(tf_async *client, tf_async_command *command, const tf_payload *args, const tf_async_request *request)
{
    const bool is_lookup = command->name != NULL && command->method == NULL;
    if (!is_lookup && tf_slice_str(command->method).len == 0) {
        return tf_fail(TF_ERR_USAGE, "the method is empty");
    }
    tf_err err = read_plain_request(command, request);
    err = err != TF_OK ? err : read_payload(command, args);
    return err != TF_OK ? err : post(client, command);
}

tf_err tf_async_call(tf_async *client, const char *name, const char *method, const tf_payload *args,
                     const tf_async_request *request)
{
    if (!tf_channel_name_is_valid(tf_slice_str(name))) {
        return tf_fail_name("object name", name);
    }
    return call(client, &(tf_async_command){.verb = TF_ASYNC_CALL, .name = name, .method = method}, args, request);
}

tf_err tf_async_call_object(tf_async *client, tf_local object, const char *method, const tf_payload *args,
                            const tf_async_request *request)
{
    return call(client, &(tf_async_command){.verb = TF_ASYNC_CALL, .object = object, .method = method}, args, request);
}

void tf_async_drop(tf_async *client, tf_local reference)
{
    (void)post(client, &(tf_async_command){.verb = TF_ASYNC_DROP, .object = reference});
}

static tf_err read_service(tf_async_command *command, const tf_async_request *request)
{
    tf_named_value concurrency = {.number = 0};
    tf_err err = read_request(command, request);
    err = err != TF_OK ? err : tf_named_parse(command->options, tf_async_serve_option_table, &concurrency);
    command->count = concurrency.number;
    return err;
}

tf_err tf_async_serve(tf_async *client, const char *name, const tf_async_request *request)
{
    if (!tf_channel_name_is_valid(tf_slice_str(name))) {
        return tf_fail_name("object name", name);
    }
    tf_async_command command = {.verb = TF_ASYNC_SERVE, .name = name};
    const tf_err err = read_service(&command, request);
    return err != TF_OK ? err : post(client, &command);
}

tf_err tf_async_export(tf_async *client, const tf_async_request *request, tf_local *object)
{
    if (client == NULL || object == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    *object = 2 * atomic_fetch_add(&client->exports, 1) + 1; /* odd, as references.h requires */
    tf_async_command command = {.verb = TF_ASYNC_SERVE, .name = "", .object = *object};
    const tf_err err = read_service(&command, request);
    command.deadline = TF_NEVER;
    return err != TF_OK ? err : post(client, &command);
}

void tf_async_release(tf_async *client, tf_local object)
{
    (void)post(client, &(tf_async_command){.verb = TF_ASYNC_RELEASE, .object = object});
}

static bool is_text_within(const char *text, size_t least, size_t most)
{
    const tf_slice bytes = tf_slice_str(text);
    return bytes.len >= least && bytes.len <= most && tf_utf8_is_valid(bytes);
}

tf_err tf_async_revoke(tf_async *client, tf_local object, bool hard, const char *code, const char *text)
{
    if (!is_text_within(code, 1, TF_REFUSAL_CODE_MAX) || !is_text_within(text, 0, TF_REFUSAL_MESSAGE_MAX)) {
        return tf_fail(TF_ERR_USAGE, "the code must have 1 to %u bytes of UTF-8, and the text at most %u",
                       TF_REFUSAL_CODE_MAX, TF_REFUSAL_MESSAGE_MAX);
    }
    const tf_async_command command = {
        .verb = TF_ASYNC_REVOKE, .object = object, .is_hard = hard, .code = code, .text = text};
    return post(client, &command);
}

void tf_async_answer(tf_async *client, uint64_t promise, const tf_payload *answer)
{
    tf_async_command command = {.verb = TF_ASYNC_ANSWER, .promise = promise};
    if (read_payload(&command, answer) != TF_OK) {
        command.text = tf_error_text();
    }
    (void)post(client, &command);
}

void tf_async_answer_object(tf_async *client, uint64_t promise, tf_local object)
{
    tf_async_command command = {.verb = TF_ASYNC_ANSWER, .promise = promise, .object = object};
    if (object == TF_LOCAL_NONE) {
        command.text = "it has no object";
    }
    (void)post(client, &command);
}

void tf_async_reject(tf_async *client, uint64_t promise, const char *code, const char *text)
{
    (void)post(client, &(tf_async_command){.verb = TF_ASYNC_REJECT, .promise = promise, .code = code, .text = text});
}
