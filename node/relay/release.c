#include "node/relay/release.h"

#include <stdlib.h>

#include "handshake/node_id.h"
#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/hub/hub_retention.h"
#include "node/hub/reader_scope.h"
#include "node/hub/readers.h"
#include "node/hub/trims.h"
#include "node/mqtt/front.h"
#include "node/relay/room.h"
#include "proto/mp.h"

#define DIRECTORY_MAX 188u /* so that the longest command fits into a value of the log */
#define SESSION_ID_LEN 16u
#define DIGITS_MAX 19u /* as INT64_MAX has */
#define NEEDS_NAME "the key has several subscriptions to this pattern; add the name that `twofold status` shows"
#define SIMILAR_PATTERNS                                                                                               \
    "several long patterns of this reader begin alike; without --keep-used, all of them are released"

/* -- the command --------------------------------------------------------------------------------------------------- */

static bool can_be_quoted(const char *path)
{
    for (const char *at = path; *at != '\0'; at++) {
        if ((uint8_t)*at < ' ' || *at == '\'') {
            return false;
        }
    }
    return strlen(path) <= DIRECTORY_MAX && tf_utf8_is_valid(tf_slice_str(path));
}

/* Names and patterns cannot contain a quote. A client identifier can, so a session goes by its id. */
void tf_release_command(const tf_front_host *host, const tf_unread_reader *reader, char out[TF_LOG_VALUE_MAX])
{
    char data[DIRECTORY_MAX + 1];
    char *path = realpath(host->data, NULL);
    const bool is_known = path != NULL && can_be_quoted(path) && reader->state != TF_UNREAD_ELSEWHERE;
    (void)snprintf(data, sizeof(data), "%s", is_known ? path : "DIR");
    free(path);
    const bool is_set_aside = strncmp(reader->channel, TF_MQTT_REFUSED_STEM, strlen(TF_MQTT_REFUSED_STEM)) == 0;
    if (reader->kind == TF_CLAIM_PUSH && is_set_aside) {
        (void)snprintf(out, TF_LOG_VALUE_MAX,
                       "twofold channel delete --data '%s' %s  # only if the broker will never take them", data,
                       reader->channel);
    } else if (reader->kind == TF_CLAIM_PUSH) {
        (void)snprintf(out, TF_LOG_VALUE_MAX, "twofold reload --data '%s'  # first remove the push from the bridge %s",
                       data, reader->name);
    } else if (reader->kind == TF_CLAIM_MEMBER && reader->name[0] == '\0') {
        (void)snprintf(out, TF_LOG_VALUE_MAX,
                       "twofold reload --data '%s'  # first remove keep_unread or the group from the file", data);
    } else if (reader->kind == TF_CLAIM_MEMBER) {
        (void)snprintf(out, TF_LOG_VALUE_MAX, "twofold peer rm %s'%s'  # on the group's relay",
                       reader->name[0] == '-' ? "-- " : "", reader->name);
    } else if (reader->kind == TF_CLAIM_SESSION) {
        (void)snprintf(out, TF_LOG_VALUE_MAX, "twofold channel forget-session --data '%s' %s", data, reader->name);
    } else {
        char owner[TF_NODE_ID_TEXT_LEN + 1];
        tf_node_id_format(&reader->owner, owner);
        const bool resembles_option = reader->pattern[0] == '-' || reader->name[0] == '-';
        (void)snprintf(out, TF_LOG_VALUE_MAX,
                       "twofold channel forget-cursor --data '%s' --owner %s --keep-used %s'%s' '%s'", data, owner,
                       resembles_option ? "-- " : "", reader->pattern, reader->name);
    }
}

/* -- the routes ---------------------------------------------------------------------------------------------------- */

tf_http_reply tf_reply_bad_request(const char *message)
{
    return tf_front_json_reply("400 Bad Request",
                               json_pack("{sb ss ss}", "ok", false, "error", "bad_request", "message", message));
}

