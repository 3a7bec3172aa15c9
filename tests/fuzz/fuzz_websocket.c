/* The gateway's parsers: WebSocket frames, their JSON, the HTTP upgrade, tokens and their keys. The first byte sets the
 * size of reads. */
#include <openssl/hmac.h>
#include <xxhash.h>

#include "node/gateway/internal.h"
#include "node/http/base64.h"
#include "node/http/upgrade.h"
#include "node/lab/sim/support.h"
#include "proto/mp.h"
#include "tests/fuzz/fuzz.h"

static const tf_token_trust trust = {.secrets = {{.len = 3, .bytes = "key"}}, .secret_count = 1};

/* Signs the text as it is, since the numbers of parsed claims refer to it. */
static void check_claims(tf_slice text)
{
    char token[2 * TF_TOKEN_MAX];
    uint8_t mac[32];
    tf_token_verdict verdict;
    if (text.len <= TF_TOKEN_MAX) {
        size_t len = tf_base64url_encode(tf_slice_str("{\"alg\":\"HS256\"}"), token);
        token[len++] = '.';
        len += tf_base64url_encode(text, token + len);
        TF_ASSERT(HMAC(EVP_sha256(), "key", 3, (const uint8_t *)token, len, mac, NULL) != NULL);
        token[len++] = '.';
        (void)tf_base64url_encode(tf_slice_of(mac, sizeof(mac)), token + len);
        json_t *claims = tf_token_verify(tf_slice_str(token), &trust, 1000, &verdict);
        TF_ASSERT(claims == NULL
                      ? verdict.problem != NULL
                      : tf_user_name_is_valid(tf_slice_str(verdict.user)) && tf_token_expires_ms(claims) > 1000);
        json_decref(claims);
    }
}

/* A text that Jansson accepts as it is must keep its value when it is parsed and written. */
static void check_json(tf_slice text)
{
    const char *problem = NULL;
    json_t *value = tf_json_parse(text, &problem);
    TF_ASSERT((value == NULL) == (problem != NULL));
    if (value != NULL) {
        char *written = tf_json_write(value, text);
        json_t *again = json_loads(written, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
        json_t *plain = json_loadb((const char *)text.data, text.len, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
        TF_ASSERT(again != NULL && (plain == NULL || json_equal(plain, again)));
        tf_gw_position position = tf_gw_position_read(value);
        TF_ASSERT(position.is_invalid || position.watermark <= INT64_MAX);
        TF_ASSERT(!position.is_last || (!position.is_invalid && !position.is_new && !position.has_epoch));
        check_claims(text);
        free(written);
        json_decref(again);
        json_decref(plain);
        json_decref(value);
    }
    json_decref(tf_json_parse_frame(text, &problem));
    json_decref(tf_json_parse_envelope(text, &problem));
}

/* The input is a PEM file, and also the signature that no key may accept. */
static void check_keys(tf_slice input)
{
    tf_token_keys keys = {0};
    TF_ASSERT(tf_token_keys_add(&keys, input) != NULL || keys.count > 0);
    for (size_t i = 0; i < keys.count; i++) {
        TF_ASSERT(
            !tf_token_key_verifies(&keys.list[i], input, tf_slice_of(input.data, input.len < 64 ? input.len : 64)));
    }
    tf_token_keys_clear(&keys);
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

/* Returns a hash of the byte stream in the frames. */
static uint64_t unwrap_frames(tf_slice input, size_t step, struct evbuffer *out)
{
    uint64_t hash = 0;
    tf_ws *ws = tf_ws_new(out);
    TF_ASSERT(ws != NULL);
    while (input.len > 0) {
        tf_slice part = tf_fuzz_bytes(&input, step);
        uint8_t *bytes = tf_test_exact(part);
        for (size_t i = 0, len = tf_ws_unwrap(ws, bytes, part.len); i < len; i++) {
            hash = XXH3_64bits_withSeed(&bytes[i], 1, hash);
        }
        free(bytes);
    }
    tf_ws_free(ws);
    return hash;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    tf_token_verdict verdict;
    tf_http_request request;
    tf_slice input = {data, size};
    tf_slice decoded;
    size_t step = 1u + tf_fuzz_u8(&input);
    struct evbuffer *out = evbuffer_new();
    TF_ASSERT(parse_frames(input, step, out) == parse_frames(input, SIZE_MAX, out));
    TF_ASSERT(unwrap_frames(input, step, out) == unwrap_frames(input, SIZE_MAX, out));
    check_json(input);
    check_keys(input);
    TF_ASSERT(!tf_base64_decode(input, room, step, &decoded) || decoded.len <= step);
    if (tf_http_parse(input, &request) && request.is_websocket) {
        TF_ASSERT(tf_token_verify(tf_http_parameter(&request, "token", room), &trust, 0, &verdict) == NULL);
        TF_ASSERT(tf_upgrade_accept(&request, tf_upgrade_offers(&request, "phoenix") ? "phoenix" : NULL, out));
    }
    evbuffer_free(out);
    return 0;
}
