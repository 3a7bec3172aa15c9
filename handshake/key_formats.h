/* Ed25519 secret keys in the formats of other tools: PKCS #8 (PEM or DER) and OpenSSH. Any thread. */
#ifndef TF_HANDSHAKE_KEY_FORMATS_H
#define TF_HANDSHAKE_KEY_FORMATS_H

#include "handshake/public.h"

#define TF_KEY_FILE_MAX 16384u /* enough to recognize a large RSA key */

/* Returns NULL and fills the seed, or returns why the file is unusable, as a phrase to follow its name. The phrase
 * never quotes the file. The caller wipes the seed in both cases. */
const char *tf_key_import(uint8_t seed[TF_SEED_LEN], tf_slice file);

/* The phrase for a file that tf_identity_parse has refused. */
const char *tf_key_problem(tf_slice file);

#endif
