/* Valid settings that probably do not mean what their author intended. They keep their literal meaning, so that a
 * relay that already runs with them finds the same store and grants the same rights. */
#include <stdio.h>

#include "handshake/node_id.h"
#include "node/base/pattern.h"
#include "node/config/config_internal.h"
#include "node/config/secret.h"

#define SAMPLES 3u
#define COMMON_NAME_MAX (2 * TF_CHANNEL_NAME_MAX + 1)

static bool is_key(const char *path)
{
    char copy[TF_CONFIG_PATH_MAX];
    tf_node_id id;
    (void)snprintf(copy, sizeof(copy), "%s", path);
    return tf_withhold_secrets(copy, false) || tf_node_id_parse(&id, tf_slice_str(path)) == TF_OK;
}

static const char *stray_characters(const char *path)
{
    if (strchr("'`", path[0]) != NULL || strchr(path, '"') != NULL || strstr(path, "\u201c") == path ||
        strstr(path, "\u2018") == path || strstr(path, "\u201e") == path) {
        return "the quotes are part of the name; only double quotes around the whole path are removed";
    }
    if (strpbrk(path, "#;") != NULL || strstr(path, " //") != NULL || strstr(path, "\t//") != NULL) {
        return "the comment is part of the name; move it to its own line, or put the path in double quotes";
    }
    if (strstr(path, "\u200b") != NULL) {
        return "it contains a zero-width space";
    }
    if (path[0] == '=' || strchr(path, '\\') != NULL || path[strlen(path) - 1] == ',') {
        return "a leading =, a backslash or a trailing comma is part of the name";
    }
    return NULL;
}

void tf_config_check_path(config_parser *p, const char *path, bool quoted)
{
    const char *cause = quoted ? NULL : stray_characters(path);
    tf_quoted shown = tf_quote(tf_slice_str(path));
    if (is_key(path)) {
        cause = "expected the name of a file, not a key";
    } else if (strchr("~%$", path[0]) != NULL || strstr(path, quoted ? "${" : "$") != NULL || strstr(path, "/$")) {
        cause = "~ and variables are not expanded; write the full path";
    }
    if (cause != NULL && quoted) {
        tf_config_complain(p, p->pair_line, "%s: %s: %s", p->name, shown.text, cause);
    } else if (cause != NULL) {
        tf_config_warn(p, p->pair_line, "%s: the path %s is used literally: %s", p->name, shown.text, cause);
    }
}

/* A name that matches the pattern, with `width` characters for each "*". Only a wildcard matches those characters. */
static tf_slice sample_of(const char *pattern, size_t width, char *out)
{
    size_t len = 0;
    for (; *pattern != '\0'; pattern++) {
        size_t count = *pattern == '*' ? width : 1;
        memset(out + len, *pattern == '*' ? '?' : *pattern, count);
        len += count;
    }
    return len == 0 ? tf_slice_str("?") : tf_slice_of(out, len);
}

/* True if `outer` matches every name that `inner` matches. */
static bool covers(const char *outer, const char *inner)
{
    char text[SAMPLES * TF_CHANNEL_NAME_MAX];
    size_t width = 0;
    while (width < SAMPLES && tf_pattern_matches(tf_slice_str(outer), sample_of(inner, width, text))) {
        width++;
    }
    return width == SAMPLES;
}

/* The lengths of a pattern's text before its first "*" and after its last. */
typedef struct ends {
    size_t len;
    size_t head;
    size_t tail;
} ends;

static ends ends_of(const char *pattern)
{
    const char *last = strrchr(pattern, '*');
    size_t len = strlen(pattern);
    return (ends){len, strcspn(pattern, "*"), last != NULL ? strlen(last + 1) : len};
}

/* Fixes the "?" of a name to the characters of a part of a pattern. False: they contradict each other. */
static bool overlay(char *name, const char *part, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (name[i] == '?') {
            name[i] = part[i];
        } else if (part[i] != '?' && part[i] != name[i]) {
            return false;
        }
    }
    return true;
}

