#include "node/base/pattern.h"

#include "node/base/name.h"

static bool is_wild(uint8_t c)
{
    return c == '*' || c == '?';
}

bool tf_pattern_is_valid(tf_slice pattern)
{
    for (size_t i = 0; i < pattern.len; i++) {
        if (!is_wild(pattern.data[i]) && !tf_channel_name_is_valid(tf_slice_of(pattern.data + i, 1))) {
            return false;
        }
    }
    return pattern.len >= 1 && pattern.len <= TF_CHANNEL_NAME_MAX;
}

/* Where a byte does not fit, the last * takes one more: what earlier ones took need not be tried again. */
bool tf_pattern_matches(tf_slice pattern, tf_slice name)
{
    size_t p = 0;
    size_t n = 0;
    size_t star = pattern.len; /* where the last * is; pattern.len: there was none */
    size_t taken = 0;          /* where what it does not take begins */
    while (n < name.len) {
        if (p < pattern.len && pattern.data[p] == '*') {
            star = p++;
            taken = n;
        } else if (p < pattern.len && (pattern.data[p] == '?' || pattern.data[p] == name.data[n])) {
            p++;
            n++;
        } else if (star < pattern.len) {
            p = star + 1;
            n = ++taken;
        } else {
            return false;
        }
    }
    while (p < pattern.len && pattern.data[p] == '*') {
        p++;
    }
    return p == pattern.len;
}

static bool is_star_at(tf_slice pattern, size_t at)
{
    return at < pattern.len && pattern.data[at] == '*';
}

static bool agree_at(tf_slice a, size_t i, tf_slice b, size_t j)
{
    return i < a.len && j < b.len && (a.data[i] == b.data[j] || a.data[i] == '?' || b.data[j] == '?');
}

/* reached[j]: some text leads to position i of `a` and to position j of `b`. */
bool tf_patterns_overlap(tf_slice a, tf_slice b)
{
    bool reached[TF_CHANNEL_NAME_MAX + 2] = {true};
    TF_ASSERT(b.len <= TF_CHANNEL_NAME_MAX);
    for (size_t i = 0;; i++) {
        bool next[TF_CHANNEL_NAME_MAX + 2] = {false};
        bool continues = false;
        for (size_t j = 0; j <= b.len; j++) {
            if (reached[j] && (is_star_at(a, i) || is_star_at(b, j))) { /* the * ends, or takes the other's symbol */
                reached[j + 1] = true;
                next[j] = true;
                continues = true;
            } else if (reached[j] && agree_at(a, i, b, j)) {
                next[j + 1] = true;
                continues = true;
            }
        }
        if (i == a.len || !continues) {
            return i == a.len && reached[b.len];
        }
        memcpy(reached, next, sizeof(reached));
    }
}

size_t tf_pattern_stem_len(tf_slice pattern)
{
    size_t stem = 0;
    for (size_t i = 0; i < pattern.len; i++) {
        if (is_wild(pattern.data[i])) {
            return stem;
        }
        if (pattern.data[i] == '/') {
            stem = i + 1;
        }
    }
    return pattern.len;
}

#define PEER "{peer}"
#define PEER_LEN (sizeof(PEER) - 1)

size_t tf_rule_pattern_find_peer(tf_slice pattern)
{
    size_t at = 0;
    while (at < pattern.len && pattern.data[at] != '{') {
        at++;
    }
    return pattern.len - at >= PEER_LEN && memcmp(pattern.data + at, PEER, PEER_LEN) == 0 ? at : pattern.len;
}

static tf_slice rest_of(tf_slice text, size_t from)
{
    return tf_slice_of(text.data + from, text.len - from);
}

bool tf_rule_pattern_is_valid(tf_slice pattern)
{
    size_t at = tf_rule_pattern_find_peer(pattern);
    if (at == pattern.len || pattern.len > TF_CHANNEL_NAME_MAX) {
        return tf_pattern_is_valid(pattern);
    }
    tf_slice after = rest_of(pattern, at + PEER_LEN);
    return (at == 0 || (pattern.data[at - 1] == '/' && tf_pattern_is_valid(tf_slice_of(pattern.data, at)))) &&
           memchr(pattern.data, '*', at) == NULL &&
           (after.len == 0 || (after.data[0] == '/' && tf_pattern_is_valid(after)));
}

bool tf_rule_pattern_matches(tf_slice pattern, tf_slice name, tf_slice *peer)
{
    size_t at = tf_rule_pattern_find_peer(pattern);
    size_t end = at;
    if (peer != NULL) {
        *peer = tf_slice_of(NULL, 0);
    }
    if (at == pattern.len) {
        return tf_pattern_matches(pattern, name);
    }
    if (name.len <= at || !tf_pattern_matches(tf_slice_of(pattern.data, at), tf_slice_of(name.data, at))) {
        return false;
    }
    while (end < name.len && name.data[end] != '/') {
        end++;
    }
    tf_slice level = tf_slice_of(name.data + at, end - at);
    if (peer != NULL) {
        *peer = level;
    }
    return tf_peer_name_is_valid(level) && tf_pattern_matches(rest_of(pattern, at + PEER_LEN), rest_of(name, end));
}

tf_slice tf_rule_pattern_widen(tf_slice pattern, uint8_t out[TF_CHANNEL_NAME_MAX])
{
    size_t at = tf_rule_pattern_find_peer(pattern);
    memcpy(out, pattern.data, at);
    if (at == pattern.len) {
        return tf_slice_of(out, at);
    }
    tf_slice after = rest_of(pattern, at + PEER_LEN);
    out[at] = '*';
    memcpy(out + at + 1, after.data, after.len);
    return tf_slice_of(out, at + 1 + after.len);
}
