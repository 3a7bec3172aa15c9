#include "node/sys/config_text.h"

#include <strings.h>

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

static size_t line_length(tf_slice text, bool has_cr_ends)
{
    size_t len = 0;
    while (len < text.len && text.data[len] != '\n' && !(has_cr_ends && text.data[len] == '\r')) {
        len++;
    }
    return len;
}

static bool skip(tf_slice *text, const char *prefix)
{
    const size_t len = strlen(prefix);
    if (text->len < len || memcmp(text->data, prefix, len) != 0) {
        return false;
    }
    *text = tf_slice_of(text->data + len, text->len - len);
    return true;
}

/* In a file whose lines end with LF, a stray CR must not turn a part of a comment into a setting. */
tf_config_text tf_config_text_of(tf_slice file)
{
    (void)skip(&file, BYTE_ORDER_MARK);
    return (tf_config_text){.rest = file, .has_cr_ends = line_length(file, false) + 1 >= file.len};
}

tf_slice tf_config_take_line(tf_config_text *text)
{
    const tf_slice line = tf_slice_of(text->rest.data, line_length(text->rest, text->has_cr_ends));
    text->rest = tf_slice_of(line.data + line.len, text->rest.len - line.len);
    (void)skip(&text->rest, "\r");
    (void)skip(&text->rest, "\n");
    return line;
}

bool tf_config_is_blank(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\f' || c == '\v';
}

tf_slice tf_config_trim(tf_slice text)
{
    while (text.len > 0 && tf_config_is_blank(text.data[0])) {
        text = tf_slice_of(text.data + 1, text.len - 1);
    }
    while (text.len > 0 && tf_config_is_blank(text.data[text.len - 1])) {
        text.len--;
    }
    return text;
}

tf_slice tf_config_without_comment(tf_slice line)
{
    for (size_t i = 1; i < line.len; i++) {
        if (line.data[i] == ';' && tf_config_is_blank(line.data[i - 1])) {
            return tf_config_trim(tf_slice_of(line.data, i));
        }
    }
    return line;
}

bool tf_config_is_word(tf_slice text, const char *word)
{
    return text.len == strlen(word) && (text.len == 0 || strncasecmp((const char *)text.data, word, text.len) == 0);
}

tf_slice tf_config_before_separator(tf_slice line)
{
    size_t len = 0;
    while (len < line.len && line.data[len] != '=' && line.data[len] != ':') {
        len++;
    }
    return tf_slice_of(line.data, len);
}

tf_err tf_config_unwrap(tf_slice *value, char why[TF_WHY_MAX])
{
    const uint8_t *text = value->data;
    if (value->len == 0 || (text[0] != '"' && text[0] != '\'')) {
        size_t len = 0;
        while (len < value->len && !(text[len] == '#' && (len == 0 || text[len - 1] <= ' '))) {
            len++;
        }
        *value = tf_config_trim(tf_slice_of(text, len));
        return TF_OK;
    }
    const uint8_t *end = memchr(text + 1, text[0], value->len - 1);
    if (end == NULL) {
        return tf_why(why, "the closing quote is missing, or follows \" ;\", which starts a comment");
    }
    size_t len = (size_t)(end - text) - 1;
    tf_slice rest = tf_config_trim(tf_slice_of(end + 1, value->len - len - 2));
    *value = tf_config_trim(tf_slice_of(text + 1, len));
    return rest.len == 0 || rest.data[0] == '#' || rest.data[0] == ';'
               ? TF_OK
               : tf_why(why, "unexpected %s after the closing quote", tf_quote(rest).text);
}
