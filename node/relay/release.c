#include "node/relay/release.h"

#include <stdlib.h>

#include "handshake/node_id.h"
#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/readers.h"
#include "node/mqtt/front.h"
#include "proto/mp.h"

#define DIRECTORY_MAX 200u /* so that the longest command fits into a value of the log */
#define SESSION_ID_LEN 16u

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
    (void)snprintf(data, sizeof(data), "%s", path != NULL && can_be_quoted(path) ? path : "DIR");
    free(path);
    if (reader->kind == TF_CLAIM_PUSH) {
        (void)snprintf(out, TF_LOG_VALUE_MAX, "twofold reload --data '%s'  # first remove the push from the bridge %s",
                       data, reader->name);
    } else if (reader->kind == TF_CLAIM_SESSION) {
        (void)snprintf(out, TF_LOG_VALUE_MAX, "twofold channel forget-session --data '%s' %s", data, reader->name);
    } else {
        char owner[TF_NODE_ID_TEXT_LEN + 1];
        tf_node_id_format(&reader->owner, owner);
        const bool resembles_option = reader->pattern[0] == '-' || reader->name[0] == '-';
        (void)snprintf(out, TF_LOG_VALUE_MAX, "twofold channel forget-cursor --data '%s' --owner %s %s'%s' '%s'", data,
                       owner, resembles_option ? "-- " : "", reader->pattern, reader->name);
    }
}

/* -- the routes ---------------------------------------------------------------------------------------------------- */

static tf_http_reply refuse(const char *message)
{
    return tf_front_json_reply("400 Bad Request",
                               json_pack("{sb ss ss}", "ok", false, "error", "bad_request", "message", message));
}

static tf_http_reply answer(bool is_found)
{
    return tf_front_json_reply("200 OK", json_pack("{sb sb}", "ok", true, "found", is_found));
}

tf_http_reply tf_release_cursor(const tf_front_host *host, const tf_http_request *request)
{
    uint8_t room[2][TF_HTTP_HEAD_MAX];
    tf_node_id owner;
    if (tf_node_id_parse(&owner, tf_http_parameter(request, "owner", room[0])) != TF_OK ||
        tf_cursor_is_hidden(&owner)) {
        return refuse("owner: expected a node id");
    }
    const tf_args_watch reader = {.pattern = tf_http_parameter(request, "pattern", room[0]),
                                  .durable = tf_http_parameter(request, "name", room[1])};
    if (!tf_pattern_is_valid(reader.pattern)) {
        return refuse("pattern: expected a channel or a pattern");
    }
    if (reader.durable.len > 0 && !tf_cursor_name_is_valid(reader.durable)) {
        return refuse("name: expected the name of a durable subscription");
    }
    const tf_err err = tf_pattern_cursors_release(tf_local_hub_enter(host->node), &owner, &reader);
    if (err == TF_ERR_USAGE) {
        return refuse("the key has several subscriptions to this pattern; add the name that `twofold status` shows");
    }
    if (err == TF_ERR_AGAIN) {
        TF_LOG(host->log, TF_LOG_INFO, "releasing_reader", NULL, tf_log_node("owner", &owner),
               tf_log_bytes("pattern", reader.pattern), tf_log_bytes("name", reader.durable));
    }
    return answer(err == TF_ERR_AGAIN);
}

tf_http_reply tf_release_session(const tf_front_host *host, const tf_http_request *request)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    char id[SESSION_ID_LEN + 1] = "";
    const tf_slice text = tf_http_parameter(request, "id", room);
    if (text.len == SESSION_ID_LEN) {
        memcpy(id, text.data, text.len);
    }
    if (strspn(id, "0123456789abcdef") != SESSION_ID_LEN) {
        return refuse("expected the id of a session, as `twofold status` shows it: 16 hexadecimal digits");
    }
    const bool is_found = tf_mqtt_front_release(host, strtoull(id, NULL, 16));
    if (is_found) {
        TF_LOG(host->log, TF_LOG_INFO, "releasing_reader", NULL, tf_log_str("session", id));
    }
    return answer(is_found);
}
