#include "node/mqtt/access/passwords.h"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdlib.h>

#include "handshake/public.h"
#include "node/http/base64.h"
#include "node/mqtt/access/access.h"
#include "node/mqtt/access/lines.h"
#include "node/mqtt/codec/topic.h"
#include "node/sys/config_text.h"
#include "node/sys/quantity.h"

#define BASE64_MAX 88u /* characters of 64 bytes */

typedef struct entry {
    tf_slice user;
    unsigned line;
    tf_mqtt_hash hash;
} entry;

struct tf_mqtt_passwords {
    size_t count;
    entry entries[]; /* ordered by user */
};

/* -- the file ------------------------------------------------------------------------------------------------------ */

/* Returns the number of bytes, or 0 if the text is not base64 of at most 64. */
static size_t decode(tf_slice text, uint8_t out[TF_MQTT_HASH_LEN])
{
    tf_slice bytes;
    return text.len % 4 == 0 && tf_base64_decode(text, out, TF_MQTT_HASH_LEN, &bytes) ? bytes.len : 0;
}

/* Only known kinds are named, because a plain password may look like any other. */
static tf_err refuse_kind(tf_slice kind, char why[TF_WHY_MAX])
{
    static const char *const known[] = {"argon2id", "argon2i", "argon2d", "1", "2a", "2b", "2y", "5", "apr1", "y"};
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        if (tf_slice_eq(kind, tf_slice_str(known[i]))) {
            return tf_why(why,
                          "$%s$ hashes are not supported, only $6$ and $7$; set the password again with "
                          "`mosquitto_passwd -H sha512-pbkdf2`",
                          known[i]);
        }
    }
    return tf_why(why, "the password is plain text or an unknown kind of hash, not $6$ or $7$; `mosquitto_passwd -U` "
                       "hashes a file of plain passwords");
}

static tf_err parse_hash(tf_mqtt_hash *hash, tf_slice text, char why[TF_WHY_MAX])
{
    bool is_hash = tf_mqtt_lines_cut(&text, "$").len == 0;
    tf_slice kind = is_hash ? tf_mqtt_lines_cut(&text, "$") : tf_slice_of(NULL, 0);
    uint64_t iterations = 0;
    if (tf_slice_eq(kind, tf_slice_str("7"))) {
        if (tf_count_parse(&iterations, tf_mqtt_lines_cut(&text, "$")) != TF_OK || iterations == 0 ||
            iterations > TF_MQTT_ITERATIONS_MAX) {
            return tf_why(why, "expected 1 to %u iterations after $7$", TF_MQTT_ITERATIONS_MAX);
        }
    } else if (!tf_slice_eq(kind, tf_slice_str("6"))) {
        return refuse_kind(kind, why);
    }
    hash->iterations = (uint32_t)iterations;
    hash->salt_len = (uint32_t)decode(tf_mqtt_lines_cut(&text, "$"), hash->salt);
    if (hash->salt_len == 0 || decode(text, hash->digest) != TF_MQTT_HASH_LEN) {
        return tf_why(why, "the hash is damaged, is followed by other text, or was not made by mosquitto_passwd");
    }
    return TF_OK;
}

static tf_err parse_entry(entry *out, tf_slice line, char why[TF_WHY_MAX])
{
    out->user = tf_mqtt_lines_cut(&line, ":");
    if (out->user.len == 0 || line.len == 0) {
        return tf_why(why, "expected USER:HASH, as written by mosquitto_passwd");
    }
    if (out->user.len > TF_MQTT_USER_MAX || !tf_mqtt_string_is_valid(out->user)) {
        return tf_why(why, "expected a user name of at most %u bytes of UTF-8", TF_MQTT_USER_MAX);
    }
    const unsigned space = tf_unicode_space_at_edge(out->user);
    if (space != 0) { /* no denial would match this name, and the line may be meant as a comment */
        return tf_why(why, "the user name begins or ends with %s (U+%04X); remove it", tf_unicode_space_name(space),
                      space);
    }
    return parse_hash(&out->hash, line, why);
}

static int by_user(const void *a, const void *b)
{
    return tf_mqtt_lines_compare(((const entry *)a)->user, ((const entry *)b)->user);
}

static tf_err read_entries(tf_mqtt_passwords *passwords, tf_slice text, char why[TF_WHY_MAX])
{
    char problem[TF_WHY_MAX];
    tf_mqtt_lines lines = {.rest = text};
    for (tf_slice line; tf_mqtt_lines_next(&lines, &line);) {
        entry parsed = {.line = lines.number};
        if (parse_entry(&parsed, line, problem) != TF_OK) {
            return tf_why(why, "%u: %s", lines.number, problem);
        }
        passwords->entries[passwords->count++] = parsed;
    }
    qsort(passwords->entries, passwords->count, sizeof(entry), by_user);
    for (size_t i = 1; i < passwords->count; i++) {
        const entry *a = &passwords->entries[i - 1];
        const entry *b = &passwords->entries[i];
        if (by_user(a, b) == 0) {
            return tf_why(why, "%u: user %s is already on line %u", a->line > b->line ? a->line : b->line,
                          tf_quote(a->user).text, a->line > b->line ? b->line : a->line);
        }
    }
    return TF_OK;
}