/* Builds a name that both patterns match, with wildcards where any text will do: their merged beginnings, both middles
 * and their merged ends. A pattern without "*" gives the name its length. */
static bool common_name(const char *a, const char *b, char name[COMMON_NAME_MAX])
{
    ends x = ends_of(a);
    ends y = ends_of(b);
    size_t len = x.head == x.len ? x.len : y.len;
    memset(name, '?', COMMON_NAME_MAX);
    if (x.head < x.len && y.head < y.len) {
        len = x.head > y.head ? x.head : y.head;
        memcpy(name + len, a + x.head, x.len - x.head - x.tail);
        len += x.len - x.head - x.tail - 1; /* one "*" serves both middles */
        memcpy(name + len, b + y.head, y.len - y.head - y.tail);
        len += y.len - y.head - y.tail + (x.tail > y.tail ? x.tail : y.tail);
    }
    name[len] = '\0';
    return x.head <= len && x.tail <= len && y.head <= len && y.tail <= len && overlay(name, a, x.head) &&
           overlay(name, b, y.head) && overlay(name + len - x.tail, a + x.len - x.tail, x.tail) &&
           overlay(name + len - y.tail, b + y.len - y.tail, y.tail) &&
           tf_pattern_matches(tf_slice_str(a), tf_slice_str(name)) &&
           tf_pattern_matches(tf_slice_str(b), tf_slice_str(name));
}

static bool omits(const tf_config_access *first, const tf_config_access *later)
{
    return first->text == NULL && later->text != NULL;
}

/* A section that lies within a later one, and has its own value, is a deliberate exception. */
static bool hides_home(const tf_config_channel *first, const tf_config_channel *later)
{
    return omits(&first->home, &later->home) ||
           (later->home.text != NULL && strcmp(first->home.text, later->home.text) != 0 &&
            !covers(later->pattern, first->pattern));
}

static bool hides_rights(const tf_config_channel *first, const tf_config_channel *later)
{
    bool has_none = first->read.text == NULL && first->write.text == NULL;
    return (omits(&first->read, &later->read) || omits(&first->write, &later->write)) &&
           (has_none || !covers(later->pattern, first->pattern));
}

/* Reports the first later section whose `what` the section `at` hides. */
static void check_hiding(config_parser *p, size_t at, const char *what,
                         bool (*hides)(const tf_config_channel *first, const tf_config_channel *later))
{
    const tf_config_channel *channels = p->config->channels;
    char name[COMMON_NAME_MAX];
    for (size_t i = at + 1; i < p->config->channel_count; i++) {
        if (!common_name(channels[at].pattern, channels[i].pattern, name) || !hides(&channels[at], &channels[i]) ||
            covers(channels[at].pattern, channels[i].pattern)) { /* then it is reported as never applying */
            continue;
        }
        size_t first = 0;
        while (!tf_pattern_matches(tf_slice_str(channels[first].pattern), tf_slice_str(name))) {
            first++;
        }
        if (first == at) {
            tf_config_warn(p, p->channel_lines[at].head,
                           "[channel \"%s\"] hides the %s of [channel \"%s\"] on line %u, because only the first "
                           "matching section applies; repeat the %s in a section for \"%s\"",
                           channels[at].pattern, what, channels[i].pattern, p->channel_lines[i].head, what, name);
            return;
        }
    }
}

void tf_config_check_reachable(config_parser *p, size_t at)
{
    const tf_config_channel *channels = p->config->channels;
    check_hiding(p, at, "home", hides_home);
    check_hiding(p, at, "rights", hides_rights);
    for (size_t i = 0; i < at; i++) {
        if (covers(channels[i].pattern, channels[at].pattern)) {
            tf_config_warn(p, p->channel_lines[at].head,
                           "[channel \"%s\"] never applies, because [channel \"%s\"] on line %u matches first; move it "
                           "above that section",
                           channels[at].pattern, channels[i].pattern, p->channel_lines[i].head);
            return;
        }
    }
}
