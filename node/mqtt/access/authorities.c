/* A chain's summary has two hashes of 8 bytes for each certificate, from the client's to the root: one of its issuer's
 * name and its serial number, and one of its issuer's key. They need not resist collisions, because no match admits a
 * client that TLS has not verified. */
#include "node/mqtt/access/authorities.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <stdlib.h>
#include <xxhash.h>

#include "node/http/socket.h"
#include "node/sys/edge_mem.h"
#include "proto/map.h"

#define ANY_KEY 0u /* for a CRL of an intermediate authority whose certificate only the clients have */

struct tf_mqtt_authorities {
    STACK_OF(X509_INFO) * trusted; /* the items of tls_ca */
    tf_map keys;                   /* a set: the hashes of their keys */
    tf_map revoked;                /* a set: a certificate's two hashes, combined by XOR */
    int64_t next_update_s;         /* the earliest of all CRLs */
    bool has_unverified_crl;
};

static uint64_t hash_string(const ASN1_STRING *string, uint64_t seed)
{
    return XXH3_64bits_withSeed(ASN1_STRING_get0_data(string), (size_t)ASN1_STRING_length(string), seed);
}

static uint64_t hash_key(const X509 *certificate)
{
    return hash_string(X509_get0_pubkey_bitstr(certificate), 0);
}

/* The hash does not depend on the name's encoding. False: out of memory. */
static bool hash_name(const X509_NAME *name, uint64_t *out)
{
    int ok = 0;
    *out = X509_NAME_hash_ex(name, NULL, NULL, &ok);
    return ok == 1;
}

static bool contains(const tf_map *set, uint64_t hash)
{
    uint64_t unused = 0;
    return tf_map_get(set, hash, &unused);
}

/* -- the files ----------------------------------------------------------------------------------------------------- */

/* NULL: an item is damaged. */
static STACK_OF(X509_INFO) * read_pem(tf_slice text)
{
    static char no_password[] = ""; /* prevents a prompt on the terminal */
    BIO *input = BIO_new_mem_buf(text.data, (int)text.len);
    STACK_OF(X509_INFO) *items = input == NULL ? NULL : PEM_X509_INFO_read_bio(input, NULL, NULL, no_password);
    BIO_free(input);
    return items;
}

/* The hash of the key that has signed the CRL, or ANY_KEY. Sets *is_named if tls_ca has an authority of that name. */
static uint64_t find_signer(const tf_mqtt_authorities *authorities, X509_CRL *crl, bool *is_named)
{
    for (int i = 0; i < sk_X509_INFO_num(authorities->trusted); i++) {
        const X509 *candidate = sk_X509_INFO_value(authorities->trusted, i)->x509;
        if (candidate != NULL && X509_NAME_cmp(X509_get_subject_name(candidate), X509_CRL_get_issuer(crl)) == 0) {
            *is_named = true;
            if (X509_CRL_verify(crl, X509_get0_pubkey(candidate)) == 1) {
                return hash_key(candidate);
            }
        }
    }
    return ANY_KEY;
}

/* A bad signature is an error only if `is_strict`: release 0.3 started with any CRL in tls_ca. */
static tf_err add_crl(tf_mqtt_authorities *authorities, X509_CRL *crl, bool is_strict, char why[TF_WHY_MAX])
{
    bool is_named = false;
    uint64_t signer = find_signer(authorities, crl, &is_named);
    if (signer == ANY_KEY && is_named && is_strict) {
        return tf_why(why, "the signature of a CRL does not match the authority of that name in tls_ca");
    }
    if (signer == ANY_KEY) {
        authorities->has_unverified_crl = true;
    }
    const ASN1_TIME *next_update = X509_CRL_get0_nextUpdate(crl);
    if (next_update != NULL && tf_socket_tls_seconds(next_update) < authorities->next_update_s) {
        authorities->next_update_s = tf_socket_tls_seconds(next_update);
    }
    uint64_t issuer = 0;
    tf_err err = hash_name(X509_CRL_get_issuer(crl), &issuer) ? TF_OK : TF_ERR_NOMEM;
    const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(crl);
    for (int i = 0; err == TF_OK && i < sk_X509_REVOKED_num(entries); i++) {
        const ASN1_INTEGER *serial = X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(entries, i));
        err = tf_map_put(&authorities->revoked, hash_string(serial, issuer) ^ signer, 1);
    }
    return err;
}

