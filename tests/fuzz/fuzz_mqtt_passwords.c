/* MQTT passwords: any text is refused with a line number, or gives hashes within their bounds, whose check agrees
 * with OpenSSL's PBKDF2 wherever it pauses. Input: the file. */
#include <openssl/evp.h>

#include "node/mqtt/access/passwords.h"
#include "tests/fuzz/fuzz.h"

#define ITERATIONS 5u

static bool is_password(const tf_mqtt_hash *hash, const char *password)
{
    tf_mqtt_hashing hashing;
    tf_mqtt_hashing_start(&hashing, hash, tf_slice_str(password));
    for (uint32_t budget = 3; !tf_mqtt_hashing_run(&hashing, &budget); budget = 3) {
        TF_ASSERT(budget == 0);
    }
    return tf_mqtt_hashing_end(&hashing, hash);
}

static void check_hash(tf_mqtt_hash hash)
{
    TF_ASSERT(hash.iterations <= TF_MQTT_ITERATIONS_MAX && hash.salt_len > 0 && hash.salt_len <= TF_MQTT_SALT_MAX);
    hash.iterations = 1 + hash.iterations % ITERATIONS;
    TF_ASSERT(PKCS5_PBKDF2_HMAC("right", 5, hash.salt, (int)hash.salt_len, (int)hash.iterations, EVP_sha512(),
                                sizeof(hash.digest), hash.digest) == 1);
    TF_ASSERT(is_password(&hash, "right") && !is_password(&hash, "wrong"));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char why[TF_WHY_MAX];
    tf_mqtt_passwords *passwords = NULL;
    if (tf_mqtt_passwords_parse(&passwords, tf_slice_of(data, size), why) != TF_OK) {
        TF_ASSERT(passwords == NULL && why[0] >= '1' && why[0] <= '9');
        return 0;
    }
    const tf_mqtt_hash *hash = tf_mqtt_passwords_decoy(passwords);
    if (hash != NULL) {
        check_hash(*hash);
    }
    TF_ASSERT(tf_mqtt_passwords_find(passwords, tf_slice_str("")) == NULL);
    tf_mqtt_passwords_free(passwords);
    return 0;
}
