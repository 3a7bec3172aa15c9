/* No-break spaces, which come with text that is pasted from a web page. They count as spaces, except in a value of free
 * text, such as a path or a topic. There they are part of the value inside quotes, and an error outside them: reading
 * one as a space could move a data directory, and keeping it could disable a denial. */
#include <ctype.h>

#include "node/config/config_internal.h"

static bool is_quote(uint8_t c)
{
    return c == '"' || c == '\'';
}

static bool is_path(const config_key *key)
{
    return key->type == CONFIG_TYPE_PATH || key->type == CONFIG_TYPE_TICKET_FILE;
}

static bool is_free_text(const config_key *key, bool has_broker)
{
    return is_path(key) || key->type == CONFIG_TYPE_URL || key->type == CONFIG_TYPE_MQTT_TEXT ||
           (key->type == CONFIG_TYPE_REALM && key->section == CONFIG_GATEWAY) ||
           (key->type == CONFIG_TYPE_BRIDGE_RULE && has_broker) || tf_config_is_list_of(key, TF_LIST_PATHS) ||
           tf_config_is_list_of(key, TF_LIST_DENIED_NAMES);
}

/* The quote with which a value begins, or 0. A single quote is part of a path. */
static uint8_t opening_quote(const config_key *key, tf_slice value)
{
    const bool is_quoted = value.len > 0 && (is_path(key) ? value.data[0] == '"' : is_quote(value.data[0]));
    return is_quoted ? value.data[0] : 0;
}

/* -- replacing ----------------------------------------------------------------------------------------------------- */

static tf_slice after(tf_slice text, size_t len)
{
    return tf_slice_of(text.data + len, text.len - len);
}

/* Skips blanks and no-break spaces. */
static tf_slice skip_spaces(tf_slice text)
{
    text = tf_config_trim(text);
    for (tf_unicode_space space; (space = tf_unicode_space_at(text, 0)).code == TF_NO_BREAK_SPACE;) {
        text = tf_config_trim(after(text, space.len));
    }
    return text;
}

/* The key or section type with which the text begins. */
static tf_slice first_word(tf_slice text)
{
    size_t len = 0;
    text = skip_spaces(text);
    while (len < text.len && (isalnum(text.data[len]) || text.data[len] == '_')) {
        len++;
    }
    return tf_slice_of(text.data, len);
}

static bool is_head(tf_slice line)
{
    line = skip_spaces(line);
    return line.len > 0 && line.data[0] == '[';
}

/* CONFIG_SECTIONS: an unknown one. */
static config_section section_of(tf_slice head)
{
    const tf_slice type = first_word(after(skip_spaces(head), 1));
    int section = 0;
    while (section < CONFIG_SECTIONS && !tf_config_is_word(type, tf_config_section_name((config_section)section))) {
        section++;
    }
    return (config_section)section;
}

bool tf_config_section_has_broker(tf_config_text text)
{
    while (text.rest.len > 0) {
        const tf_slice line = tf_config_take_line(&text);
        if (is_head(line)) {
            return false;
        }
        if (tf_config_is_word(first_word(line), "broker")) {
            return true;
        }
    }
    return false;
}

/* Moves the line down to `out`, with a space for each no-break space outside pairs of `quote`, which may be 0. Returns
 * its new end. */
static char *replace_in_line(char *out, tf_slice line, uint8_t quote)
{
    bool is_quoted = false;
    for (size_t at = 0; at < line.len; out++) {
        const tf_unicode_space space = tf_unicode_space_at(line, at);
        is_quoted = is_quoted != (line.data[at] == quote);
        if (space.code == TF_NO_BREAK_SPACE && !is_quoted) {
            *out = ' ';
            at += space.len;
        } else {
            *out = (char)line.data[at++];
        }
    }
    return out;
}

