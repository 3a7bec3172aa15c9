#include "node/gateway/token.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "node/base/pattern.h"
#include "node/http/base64.h"
#include "proto/wire.h"

#define SIGNATURE_LEN 43u
#define SIGNATURE_SIZE TF_BASE64_SIZE(SHA256_DIGEST_LENGTH)
#define SECONDS_MAX 9e12

static bool sign(tf_slice text, const tf_token_secret *secret, char out[SIGNATURE_SIZE])
{
    uint8_t mac[SHA256_DIGEST_LENGTH];
    return HMAC(EVP_sha256(), secret->bytes, (int)secret->len, text.data, text.len, mac, NULL) != NULL &&
           tf_base64url_encode(tf_slice_of(mac, sizeof(mac)), out) == SIGNATURE_LEN;
}

tf_err tf_token_sign(json_t *claims, const tf_token_secret *secret, char out[TF_TOKEN_MAX + 1])
{
    char *text = tf_json_finish(claims);
    size_t len = tf_base64url_encode(tf_slice_str("{\"alg\":\"HS256\",\"typ\":\"JWT\"}"), out);
    tf_err err = text == NULL ? TF_ERR_NOMEM : TF_ERR_LIMIT_BYTES;
    if (text != NULL && len + TF_BASE64_SIZE(strlen(text)) + SIGNATURE_SIZE <= TF_TOKEN_MAX) {
        out[len++] = '.';
        len += tf_base64url_encode(tf_slice_str(text), out + len);
        out[len] = '.';
        err = sign(tf_slice_of(out, len), secret, out + len + 1) ? TF_OK : TF_ERR_CRYPTO;
    }
    free(text);
    return err;
}

static json_t *decode(const uint8_t *start, const uint8_t *end)
{
    uint8_t room[TF_TOKEN_MAX];
    tf_slice text;
    const char *problem = NULL;
    bool valid = tf_base64_decode(tf_slice_of(start, (size_t)(end - start)), room, sizeof(room), &text);
    return valid ? tf_json_parse(text, &problem) : NULL;
}

static bool is_signed(tf_slice token, size_t signed_len, const tf_token_secret *secrets, size_t count)
{
    char expected[SIGNATURE_SIZE];
    for (size_t i = 0; i < count && token.len == signed_len + 1 + SIGNATURE_LEN; i++) {
        if (sign(tf_slice_of(token.data, signed_len), &secrets[i], expected) &&
            CRYPTO_memcmp(expected, token.data + signed_len + 1, SIGNATURE_LEN) == 0) {
            return true;
        }
    }
    return false;
}

static int64_t milliseconds(double seconds)
{
    if (seconds <= 0) {
        return 0;
    }
    return seconds < SECONDS_MAX ? (int64_t)(seconds * 1000) : INT64_MAX;
}

static const char *check_claims(json_t *claims, int64_t now_ms)
{
    double expires = 0;
    double not_before = 0;
    int read_only = 0;
    if (!tf_user_name_is_valid(tf_json_slice(tf_json_get(claims, "sub")))) {
        return "the token's sub must have " TF_USER_NAME_RULE;
    }
    if (json_unpack(claims, "{s?F s?F s?b s?[]}", "exp", &expires, "nbf", &not_before, "read_only", &read_only,
                    "channels") != 0) {
        return "the token's exp, nbf, read_only or channels has the wrong type";
    }
    const json_t *channels = tf_json_get(claims, "channels");
    for (size_t i = 0; i < json_array_size(channels); i++) {
        if (!tf_pattern_is_valid(tf_json_slice(json_array_get(channels, i)))) {
            return "the token has an invalid channel pattern";
        }
    }
    if (now_ms < milliseconds(not_before)) {
        return "the token is not valid yet";
    }
    return now_ms >= tf_token_expires_ms(claims) ? "the token has expired" : NULL;
}

json_t *tf_token_verify(tf_slice token, const tf_token_secret *secrets, size_t count, int64_t now_ms,
                        const char **problem)
{
    const uint8_t *first = token.len == 0 || token.len > TF_TOKEN_MAX ? NULL : memchr(token.data, '.', token.len);
    const uint8_t *last = first == NULL ? NULL : memrchr(token.data, '.', token.len);
    if (first == last) {
        *problem = "the token is not a JWT of at most 4096 bytes";
        return NULL;
    }
    if (!is_signed(token, (size_t)(last - token.data), secrets, count)) {
        *problem = "the token has no valid HS256 signature for this relay";
        return NULL;
    }
    json_t *header = decode(token.data, first);
    json_t *claims = decode(first + 1, last);
    bool supported = tf_json_is(tf_json_get(header, "alg"), "HS256") && tf_json_get(header, "crit") == NULL;
    json_decref(header);
    *problem = supported ? check_claims(claims, now_ms) : "the token's header must name HS256 and no extension";
    if (*problem != NULL) {
        json_decref(claims);
        return NULL;
    }
    return claims;
}

int64_t tf_token_expires_ms(const json_t *claims)
{
    const json_t *expires = tf_json_get(claims, "exp");
    return expires == NULL ? INT64_MAX : milliseconds(json_number_value(expires));
}

bool tf_token_allows(const json_t *claims, tf_slice channel)
{
    const json_t *channels = tf_json_get(claims, "channels");
    bool allowed = channels == NULL;
    for (size_t i = 0; !allowed && i < json_array_size(channels); i++) {
        allowed = tf_pattern_matches(tf_json_slice(json_array_get(channels, i)), channel);
    }
    return allowed;
}

bool tf_token_is_read_only(const json_t *claims)
{
    return tf_json_get(claims, "read_only") == json_true();
}

tf_node_id tf_user_id(const char *realm, bool is_guest, tf_slice name)
{
    const tf_slice parts[] = {tf_slice_str("twofold user"), tf_slice_str(realm),
                              tf_slice_str(is_guest ? "guest" : "user"), name};
    uint8_t tuple[64 + TF_REALM_MAX + TF_USER_NAME_MAX];
    tf_node_id id;
    tf_writer w;
    tf_wr_init(&w, tuple, sizeof(tuple));
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        tf_wr_u32(&w, (uint32_t)parts[i].len);
        tf_wr_bytes(&w, parts[i]);
    }
    bool hashed = tf_wr_ok(&w) && SHA256(tuple, tf_wr_len(&w), id.bytes) != NULL;
    TF_ASSERT(hashed);
    return id;
}
