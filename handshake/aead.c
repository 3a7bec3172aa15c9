#include "handshake/aead.h"

#include <openssl/evp.h>

#include "handshake/identity.h"

#define CIPHERS 2u
#define SLOTS 61u /* keys of one cipher that can be loaded at once; prime, because a connection takes ids in strides */

typedef struct slot {
    EVP_CIPHER_CTX *ctx; /* NULL until the slot is first used */
    uint64_t loaded;     /* the id of its key; 0: none */
} slot;

struct tf_aead {
    const tf_mem *mem;
    uint64_t last_id;
    slot slots[CIPHERS][SLOTS];
};

tf_err tf_aead_new(tf_aead **out, const tf_mem *mem)
{
    tf_aead *aead = tf_alloc(mem, sizeof(*aead));
    if (aead == NULL) {
        return TF_ERR_NOMEM;
    }
    aead->mem = mem;
    *out = aead;
    return TF_OK;
}

static void slot_clear(slot *s)
{
    EVP_CIPHER_CTX_free(s->ctx); /* wipes the key schedule */
    *s = (slot){0};
}

void tf_aead_free(tf_aead *aead)
{
    if (aead == NULL) {
        return;
    }
    for (size_t cipher = 0; cipher < CIPHERS; cipher++) {
        for (size_t i = 0; i < SLOTS; i++) {
            slot_clear(&aead->slots[cipher][i]);
        }
    }
    tf_free(aead->mem, aead, sizeof(*aead));
}

static slot *slot_of(tf_aead *aead, tf_cipher cipher, uint64_t id)
{
    return &aead->slots[cipher == TF_CIPHER_AES_128_GCM ? 0 : 1][id % SLOTS];
}

static tf_err slot_prepare(slot *s, tf_cipher cipher)
{
    if (s->ctx != NULL) {
        return TF_OK;
    }
    s->ctx = EVP_CIPHER_CTX_new();
    if (s->ctx == NULL) {
        return TF_ERR_NOMEM;
    }
    const EVP_CIPHER *type = cipher == TF_CIPHER_AES_128_GCM ? EVP_aes_128_gcm() : EVP_chacha20_poly1305();
    if (EVP_CipherInit_ex(s->ctx, type, NULL, NULL, NULL, 1) != 1) {
        slot_clear(s);
        return TF_ERR_CRYPTO;
    }
    return TF_OK;
}

tf_err tf_aead_key_set(tf_aead *aead, tf_aead_key *key, tf_cipher cipher, const uint8_t bytes[TF_AEAD_KEY_MAX],
                       const uint8_t iv[TF_AEAD_IV_LEN])
{
    tf_aead_key_erase(aead, key);
    uint64_t id = ++aead->last_id;
    tf_err err = slot_prepare(slot_of(aead, cipher, id), cipher); /* now, so that no packet needs an allocation */
    if (err != TF_OK) {
        return err;
    }
    key->id = id;
    key->cipher = cipher;
    memcpy(key->bytes, bytes, TF_AEAD_KEY_MAX);
    memcpy(key->iv, iv, TF_AEAD_IV_LEN);
    return TF_OK;
}

void tf_aead_key_erase(tf_aead *aead, tf_aead_key *key)
{
    static const uint8_t zeros[TF_AEAD_KEY_MAX] = {0};
    if (key->id == 0) {
        return;
    }
    slot *s = slot_of(aead, key->cipher, key->id);
    if (s->loaded == key->id) {
        s->loaded = 0;
        if (EVP_CipherInit_ex(s->ctx, NULL, NULL, zeros, NULL, -1) != 1) {
            slot_clear(s);
        }
    }
    tf_wipe(key, sizeof(*key));
}

bool tf_aead_is_loaded(const tf_aead *aead, uint64_t id)
{
    return id != 0 && (aead->slots[0][id % SLOTS].loaded == id || aead->slots[1][id % SLOTS].loaded == id);
}

/* Returns a context set up with the key and the nonce of packet pn, or NULL on failure. */
static EVP_CIPHER_CTX *begin(tf_aead *aead, const tf_aead_key *key, uint64_t pn, bool seals)
{
    uint8_t nonce[TF_AEAD_IV_LEN];
    slot *s = slot_of(aead, key->cipher, key->id);
    if (key->id == 0 || slot_prepare(s, key->cipher) != TF_OK) {
        return NULL;
    }
    memcpy(nonce, key->iv, TF_AEAD_IV_LEN);
    for (unsigned i = 0; i < 8; i++) {
        nonce[TF_AEAD_IV_LEN - 1 - i] ^= (uint8_t)(pn >> (8 * i));
    }
    if (EVP_CipherInit_ex(s->ctx, NULL, NULL, s->loaded == key->id ? NULL : key->bytes, nonce, seals ? 1 : 0) != 1) {
        slot_clear(s);
        return NULL;
    }
    s->loaded = key->id;
    return s->ctx;
}

bool tf_aead_seal(tf_aead *aead, const tf_aead_key *key, uint64_t pn, tf_slice plain, uint8_t *out)
{
    int len = 0;
    uint8_t *sealed = out + TF_PACKET_HEADER;
    EVP_CIPHER_CTX *ctx = begin(aead, key, pn, true);
    return ctx != NULL && EVP_EncryptUpdate(ctx, NULL, &len, out, (int)TF_PACKET_HEADER) == 1 &&
           EVP_EncryptUpdate(ctx, sealed, &len, plain.data, (int)plain.len) == 1 && (size_t)len == plain.len &&
           EVP_EncryptFinal_ex(ctx, sealed + plain.len, &len) == 1 && len == 0 &&
           EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_GET_TAG, (int)TF_PACKET_TAG, sealed + plain.len) == 1;
}

bool tf_aead_open(tf_aead *aead, const tf_aead_key *key, uint64_t pn, tf_slice packet, uint8_t *out)
{
    uint8_t tag[TF_PACKET_TAG];
    int len = 0;
    size_t plain_len = packet.len - TF_PACKET_HEADER - TF_PACKET_TAG;
    memcpy(tag, packet.data + packet.len - TF_PACKET_TAG, TF_PACKET_TAG);
    EVP_CIPHER_CTX *ctx = begin(aead, key, pn, false);
    return ctx != NULL && EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, (int)TF_PACKET_TAG, tag) == 1 &&
           EVP_DecryptUpdate(ctx, NULL, &len, packet.data, (int)TF_PACKET_HEADER) == 1 &&
           EVP_DecryptUpdate(ctx, out, &len, packet.data + TF_PACKET_HEADER, (int)plain_len) == 1 &&
           (size_t)len == plain_len && EVP_DecryptFinal_ex(ctx, out + plain_len, &len) == 1;
}