tf_err tf_mqtt_passwords_parse(tf_mqtt_passwords **out, tf_slice text, char why[TF_WHY_MAX])
{
    size_t most = text.len / BASE64_MAX; /* a valid line is longer than its digest */
    tf_mqtt_passwords *passwords = calloc(1, sizeof(*passwords) + most * sizeof(entry));
    tf_err err = passwords == NULL ? TF_ERR_NOMEM : read_entries(passwords, text, why);
    if (err == TF_OK) {
        *out = passwords;
    } else {
        tf_mqtt_passwords_free(passwords);
    }
    return err;
}

void tf_mqtt_passwords_free(tf_mqtt_passwords *passwords)
{
    if (passwords != NULL) {
        tf_wipe(passwords->entries, passwords->count * sizeof(entry));
        free(passwords);
    }
}

const tf_mqtt_hash *tf_mqtt_passwords_find(const tf_mqtt_passwords *passwords, tf_slice user)
{
    const entry key = {.user = user};
    const entry *found =
        passwords == NULL ? NULL : bsearch(&key, passwords->entries, passwords->count, sizeof(entry), by_user);
    return found == NULL ? NULL : &found->hash;
}

const tf_mqtt_hash *tf_mqtt_passwords_decoy(const tf_mqtt_passwords *passwords)
{
    return passwords == NULL || passwords->count == 0 ? NULL : &passwords->entries[passwords->count / 2].hash;
}

/* -- hashing ------------------------------------------------------------------------------------------------------- */

static bool hash_once(tf_mqtt_hashing *hashing, const tf_mqtt_hash *hash, tf_slice password)
{
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    bool ok = md != NULL && EVP_DigestInit_ex(md, EVP_sha512(), NULL) == 1 &&
              EVP_DigestUpdate(md, password.data, password.len) == 1 &&
              EVP_DigestUpdate(md, hash->salt, hash->salt_len) == 1 && EVP_DigestFinal_ex(md, hashing->sum, NULL) == 1;
    EVP_MD_CTX_free(md);
    return ok;
}

static bool iterate(tf_mqtt_hashing *hashing, const uint8_t *input, size_t len)
{
    size_t made = 0;
    bool ok = EVP_MAC_init(hashing->mac, NULL, 0, NULL) == 1 && EVP_MAC_update(hashing->mac, input, len) == 1 &&
              EVP_MAC_final(hashing->mac, hashing->block, &made, sizeof(hashing->block)) == 1;
    for (size_t i = 0; i < sizeof(hashing->sum); i++) {
        hashing->sum[i] ^= hashing->block[i];
    }
    return ok;
}

/* The first iteration of PBKDF2 (RFC 8018), which has one block here. OpenSSL's own function cannot pause. */
static bool start_pbkdf2(tf_mqtt_hashing *hashing, const tf_mqtt_hash *hash, tf_slice password)
{
    char digest[] = "SHA512";
    const OSSL_PARAM params[] = {OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest, 0), OSSL_PARAM_END};
    uint8_t first[TF_MQTT_SALT_MAX + 4] = {0};
    memcpy(first, hash->salt, hash->salt_len);
    first[hash->salt_len + 3] = 1;
    EVP_MAC *hmac = EVP_MAC_fetch(NULL, "HMAC", NULL);
    hashing->mac = hmac == NULL ? NULL : EVP_MAC_CTX_new(hmac);
    EVP_MAC_free(hmac);
    hashing->left = hash->iterations - 1;
    return hashing->mac != NULL && EVP_MAC_init(hashing->mac, password.data, password.len, params) == 1 &&
           iterate(hashing, first, hash->salt_len + 4);
}

void tf_mqtt_hashing_start(tf_mqtt_hashing *hashing, const tf_mqtt_hash *hash, tf_slice password)
{
    *hashing = (tf_mqtt_hashing){0};
    hashing->has_failed = !(hash->iterations == 0 ? hash_once : start_pbkdf2)(hashing, hash, password);
}

bool tf_mqtt_hashing_run(tf_mqtt_hashing *hashing, uint32_t *budget)
{
    for (; !hashing->has_failed && hashing->left > 0 && *budget > 0; hashing->left--, --*budget) {
        hashing->has_failed = !iterate(hashing, hashing->block, sizeof(hashing->block));
    }
    return hashing->has_failed || hashing->left == 0;
}

bool tf_mqtt_hashing_end(tf_mqtt_hashing *hashing, const tf_mqtt_hash *hash)
{
    bool is_right = CRYPTO_memcmp(hashing->sum, hash->digest, sizeof(hashing->sum)) == 0;
    is_right = is_right && !hashing->has_failed && hashing->left == 0;
    EVP_MAC_CTX_free(hashing->mac);
    tf_wipe(hashing, sizeof(*hashing));
    return is_right;
}
