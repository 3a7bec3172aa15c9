/* No-break spaces, which come with text that is pasted from a web page. Some values may contain them, such as paths and
 * topics, so only the parser can tell which of them are mistakes: those in the lines that it refuses. */
#include <stdlib.h>

#include "node/config/config_internal.h"

/* Each parse reports TF_CONFIG_ERRORS_MAX lines, so this mends files of a few thousand. */
#define PARSES_MAX 64u

static bool is_no_break_space(const char *text)
{
    return strncmp(text, CONFIG_NO_BREAK_SPACE, strlen(CONFIG_NO_BREAK_SPACE)) == 0;
}

/* Moves the line down to *out, with spaces for its no-break spaces. Returns true if that has changed it. */
static bool replace_spaces(char **out, tf_slice line, bool spares_quoted)
{
    const char *text = (const char *)line.data;
    bool is_quoted = false;
    bool has_changed = false;
    for (size_t at = 0; at < line.len; (*out)++) {
        if (text[at] == '"') {
            is_quoted = !is_quoted;
        }
        if (is_no_break_space(text + at) && !(is_quoted && spares_quoted)) {
            **out = ' ';
            at += strlen(CONFIG_NO_BREAK_SPACE);
            has_changed = true;
        } else {
            **out = text[at++];
        }
    }
    return has_changed;
}

/* Those in quotes may be intended, so they wait until the line is refused again. */
static bool mend_line(char **out, tf_slice line)
{
    char *const start = *out;
    if (replace_spaces(out, line, true)) {
        return true;
    }
    *out = start;
    return replace_spaces(out, tf_slice_of(start, line.len), false);
}

static bool has_error(const tf_config_errors *errors, unsigned line)
{
    for (size_t i = 0; i < errors->count; i++) {
        if (errors->list[i].line == line) {
            return true;
        }
    }
    return false;
}

static bool is_head(tf_slice line)
{
    line = tf_config_trim(line);
    return line.len > 0 && line.data[0] == '[';
}

/* With `by_section`, an error at the head of a section counts for all of its lines. False: nothing has changed. */
static bool mend_refused_lines(char *text, const tf_config_errors *errors, bool by_section)
{
    tf_config_text lines = tf_config_text_of(tf_slice_str(text));
    char *out = text + ((const char *)lines.rest.data - text);
    bool is_in_refused_section = false;
    bool has_changed = false;
    for (unsigned number = 1; lines.rest.len > 0; number++) {
        tf_slice line = tf_config_take_line(&lines);
        line.len = (size_t)(lines.rest.data - line.data); /* with its end */
        const bool is_refused = has_error(errors, number);
        if (by_section && is_head(line)) {
            is_in_refused_section = is_refused;
        }
        if (is_refused || is_in_refused_section) {
            has_changed = mend_line(&out, line) || has_changed;
        } else {
            memmove(out, line.data, line.len);
            out += line.len;
        }
    }
    *out = '\0';
    return has_changed;
}

/* False: nothing has changed. */
static bool mend_once(char *text, tf_config_errors *errors)
{
    tf_config *config = NULL;
    const tf_err err = tf_config_parse_literally(&config, "", text, NULL, errors);
    tf_config_free(config);
    if (err != TF_ERR_USAGE) {
        return false;
    }
    /* A value that conflicts with another section, such as a bridge's peer, is reported at the head of its own. */
    return mend_refused_lines(text, errors, false) || mend_refused_lines(text, errors, true);
}

void tf_config_mend_spaces(char *text)
{
    if (strstr(text, CONFIG_NO_BREAK_SPACE) == NULL) {
        return;
    }
    tf_config_errors *errors = malloc(sizeof(*errors));
    bool may_help = errors != NULL; /* without memory, the lines stay invalid */
    for (unsigned i = 0; may_help && i < PARSES_MAX; i++) {
        may_help = mend_once(text, errors);
    }
    free(errors);
}
