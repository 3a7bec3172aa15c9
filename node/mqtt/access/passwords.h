/* Mosquitto's password files, and the check of a password against one of their hashes. */
#ifndef TF_NODE_MQTT_ACCESS_PASSWORDS_H
#define TF_NODE_MQTT_ACCESS_PASSWORDS_H

#include "node/sys/why.h"

#define TF_MQTT_ITERATIONS_MAX 1000000u
#define TF_MQTT_SALT_MAX 64u
#define TF_MQTT_HASH_LEN 64u

typedef struct tf_mqtt_passwords tf_mqtt_passwords;

typedef struct tf_mqtt_hash {
    uint32_t iterations; /* of PBKDF2; 0: one SHA-512 of the password and the salt */
    uint32_t salt_len;
    uint8_t salt[TF_MQTT_SALT_MAX];
    uint8_t digest[TF_MQTT_HASH_LEN];
} tf_mqtt_hash;

/* The text must outlive the result. TF_ERR_USAGE: `why` starts with the number of the line and a colon, and quotes
 * nothing that could be a password. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_passwords_parse(tf_mqtt_passwords **out, tf_slice text, char why[TF_WHY_MAX]);
/* These three take NULL as an empty file. */
void tf_mqtt_passwords_free(tf_mqtt_passwords *passwords);
const tf_mqtt_hash *tf_mqtt_passwords_find(const tf_mqtt_passwords *passwords, tf_slice user);
/* Some hash of the file, so that an unknown user takes as long as a known one. NULL: the file has none. */
const tf_mqtt_hash *tf_mqtt_passwords_decoy(const tf_mqtt_passwords *passwords);

/* A check in progress. It starts zeroed, and only passwords.c changes it. */
typedef struct tf_mqtt_hashing {
    struct evp_mac_ctx_st *mac;
    uint32_t left; /* iterations */
    bool has_failed;
    uint8_t block[TF_MQTT_HASH_LEN];
    uint8_t sum[TF_MQTT_HASH_LEN];
} tf_mqtt_hashing;

void tf_mqtt_hashing_start(tf_mqtt_hashing *hashing, const tf_mqtt_hash *hash, tf_slice password);
/* Takes each iteration from *budget. True: it has finished. */
bool tf_mqtt_hashing_run(tf_mqtt_hashing *hashing, uint32_t *budget);
/* Ends the check, also an unfinished one. True if the password is right; that takes constant time. */
bool tf_mqtt_hashing_end(tf_mqtt_hashing *hashing, const tf_mqtt_hash *hash);

#endif
