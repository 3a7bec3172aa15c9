#include "node/front/token_key.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <unistd.h>

#define FILE_MAX ((size_t)32 << 10)
#define RSA_BITS_MIN 2048
#define P256_BYTES 32

static const char *algorithm_of(const EVP_PKEY *key)
{
    char group[32] = "";
    if (EVP_PKEY_is_a(key, "RSA") == 1) {
        return EVP_PKEY_get_bits(key) >= RSA_BITS_MIN ? "RS256" : NULL;
    }
    if (EVP_PKEY_is_a(key, "EC") == 1) {
        (void)EVP_PKEY_get_group_name(key, group, sizeof(group), NULL);
        return strcmp(group, SN_X9_62_prime256v1) == 0 ? "ES256" : NULL;
    }
    return EVP_PKEY_is_a(key, "ED25519") == 1 || EVP_PKEY_is_a(key, "ED448") == 1 ? "EdDSA" : NULL;
}

/* Identity providers also publish keys as certificates. Only the key of a certificate counts. */
static EVP_PKEY *decode(const char *label, const uint8_t *der, long len)
{
    if (strcmp(label, PEM_STRING_X509) == 0) {
        X509 *certificate = d2i_X509(NULL, &der, len);
        EVP_PKEY *key = certificate == NULL ? NULL : X509_get_pubkey(certificate);
        X509_free(certificate);
        return key;
    }
    if (strcmp(label, PEM_STRING_RSA_PUBLIC) == 0) {
        return d2i_PublicKey(EVP_PKEY_RSA, NULL, &der, len);
    }
    return strcmp(label, PEM_STRING_PUBLIC) == 0 ? d2i_PUBKEY(NULL, &der, len) : NULL;
}

static const char *add_block(tf_token_keys *keys, const char *label, const uint8_t *der, long len)
{
    if (strstr(label, "PRIVATE KEY") != NULL) {
        return "it holds a private key; extract the public key with `openssl pkey -pubout`";
    }
    if (keys->count == TF_GATEWAY_LIST_MAX) {
        return "there are more than 16 keys";
    }
    EVP_PKEY *key = decode(label, der, len);
    if (key == NULL) {
        return "a PEM block is not a valid public key";
    }
    const char *algorithm = algorithm_of(key);
    if (algorithm == NULL) {
        EVP_PKEY_free(key);
        return "expected an RSA key of at least 2048 bits, or a P-256, Ed25519 or Ed448 key";
    }
    keys->list[keys->count++] = (tf_token_key){key, algorithm};
    return NULL;
}

const char *tf_token_keys_add(tf_token_keys *keys, tf_slice pem)
{
    char *label = NULL;
    char *headers = NULL;
    uint8_t *der = NULL;
    long len = 0;
    size_t before = keys->count;
    const char *problem = NULL;
    ERR_clear_error();
    BIO *input = pem.len == 0 ? NULL : BIO_new_mem_buf(pem.data, (int)pem.len);
    while (problem == NULL && input != NULL && PEM_read_bio(input, &label, &headers, &der, &len) == 1) {
        problem = add_block(keys, label, der, len);
        OPENSSL_free(label);
        OPENSSL_free(headers);
        OPENSSL_clear_free(der, (size_t)len);
    }
    if (problem == NULL && (keys->count == before || ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)) {
        problem = "expected a PEM public key, from -----BEGIN PUBLIC KEY----- to -----END PUBLIC KEY-----";
    }
    BIO_free(input);
    ERR_clear_error();
    return problem;
}

static const char *add_file(tf_token_keys *keys, const char *path)
{
    uint8_t text[FILE_MAX + 1];
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return strerror(errno);
    }
    ssize_t got = read(fd, text, sizeof(text));
    const char *problem = got < 0 ? strerror(errno) : "the file is larger than 32 KiB";
    (void)close(fd);
    if (got >= 0 && (size_t)got <= FILE_MAX) {
        problem = tf_token_keys_add(keys, tf_slice_of(text, (size_t)got));
    }
    tf_wipe(text, sizeof(text));
    return problem;
}

tf_err tf_token_keys_load(tf_token_keys *keys, const tf_config_list *paths, char why[TF_WHY_MAX])
{
    for (size_t i = 0; i < paths->count; i++) {
        const char *problem = add_file(keys, paths->items[i]);
        if (problem != NULL) {
            return tf_why(why, "cannot use %s as token_key: %s", tf_quote(tf_slice_str(paths->items[i])).text, problem);
        }
    }
    return TF_OK;
}

void tf_token_keys_clear(tf_token_keys *keys)
{
    while (keys->count > 0) {
        EVP_PKEY_free(keys->list[--keys->count].key);
    }
}

/* A token has the two numbers side by side, and OpenSSL expects DER. Returns the length of *der, or 0. */
static size_t ecdsa_der(tf_slice signature, uint8_t **der)
{
    if (signature.len != (size_t)2 * P256_BYTES) {
        return 0;
    }
    ECDSA_SIG *pair = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(signature.data, P256_BYTES, NULL);
    BIGNUM *s = BN_bin2bn(signature.data + P256_BYTES, P256_BYTES, NULL);
    int len = 0;
    if (pair != NULL && ECDSA_SIG_set0(pair, r, s) == 1) {
        len = i2d_ECDSA_SIG(pair, der);
    } else {
        BN_free(r);
        BN_free(s);
    }
    ECDSA_SIG_free(pair);
    return len > 0 ? (size_t)len : 0;
}

bool tf_token_key_verifies(const tf_token_key *key, tf_slice text, tf_slice signature)
{
    uint8_t *der = NULL;
    if (strcmp(key->algorithm, "ES256") == 0) {
        signature.len = ecdsa_der(signature, &der);
        signature.data = der;
    }
    const EVP_MD *digest = strcmp(key->algorithm, "EdDSA") == 0 ? NULL : EVP_sha256();
    EVP_MD_CTX *context = signature.len == 0 ? NULL : EVP_MD_CTX_new();
    bool valid = context != NULL && EVP_DigestVerifyInit(context, NULL, digest, NULL, key->key) == 1 &&
                 EVP_DigestVerify(context, signature.data, signature.len, text.data, text.len) == 1;
    EVP_MD_CTX_free(context);
    OPENSSL_free(der);
    ERR_clear_error();
    return valid;
}
