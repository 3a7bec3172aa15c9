#include "handshake/key_formats.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/x509.h>

#include "proto/wire.h"

#define EXPECTED "expected an Ed25519 secret key from 'twofold keygen', 'openssl genpkey' or 'ssh-keygen'"

static const char no_key[] = "contains no valid key: " EXPECTED;
static const char damaged[] = "contains a truncated or damaged key";
static const char rsa[] = "contains an RSA key: " EXPECTED;
static const char other_type[] = "contains a key of another algorithm: " EXPECTED;
static const char public_only[] = "contains only a public key: " EXPECTED;

static const uint8_t *find(tf_slice text, const char *word)
{
    return text.len == 0 ? NULL : memmem(text.data, text.len, word, strlen(word));
}

static const char *from_der(uint8_t seed[TF_SEED_LEN], tf_slice der)
{
    size_t len = TF_SEED_LEN;
    PKCS8_PRIV_KEY_INFO *info = d2i_PKCS8_PRIV_KEY_INFO(NULL, &der.data, (long)der.len);
    EVP_PKEY *key = info == NULL ? NULL : EVP_PKCS82PKEY(info);
    const char *problem = damaged;
    if (key != NULL && EVP_PKEY_get_id(key) != EVP_PKEY_ED25519) {
        problem = EVP_PKEY_get_id(key) == EVP_PKEY_RSA ? rsa : other_type;
    } else if (key != NULL && EVP_PKEY_get_raw_private_key(key, seed, &len) == 1) {
        problem = NULL;
    }
    EVP_PKEY_free(key);
    PKCS8_PRIV_KEY_INFO_free(info);
    return problem;
}

static tf_slice ssh_string(tf_reader *r)
{
    return tf_rd_bytes(r, tf_rd_u32(r));
}

static bool is_pair(const uint8_t seed[TF_SEED_LEN], tf_slice public_key)
{
    uint8_t derived[TF_NODE_ID_LEN];
    size_t len = sizeof(derived);
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, seed, TF_SEED_LEN);
    bool ok = key != NULL && EVP_PKEY_get_raw_public_key(key, derived, &len) == 1;
    EVP_PKEY_free(key);
    return ok && tf_slice_eq(public_key, tf_slice_of(derived, len));
}

static const char *from_openssh(uint8_t seed[TF_SEED_LEN], tf_slice bytes)
{
    static const char magic[] = "openssh-key-v1";
    tf_reader file;
    tf_reader part;
    tf_rd_init(&file, bytes);
    bool ok = tf_slice_eq(tf_rd_bytes(&file, sizeof(magic)), tf_slice_of(magic, sizeof(magic)));
    tf_slice cipher = ssh_string(&file);
    (void)ssh_string(&file); /* key derivation function */
    (void)ssh_string(&file); /* its options */
    uint32_t keys = tf_rd_u32(&file);
    tf_rd_init(&part, ssh_string(&file));
    tf_slice type = ssh_string(&part);
    tf_slice public_key = ssh_string(&part);
    tf_rd_init(&part, ssh_string(&file));
    if (!ok || keys != 1 || !tf_rd_ok(&file)) {
        return damaged;
    }
    if (!tf_slice_eq(type, tf_slice_str("ssh-ed25519"))) {
        return tf_slice_eq(type, tf_slice_str("ssh-rsa")) ? rsa : other_type;
    }
    if (!tf_slice_eq(cipher, tf_slice_str("none"))) {
        return "is encrypted: remove the passphrase from a copy with 'ssh-keygen -p -f COPY'";
    }
    (void)tf_rd_bytes(&part, 8); /* passphrase check */
    (void)ssh_string(&part);     /* the type again */
    (void)ssh_string(&part);     /* the public key again */
    tf_slice pair = ssh_string(&part);
    if (pair.len != TF_SEED_LEN + TF_NODE_ID_LEN) {
        return damaged;
    }
    memcpy(seed, pair.data, TF_SEED_LEN);
    return is_pair(seed, public_key) ? NULL : damaged;
}

/* Decodes the PEM block that follows `begin`, however its lines are indented or broken. Empty: missing or invalid. */
static tf_slice decode(uint8_t out[TF_KEY_FILE_MAX], tf_slice file, const char *begin)
{
    uint8_t group[4];
    size_t count = 0;
    size_t len = 0;
    const uint8_t *start = find(file, begin);
    bool ok = start != NULL;
    for (size_t i = ok ? (size_t)(start - file.data) + strlen(begin) : 0; ok && i < file.len && file.data[i] != '-';
         i++) {
        if (file.data[i] > ' ') {
            group[count++] = file.data[i];
        }
        if (count == sizeof(group)) {
            ok = EVP_DecodeBlock(out + len, group, sizeof(group)) == 3;
            len += 3u - (group[2] == '=') - (group[3] == '=');
            count = 0;
        }
    }
    tf_wipe(group, sizeof(group));
    return tf_slice_of(out, ok && count == 0 ? len : 0);
}

static const char *classify(tf_slice file)
{
    static const char *const signs[][2] = {
        {"BEGIN RSA PRIVATE", rsa},
        {"BEGIN EC PRIVATE", other_type},
        {"BEGIN DSA PRIVATE", other_type},
        {"BEGIN ENCRYPTED", "is encrypted: write a copy without the passphrase with 'openssl pkey -in FILE -out COPY'"},
        {"PRIVATE KEY", damaged},
        {"PuTTY-User-Key", "is in PuTTY's format: export it as an OpenSSH key"},
        {"PUBLIC KEY", public_only},
        {"BEGIN CERTIFICATE", public_only},
        {"ssh-", public_only},
        {"ecdsa-", public_only},
    };
    tf_node_id id;
    for (size_t i = 0; i < sizeof(signs) / sizeof(signs[0]); i++) {
        if (find(file, signs[i][0]) != NULL) {
            return signs[i][1];
        }
    }
    if (file.len < TF_NODE_ID_TEXT_LEN) {
        return no_key;
    }
    if ((file.data[2] == 0) != (file.data[3] == 0) && (file.data[4] == 0) != (file.data[5] == 0)) {
        return "is encoded as UTF-16: save it as UTF-8";
    }
    return tf_node_id_parse(&id, tf_slice_of(file.data, TF_NODE_ID_TEXT_LEN)) == TF_OK ? public_only : no_key;
}

const char *tf_key_import(uint8_t seed[TF_SEED_LEN], tf_slice file)
{
    uint8_t bytes[TF_KEY_FILE_MAX];
    if (file.len == 0 || file.len >= sizeof(bytes)) {
        return file.len == 0 ? no_key : "is too long for a key file";
    }
    const char *problem = NULL;
    tf_slice block = decode(bytes, file, "-----BEGIN OPENSSH PRIVATE KEY-----");
    if (block.len > 0) {
        problem = from_openssh(seed, block);
    } else {
        block = decode(bytes, file, "-----BEGIN PRIVATE KEY-----");
        problem = from_der(seed, block.len > 0 ? block : file);
    }
    tf_wipe(bytes, sizeof(bytes));
    ERR_clear_error();
    return problem == damaged ? classify(file) : problem;
}

const char *tf_key_problem(tf_slice file)
{
    uint8_t seed[TF_SEED_LEN];
    const char *problem = tf_key_import(seed, file);
    tf_wipe(seed, sizeof(seed));
    return problem != NULL ? problem : "cannot be loaded: out of memory";
}
