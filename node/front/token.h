/* User tokens, which are JSON Web Tokens (G2), and the node ids of users (G4). */
#ifndef TF_NODE_FRONT_TOKEN_H
#define TF_NODE_FRONT_TOKEN_H

#include "node/config/config_gateway.h"
#include "node/front/json.h"
#include "node/front/token_key.h"

#define TF_TOKEN_MAX 4096u
#define TF_TOKEN_SECRET_MAX 1024u

typedef struct tf_token_secret {
    size_t len;
    uint8_t bytes[TF_TOKEN_SECRET_MAX + 2]; /* with room for a line ending */
    bool is_exposed;                        /* every user of the machine can read the file */
} tf_token_secret;

/* Decides which tokens a relay accepts. */
typedef struct tf_token_trust {
    tf_token_secret secrets[TF_GATEWAY_LIST_MAX];
    size_t secret_count;
    tf_token_keys keys;
    char audience[TF_REALM_MAX + 1]; /* "": `aud` is ignored, and the keys verify nothing */
} tf_token_trust;

typedef enum tf_token_fault { TF_TOKEN_INVALID, TF_TOKEN_EXPIRED, TF_TOKEN_FOREIGN } tf_token_fault;

typedef struct tf_token_verdict {
    const char *problem;             /* static; NULL: the token is valid */
    tf_token_fault fault;            /* only with a problem */
    char user[TF_USER_NAME_MAX + 1]; /* "" unless the signature and `sub` are valid */
    bool is_from_provider;           /* it is signed with a key, not with a secret */
} tf_token_verdict;

/* The path of the secret that signs. */
void tf_token_secret_path(const tf_config_gateway *config, const char *data, char out[TF_PATH_MAX + 16]);
/* Reads the first line of a file. With `create`, a missing file is created. The caller wipes *out. */
TF_MUST_CHECK tf_err tf_token_secret_load(tf_token_secret *out, const char *path, bool create, char why[TF_WHY_MAX]);

/* A relay leaves the path of its signing secret and its audience in the data directory, unless both are the defaults.
 * Reading them changes `config`, and does nothing if there is no such note. TF_ERR_USAGE, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_token_note_write(const tf_config_gateway *config, const char *data, char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_token_note_read(tf_config_gateway *config, const char *data, char why[TF_WHY_MAX]);

/* Consumes the claims. TF_ERR_LIMIT_BYTES, TF_ERR_NOMEM, TF_ERR_CRYPTO. */
TF_MUST_CHECK tf_err tf_token_sign(json_t *claims, const tf_token_secret *secret, char out[TF_TOKEN_MAX + 1]);
/* Returns the validated claims, or NULL. */
json_t *tf_token_verify(tf_slice token, const tf_token_trust *trust, int64_t now_ms, tf_token_verdict *verdict);

/* For these three, NULL claims (a guest's) restrict nothing. */
int64_t tf_token_expires_ms(const json_t *claims); /* INT64_MAX: never */
bool tf_token_allows(const json_t *claims, tf_slice channel);
bool tf_token_is_read_only(const json_t *claims);

/* The name has at most TF_ANY_USER_NAME_MAX bytes. */
tf_node_id tf_user_id(const char *realm, bool is_guest, tf_slice name);

#endif