tf_http_reply tf_reply_refused(const char *message)
{
    return tf_front_json_reply("409 Conflict",
                               json_pack("{sb ss ss}", "ok", false, "error", "refused", "message", message));
}

bool tf_request_number(const tf_http_request *request, const char *name, uint64_t *out)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    char digits[DIGITS_MAX + 1] = "";
    const tf_slice text = tf_http_parameter(request, name, room);
    if (text.len == 0 || text.len > DIGITS_MAX) {
        return false;
    }
    memcpy(digits, text.data, text.len);
    *out = strtoull(digits, NULL, 10);
    return strspn(digits, "0123456789") == text.len && *out <= INT64_MAX;
}

/* Says why the oldest message of a released reader still cannot be deleted for space. NULL: it can. */
static json_t *explain_hold(const tf_claims *claims, const tf_store_channel *channel, uint64_t seq)
{
    const tf_hub *hub = claims->view.hub;
    const tf_retention *keeps = tf_hub_retention_of(hub, channel->name);
    if (seq < channel->first || seq > channel->head || !tf_retention_spares_unread(keeps)) {
        return NULL;
    }
    const tf_claim oldest = tf_keep_for_oldest(claims, channel);
    if (oldest.kind == TF_CLAIM_NONE) {
        return json_string("has no reader now, so only its own limits or `twofold channel trim` delete from it");
    }
    char reader[TF_WHY_MAX];
    tf_claim_describe_found(claims, channel, &oldest, reader);
    return oldest.seq <= seq ? json_sprintf("still waits for %s", reader) : NULL;
}

static json_t *still_held(const tf_front_host *host, const tf_http_request *request)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    const tf_slice name = tf_http_parameter(request, "channel", room);
    tf_store_channel channel;
    uint64_t seq = 0;
    if (!tf_request_number(request, "seq", &seq) || !tf_channel_name_is_valid(name) ||
        tf_hub_find_stored(tf_node_inspect(host->node).hub, name, &channel) != TF_OK) {
        return NULL;
    }
    channel.name = name;
    const tf_room_config config = tf_relay_room_config(host);
    tf_claims claims;
    json_t *reason = tf_claims_init(&claims, &config) ? explain_hold(&claims, &channel, seq) : NULL;
    tf_claims_clear(&claims);
    return reason;
}

/* `left` says what else has that name, or is NULL. */
static tf_http_reply answer_gone(const tf_front_host *host, const tf_http_request *request, const char *left)
{
    return tf_front_json_reply("200 OK", json_pack("{sb sb ss* so*}", "ok", true, "found", false, "left", left,
                                                   "still_held", still_held(host, request)));
}

static tf_http_reply answer_found(const tf_unread_reader *row)
{
    return tf_front_json_reply("200 OK", json_pack("{sb sb ss sI ss sI}", "ok", true, "found", true, "reader",
                                                   row->description, "messages", (json_int_t)row->messages, "channel",
                                                   row->channel, "seq", (json_int_t)row->seq));
}

/* A session has only its id as the name. */
static bool is_row_of(const tf_unread_reader *row, const tf_release *release)
{
    const tf_args_watch *reader = &release->reader;
    if (reader->durable.len > 0 && !tf_slice_eq(reader->durable, tf_slice_str(row->name))) {
        return false;
    }
    if (row->kind == TF_CLAIM_SESSION) {
        return reader->pattern.len == 0;
    }
    return tf_node_id_eq(&row->owner, &release->owner) && tf_slice_eq(reader->pattern, tf_slice_str(row->pattern));
}

/* The reader's worst row, with the messages of all its rows. It is empty if the reader is not behind. */
static tf_unread_reader sum_rows(const tf_unread *survey, const tf_release *release)
{
    tf_unread_reader sum = {0};
    for (size_t i = survey->count; i-- > 0;) {
        if (is_row_of(&survey->readers[i], release)) {
            const uint64_t others = sum.messages;
            sum = survey->readers[i];
            sum.messages += others;
        }
    }
    return sum;
}

