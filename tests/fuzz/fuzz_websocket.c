/* The gateway's parsers: WebSocket frames, their JSON, the HTTP upgrade and tokens. The first byte sets the size of reads. */
#include <xxhash.h>

#include "node/gateway/internal.h"
#include "node/http/base64.h"
#include "node/http/upgrade.h"
#include "proto/mp.h"
#include "tests/fuzz/fuzz.h"

static const tf_token_secret secret = {.len = 3, .bytes = "key"};

static void check_claims(json_t *claims)
{
    char token[TF_TOKEN_MAX + 1];
    const char *problem = NULL;
    if (tf_token_sign(json_incref(claims), &secret, token) == TF_OK) {
        json_t *verified = tf_token_verify(tf_slice_str(token), &secret, 1, 1000, &problem);
        TF_ASSERT(verified == NULL ? problem != NULL
                                   : json_equal(verified, claims) && tf_token_expires_ms(claims) > 1000);
        json_decref(verified);
    }
}

/* Repairing surrogates must not change a text that Jansson accepts as it is. */
static void check_json(tf_slice text)
{
    const char *problem = NULL;
    json_t *value = tf_json_parse(text, &problem);
    TF_ASSERT((value == NULL) == (problem != NULL));
    if (value != NULL) {
        json_t *plain = json_loadb((const char *)text.data, text.len, JSON_ALLOW_NUL, NULL);
        TF_ASSERT(plain == NULL || json_equal(plain, value));
        tf_gw_position position = tf_gw_position_read(value);
        TF_ASSERT(position.is_invalid || position.watermark <= INT64_MAX);
        check_claims(value);
        json_decref(plain);
        json_decref(value);
    }
    json_decref(tf_json_parse_envelope(text, &problem));
}

/* Returns a hash of the messages. */
static uint64_t parse_frames(tf_slice input, size_t step, struct evbuffer *out)
{
    uint64_t hash = 0;
    tf_slice message;
    bool is_text = false;
    tf_ws *ws = tf_ws_new(out);
    TF_ASSERT(ws != NULL);
    while (input.len > 0) {
        for (tf_ws_feed(ws, tf_fuzz_bytes(&input, step)); tf_ws_peek(ws, &message, &is_text); tf_ws_pop(ws)) {
            TF_ASSERT(message.len <= TF_WS_MESSAGE_MAX && (!is_text || tf_utf8_is_valid(message)));
            hash = XXH3_64bits_withSeed(message.data, message.len, hash);
            check_json(message);
            tf_ws_send(ws, &message, 1);
        }
    }
    size_t before = evbuffer_get_length(out);
    bool ended = tf_ws_has_ended(ws);
    tf_ws_close(ws, 0, "");
    TF_ASSERT(ended == (evbuffer_get_length(out) > before));
    tf_ws_free(ws);
    return hash;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    const char *problem = NULL;
    tf_http_request request;
    tf_slice input = {data, size};
    tf_slice decoded;
    size_t step = 1u + tf_fuzz_u8(&input);
    struct evbuffer *out = evbuffer_new();
    TF_ASSERT(parse_frames(input, step, out) == parse_frames(input, SIZE_MAX, out));
    check_json(input);
    TF_ASSERT(!tf_base64_decode(input, room, step, &decoded) || decoded.len <= step);
    if (tf_http_parse(input, &request) && request.is_websocket) {
        TF_ASSERT(tf_token_verify(tf_http_parameter(&request, "token", room), &secret, 1, 0, &problem) == NULL);
        TF_ASSERT(tf_upgrade_accept(&request, tf_upgrade_offers(&request, "phoenix") ? "phoenix" : NULL, out));
    }
    evbuffer_free(out);
    return 0;
}
