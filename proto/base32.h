/* Base32 with the alphabet of RFC 4648, in lower case and without padding: the text of node ids and tickets. Pure. */
#ifndef TF_PROTO_BASE32_H
#define TF_PROTO_BASE32_H

#include "proto/types.h"

#define TF_BASE32_ALPHABET "abcdefghijklmnopqrstuvwxyz234567"
/* The number of characters for this many bytes. */
#define TF_BASE32_LEN(bytes) ((8 * (bytes) + 4) / 5)

/* Writes TF_BASE32_LEN(bytes.len) characters and a terminator. */
void tf_base32_encode(tf_slice bytes, char *out);
/* Returns the number of bytes. 0: they exceed `cap`, or tf_base32_encode would not have written this text. */
size_t tf_base32_decode(tf_slice text, uint8_t *out, size_t cap);

#endif
