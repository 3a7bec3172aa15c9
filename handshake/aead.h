/* AEAD encryption of datagram packets, with cipher contexts that many keys share.
 *
 * An OpenSSL cipher context takes more than 1 KiB, and a connection has up to four keys. So a key is stored as plain
 * bytes and loaded into a shared context when it is used. It stays there until another key needs the context or the key
 * is erased. One thread at a time, for a tf_aead and all its keys together. */
#ifndef TF_HANDSHAKE_AEAD_H
#define TF_HANDSHAKE_AEAD_H

#include "handshake/offer.h"
#include "proto/limits.h"
#include "proto/types.h"

#define TF_AEAD_KEY_MAX 32u
#define TF_AEAD_IV_LEN 12u

typedef struct tf_aead tf_aead;

/* A zeroed struct holds no key. A key may be moved by assignment. */
typedef struct tf_aead_key {
    uint64_t id; /* unique within its tf_aead; 0: no key */
    tf_cipher cipher;
    uint8_t bytes[TF_AEAD_KEY_MAX];
    uint8_t iv[TF_AEAD_IV_LEN];
} tf_aead_key;

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_aead_new(tf_aead **out, const tf_mem *mem);
/* Erase its keys first. NULL is fine. */
void tf_aead_free(tf_aead *aead);

/* Erases *key and stores a new key in it. AES-128-GCM uses the first 16 bytes. TF_ERR_NOMEM or TF_ERR_CRYPTO: the cipher
 * is not available, and *key holds no key. */
TF_MUST_CHECK tf_err tf_aead_key_set(tf_aead *aead, tf_aead_key *key, tf_cipher cipher,
                                     const uint8_t bytes[TF_AEAD_KEY_MAX], const uint8_t iv[TF_AEAD_IV_LEN]);
/* Wipes the key, and its key schedule if a context holds it. */
void tf_aead_key_erase(tf_aead *aead, tf_aead_key *key);
/* Whether a context holds the key schedule of the key with this id. */
bool tf_aead_is_loaded(const tf_aead *aead, uint64_t id);

/* out holds the packet header, followed by room for the ciphertext and the tag. */
TF_MUST_CHECK bool tf_aead_seal(tf_aead *aead, const tf_aead_key *key, uint64_t pn, tf_slice plain, uint8_t *out);
/* packet is at least TF_PACKET_MIN bytes long. False: it is not authentic, and out is of no use. */
TF_MUST_CHECK bool tf_aead_open(tf_aead *aead, const tf_aead_key *key, uint64_t pn, tf_slice packet, uint8_t *out);

#endif
