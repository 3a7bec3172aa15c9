#include "node/api/error.h"

#include <stdarg.h>
#include <stdio.h>

#include "node/sys/ticket.h"

#define TEXT_MAX 768u

static thread_local char last_code[TF_REFUSAL_CODE_MAX + 1];
static thread_local char last_text[TEXT_MAX];

const char *tf_error_code(void)
{
    return last_code;
}

const char *tf_error_text(void)
{
    return last_text;
}

static const char *code_of(tf_err err)
{
    static const char *const codes[] = {[TF_OK] = "",
                                        [TF_ERR_AGAIN] = "again",
                                        [TF_ERR_PEER_REFUSED] = "refused",
                                        [TF_ERR_LIMIT_ITEMS] = "too_many",
                                        [TF_ERR_LIMIT_BYTES] = "message_too_large",
                                        [TF_ERR_TIMEOUT] = "timeout",
                                        [TF_ERR_CLOSED] = "closed",
                                        [TF_ERR_USAGE] = "usage",
                                        [TF_ERR_NOMEM] = "no_memory",
                                        [TF_ERR_IO] = "io",
                                        [TF_ERR_CRYPTO] = "crypto",
                                        [TF_ERR_FULL] = "store_full",
                                        [TF_ERR_DAMAGED] = "damaged"};
    return (size_t)err < sizeof(codes) / sizeof(codes[0]) && codes[err] != NULL ? codes[err] : "protocol";
}

/* Parts of a failure come from the peer, and programs print it. */
static void copy_printable(char *out, size_t cap, const char *text)
{
    size_t len = 0;
    for (; len + 1 < cap && text[len] != '\0'; len++) {
        out[len] = text[len];
        if (text[len] < ' ' || text[len] > '~') {
            out[len] = '?';
        }
    }
    out[len] = '\0';
}

__attribute__((format(printf, 2, 0))) static void record(const char *code, const char *format, va_list arguments)
{
    char text[TEXT_MAX];
    (void)vsnprintf(text, sizeof(text), format, arguments);
    (void)tf_ticket_withhold(text);
    copy_printable(last_code, sizeof(last_code), code);
    copy_printable(last_text, sizeof(last_text), text);
}

tf_err tf_fail(tf_err err, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    record(code_of(err), format, arguments);
    va_end(arguments);
    return err;
}

tf_err tf_fail_code(tf_err err, const char *code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    record(code, format, arguments);
    va_end(arguments);
    return err;
}

tf_err tf_fail_if(tf_err err)
{
    return err == TF_OK ? err : tf_fail(err, "%s", err == TF_ERR_AGAIN ? "the queue is full" : tf_err_text(err));
}

tf_err tf_fail_name(const char *what, const char *name)
{
    return tf_fail(TF_ERR_USAGE, "invalid %s %s: expected 1 to %u characters from A-Z a-z 0-9 . _ : ~ - /", what,
                   tf_quote(tf_slice_str(name)).text, TF_CHANNEL_NAME_MAX);
}
