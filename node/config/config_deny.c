/* The keys deny and deny_name of [gateway]. A misread name admits the client that it was meant for, so doubtful values
 * get a warning. */
#include <ctype.h>

#include "node/config/config_internal.h"
#include "node/mqtt/codec/topic.h"
#include "proto/wire.h"

static bool is_comment_mark(uint8_t c)
{
    return c == '#' || c == ';';
}

/* Inside the quotes, a doubled quote stands for one. */
static tf_err read_quoted(tf_writer *name, tf_slice value, char why[TF_WHY_MAX])
{
    uint8_t quote = value.data[0];
    for (size_t at = 1; at < value.len; at++) {
        if (value.data[at] == quote) {
            at++;
            if (at == value.len || value.data[at] != quote) {
                tf_slice rest = tf_config_trim(tf_slice_of(value.data + at, value.len - at));
                return rest.len == 0 || is_comment_mark(rest.data[0])
                           ? TF_OK
                           : tf_why(why,
                                    "unexpected %s after the closing quote; give each name its own line, and write a "
                                    "quote in a name twice",
                                    tf_quote(rest).text);
            }
        }
        tf_wr_u8(name, value.data[at]);
    }
    return tf_why(why, "the closing quote is missing");
}

/* Only a # or ; that stands alone starts a comment, so "Pump #17" is a name. */
static tf_slice read_bare(config_parser *p, tf_slice value)
{
    bool is_doubtful = false;
    for (size_t at = 0; at < value.len; at++) {
        if (is_comment_mark(value.data[at]) && (at == 0 || isblank(value.data[at - 1]))) {
            if (at + 1 == value.len || isblank(value.data[at + 1])) {
                value = tf_config_trim(tf_slice_of(value.data, at));
                break;
            }
            is_doubtful = true;
        }
    }
    if (tf_user_name_unprefixed(value).len < value.len) {
        tf_config_warn(p, p->line,
                       "deny_name: all of %s is one name; remove the prefix, or use quotes if it is part of the name",
                       tf_quote(value).text);
    } else if (is_doubtful || memchr(value.data, ',', value.len) != NULL) {
        tf_config_warn(p, p->line, "deny_name: all of %s is one name; put it in quotes if that is intended",
                       tf_quote(value).text);
    }
    return value;
}

/* Typographic quotes and directional marks come with pasted text, and would keep the name from matching. */
static bool has_pasted_marks(tf_slice name)
{
    static const char *const marks[] = {"\u2018", "\u201c", "\u201d", "\u201e", "\u200e", "\u200f"};
    bool found = false;
    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
        found = found || memmem(name.data, name.len, marks[i], strlen(marks[i])) != NULL;
    }
    return found;
}

tf_err tf_config_add_denied_name(config_parser *p, tf_config_list *names, tf_slice value, char why[TF_WHY_MAX])
{
    uint8_t room[TF_ANY_USER_NAME_MAX];
    tf_writer w;
    tf_wr_init(&w, room, sizeof(room));
    const bool is_quoted = value.len > 0 && (value.data[0] == '"' || value.data[0] == '\'');
    if (!is_quoted) {
        tf_wr_bytes(&w, read_bare(p, value));
    } else if (read_quoted(&w, value, why) != TF_OK) {
        return TF_ERR_USAGE;
    }
    tf_slice name = tf_slice_of(room, tf_wr_len(&w));
    const unsigned space = tf_unicode_space_find(name);
    if (space != 0 && !is_quoted) {
        return tf_why(why, CONFIG_UNQUOTED_SPACE, tf_unicode_space_name(space), space);
    }
    if (!is_quoted && has_pasted_marks(name)) {
        return tf_why(why, "the name contains typographic quotes or a directional mark; retype the line, or put the "
                           "name in double quotes to keep them");
    }
    tf_config_check_quoted_spaces(p, name);
    if (!tf_wr_ok(&w) || name.len == 0 || !tf_mqtt_string_is_valid(name)) {
        return tf_why(why, "expected a name of 1 to %u bytes of UTF-8, without control characters",
                      TF_ANY_USER_NAME_MAX);
    }
    return tf_config_list_add(names, TF_LIST_DENIED_NAMES, name, why);
}

void tf_config_check_deny(config_parser *p, tf_slice value, bool was_quoted)
{
    for (size_t at = 1; at + 1 < value.len; at++) {
        uint8_t next = value.data[at + 1];
        bool is_between_words = strchr(" \t,", value.data[at - 1]) == NULL && strchr(" \t,", next) == NULL;
        if (is_between_words && (value.data[at] == '\\' || (value.data[at] == ' ' && (was_quoted || isdigit(next))))) {
            tf_config_warn(p, p->line,
                           "deny: %s is split into several names; use deny_name for one name, or separate names with "
                           "commas",
                           tf_quote(value).text);
            return;
        }
    }
}
