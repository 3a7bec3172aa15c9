#include "node/api/event.h"

#include <stdlib.h>

#include "node/base/bridge_id.h"
#include "node/rpc/calls.h"
#include "node/runtime/node_objects.h"
#include "node/sys/fingerprint.h"
#include "paths/link_receipt.h"
#include "proto/twofold_async.h"

#define BYTE_FIELDS(X)                                                                                                 \
    X(body)                                                                                                            \
    X(fingerprint)                                                                                                     \
    X(channel) X(client_id) X(code) X(data) X(id) X(meta) X(method) X(name) X(route) X(sender) X(state) X(text) X(type)

enum {
#define TF_X(name) FIELD_##name,
    BYTE_FIELDS(TF_X)
#undef TF_X
        FIELD_COUNT
};

/* Reading a field may fill these in, also through a const event. */
typedef struct texts {
    char *copies[FIELD_COUNT]; /* with a NUL; NULL: not made yet */
    char sender[TF_NODE_ID_TEXT_LEN + 1];
    tf_fingerprint fingerprint;
    bool is_listing;
    tf_items channels; /* of a listing: those that tf_event_next_channel has not returned */
    tf_event *item;    /* the one that it has */
} texts;

struct tf_event {
    tf_node_event of;
    tf_slice bytes[FIELD_COUNT];
    tf_receipt receipt;
    tf_async_fields async;
    bool is_rejection;
    uint64_t status;
    uint64_t next;          /* of a page of channels */
    tf_channel_state state; /* of one of them */
    texts *texts;
    texts own_texts;
};

static const char *type_name(int type)
{
    static const char *const names[] = {[TF_EVENT_CONNECTED] = "connected",
                                        [TF_EVENT_CONNECT_FAILED] = "connect_failed",
                                        [TF_EVENT_DISCONNECTED] = "disconnected",
                                        [TF_EVENT_ROUTE] = "route",
                                        [TF_EVENT_ACK] = "ack",
                                        [TF_EVENT_REFUSED] = "refused",
                                        [TF_EVENT_SUBSCRIBED] = "subscribed",
                                        [TF_EVENT_ACTIVITY] = "activity",
                                        [TF_EVENT_GAP] = "gap",
                                        [TF_EVENT_ENDED] = "ended",
                                        [TF_EVENT_CONFIRMED] = "confirmed",
                                        [TF_EVENT_CHANNEL_REFUSED] = "channel_refused",
                                        [TF_EVENT_CLOSED] = "closed",
                                        [TF_EVENT_ANSWER] = "answer",
                                        [TF_EVENT_ROOM] = "room",
                                        [TF_EVENT_SETTLED] = "settled",
                                        [TF_EVENT_REVOKED] = "revoked",
                                        [TF_EVENT_PUBLISHED] = "published",
                                        [TF_EVENT_PUBLISH_REFUSED] = "publish_refused",
                                        [TF_EVENT_WITHDRAWN] = "withdrawn",
                                        [TF_EVENT_FOUND] = "found",
                                        [TF_EVENT_CALLED] = "called",
                                        [TF_EVENT_DROPPED] = "dropped",
                                        [TF_EVENT_DONE] = "done",
                                        [TF_EVENT_FAILED] = "failed",
                                        [TF_EVENT_STOPPED] = "stopped",
                                        [TF_EVENT_WARNING] = "warning"};
    return (size_t)type < sizeof(names) / sizeof(names[0]) ? names[type] : NULL;
}

tf_event *tf_fields_new(void)
{
    tf_event *event = calloc(1, sizeof(*event));
    if (event != NULL) {
        event->texts = &event->own_texts;
    }
    return event;
}

static void free_copies(tf_event *event)
{
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        if (event->texts->copies[i] != NULL) {
            free(event->texts->copies[i]);
            event->texts->copies[i] = NULL;
        }
    }
}

void tf_fields_free(tf_event *event)
{
    if (event != NULL) {
        if (event->texts->item != NULL) {
            free_copies(event->texts->item);
        }
        free(event->texts->item);
        free_copies(event);
        free(event);
    }
}

const char *tf_connect_failure_code(const tf_node_event *event)
{
    tf_wait wait;
    if (event->err != TF_ERR_PEER_REFUSED) {
        return "unreachable";
    }
    return tf_peer_get_wait(event->peer, &wait) && wait.cause == TF_WAIT_WRONG_HOST ? "wrong_host" : "unauthorized";
}

static void decode_rejection(tf_event *event)
{
    tf_rejection rejection = {.code = tf_slice_str("rejected")}; /* of one that does not have the standard form */
    tf_err err = tf_rejection_read(event->of.data, &rejection);
    event->is_rejection = true;
    event->async.sent = event->of.type == TF_EVENT_SETTLED && tf_call_may_have_run(event->of.data);
    event->status = err == TF_OK && rejection.has_status ? rejection.status : 0;
    event->bytes[FIELD_code] = rejection.code;
    event->bytes[FIELD_text] = rejection.message;
}