static char *replace_in_setting(char *out, tf_slice line, config_section section, bool has_broker)
{
    const tf_slice before = tf_config_before_separator(line);
    const config_key *key = before.len < line.len ? tf_config_find_key(section, first_word(before)) : NULL;
    if (key == NULL || !is_free_text(key, has_broker)) {
        return replace_in_line(out, line, 0);
    }
    if (tf_unicode_space_find(before) != 0) { /* the whole line was pasted, so its value is not in doubt */
        return replace_in_line(out, line, '"');
    }
    const uint8_t quote = opening_quote(key, tf_config_trim(after(line, before.len + 1)));
    if (quote != 0 && key->type != CONFIG_TYPE_BRIDGE_RULE) { /* a rule may have an unquoted second word */
        return replace_in_line(out, line, quote);
    }
    memmove(out, line.data, line.len);
    return out + line.len;
}

void tf_config_replace_spaces(char *text)
{
    tf_config_text lines = tf_config_text_of(tf_slice_str(text));
    char *out = text + ((const char *)lines.rest.data - text);
    config_section section = CONFIG_SECTIONS;
    bool has_broker = false;
    while (lines.rest.len > 0) {
        tf_slice line = tf_config_take_line(&lines);
        line.len = (size_t)(lines.rest.data - line.data); /* with its end */
        if (is_head(line)) {
            section = section_of(line);
            has_broker = section == CONFIG_BRIDGE && tf_config_section_has_broker(lines);
            out = replace_in_line(out, line, '"');
        } else {
            out = replace_in_setting(out, line, section, has_broker);
        }
    }
    *out = '\0';
}

/* -- reporting ----------------------------------------------------------------------------------------------------- */

/* The code point of a Unicode space outside the quotes and the comment of a value, or 0. A no-break space comes first. */
static unsigned find_unquoted_space(const config_key *key, tf_slice value)
{
    const bool is_plain = is_path(key) && opening_quote(key, value) == 0; /* it has neither quotes nor a comment */
    const bool has_words = key->type == CONFIG_TYPE_BRIDGE_RULE;
    unsigned found = 0;
    uint8_t quote = 0;
    for (size_t at = 0; at < value.len && found != TF_NO_BREAK_SPACE; at++) {
        const uint8_t c = value.data[at];
        const bool may_be_syntax = !is_plain && (at == 0 || tf_config_is_blank(value.data[at - 1]));
        const unsigned code = tf_unicode_space_at(value, at).code;
        if (quote != 0) {
            quote = c == quote ? 0 : quote;
        } else if (may_be_syntax && (c == '#' || (c == ';' && at > 0))) {
            break;
        } else if (may_be_syntax && is_quote(c) && (at == 0 || has_words)) {
            quote = c;
        } else if (code != 0) {
            found = code;
        }
    }
    return found;
}

bool tf_config_check_spaces(config_parser *p, tf_slice value)
{
    const config_key *key = p->key;
    if (tf_config_is_list_of(key, TF_LIST_DENIED_NAMES)) {
        return true; /* tf_config_add_denied_name is stricter */
    }
    const unsigned space = find_unquoted_space(key, value);
    if (space == TF_NO_BREAK_SPACE && !p->is_saved) {
        tf_config_complain(p, p->line, "%s: " CONFIG_UNQUOTED_SPACE, key->name, tf_unicode_space_name(space), space);
        return false;
    }
    if (space != 0) {
        tf_config_warn(p, p->line, "%s: %s (U+%04X) is part of the value; retype the line if that is not intended",
                       key->name, tf_unicode_space_name(space), space);
    }
    return true;
}

void tf_config_check_quoted_spaces(config_parser *p, tf_slice text)
{
    const unsigned space = tf_unicode_space_find(text);
    if (space != 0 && space != TF_IDEOGRAPHIC_SPACE) {
        tf_config_warn(p, p->line, "%s contains %s (U+%04X), which matches no other space; retype it if it was pasted",
                       tf_quote(text).text, tf_unicode_space_name(space), space);
    }
}
