#include "node/front/token.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdlib.h>

#include "node/base/pattern.h"
#include "node/http/base64.h"
#include "proto/wire.h"

#define SIGNATURE_LEN 43u
#define SIGNATURE_SIZE TF_BASE64_SIZE(SHA256_DIGEST_LENGTH)
#define SECONDS_MAX 9e12
#define MILLISECONDS_FROM 1e12 /* as milliseconds, the years 2001 to 2286; as seconds, after the year 33000 */
#define MILLISECONDS_TO 1e13
#define NOT_BEFORE_LEEWAY_MS 60000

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

/* *text is in `room`, and ends with a NUL. */
static json_t *decode(tf_slice part, uint8_t room[TF_TOKEN_MAX + 1], tf_slice *text)
{
    const char *problem = NULL;
    if (!tf_base64_decode(part, room, TF_TOKEN_MAX, text)) {
        return NULL;
    }
    room[text->len] = '\0';
    return tf_json_parse(*text, &problem);
}

static bool is_signed_by_secret(const tf_token_trust *trust, tf_slice text, tf_slice signature)
{
    char expected[SIGNATURE_SIZE];
    for (size_t i = 0; i < trust->secret_count && signature.len == SIGNATURE_LEN; i++) {
        if (sign(text, &trust->secrets[i], expected) && CRYPTO_memcmp(expected, signature.data, SIGNATURE_LEN) == 0) {
            return true;
        }
    }
    return false;
}

/* The header only selects among the keys. Each key verifies with its own algorithm. */
static const char *check_signature(const tf_token_trust *trust, const json_t *header, tf_slice text, tf_slice signature)
{
    uint8_t room[TF_TOKEN_MAX];
    const json_t *algorithm = tf_json_get(header, "alg");
    const char *problem = "the token's header must name HS256, or the algorithm of a [gateway] token_key";
    if (tf_json_get(header, "crit") != NULL) {
        return "the token's header names an extension";
    }
    if (tf_json_is(algorithm, "HS256")) {
        return is_signed_by_secret(trust, text, signature) ? NULL
                                                           : "the token has no valid HS256 signature for this relay";
    }
    bool is_decoded = tf_base64_decode(signature, room, sizeof(room), &signature);
    for (size_t i = 0; problem != NULL && trust->audience[0] != '\0' && i < trust->keys.count; i++) {
        const tf_token_key *key = &trust->keys.list[i];
        if (tf_json_is(algorithm, key->algorithm)) {
            bool valid = is_decoded && tf_token_key_verifies(key, text, signature);
            problem = valid ? NULL : "the token's signature matches no [gateway] token_key";
        }
    }
    return problem;
}

static int64_t milliseconds(double time)
{
    if (time <= 0) {
        return 0;
    }
    if (time >= MILLISECONDS_FROM && time < MILLISECONDS_TO) {
        return (int64_t)time;
    }
    return time < SECONDS_MAX ? (int64_t)(time * 1000) : INT64_MAX;
}

/* Gives the times their values, which the parser leaves in the source. */
static bool resolve_times(json_t *claims, tf_slice source)
{
    static const char *const names[] = {"exp", "nbf"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        json_t *time = tf_json_get(claims, names[i]);
        tf_slice number = tf_json_number(time, source);
        if (number.len > 0 && json_real_set(time, strtod((const char *)number.data, NULL)) != 0) {
            return false;
        }
    }
    return true;
}

/* A string, or an integer of any size, which stands for its digits. */
static bool read_user(const json_t *sub, tf_slice source, char out[TF_USER_NAME_MAX + 1])
{
    char digits[24];
    tf_slice name = json_is_string(sub) ? tf_json_slice(sub) : tf_json_number(sub, source);
    if (json_is_integer(sub)) {
        (void)snprintf(digits, sizeof(digits), "%" JSON_INTEGER_FORMAT, json_integer_value(sub));
        name = tf_slice_str(digits);
    }
    if (!tf_user_name_is_valid(name) ||
        (json_is_real(sub) && strspn((const char *)name.data, "0123456789") != name.len)) {
        return false;
    }
    memcpy(out, name.data, name.len);
    out[name.len] = '\0';
    return true;
}

static bool names_audience(const json_t *aud, const char *audience)
{
    bool found = tf_json_is(aud, audience);
    for (size_t i = 0; !found && i < json_array_size(aud); i++) {
        found = tf_json_is(json_array_get(aud, i), audience);
    }
    return found;
}

static const char *check_claims(json_t *claims, const char *audience, int64_t now_ms, tf_token_fault *fault)
{
    double expires = 0;
    double not_before = 0;
    int read_only = 0;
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
    if (audience[0] != '\0' && !names_audience(tf_json_get(claims, "aud"), audience)) {
        *fault = TF_TOKEN_FOREIGN;
        return "the token's aud does not name this relay's [gateway] audience";
    }
    if (now_ms + NOT_BEFORE_LEEWAY_MS < milliseconds(not_before)) {
        return "the token is not valid yet";
    }
    *fault = TF_TOKEN_EXPIRED;
    return now_ms >= tf_token_expires_ms(claims) ? "the token has expired" : NULL;
}

json_t *tf_token_verify(tf_slice token, const tf_token_trust *trust, int64_t now_ms, tf_token_verdict *verdict)
{
    uint8_t room[TF_TOKEN_MAX + 1];
    tf_slice source;
    const uint8_t *first = token.len == 0 || token.len > TF_TOKEN_MAX ? NULL : memchr(token.data, '.', token.len);
    const uint8_t *last = first == NULL ? NULL : memrchr(token.data, '.', token.len);
    *verdict = (tf_token_verdict){.problem = "the token is not a JWT of at most 4096 bytes"};
    if (first == last) {
        return NULL;
    }
    tf_slice text = tf_slice_of(token.data, (size_t)(last - token.data));
    json_t *header = decode(tf_slice_of(token.data, (size_t)(first - token.data)), room, &source);
    verdict->problem = check_signature(trust, header, text, tf_slice_of(last + 1, token.len - text.len - 1));
    verdict->is_from_provider = !tf_json_is(tf_json_get(header, "alg"), "HS256");
    json_decref(header);
    if (verdict->problem != NULL) {
        return NULL;
    }
    json_t *claims = decode(tf_slice_of(first + 1, (size_t)(last - first) - 1), room, &source);
    if (!json_is_object(claims) || !resolve_times(claims, source)) {
        verdict->problem = "the token's claims are not a JSON object with unique keys";
    } else if (!read_user(tf_json_get(claims, "sub"), source, verdict->user)) {
        verdict->problem = "the token's sub must be an integer, or a string of " TF_USER_NAME_RULE;
    } else {
        verdict->problem = check_claims(claims, trust->audience, now_ms, &verdict->fault);
    }
    if (verdict->problem != NULL) {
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
    uint8_t tuple[64 + TF_REALM_MAX + TF_ANY_USER_NAME_MAX];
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