static void decode_answer(tf_event *event)
{
    tf_result_channels page;
    tf_result_trim trim;
    if (event->of.asked == TF_ASKED_CHANNELS && tf_result_channels_read(event->of.data, &page) == TF_OK) {
        event->next = page.next;
    } else if (event->of.asked == TF_ASKED_TRIM && tf_result_trim_read(event->of.data, &trim) == TF_OK) {
        event->of.first = trim.first;
    }
}

/* An event of a subscription or of a freed handle has only the channel's name. */
tf_slice tf_fields_channel_of(const tf_node_event *event)
{
    const bool names_object = event->type > TF_EVENT_ROOM;
    return event->channel != NULL ? tf_remote_name(event->channel)
                                  : tf_slice_of(event->name.data, names_object ? 0 : event->name.len);
}

void tf_fields_set(tf_event *event, const tf_node_event *from)
{
    const int type = (int)from->type;
    tf_slice *bytes = event->bytes;
    free_copies(event);
    memset(bytes, 0, sizeof(event->bytes));
    event->of = *from;
    event->async = (tf_async_fields){.type = type};
    event->is_rejection = false;
    event->status = 0;
    event->next = 0;
    event->texts->is_listing = false;
    bytes[FIELD_type] = tf_slice_str(type_name(type));
    bytes[FIELD_channel] = tf_fields_channel_of(from);
    bytes[FIELD_body] = from->body;
    bytes[FIELD_meta] = from->meta;
    bytes[FIELD_id] = from->id;
    bytes[FIELD_client_id] = from->client_id;
    bytes[FIELD_code] = from->code;
    bytes[FIELD_text] = from->text;
    event->receipt.count = 0;
    if (type != TF_EVENT_ACK && type != TF_EVENT_REFUSED) {
        bytes[FIELD_data] = from->data;
    } else if (from->data.len > 0) {
        event->receipt.count = (uint8_t)from->data.len;
        memcpy(event->receipt.fates, from->data.data, from->data.len);
    }
    bytes[type == TF_EVENT_CALLED ? FIELD_method : FIELD_name] = from->name;
    if (type == TF_EVENT_ROUTE) {
        bytes[FIELD_route] = tf_slice_str(tf_route_name(from->route));
        bytes[FIELD_state] = tf_slice_str(tf_verdict_name(from->verdict));
    } else if (type == TF_EVENT_ACK) {
        bytes[FIELD_route] = tf_slice_str(tf_route_name(from->via));
    } else if (type == TF_EVENT_ANSWER && from->data.len > 0) {
        decode_answer(event);
    } else if (type == TF_EVENT_CONNECT_FAILED) {
        bytes[FIELD_code] = tf_slice_str(tf_connect_failure_code(from));
    } else if (type == TF_EVENT_REVOKED || (type == TF_EVENT_SETTLED && from->resolution == TF_RESOLUTION_REJECTION)) {
        decode_rejection(event);
    }
}

void tf_fields_set_async(tf_event *event, const tf_node_event *from, const tf_async_fields *fields)
{
    tf_fields_set(event, from);
    event->async = *fields;
    event->bytes[FIELD_type] = tf_slice_str(type_name(fields->type));
}

/* Bindings read a dozen fields of each message, and the first letter rules out most names without a call. */
static bool is_same_name(const char *a, const char *b)
{
    return a[0] == b[0] && strcmp(a, b) == 0;
}

static size_t field_of(const char *name)
{
    static const char *const names[] = {
#define TF_X(name) #name,
        BYTE_FIELDS(TF_X)
#undef TF_X
    };
    size_t field = 0;
    while (field < FIELD_COUNT && !is_same_name(names[field], name)) {
        field++;
    }
    return field;
}

static tf_slice bytes_of(const tf_event *event, size_t field)
{
    static const tf_node_id nobody;
    if (field == FIELD_sender && !tf_node_id_eq(&event->of.sender, &nobody)) {
        tf_node_id_format(&event->of.sender, event->texts->sender);
        return tf_slice_of(event->texts->sender, TF_NODE_ID_TEXT_LEN);
    }
    if (field == FIELD_fingerprint && event->of.type == TF_EVENT_ACTIVITY) {
        event->texts->fingerprint = tf_fingerprint_of(event->bytes[FIELD_channel], &event->of.sender,
                                                      (uint64_t)event->of.timestamp_ms, event->bytes[FIELD_client_id]);
        return tf_slice_str(event->texts->fingerprint.text);
    }
    return event->bytes[field].len > 0 ? event->bytes[field] : tf_slice_str("");
}

static const char *text_of(const tf_event *event, size_t field)
{
    const tf_slice bytes = bytes_of(event, field);
    char **copy = &event->texts->copies[field];
    if (bytes.len == 0) {
        return "";
    }
    if (*copy == NULL && (*copy = malloc(bytes.len + 1)) != NULL) {
        memcpy(*copy, bytes.data, bytes.len);
        (*copy)[bytes.len] = '\0';
    }
    return *copy;
}

