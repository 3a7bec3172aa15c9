/* The public keys of token issuers. A key's type decides the one algorithm that it verifies. */
#ifndef TF_NODE_FRONT_TOKEN_KEY_H
#define TF_NODE_FRONT_TOKEN_KEY_H

#include "node/config/config_gateway.h"

typedef struct tf_token_key {
    struct evp_pkey_st *key;
    const char *algorithm; /* RS256, ES256 or EdDSA */
} tf_token_key;

typedef struct tf_token_keys {
    tf_token_key list[TF_GATEWAY_LIST_MAX];
    size_t count;
} tf_token_keys;

/* Adds the keys of all the PEM files to an empty set. Clear the set in either case. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_token_keys_load(tf_token_keys *keys, const tf_config_list *paths, char why[TF_WHY_MAX]);
/* Adds the keys of one PEM text. Returns NULL, or a static explanation. */
const char *tf_token_keys_add(tf_token_keys *keys, tf_slice pem);
void tf_token_keys_clear(tf_token_keys *keys);

/* The signature has the form of RFC 7518. */
bool tf_token_key_verifies(const tf_token_key *key, tf_slice text, tf_slice signature);

#endif
