#include "node/mqtt/access/lines.h"

static bool is_one_of(uint8_t c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

static tf_slice trim(tf_slice text)
{
    while (text.len > 0 && is_one_of(text.data[0], " \t")) {
        text = tf_slice_of(text.data + 1, text.len - 1);
    }
    while (text.len > 0 && is_one_of(text.data[text.len - 1], " \t")) {
        text.len--;
    }
    return text;
}

static size_t span(tf_slice text, const char *separators)
{
    size_t len = 0;
    while (len < text.len && !is_one_of(text.data[len], separators)) {
        len++;
    }
    return len;
}

static bool skip(tf_slice *text, const char *prefix)
{
    size_t len = strlen(prefix);
    bool found = text->len >= len && memcmp(text->data, prefix, len) == 0;
    *text = found ? tf_slice_of(text->data + len, text->len - len) : *text;
    return found;
}

bool tf_mqtt_lines_next(tf_mqtt_lines *lines, tf_slice *line)
{
    tf_slice *rest = &lines->rest;
    while (rest->len > 0) {
        (void)skip(rest, "\xef\xbb\xbf"); /* on any line, since files get concatenated */
        size_t len = span(*rest, "\r\n");
        *line = trim(tf_slice_of(rest->data, len));
        *rest = tf_slice_of(rest->data + len, rest->len - len);
        (void)skip(rest, "\r");
        (void)skip(rest, "\n");
        lines->number++;
        if (line->len > 0 && line->data[0] != '#') {
            return true;
        }
    }
    return false;
}

tf_slice tf_mqtt_lines_cut(tf_slice *text, const char *separators)
{
    size_t len = span(*text, separators);
    size_t taken = len < text->len ? len + 1 : len;
    tf_slice first = trim(tf_slice_of(text->data, len));
    *text = trim(tf_slice_of(text->data + taken, text->len - taken));
    return first;
}

int tf_mqtt_lines_compare(tf_slice a, tf_slice b)
{
    if (a.len != b.len) {
        return a.len < b.len ? -1 : 1;
    }
    return a.len == 0 ? 0 : memcmp(a.data, b.data, a.len);
}