tf_err tf_fields_keep(tf_event *event)
{
    tf_err err = TF_OK;
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        if (event->bytes[i].len > 0) {
            const char *copy = text_of(event, i);
            event->bytes[i] = tf_slice_of(copy, copy != NULL ? event->bytes[i].len : 0);
            err = copy != NULL ? err : TF_ERR_NOMEM;
        }
    }
    event->of.ref_count = 0;
    return err;
}

const void *tf_event_bytes(const tf_event *event, const char *field, size_t *len)
{
    size_t index = event != NULL && field != NULL ? field_of(field) : FIELD_COUNT;
    tf_slice bytes = index < FIELD_COUNT ? bytes_of(event, index) : tf_slice_of(NULL, 0);
    if (len != NULL) {
        *len = bytes.len;
    }
    return bytes.data;
}

const char *tf_event_text(const tf_event *event, const char *field)
{
    size_t index = event != NULL && field != NULL ? field_of(field) : FIELD_COUNT;
    return index < FIELD_COUNT ? text_of(event, index) : NULL;
}

uint64_t tf_event_number(const tf_event *event, const char *field)
{
    if (event == NULL || field == NULL) {
        return 0;
    }
    const tf_node_event *of = &event->of;
    const bool has_promise = of->type == TF_EVENT_SETTLED || (int)of->type == TF_EVENT_CALLED;
    const bool local_is_object = of->type == TF_EVENT_FOUND || of->type == TF_EVENT_REVOKED;
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {{"cookie", of->cookie},
                   {"seq", of->seq},
                   {"timestamp_ms", (uint64_t)of->timestamp_ms},
                   {"duplicate", of->duplicate},
                   {"expires_ms", (uint64_t)of->expires_ms},
                   {"deadline", of->deadline},
                   {"history", event->async.history},
                   {"sent", event->async.sent},
                   {"timeout_ms", event->async.timeout_ms},
                   {"first", of->first},
                   {"head", of->head},
                   {"epoch", of->epoch},
                   {"retryable", of->retryable},
                   {"retry_after_ms", of->retry_after_ms},
                   {"resumed", of->resumed},
                   {"err", of->err},
                   {"object", local_is_object ? of->local : of->object.local},
                   {"promise", has_promise ? of->local : TF_LOCAL_NONE},
                   {"rejected", event->is_rejection},
                   {"status", event->status},
                   {"hard", of->hard},
                   {"next", event->next},
                   {"bytes", event->state.bytes},
                   {"closed", event->state.closed},
                   {"references", of->ref_count}};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        if (is_same_name(numbers[i].name, field)) {
            return numbers[i].value;
        }
    }
    const tf_bridge_source source = tf_bridge_id_read(event->bytes[FIELD_client_id]);
    return strcmp(field, "source_seq") == 0 ? source.seq : strcmp(field, "source_time") == 0 ? source.time_ms : 0;
}

const char *tf_event_copy(const tf_event *event, unsigned route, const char *name)
{
    if (event == NULL || name == NULL || route >= event->receipt.count) {
        return NULL;
    }
    const tf_copy_fate fate = event->receipt.fates[route];
    if (strcmp(name, "kind") == 0) {
        return tf_route_name(tf_route_kind(route));
    }
    if (strcmp(name, "state") == 0) {
        return tf_copy_state(fate);
    }
    return strcmp(name, "reason") == 0 ? tf_copy_reason(fate) : NULL;
}

tf_local tf_event_reference(const tf_event *event, size_t index)
{
    return event != NULL && index < event->of.ref_count ? event->of.refs[index].local : TF_LOCAL_NONE;
}

const tf_event *tf_event_next_channel(const tf_event *answer)
{
    tf_result_channels page;
    tf_channel_state state;
    tf_slice bytes;
    if (answer == NULL || answer->of.type != TF_EVENT_ANSWER || answer->of.asked != TF_ASKED_CHANNELS) {
        return NULL;
    }
    texts *own = answer->texts;
    if (!own->is_listing && tf_result_channels_read(answer->bytes[FIELD_data], &page) == TF_OK) {
        own->channels = page.items;
        own->is_listing = true;
    }
    if (!own->is_listing || (own->item == NULL && (own->item = tf_fields_new()) == NULL) ||
        !tf_items_next(&own->channels, &bytes) || tf_channel_state_read(bytes, &state) != TF_OK) {
        return NULL;
    }
    tf_fields_set(own->item, &(tf_node_event){.type = TF_EVENT_ANSWER,
                                              .asked = TF_ASKED_INFO,
                                              .name = state.name,
                                              .epoch = state.epoch,
                                              .first = state.first,
                                              .head = state.head,
                                              .timestamp_ms = (int64_t)state.timestamp_ms});
    own->item->state = state;
    return own->item;
}

int tf_event_type(const tf_event *event)
{
    return event != NULL ? event->async.type : -1;
}

tf_peer *tf_event_peer(const tf_event *event)
{
    return event != NULL ? event->of.peer : NULL;
}

tf_remote *tf_event_remote(const tf_event *event)
{
    return event != NULL ? event->of.channel : NULL;
}

tf_local_channel *tf_event_local_channel(const tf_event *event)
{
    return event != NULL ? event->of.local_channel : NULL;
}
