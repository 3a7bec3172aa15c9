/* Valid settings that probably do not mean what their author intended. They keep their literal meaning, so that a
 * relay that already runs with them finds the same store and grants the same rights. */
#include <stdio.h>

#include "handshake/node_id.h"
#include "node/base/pattern.h"
#include "node/config/config_internal.h"
#include "node/config/secret.h"

#define SAMPLES 3u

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

void tf_config_check_reachable(config_parser *p, size_t at)
{
    const tf_config_channel *channels = p->config->channels;
    char text[SAMPLES][SAMPLES * TF_CHANNEL_NAME_MAX];
    tf_slice samples[SAMPLES];
    for (size_t width = 0; width < SAMPLES; width++) {
        samples[width] = sample_of(channels[at].pattern, width, text[width]);
    }
    for (size_t i = 0; i < at; i++) {
        size_t matched = 0;
        while (matched < SAMPLES && tf_pattern_matches(tf_slice_str(channels[i].pattern), samples[matched])) {
            matched++;
        }
        if (matched == SAMPLES) {
            tf_config_warn(p, p->channel_lines[at].head,
                           "[channel \"%s\"] never applies, because [channel \"%s\"] on line %u matches first; move it "
                           "above that section",
                           channels[at].pattern, channels[i].pattern, p->channel_lines[i].head);
            return;
        }
    }
}
