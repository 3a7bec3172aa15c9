/* Base64 and base64url (RFC 4648) on top of OpenSSL's block functions. */
#ifndef TF_NODE_HTTP_BASE64_H
#define TF_NODE_HTTP_BASE64_H

#include "proto/types.h"

#define TF_BASE64_SIZE(bytes) (((size_t)(bytes) + 2) / 3 * 4 + 1) /* with padding and a NUL */

/* Both write a NUL-terminated text and return its length. The URL form has no padding. */
size_t tf_base64_encode(tf_slice bytes, char *out);
size_t tf_base64url_encode(tf_slice bytes, char *out);
/* Accepts both alphabets, with or without padding. *out points into `room`. False: malformed, or longer than `cap`. */
bool tf_base64_decode(tf_slice text, uint8_t *room, size_t cap, tf_slice *out);

#endif
