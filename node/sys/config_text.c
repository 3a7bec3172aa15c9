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

tf_unicode_space tf_unicode_space_at(tf_slice text, size_t at)
{
    static const unsigned others[] = {0x1680, 0x180e, 0x2028, 0x2029, 0x202f, 0x205f, 0x2060, 0x3000, 0xfeff};
    static const tf_unicode_space none = {0, 0};
    if (text.len - at < 2) {
        return none;
    }
    const uint8_t *c = text.data + at;
    if (c[0] == 0xc2 && c[1] == TF_NO_BREAK_SPACE) {
        return (tf_unicode_space){2, TF_NO_BREAK_SPACE};
    }
    if (text.len - at < 3 || (c[0] & 0xf0) != 0xe0 || (c[1] & 0xc0) != 0x80 || (c[2] & 0xc0) != 0x80) {
        return none;
    }
    const unsigned code = (c[0] & 0x0fu) << 12 | (c[1] & 0x3fu) << 6 | (c[2] & 0x3fu);
    bool is_space = code >= 0x2000 && code <= 0x200b;
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        is_space = is_space || code == others[i];
    }
    return is_space ? (tf_unicode_space){3, code} : none;
}

unsigned tf_unicode_space_find(tf_slice text)
{
    unsigned code = 0;
    for (size_t at = 0; code == 0 && at < text.len; at++) {
        code = tf_unicode_space_at(text, at).code;
    }
    return code;
}

unsigned tf_unicode_space_at_edge(tf_slice text)
{
    for (size_t at = 0; at < text.len; at++) {
        const tf_unicode_space space = tf_unicode_space_at(text, at);
        if (space.len > 0 && (at == 0 || at + space.len == text.len)) {
            return space.code;
        }
    }
    return 0;
}

const char *tf_unicode_space_name(unsigned code)
{
    return code == TF_NO_BREAK_SPACE ? "a no-break space" : "a Unicode space";
}
