#include "node/base/marks.h"

#include "node/base/pattern.h"
#include "proto/wire.h"

#define MARK_LEN (sizeof(TF_MARK_PEER) - 1) /* of either */

static bool is_peer(const char *mark)
{
    return memcmp(mark, TF_MARK_PEER, MARK_LEN) == 0;
}

bool tf_marks_are_levels(const char *form)
{
    for (const char *at = form; *at != '\0'; at++) {
        if (*at != '{') {
            continue;
        }
        const bool begins_level = at == form || at[-1] == '/';
        const bool ends_level = at[MARK_LEN] == '\0' || at[MARK_LEN] == '/';
        if (!begins_level || !ends_level) {
            return false;
        }
    }
    return true;
}

static tf_slice level_at(tf_slice name, size_t start)
{
    size_t end = start;
    while (end < name.len && name.data[end] != '/') {
        end++;
    }
    return tf_slice_of(name.data + start, end - start);
}

bool tf_marks_match(const char *form, tf_slice name, tf_marks *out)
{
    size_t at = 0;
    *out = (tf_marks){0};
    while (*form != '\0' && *form != '*' && at < name.len) {
        if (*form == '{') {
            tf_slice *value = is_peer(form) ? &out->peer : &out->self;
            const tf_slice level = level_at(name, at);
            if (level.len == 0 || (value->len > 0 && !tf_slice_eq(*value, level))) {
                return false;
            }
            *value = level;
            at += level.len;
            form += MARK_LEN;
        } else if ((uint8_t)*form++ != name.data[at++]) {
            return false;
        }
    }
    if (*form == '*' && at < name.len) {
        out->rest = tf_slice_of(name.data + at, name.len - at);
    }
    return *form == '*' || (*form == '\0' && at == name.len);
}

tf_slice tf_marks_fill(const char *form, const tf_marks *marks, char out[TF_CHANNEL_NAME_MAX + 1])
{
    tf_writer w;
    tf_wr_init(&w, (uint8_t *)out, TF_CHANNEL_NAME_MAX);
    for (; *form != '\0'; form += *form == '{' ? MARK_LEN : 1) {
        if (*form == '{') {
            tf_wr_bytes(&w, is_peer(form) ? marks->peer : marks->self);
        } else {
            tf_wr_bytes(&w, *form == '*' ? marks->rest : tf_slice_of(form, 1));
        }
    }
    const size_t len = tf_wr_ok(&w) ? tf_wr_len(&w) : 0;
    out[len] = '\0';
    return tf_slice_of(out, len);
}

tf_slice tf_marks_widen(const char *form, char out[TF_CHANNEL_NAME_MAX + 1])
{
    const tf_slice star = tf_slice_str("*");
    return tf_marks_fill(form, &(tf_marks){star, star, star}, out);
}

/* As a name, a * is matched only by a wildcard. */
bool tf_copy_form_inherits(const tf_copy_form *form, tf_slice original_rule, tf_slice copy_rule)
{
    uint8_t wide_original[TF_CHANNEL_NAME_MAX];
    uint8_t wide_copy[TF_CHANNEL_NAME_MAX];
    char all_copies[TF_CHANNEL_NAME_MAX + 1];
    const tf_slice star = tf_slice_str("*");
    tf_marks marks;
    if (!tf_marks_match(form->original, tf_rule_pattern_widen(original_rule, wide_original), &marks)) {
        marks = (tf_marks){.self = star, .rest = star};
    }
    marks.peer = star;
    return tf_pattern_matches(tf_rule_pattern_widen(copy_rule, wide_copy),
                              tf_marks_fill(form->copy, &marks, all_copies));
}
