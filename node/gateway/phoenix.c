/* Messages of Phoenix channels, serializer version 2: [join_ref, ref, topic, event, payload]. */
#include "node/gateway/internal.h"

#define TOPIC_PREFIX "converger:conversation:"
#define REF_MAX 128u

typedef struct message {
    json_t *join_ref;
    json_t *ref;
    json_t *topic;
    const json_t *event;
    const json_t *payload;
    const char *problem; /* with the payload */
    tf_slice channel;    /* empty: the topic names none */
} message;

static bool is_ref(const json_t *ref)
{
    return json_is_null(ref) || json_is_integer(ref) || (json_is_string(ref) && json_string_length(ref) <= REF_MAX);
}

static tf_slice channel_of(tf_slice topic)
{
    size_t skip = strlen(TOPIC_PREFIX);
    bool valid = topic.len > skip && memcmp(topic.data, TOPIC_PREFIX, skip) == 0 &&
                 tf_channel_name_is_valid(tf_slice_of(topic.data + skip, topic.len - skip));
    return valid ? tf_slice_of(topic.data + skip, topic.len - skip) : tf_slice_of("", 0);
}

static tf_gw_join *find_join(const tf_gw_conn *conn, tf_slice channel)
{
    tf_gw_join *join = tf_gw_join_next(conn, NULL);
    while (join != NULL && !tf_slice_eq(tf_slice_str(join->core.name), channel)) {
        join = tf_gw_join_next(conn, join);
    }
    return join;
}

static const char *check_join(const tf_gw_conn *conn, const message *m)
{
    if (m->channel.len == 0) {
        return "invalid_topic";
    }
    if (m->problem != NULL || tf_gw_frame_limit(m->payload) == 0) {
        return "bad_request";
    }
    if (!tf_gw_protocol_is_known(tf_json_get(m->payload, "protocol"))) {
        return "unsupported_protocol";
    }
    return conn->caller.join_count >= tf_gw_config(conn->gateway)->joins ? "too_many_joins" : NULL;
}

static void begin_join(const tf_gw_request *request, const message *m)
{
    const char *reason = check_join(request->conn, m);
    if (reason != NULL) {
        tf_gw_reply_error(request->conn, request->reply_to, reason);
        return;
    }
    tf_gw_join *join = tf_gw_join_new(request->conn, m->payload);
    if (join != NULL) {
        join->uses_sets = tf_json_get(m->payload, "protocol") == NULL;
        join->ref = json_incref(m->join_ref);
        join->push_to = tf_gw_address(json_pack("[OnO]", m->join_ref, m->topic));
        join->reply_to = strdup(request->reply_to);
        tf_join_open(&join->core, &request->conn->caller, m->channel);
    }
}

/* Sends that were pushed before a leave or a second join are answered first. */
static bool join_or_leave(const tf_gw_request *request, const message *m, bool joining)
{
    if (request->join != NULL && tf_join_is_sending(&request->join->core)) {
        return false;
    }
    if (!joining) {
        tf_gw_done(request);
    }
    if (request->join != NULL) {
        tf_gw_push(request->join, "phx_close", "{}");
        tf_join_free(&request->join->core);
    }
    if (joining) {
        begin_join(request, m);
    }
    return true;
}

/* Pushes that were under way when the relay ended their join can be retried after the next join. */
static void refuse_unmatched(const tf_gw_request *request)
{
    json_t *after = request->conn->lost_join ? json_integer(tf_refusal_retry_after_ms(TF_REFUSAL_UNAVAILABLE)) : NULL;
    tf_gw_reply(request->conn, request->reply_to, false,
                json_pack("{ss so*}", "reason", "unmatched topic", "retry_after_ms", after));
}

static bool dispatch(tf_gw_request *request, const message *m)
{
    bool joining = tf_json_is(m->event, "phx_join");
    if (!joining && request->join != NULL && !json_is_null(m->join_ref) &&
        !json_equal(m->join_ref, request->join->ref)) {
        return true; /* meant for an earlier join */
    }
    if (joining || tf_json_is(m->event, "phx_leave")) {
        return join_or_leave(request, m, joining);
    }
    request->is_post = tf_json_is(m->event, "postActivity");
    if (tf_json_is(m->topic, "phoenix") && tf_json_is(m->event, "heartbeat")) {
        tf_gw_done(request);
    } else if (request->join == NULL) {
        refuse_unmatched(request);
    } else if (!request->is_post && !tf_json_is(m->event, "frame")) {
        tf_gw_reply_error(request->conn, request->reply_to, "bad_request");
    } else if (m->problem != NULL) {
        tf_gw_native_refuse(request, m->payload, m->problem);
    } else if (request->is_post) {
        tf_gw_send(request, m->payload);
    } else {
        tf_gw_native_frame(request, m->payload);
    }
    return true;
}

bool tf_gw_phoenix_message(tf_gw_conn *conn, tf_slice text)
{
    const char *problem = NULL;
    json_t *array = tf_json_parse_envelope(text, &problem);
    message m = {.join_ref = json_array_get(array, 0),
                 .ref = json_array_get(array, 1),
                 .topic = json_array_get(array, 2),
                 .event = json_array_get(array, 3),
                 .payload = json_array_get(array, 4),
                 .problem = problem};
    bool valid = is_ref(m.join_ref) && is_ref(m.ref) && json_is_string(m.topic) && json_is_string(m.event);
    char *reply_to = valid ? tf_gw_address(json_pack("[OOO]", m.join_ref, m.ref, m.topic)) : NULL;
    bool handled = true;
    if (!valid) {
        tf_gw_conn_close(conn, TF_GW_CLOSE_POLICY, "expected the JSON array [join_ref, ref, topic, event, payload]");
    } else if (reply_to == NULL) {
        tf_gw_conn_out_of_memory(conn);
    } else {
        m.channel = channel_of(tf_json_slice(m.topic));
        tf_gw_request request = {
            .conn = conn, .join = find_join(conn, m.channel), .reply_to = reply_to, .source = text};
        handled = dispatch(&request, &m);
    }
    free(reply_to);
    json_decref(array);
    return handled;
}