tf_err tf_mqtt_authorities_parse(tf_mqtt_authorities **out, tf_slice pem, char why[TF_WHY_MAX])
{
    tf_mqtt_authorities *authorities = *out = malloc(sizeof(*authorities));
    if (authorities == NULL) {
        return TF_ERR_NOMEM;
    }
    *authorities = (tf_mqtt_authorities){.trusted = read_pem(pem), .next_update_s = INT64_MAX};
    tf_map_init(&authorities->keys, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    tf_map_init(&authorities->revoked, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    tf_err err = authorities->trusted != NULL ? TF_OK : tf_why(why, "a certificate or CRL is damaged or incomplete");
    for (int i = 0; err == TF_OK && i < sk_X509_INFO_num(authorities->trusted); i++) {
        const X509_INFO *item = sk_X509_INFO_value(authorities->trusted, i);
        if (item->x509 != NULL) {
            err = tf_map_put(&authorities->keys, hash_key(item->x509), 1);
        }
        if (err == TF_OK && item->crl != NULL) {
            err = add_crl(authorities, item->crl, false, why);
        }
    }
    ERR_clear_error();
    return err;
}

static tf_err add_der(tf_mqtt_authorities *authorities, tf_slice file, char why[TF_WHY_MAX])
{
    const uint8_t *at = file.data;
    X509_CRL *crl = d2i_X509_CRL(NULL, &at, (long)file.len);
    tf_err err = crl != NULL && at == file.data + file.len
                     ? add_crl(authorities, crl, true, why)
                     : tf_why(why, "expected certificate revocation lists (CRLs) in PEM format, or one in DER");
    X509_CRL_free(crl);
    return err;
}

tf_err tf_mqtt_authorities_add_crls(tf_mqtt_authorities *authorities, tf_slice file, char why[TF_WHY_MAX])
{
    STACK_OF(X509_INFO) *items = read_pem(file);
    bool has_crl = false;
    tf_err err = items != NULL ? TF_OK : tf_why(why, "a CRL is damaged or incomplete");
    for (int i = 0; err == TF_OK && i < sk_X509_INFO_num(items); i++) {
        X509_CRL *crl = sk_X509_INFO_value(items, i)->crl;
        if (crl != NULL) {
            has_crl = true;
            err = add_crl(authorities, crl, true, why);
        }
    }
    if (err == TF_OK && !has_crl) {
        err = add_der(authorities, file, why);
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    ERR_clear_error();
    return err;
}

void tf_mqtt_authorities_free(tf_mqtt_authorities *authorities)
{
    if (authorities != NULL) {
        sk_X509_INFO_pop_free(authorities->trusted, X509_INFO_free);
        tf_map_clear(&authorities->keys);
        tf_map_clear(&authorities->revoked);
        free(authorities);
    }
}

const char *tf_mqtt_authorities_warning(const tf_mqtt_authorities *authorities, int64_t now_ms)
{
    if (authorities == NULL) {
        return NULL;
    }
    if (authorities->has_unverified_crl) {
        return "a CRL is not signed by an authority in tls_ca; check that it is the right one, and add the certificate "
               "of an intermediate authority to tls_ca";
    }
    return now_ms / 1000 > authorities->next_update_s
               ? "a CRL has expired; it still applies, but may lack recent revocations"
               : NULL;
}

/* -- chains -------------------------------------------------------------------------------------------------------- */

tf_slice tf_mqtt_chain_of(const SSL *tls, uint8_t room[TF_MQTT_CHAIN_MAX])
{
    const STACK_OF(X509) *chain = SSL_get0_verified_chain(tls);
    int count = sk_X509_num(chain);
    bool ok = count > 0;
    tf_writer w;
    tf_wr_init(&w, room, TF_MQTT_CHAIN_MAX);
    for (int i = 0; ok && i < count; i++) {
        const X509 *certificate = sk_X509_value(chain, i);
        uint64_t issuer = 0;
        ok = hash_name(X509_get_issuer_name(certificate), &issuer);
        tf_wr_u64(&w, hash_string(X509_get0_serialNumber(certificate), issuer));
        tf_wr_u64(&w, hash_key(sk_X509_value(chain, i + 1 < count ? i + 1 : i)));
    }
    return ok && tf_wr_ok(&w) ? tf_slice_of(room, tf_wr_len(&w)) : tf_slice_str("invalid");
}

const char *tf_mqtt_authorities_refusal(const tf_mqtt_authorities *authorities, tf_slice chain)
{
    const char *if_revoked = "the certificate is revoked";
    uint64_t key = ANY_KEY;
    tf_reader r;
    tf_rd_init(&r, chain);
    while (tf_rd_left(&r) >= TF_MQTT_CHAIN_LINK) {
        uint64_t serial = tf_rd_u64(&r);
        key = tf_rd_u64(&r);
        if (contains(&authorities->revoked, serial ^ key) || contains(&authorities->revoked, serial ^ ANY_KEY)) {
            return if_revoked;
        }
        if_revoked = "the certificate's authority is revoked";
    }
    return contains(&authorities->keys, key) ? NULL : "[mqtt] tls_ca no longer admits this client";
}
