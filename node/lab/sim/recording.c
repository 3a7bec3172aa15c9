#include "node/lab/sim/recording.h"

#include <stdarg.h>
#include <stdio.h>

#define QUOTE_MAX 24u /* bytes of a bad line that an error shows */
#define UTF8_BOM "\xef\xbb\xbf"

/* -- parsing ------------------------------------------------------------------------------------------------------- */

__attribute__((format(printf, 2, 3))) static bool refuse(tf_recording_error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(error->text, sizeof(error->text), format, arguments);
    va_end(arguments);
    return false;
}

static bool refuse_line(tf_recording_error *error, tf_slice line, const char *cause)
{
    char quote[QUOTE_MAX + 1] = "";
    for (size_t i = 0; i < line.len && i < QUOTE_MAX; i++) {
        quote[i] = (char)(line.data[i] >= ' ' && line.data[i] <= '~' ? line.data[i] : '?');
    }
    return refuse(error, "'%s%s': %s", quote, line.len > QUOTE_MAX ? "..." : "", cause);
}

static bool take_prefix(tf_slice *text, const char *prefix)
{
    size_t len = strlen(prefix);
    if (text->len < len || memcmp(text->data, prefix, len) != 0) {
        return false;
    }
    *text = tf_slice_of(text->data + len, text->len - len);
    return true;
}

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

/* Takes a line that ends with LF, CRLF or CR, and returns it without surrounding blanks. */
static tf_slice take_line(tf_slice *text)
{
    const uint8_t *data = text->data;
    size_t end = 0;
    while (end < text->len && data[end] != '\n' && data[end] != '\r') {
        end++;
    }
    size_t next = end;
    next += next < text->len && data[next] == '\r' ? 1 : 0;
    next += next < text->len && data[next] == '\n' ? 1 : 0;
    *text = tf_slice_of(data + next, text->len - next);
    size_t start = 0;
    while (start < end && is_blank(data[start])) {
        start++;
    }
    while (start < end && is_blank(data[end - 1])) {
        end--;
    }
    return tf_slice_of(data + start, end - start);
}

static bool add_time(tf_recording *out, tf_slice line, tf_recording_error *error)
{
    uint32_t ms = 0;
    for (size_t i = 0; i < line.len; i++) {
        if (line.data[i] < '0' || line.data[i] > '9') {
            return refuse_line(error, line, "expected one whole number of milliseconds");
        }
        ms = ms * 10 + (uint32_t)(line.data[i] - '0');
        if (ms > TF_RECORDING_MS_MAX) {
            return refuse_line(error, line, "more than a day; times are milliseconds from the start of the trace");
        }
    }
    if (out->count > 0 && ms < out->times[out->count - 1]) {
        return refuse(error, "times must not decrease, but %u follows %u", ms, out->times[out->count - 1]);
    }
    out->times[out->count++] = ms;
    return true;
}

size_t tf_recording_room(size_t text_len)
{
    return text_len / 2 + 1;
}

bool tf_recording_parse(tf_recording *out, tf_slice text, tf_recording_error *error)
{
    out->count = 0;
    *error = (tf_recording_error){.line = 1};
    if (take_prefix(&text, "\x1f\x8b")) {
        return refuse(error, "the file is compressed; unpack it with gunzip");
    }
    if (take_prefix(&text, "\xff\xfe") || take_prefix(&text, "\xfe\xff")) {
        return refuse(error, "the file is UTF-16; save it as UTF-8");
    }
    (void)take_prefix(&text, UTF8_BOM);
    for (size_t number = 1; text.len > 0; number++) {
        tf_slice line = take_line(&text);
        if (line.len == 0 || line.data[0] == '#') {
            continue;
        }
        error->line = number;
        if (!add_time(out, line, error)) {
            return false;
        }
    }
    if (out->count == 0) {
        return refuse(error, "the trace is empty; expected one time in milliseconds on each line");
    }
    if (out->times[out->count - 1] == 0) {
        return refuse(error, "the last time must be above 0, because the trace repeats after it");
    }
    return true;
}

/* -- replay -------------------------------------------------------------------------------------------------------- */

static size_t count_before(const tf_recording *r, uint64_t ms)
{
    size_t low = 0;
    size_t high = r->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (r->times[middle] < ms) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

tf_slot tf_recording_next(const tf_recording *recording, uint64_t ms)
{
    uint64_t period = recording->times[recording->count - 1];
    uint64_t start = ms == 0 ? 0 : (ms - 1) / period * period;
    size_t first = count_before(recording, ms - start);
    uint64_t at = recording->times[first];
    uint64_t lines = count_before(recording, at + 1) - first;
    if (at == period) { /* this is also time 0 of the next round */
        lines += count_before(recording, 1);
    }
    return (tf_slot){.ms = start + at, .bytes = lines * TF_RECORDING_BYTES_PER_LINE};
}
