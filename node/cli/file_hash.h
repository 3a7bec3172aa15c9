/* SHA-256 of bytes, words and files, as lowercase hexadecimal text. */
#ifndef TF_NODE_CLI_FILE_HASH_H
#define TF_NODE_CLI_FILE_HASH_H

#include "proto/types.h"

#define TF_HASH_DIGITS 64u
#define TF_HASH_SHORT_DIGITS 12 /* of a hash that people read */
#define TF_DIGEST_DIGITS 32u

typedef struct tf_hash {
    char text[TF_HASH_DIGITS + 1];
} tf_hash;

tf_hash tf_hash_of_bytes(tf_slice bytes);

/* The first TF_DIGEST_DIGITS digits of the hash of the words, with a zero byte between them. */
#define TF_DIGEST(...) tf_digest((const char *const[]){__VA_ARGS__, NULL})
tf_hash tf_digest(const char *const *words);

/* Hashes the first `size` bytes of a file, or all of a shorter one. Returns 0 or an errno. `goes_on` may be NULL. It is
 * called between blocks, and false ends the work with ECANCELED. */
int tf_hash_of_file(int fd, uint64_t size, tf_hash *out, bool (*goes_on)(void *ctx), void *ctx);

#endif
