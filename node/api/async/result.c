#include "node/api/async/result.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/base/keep.h"

tf_async_result *tf_async_result_new(int type, uint64_t cookie, const tf_node_event *from)
{
    tf_node_event event = from != NULL ? *from : (tf_node_event){.cookie = 0};
    if (event.channel != NULL) {
        event.name = tf_fields_channel_of(&event);
    }
    event.channel = NULL;
    event.peer = NULL;
    event.cookie = cookie;

    tf_slice *const slices[] = {&event.client_id, &event.id,   &event.body, &event.meta,
                                &event.data,      &event.code, &event.text, &event.name};
    const size_t count = sizeof(slices) / sizeof(slices[0]);
    size_t size = sizeof(tf_async_result) + event.ref_count * sizeof(tf_mention);
    for (size_t i = 0; i < count; i++) {
        size += slices[i]->len;
    }
    tf_async_result *result = malloc(size);
    if (result == NULL) {
        return NULL;
    }
    for (size_t i = 0; i < event.ref_count; i++) {
        result->references[i] = event.refs[i];
    }
    event.refs = result->references;
    uint8_t *room = (uint8_t *)(result->references + event.ref_count);
    for (size_t i = 0; i < count; i++) {
        *slices[i] = tf_keep(&room, *slices[i]);
    }
    result->event = event;
    result->fields = (tf_async_fields){.type = type};
    result->deadline = TF_NEVER;
    return result;
}

tf_async_failure tf_async_failure_of(const char *code, const char *text)
{
    return (tf_async_failure){tf_slice_str(code), tf_slice_str(text)};
}

tf_async_failure tf_async_failure_in(const tf_node_event *event)
{
    tf_rejection rejection;
    if (event->type != TF_EVENT_SETTLED) {
        return (tf_async_failure){event->code, event->text};
    }
    if (tf_rejection_read(event->data, &rejection) != TF_OK) {
        return tf_async_failure_of("rejected", "the call was rejected");
    }
    return (tf_async_failure){rejection.code, rejection.message};
}

tf_async_failure tf_async_last_failure(void)
{
    return tf_async_failure_of(tf_error_code(), tf_error_text());
}

bool tf_async_failure_is(tf_async_failure failure, const char *code)
{
    return tf_slice_eq(failure.code, tf_slice_str(code));
}

static void copy_text(char *out, size_t cap, tf_slice text)
{
    (void)snprintf(out, cap, "%.*s", (int)text.len, text.len > 0 ? (const char *)text.data : "");
}

tf_async_reason tf_async_reason_of(tf_async_failure failure)
{
    tf_async_reason reason;
    copy_text(reason.code, sizeof(reason.code), failure.code);
    copy_text(reason.text, sizeof(reason.text), failure.text);
    return reason;
}

tf_async_failure tf_async_reason_view(const tf_async_reason *reason)
{
    return tf_async_failure_of(reason->code, reason->text);
}

tf_slice tf_async_gap_text(const tf_node_event *gap, char text[TF_WHY_MAX])
{
    if (tf_slice_eq(gap->code, tf_slice_str("epoch"))) {
        (void)tf_why(text, "its history has changed, as after a restore, so messages may be missing or repeated");
    } else if (gap->seq == gap->first + 1) {
        (void)tf_why(text, "message %" PRIu64 " was skipped: %s", gap->first, tf_quote(gap->code).text);
    } else if (gap->seq > gap->first) {
        (void)tf_why(text, "messages %" PRIu64 " to %" PRIu64 " were skipped: %s", gap->first, gap->seq - 1,
                     tf_quote(gap->code).text);
    } else {
        (void)tf_why(text, "messages may be missing: %s", tf_quote(gap->code).text);
    }
    return tf_slice_str(text);
}
