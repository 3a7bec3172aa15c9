/* Validates a send of either binding and converts it to its stored form (G5). */
#include "node/gateway/internal.h"
#include "node/http/base64.h"

size_t tf_gw_text_max(const tf_gw_join *join)
{
    uint32_t configured = join->conn->gateway->settings->max_text;
    return configured < join->max_body ? configured : (size_t)join->max_body;
}

static void too_large(const tf_gw_request *request, const char *what, size_t max)
{
    char message[128];
    (void)snprintf(message, sizeof(message), "%s is larger than %zu bytes", what, max);
    tf_gw_error(request, "payload_too_large", message);
}

/* Returns the length that the meta needs; 0: out of memory. */
static size_t encode_meta(const char *user, json_t *metadata, json_t *attachments, char out[TF_META_MAX])
{
    if (metadata == NULL && attachments == NULL) {
        return (size_t)snprintf(out, TF_META_MAX, "{\"user\":\"%s\"}", user);
    }
    json_t *meta = json_pack("{ss sO* sO*}", "user", user, "metadata", metadata, "attachments", attachments);
    size_t len = json_dumpb(meta, out, TF_META_MAX, JSON_COMPACT);
    json_decref(meta);
    return len;
}

static void send_body(const tf_gw_request *request, tf_slice body, json_t *metadata, json_t *attachments)
{
    char meta[TF_META_MAX];
    size_t len = encode_meta(request->conn->user->name, metadata, attachments, meta);
    if (len == 0) {
        tf_gw_conn_out_of_memory(request->conn);
    } else if ((metadata != NULL && !json_is_object(metadata)) ||
               (attachments != NULL && !json_is_array(attachments))) {
        tf_gw_error(request, "invalid_message", "metadata must be an object, and attachments an array");
    } else if (body.len > tf_gw_text_max(request->join)) {
        too_large(request, "the text or payload", tf_gw_text_max(request->join));
    } else if (len > TF_GW_METADATA_MAX && json_dumpb(metadata, NULL, 0, JSON_COMPACT) > TF_GW_METADATA_MAX) {
        too_large(request, "the metadata", TF_GW_METADATA_MAX);
    } else if (len > sizeof(meta)) {
        too_large(request, "the total of metadata and attachments", sizeof(meta));
    } else {
        tf_gw_sends_add(request, body, tf_slice_of(meta, len));
    }
}

static void send_binary(const tf_gw_request *request, const json_t *data, json_t *metadata)
{
    tf_slice text = tf_json_slice(tf_json_get(data, "base64"));
    tf_slice body;
    uint8_t *room = malloc(text.len + 1);
    if (room == NULL) {
        tf_gw_conn_out_of_memory(request->conn);
    } else if (text.data == NULL || !tf_base64_decode(text, room, text.len, &body)) {
        tf_gw_error(request, "invalid_message", "data.base64 must be a base64 string");
    } else {
        send_body(request, body, metadata, tf_json_get(data, "attachments"));
    }
    free(room);
}

void tf_gw_send(tf_gw_request *request, const json_t *frame)
{
    bool is_post = request->is_post;
    const json_t *type = tf_json_get(frame, "type");
    const json_t *client_id = tf_json_get(frame, "clientId");
    const json_t *data = is_post ? frame : tf_json_get(frame, "data");
    json_t *metadata = tf_json_get(frame, is_post ? "channelData" : "metadata");
    tf_slice text = tf_json_slice(tf_json_get(data, "text"));
    tf_slice id = tf_json_slice(client_id != NULL || is_post ? client_id : tf_json_get(frame, "id"));
    if (tf_client_id_is_valid(id)) {
        request->client_id = id;
    } else if (client_id != NULL) {
        tf_gw_error(request, "bad_request", "clientId must have 1 to 128 characters from A-Z a-z 0-9 . _ : ~ -");
        return;
    }
    if (tf_token_is_read_only(request->conn->claims)) {
        tf_gw_error(request, "forbidden", "the token is read-only");
    } else if (!is_post && tf_json_is(type, "binary")) {
        send_binary(request, data, metadata);
    } else if (text.data == NULL || (is_post && type != NULL && !tf_json_is(type, "message"))) {
        tf_gw_error(request, "invalid_message", "data.text must be a string");
    } else {
        send_body(request, text, metadata, tf_json_get(data, "attachments"));
    }
}
