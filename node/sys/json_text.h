/* Writes bytes as JSON strings. All but tf_put_json_body are safe on a terminal. */
#ifndef TF_NODE_SYS_JSON_TEXT_H
#define TF_NODE_SYS_JSON_TEXT_H

#include <stdio.h>

#include "proto/types.h"

#define TF_JSON_ESCAPE_MAX sizeof("\\u0000")

/* Writes the escape for the character at text.data[at], and returns the length of that character. Returns 0 if the byte
 * needs no escape. Beyond what JSON requires, DEL and the characters of unsafe_text.h are escaped. */
size_t tf_json_escape(tf_slice text, size_t at, char out[TF_JSON_ESCAPE_MAX]);
/* A JSON string, in base64 if the text is not UTF-8. */
void tf_put_json_text(FILE *out, tf_slice text);
/* The shortest JSON string for a text, which must be UTF-8. Other bytes are written in base64. */
void tf_put_json_body(FILE *out, tf_slice body, bool is_text);
/* ,"name":"text", or ,"name_base64": where it is no UTF-8. */
void tf_put_bytes_field(FILE *out, const char *name, tf_slice bytes);

#endif
