/* Writes any bytes as text that is safe in a terminal or in XML. */
#include "node/lab/report.h"
#include "proto/mp.h"

size_t tf_lab_char_length(tf_slice text)
{
    const uint8_t c = text.data[0];
    const size_t len = c >= 0xf0 ? 4 : c >= 0xe0 ? 3 : c >= 0x80 ? 2 : 1;
    return len <= text.len && tf_utf8_is_valid(tf_slice_of(text.data, len)) ? len : 0;
}

/* The length of the first character. 0: it is a control character, or is invalid in UTF-8 or XML. */
static size_t printable_length(tf_slice text)
{
    const uint8_t *c = text.data;
    if (c[0] < 0x80) {
        return (c[0] >= ' ' && c[0] != 0x7f) || c[0] == '\n' || c[0] == '\t' ? 1 : 0;
    }
    const size_t len = tf_lab_char_length(text);
    if (len == 0) {
        return 0;
    }
    bool is_control = c[0] == 0xc2 && c[1] < 0xa0;                       /* U+0080 to U+009F */
    bool is_noncharacter = c[0] == 0xef && c[1] == 0xbf && c[2] >= 0xbe; /* U+FFFE and U+FFFF */
    return is_control || is_noncharacter ? 0 : len;
}

void tf_lab_escape(tf_slice text, tf_lab_format format, FILE *out)
{
    for (size_t at = 0, len = 0; at < text.len; at += len) {
        uint8_t c = text.data[at];
        len = printable_length(tf_slice_of(text.data + at, text.len - at));
        if (len == 0) {
            (void)fprintf(out, "\\x%02x", c);
            len = 1;
        } else if (format == TF_LAB_XML && strchr("<>&\"", c) != NULL) {
            (void)fprintf(out, "&%s;", c == '<' ? "lt" : c == '>' ? "gt" : c == '&' ? "amp" : "quot");
        } else {
            (void)fwrite(text.data + at, 1, len, out);
        }
    }
}
