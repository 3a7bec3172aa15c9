/* The syntax that configurations and the files of remotes share: lines, keys, quotes and comments. */
#ifndef TF_NODE_SYS_CONFIG_TEXT_H
#define TF_NODE_SYS_CONFIG_TEXT_H

#include "node/sys/why.h"

typedef struct tf_config_text {
    tf_slice rest;
    bool has_cr_ends; /* CR ends a line, because the file has no LF before its last byte */
} tf_config_text;

/* Skips a UTF-8 byte order mark. */
tf_config_text tf_config_text_of(tf_slice file);
/* Call it while `rest` is not empty. The line is not trimmed. */
tf_slice tf_config_take_line(tf_config_text *text);

bool tf_config_is_blank(uint8_t c);
/* Without the blanks around it. */
tf_slice tf_config_trim(tf_slice text);
/* Compares without regard to case. */
bool tf_config_is_word(tf_slice text, const char *word);
/* The text before the first = or :, or all of it. */
tf_slice tf_config_before_separator(tf_slice line);
/* Removes a comment that starts with a blank and a semicolon. */
tf_slice tf_config_without_comment(tf_slice line);
/* Removes the quotes around a value and a # comment after it. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_config_unwrap(tf_slice *value, char why[TF_WHY_MAX]);

#define TF_NO_BREAK_SPACE 0xa0u
#define TF_IDEOGRAPHIC_SPACE 0x3000u

/* A space beyond ASCII, or one without width. They come with text that is pasted from a web page or a document. */
typedef struct tf_unicode_space {
    size_t len; /* of its UTF-8; 0: there is none */
    unsigned code;
} tf_unicode_space;

/* The one that starts at text.data[at]. `at` may be text.len. */
tf_unicode_space tf_unicode_space_at(tf_slice text, size_t at);
/* The code point of the first one in the text, or 0. */
unsigned tf_unicode_space_find(tf_slice text);
/* The code point of one at the start or the end of the text, or 0. */
unsigned tf_unicode_space_at_edge(tf_slice text);
/* A name for messages, such as "a no-break space". */
const char *tf_unicode_space_name(unsigned code);

#endif
