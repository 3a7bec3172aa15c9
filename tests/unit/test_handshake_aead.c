/* handshake/aead: keys that share cipher contexts behave like keys with contexts of their own. */
#include "handshake/aead.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

#define KEYS 300u /* several for each context */
#define PLAIN "payload"
#define PLAIN_LEN (sizeof(PLAIN) - 1)

typedef struct packet {
    uint8_t bytes[TF_PACKET_HEADER + PLAIN_LEN + TF_PACKET_TAG];
} packet;

static tf_aead *new_aead(void)
{
    tf_aead *aead = NULL;
    ck_assert_int_eq(tf_aead_new(&aead, tf_test_mem()), TF_OK);
    return aead;
}

/* The same number always gives the same key. Both ciphers occur. */
static void set_key(tf_aead *aead, tf_aead_key *key, size_t number)
{
    const uint8_t bytes[TF_AEAD_KEY_MAX] = {1, (uint8_t)number, (uint8_t)(number >> 8)};
    const uint8_t iv[TF_AEAD_IV_LEN] = {2};
    tf_cipher cipher = number % 2 == 0 ? TF_CIPHER_AES_128_GCM : TF_CIPHER_CHACHA20_POLY1305;
    ck_assert_int_eq(tf_aead_key_set(aead, key, cipher, bytes, iv), TF_OK);
}

static packet seal(tf_aead *aead, const tf_aead_key *key, uint64_t pn)
{
    packet p = {{0}};
    ck_assert(tf_aead_seal(aead, key, pn, tf_slice_str(PLAIN), p.bytes));
    return p;
}

static bool opens(tf_aead *aead, const tf_aead_key *key, uint64_t pn, const packet *p)
{
    uint8_t out[PLAIN_LEN];
    return tf_aead_open(aead, key, pn, tf_slice_of(p->bytes, sizeof(p->bytes)), out) &&
           memcmp(out, PLAIN, PLAIN_LEN) == 0;
}

static packet seal_alone(size_t number, uint64_t pn)
{
    tf_aead *aead = new_aead();
    tf_aead_key key = {0};
    set_key(aead, &key, number);
    packet p = seal(aead, &key, pn);
    tf_aead_key_erase(aead, &key);
    tf_aead_free(aead);
    return p;
}

START_TEST(aead_shared_contexts_give_the_same_packets)
{
    static tf_aead_key keys[KEYS];
    tf_aead *aead = new_aead();
    tf_test_random random;
    tf_test_random_init(&random, 1);
    for (size_t i = 0; i < KEYS; i++) {
        set_key(aead, &keys[i], i);
    }
    for (uint64_t pn = 0; pn < 3000; pn++) {
        size_t i = (size_t)tf_test_random_below(&random, KEYS);
        size_t other = (i + 1 + (size_t)tf_test_random_below(&random, KEYS - 1)) % KEYS;
        packet expected = seal_alone(i, pn);
        ck_assert(!opens(aead, &keys[other], pn, &expected));
        if (tf_test_random_chance(&random, 1, 2)) {
            packet p = seal(aead, &keys[i], pn);
            ck_assert_mem_eq(p.bytes, expected.bytes, sizeof(p.bytes));
        } else {
            ck_assert(opens(aead, &keys[i], pn, &expected));
        }
    }
    for (size_t i = 0; i < KEYS; i++) {
        tf_aead_key_erase(aead, &keys[i]);
    }
    tf_aead_free(aead);
}
END_TEST

START_TEST(aead_erased_key_is_unloaded)
{
    static const uint8_t zeros[TF_AEAD_KEY_MAX] = {0};
    tf_aead *aead = new_aead();
    for (size_t number = 0; number < 2; number++) {
        tf_aead_key key = {0};
        set_key(aead, &key, number);
        packet p = seal(aead, &key, 0);
        uint64_t id = key.id;
        ck_assert(tf_aead_is_loaded(aead, id));
        tf_aead_key_erase(aead, &key);
        ck_assert(!tf_aead_is_loaded(aead, id));
        ck_assert_mem_eq(key.bytes, zeros, sizeof(zeros));
        ck_assert(!opens(aead, &key, 0, &p));
        ck_assert(!tf_aead_seal(aead, &key, 1, tf_slice_str(PLAIN), p.bytes));
    }
    tf_aead_free(aead);
}
END_TEST

START_TEST(aead_replaced_key_is_unloaded)
{
    tf_aead *aead = new_aead();
    tf_aead_key key = {0};
    set_key(aead, &key, 0);
    packet p = seal(aead, &key, 0);
    uint64_t id = key.id;
    set_key(aead, &key, 2);
    ck_assert(!tf_aead_is_loaded(aead, id));
    ck_assert(!opens(aead, &key, 0, &p));
    tf_aead_key_erase(aead, &key);
    tf_aead_free(aead);
}
END_TEST

START_TEST(aead_out_of_memory_is_reported)
{
    tf_aead *aead = NULL;
    tf_test_heap_fail_at(tf_test_heap_shared(), 0, false);
    ck_assert_int_eq(tf_aead_new(&aead, tf_test_mem()), TF_ERR_NOMEM);
    ck_assert_ptr_null(aead);
    tf_test_heap_fail_never(tf_test_heap_shared());
    tf_aead_free(NULL);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {aead_shared_contexts_give_the_same_packets, aead_erased_key_is_unloaded,
                                  aead_replaced_key_is_unloaded, aead_out_of_memory_is_reported, NULL};
    return tf_test_run("handshake/aead", tests);
}