tf_http_reply tf_release_cursor(const tf_front_host *host, const tf_unread *survey, const tf_http_request *request)
{
    uint8_t room[2][TF_HTTP_HEAD_MAX];
    tf_node_id owner;
    if (tf_node_id_parse(&owner, tf_http_parameter(request, "owner", room[0])) != TF_OK ||
        tf_cursor_is_hidden(&owner)) {
        return tf_reply_bad_request("owner: expected a node id");
    }
    const bool keeps_used = tf_slice_eq(tf_http_parameter(request, "keep_used", room[0]), tf_slice_str("yes"));
    const tf_args_watch reader = {.pattern = tf_http_parameter(request, "pattern", room[0]),
                                  .durable = tf_http_parameter(request, "name", room[1])};
    if (!tf_pattern_is_valid(reader.pattern)) {
        return tf_reply_bad_request("pattern: expected a channel or a pattern");
    }
    if (reader.durable.len > 0 && !tf_cursor_name_is_valid(reader.durable)) {
        return tf_reply_bad_request("name: expected the name of a durable subscription");
    }
    const tf_release release = {owner, reader, keeps_used};
    const tf_unread_reader row = sum_rows(survey, &release);
    switch (tf_reader_scope_release(tf_local_hub_enter(host->node), &release)) {
    case TF_RELEASE_AMBIGUOUS:
        return tf_reply_bad_request(reader.durable.len == 0 ? NEEDS_NAME : SIMILAR_PATTERNS);
    case TF_RELEASE_RUNNING:
        return answer_gone(host, request, "the reader is connected, and uses these positions; stop its program first");
    case TF_RELEASE_DONE:
        return answer_gone(host, request, NULL);
    case TF_RELEASE_AGAIN:
        TF_LOG(host->log, TF_LOG_INFO, "releasing_reader", NULL, tf_log_node("owner", &owner),
               tf_log_bytes("pattern", reader.pattern), tf_log_bytes("name", reader.durable),
               tf_log_uint("messages", row.messages));
        return answer_found(&row);
    }
    TF_UNREACHABLE();
}

typedef struct whereabouts {
    uint64_t id;
    bool is_elsewhere;
} whereabouts;

static void note_whereabouts(void *ctx, const tf_session_debt *session)
{
    whereabouts *wanted = ctx;
    wanted->is_elsewhere |= session->id == wanted->id && session->is_elsewhere;
}

tf_http_reply tf_release_session(const tf_front_host *host, const tf_unread *survey, const tf_http_request *request)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    char id[SESSION_ID_LEN + 1] = "";
    const tf_slice text = tf_http_parameter(request, "id", room);
    if (text.len == SESSION_ID_LEN) {
        memcpy(id, text.data, text.len);
    }
    if (strspn(id, "0123456789abcdef") != SESSION_ID_LEN) {
        return tf_reply_bad_request(
            "expected the id of a session, as `twofold status` shows it: 16 hexadecimal digits");
    }
    whereabouts session = {.id = strtoull(id, NULL, 16)};
    if (!tf_mqtt_front_release(host, session.id)) {
        /* Each session of another relay has a position in every channel of MQTT. */
        (void)tf_mqtt_front_each_debt(host, tf_slice_str(TF_MQTT_DEFAULT_CHANNEL), note_whereabouts, &session);
        return answer_gone(host, request, session.is_elsewhere ? TF_SESSION_IS_ELSEWHERE : NULL);
    }
    const tf_unread_reader row = sum_rows(survey, &(tf_release){.reader.durable = text});
    TF_LOG(host->log, TF_LOG_INFO, "releasing_reader", NULL, tf_log_str("session", id),
           tf_log_str("reader", row.description), tf_log_uint("messages", row.messages));
    return answer_found(&row);
}
