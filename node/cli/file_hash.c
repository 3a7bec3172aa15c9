#include "node/cli/file_hash.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include <openssl/evp.h>
#include <openssl/sha.h>

#include "proto/amounts.h"

#define BLOCK_BYTES (128u << 10)
#define BYTES_PER_PAUSE (1u << 20)
#define WORDS_BYTES_MAX 1024u

static tf_hash text_of(const uint8_t sum[SHA256_DIGEST_LENGTH])
{
    static const char digits[] = "0123456789abcdef";
    tf_hash hash = {};
    for (size_t i = 0; i < SHA256_DIGEST_LENGTH; i++) {
        hash.text[2 * i] = digits[sum[i] >> 4];
        hash.text[2 * i + 1] = digits[sum[i] & 15];
    }
    return hash;
}

tf_hash tf_hash_of_bytes(tf_slice bytes)
{
    uint8_t sum[SHA256_DIGEST_LENGTH] = {};
    (void)SHA256(bytes.data, bytes.len, sum);
    return text_of(sum);
}

tf_hash tf_digest(const char *const *words)
{
    char joined[WORDS_BYTES_MAX];
    size_t len = 0;
    do {
        const size_t size = strlen(*words) + 1;
        TF_ASSERT(size <= sizeof(joined) - len);
        memcpy(joined + len, *words, size);
        len += size;
    } while (*++words != NULL);
    tf_hash hash = tf_hash_of_bytes(tf_slice_of(joined, len - 1));
    hash.text[TF_DIGEST_DIGITS] = '\0';
    return hash;
}

static int hash_blocks(EVP_MD_CTX *state, int fd, uint64_t size, bool (*goes_on)(void *ctx), void *ctx)
{
    uint8_t block[BLOCK_BYTES];
    for (uint64_t at = 0; at < size;) {
        const ssize_t got = pread(fd, block, (size_t)tf_min(sizeof(block), size - at), (off_t)at);
        if (got <= 0) {
            return got < 0 ? errno : 0;
        }
        if (EVP_DigestUpdate(state, block, (size_t)got) != 1) {
            return ENOMEM;
        }
        at += (uint64_t)got;
        if (goes_on != NULL && at % BYTES_PER_PAUSE == 0 && !goes_on(ctx)) {
            return ECANCELED;
        }
    }
    return 0;
}

int tf_hash_of_file(int fd, uint64_t size, tf_hash *out, bool (*goes_on)(void *ctx), void *ctx)
{
    uint8_t sum[SHA256_DIGEST_LENGTH] = {};
    EVP_MD_CTX *state = EVP_MD_CTX_new();
    const bool has_begun = state != NULL && EVP_DigestInit_ex(state, EVP_sha256(), NULL) == 1;
    int error = has_begun ? hash_blocks(state, fd, size, goes_on, ctx) : ENOMEM;
    if (error == 0 && EVP_DigestFinal_ex(state, sum, NULL) != 1) {
        error = ENOMEM;
    }
    EVP_MD_CTX_free(state);
    *out = text_of(sum);
    return error;
}
