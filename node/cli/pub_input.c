#include "node/cli/pub_input.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <event2/event.h>

#include "proto/limits.h"

#define READ_MAX ((size_t)64 << 10)
#define SAMPLE_MAX 4096 /* a zero byte among this many first bytes marks a binary file */

static const char *name_of(const tf_pub_input *input)
{
    return input->path == NULL ? "stdin" : input->path;
}

static void fail(tf_pub_input *input, int code, const char *what)
{
    tf_complain("pub", "%s", what);
    input->code = code;
}

static void too_long(tf_pub_input *input)
{
    if (input->is_whole) {
        tf_complain("pub", "%s is longer than %u bytes, the limit of one message", name_of(input), TF_BODY_MAX);
    } else {
        tf_complain("pub", "message %llu is longer than %u bytes", (unsigned long long)input->taken + 1, TF_BODY_MAX);
    }
    input->code = TF_EXIT_REFUSED;
}

static bool is_utf16(const uint8_t *text, ssize_t len)
{
    return len >= 4 && ((memcmp(text, "\xff\xfe", 2) == 0 && text[3] == 0) || memcmp(text, "\xfe\xff\0", 3) == 0);
}

/* Splitting a binary file into lines would damage it. A read error is reported when the lines are read. */
static int refuse_binary(const tf_pub_input *input, off_t size)
{
    uint8_t sample[SAMPLE_MAX];
    /* A file without a size, such as one in /proc, may give its data only once. */
    const ssize_t len = size > 0 ? pread(input->fd, sample, sizeof(sample), 0) : 0;
    if (len <= 0 || memchr(sample, '\0', (size_t)len) == NULL) {
        return TF_EXIT_OK;
    }
    if (is_utf16(sample, len)) {
        return tf_usage("pub", "%s looks like UTF-16; convert it to UTF-8, or transfer the file with `twofold send`",
                        input->path);
    }
    return tf_usage("pub",
                    "%s has a zero byte, so it is not UTF-8 text; transfer the file with `twofold send`, or add "
                    "--whole for one message, or -0 for messages that end with a zero byte",
                    input->path);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

int tf_pub_input_open(tf_pub_input *input)
{
    struct stat st;
    if (input->source != TF_PUB_LINES) {
        return TF_EXIT_OK;
    }
    input->fd = input->path == NULL ? STDIN_FILENO : open(input->path, O_RDONLY | O_CLOEXEC);
    if (input->fd < 0 || fstat(input->fd, &st) != 0 || S_ISDIR(st.st_mode)) {
        return tf_usage("pub", "cannot read %s: %s", name_of(input),
                        input->fd >= 0 && S_ISDIR(st.st_mode) ? "it is a directory" : strerror(errno));
    }
    input->always_ready = S_ISREG(st.st_mode);
    if (input->is_whole && input->always_ready && st.st_size - lseek(input->fd, 0, SEEK_CUR) > (off_t)TF_BODY_MAX) {
        too_long(input);
        return input->code;
    }
    if (input->path != NULL && input->always_ready && !input->is_whole && input->delimiter != '\0') {
        const int code = refuse_binary(input, st.st_size);
        if (code != TF_EXIT_OK) {
            return code;
        }
    }
    input->cap = READ_MAX + TF_BODY_MAX + 1;
    input->buf = malloc(input->cap);
    if (input->buf == NULL) {
        tf_complain("pub", "out of memory");
        return TF_EXIT_INTERNAL;
    }
    return TF_EXIT_OK;
}

static void on_readable(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_pub_input *input = ctx;
    input->ready = true;
}

bool tf_pub_input_watch(tf_pub_input *input, tf_node *node)
{
    if (input->source != TF_PUB_LINES || input->always_ready) {
        return true;
    }
    input->readable = event_new(tf_node_loop(node), input->fd, EV_READ, on_readable, input);
    if (input->readable == NULL) {
        return false;
    }
    if (event_add(input->readable, NULL) != 0) { /* a descriptor that cannot be waited for, such as /dev/null */
        event_free(input->readable);
        input->readable = NULL;
        input->always_ready = true;
    }
    return true;
}

void tf_pub_input_close(tf_pub_input *input)
{
    if (input->readable != NULL) {
        event_free(input->readable);
        input->readable = NULL;
    }
    if (input->fd > STDERR_FILENO) {
        (void)close(input->fd);
        input->fd = -1;
    }
    free(input->buf);
    input->buf = NULL;
}

/* -- lines --------------------------------------------------------------------------------------------------------- */

/* Like one read, but in the steps that the limit allows. The end of the input is seen regardless of the limit. */
static ssize_t read_limited(const tf_pub_input *input, size_t most)
{
    int waiting = 0;
    if (input->limit == NULL || ioctl(input->fd, FIONREAD, &waiting) != 0 || waiting == 0) {
        return read(input->fd, input->buf + input->len, most);
    }
    tf_pub_input ahead = *input;
    size_t left = (size_t)waiting < most ? (size_t)waiting : most;
    ssize_t got = 0;
    do {
        const size_t step = input->limit(input->limit_ctx, &ahead, ahead.len == input->len);
        errno = EAGAIN;
        got = step == 0 ? -1 : read(input->fd, ahead.buf + ahead.len, step < left ? step : left);
        if (got > 0) {
            ahead.len += (size_t)got;
            left -= (size_t)got;
        }
    } while (got > 0 && left > 0);
    return ahead.len > input->len ? (ssize_t)(ahead.len - input->len) : got;
}

/* Reads once. */
static void fill(tf_pub_input *input)
{
    if (input->at > 0) {
        memmove(input->buf, input->buf + input->at, input->len - input->at);
        input->len -= input->at;
        input->at = 0;
    }
    size_t room = input->cap - input->len;
    ssize_t got = read_limited(input, room < READ_MAX ? room : READ_MAX);
    if (got < 0 && errno != EINTR && errno != EAGAIN) {
        tf_complain("pub", "cannot read %s: %s", name_of(input), strerror(errno));
        input->code = TF_EXIT_USAGE;
    }
    if (!input->is_whole && input->taken == 0 && input->len == 0 && is_utf16(input->buf, got)) {
        tf_complain("pub", "warning: %s looks like UTF-16, but is split and sent as bytes; convert it to UTF-8",
                    name_of(input));
    }
    input->eof = got == 0;
    input->len += got > 0 ? (size_t)got : 0;
    input->ready = false;
    if (!input->eof && input->readable != NULL) {
        (void)event_add(input->readable, NULL);
    }
}

bool tf_pub_input_split(const tf_pub_input *input, tf_slice *rest, tf_slice *message)
{
    const uint8_t *end = rest->len == 0 || input->is_whole ? NULL : memchr(rest->data, input->delimiter, rest->len);
    *message = tf_slice_of(rest->data, end != NULL ? (size_t)(end - rest->data) : rest->len);
    size_t used = message->len + (end != NULL ? 1 : 0);
    *rest = tf_slice_of(rest->data + used, rest->len - used);
    return end != NULL || (input->is_whole && input->eof);
}

/* A whole line of what was read; `used`: what it takes with its end. */
static bool read_line(tf_pub_input *input, tf_slice *line)
{
    size_t have = input->len - input->at;
    tf_slice rest = tf_slice_of(input->buf + input->at, have);
    if (tf_pub_input_split(input, &rest, line) || (input->eof && have > 0)) {
        input->used = have - rest.len;
        return !tf_pub_input_is_over(input);
    }
    if (have > TF_BODY_MAX) {
        too_long(input);
    }
    return false;
}

static bool next_line(tf_pub_input *input, bool *reads, tf_slice *line)
{
    while (!read_line(input, line)) {
        if (input->code >= 0 || input->eof || !*reads || !(input->always_ready || input->ready)) {
            return false;
        }
        *reads = false;
        fill(input);
        if (input->code >= 0) {
            return false;
        }
    }
    return true;
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

static bool made_message(tf_pub_input *input, tf_slice *body)
{
    size_t need = input->size < 24 ? 24 : (size_t)input->size;
    if (input->buf == NULL) {
        input->cap = need;
        input->buf = malloc(need);
        if (input->buf == NULL) {
            fail(input, TF_EXIT_INTERNAL, "out of memory");
            return false;
        }
    }
    int len = snprintf((char *)input->buf, input->cap, "%llu", (unsigned long long)input->taken + 1);
    size_t used = (size_t)len;
    if (used < input->size) {
        memset(input->buf + used, '.', (size_t)input->size - used);
        used = (size_t)input->size;
    }
    *body = tf_slice_of(input->buf, used);
    return true;
}

bool tf_pub_input_next(tf_pub_input *input, bool *reads, tf_slice *body)
{
    if (input->code >= 0) {
        return false;
    }
    input->used = 0;
    switch (input->source) {
    case TF_PUB_ONE:
        *body = tf_slice_str(input->message);
        return input->taken == 0;
    case TF_PUB_MADE:
        return input->taken < input->count && made_message(input, body);
    case TF_PUB_LINES:
        return next_line(input, reads, body);
    }
    TF_UNREACHABLE();
}

void tf_pub_input_take(tf_pub_input *input)
{
    input->taken++;
    input->at += input->used;
    input->used = 0;
}

tf_slice tf_pub_input_rest(const tf_pub_input *input)
{
    bool consumed = input->source == TF_PUB_LINES && !input->always_ready;
    return consumed ? tf_slice_of(input->buf + input->at, input->len - input->at) : tf_slice_of(NULL, 0);
}

bool tf_pub_input_is_over(const tf_pub_input *input)
{
    switch (input->source) {
    case TF_PUB_ONE:
        return input->taken == 1;
    case TF_PUB_MADE:
        return input->taken == input->count;
    case TF_PUB_LINES:
        return input->is_whole ? input->taken == 1 : input->eof && input->at == input->len;
    }
    TF_UNREACHABLE();
}

bool tf_pub_input_is_ready(const tf_pub_input *input)
{
    return !tf_pub_input_is_over(input) && (input->source != TF_PUB_LINES || input->always_ready || input->ready);
}
