/* Collects and reports the errors and warnings of a configuration file. */
#include <stdarg.h>
#include <stdio.h>

#include "node/config/config_internal.h"
#include "node/config/secret.h"

__attribute__((format(printf, 3, 0))) static void append(char *text, int at, const char *format, va_list arguments)
{
    (void)vsnprintf(text + at, TF_CONFIG_TEXT_MAX - (size_t)at, format, arguments);
    (void)tf_withhold_secrets(text + at, true);
}

void tf_config_complain(config_parser *p, unsigned line, const char *format, ...)
{
    if (p->errors->count == TF_CONFIG_ERRORS_MAX) {
        p->errors->more++;
        return;
    }
    struct tf_config_error *error = &p->errors->list[p->errors->count++];
    error->line = line;
    int at = line > 0 ? snprintf(error->text, sizeof(error->text), "%.200s:%u: ", p->path, line)
                      : snprintf(error->text, sizeof(error->text), "%.200s: ", p->path);
    va_list arguments;
    va_start(arguments, format);
    append(error->text, at, format, arguments);
    va_end(arguments);
}

void tf_config_warn(config_parser *p, unsigned line, const char *format, ...)
{
    size_t index = p->errors->warning_count++;
    if (index >= TF_CONFIG_ERRORS_MAX) {
        return;
    }
    char *text = p->errors->warnings[index];
    int at = line > 0 ? snprintf(text, TF_CONFIG_TEXT_MAX, "%.200s:%u: warning: ", p->path, line)
                      : snprintf(text, TF_CONFIG_TEXT_MAX, "%.200s: warning: ", p->path);
    va_list arguments;
    va_start(arguments, format);
    append(text, at, format, arguments);
    va_end(arguments);
}

void tf_config_report(const tf_config_errors *errors, void (*print)(void *ctx, const char *line), void *ctx)
{
    char more[48];
    for (size_t i = 0; i < errors->warning_count && i < TF_CONFIG_ERRORS_MAX; i++) {
        print(ctx, errors->warnings[i]);
    }
    if (errors->warning_count > TF_CONFIG_ERRORS_MAX) {
        (void)snprintf(more, sizeof(more), "and %zu more warnings", errors->warning_count - TF_CONFIG_ERRORS_MAX);
        print(ctx, more);
    }
    for (size_t i = 0; i < errors->count; i++) {
        print(ctx, errors->list[i].text);
    }
    if (errors->more > 0) {
        (void)snprintf(more, sizeof(more), "and %zu more errors", errors->more);
        print(ctx, more);
    }
}
