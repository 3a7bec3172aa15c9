#include "node/mqtt/codec/topic.h"

#include "node/mqtt/codec/properties.h"
#include "proto/mp.h"

#define SHARE_PREFIX "$share/"

/* Takes valid UTF-8 from the first byte of a character on. */
static bool starts_with_disallowed(const uint8_t *c)
{
    if (c[0] == 0xc2) {
        return c[1] < 0xa0; /* U+0080 to U+009F */
    }
    if (c[0] == 0xef) { /* U+FDD0 to U+FDEF, U+FFFE and U+FFFF */
        return (c[1] == 0xb7 && c[2] >= 0x90 && c[2] <= 0xaf) || (c[1] == 0xbf && c[2] >= 0xbe);
    }
    if (c[0] >= 0xf0) { /* the last two of each plane */
        return (c[1] & 0x0f) == 0x0f && c[2] == 0xbf && c[3] >= 0xbe;
    }
    return c[0] < 0x20 || c[0] == 0x7f;
}

bool tf_mqtt_string_is_valid(tf_slice text)
{
    size_t at = 0;
    if (text.len > TF_MQTT_STRING_MAX) {
        return false;
    }
    while (at < text.len && text.data[at] >= 0x20 && text.data[at] < 0x7f) {
        at++;
    }
    if (at < text.len && !tf_utf8_is_valid(tf_slice_of(text.data + at, text.len - at))) {
        return false;
    }
    while (at < text.len && !starts_with_disallowed(text.data + at)) {
        at++;
    }
    return at == text.len;
}

static bool is_name(tf_slice text)
{
    size_t separators = 0;
    for (size_t i = 0; text.len > TF_MQTT_TOPIC_MAX && i < text.len; i++) {
        separators += text.data[i] == '/';
    }
    return text.len > 0 && separators <= TF_MQTT_TOPIC_MAX && tf_mqtt_string_is_valid(text);
}

bool tf_mqtt_filter_has_wildcard(tf_slice filter)
{
    return filter.len > 0 &&
           (memchr(filter.data, '+', filter.len) != NULL || memchr(filter.data, '#', filter.len) != NULL);
}

bool tf_mqtt_topic_is_valid(tf_slice topic)
{
    return is_name(topic) && !tf_mqtt_filter_has_wildcard(topic);
}

bool tf_mqtt_filter_is_valid(tf_slice filter)
{
    tf_slice level;
    if (!is_name(filter)) {
        return false;
    }
    while (tf_mqtt_level_next(&filter, &level)) {
        bool is_wildcard = tf_mqtt_level_is(level, '+') || (tf_mqtt_level_is(level, '#') && filter.data == NULL);
        if (!is_wildcard && tf_mqtt_filter_has_wildcard(level)) {
            return false;
        }
    }
    return true;
}

bool tf_mqtt_filter_split(tf_slice text, tf_slice *group, tf_slice *filter)
{
    const size_t prefix = sizeof(SHARE_PREFIX) - 1;
    *group = tf_slice_of(NULL, 0);
    *filter = text;
    if (!tf_mqtt_filter_is_valid(text)) {
        return false;
    }
    if (text.len < prefix || memcmp(text.data, SHARE_PREFIX, prefix) != 0) {
        return true;
    }
    *filter = tf_slice_of(text.data + prefix, text.len - prefix);
    return tf_mqtt_level_next(filter, group) && group->len > 0 && !tf_mqtt_filter_has_wildcard(*group) &&
           filter->len > 0;
}

/* The rule for "$". */
static bool is_hidden_from(tf_slice filter, tf_slice name)
{
    return filter.len > 0 && name.len > 0 && name.data[0] == '$' && (filter.data[0] == '+' || filter.data[0] == '#');
}

bool tf_mqtt_filter_matches(tf_slice filter, tf_slice topic)
{
    return tf_mqtt_filter_covers(filter, topic);
}

/* Whether a filter's leading levels, up to its "#", can only be the empty text, which is not a topic. */
static bool has_no_parent(tf_slice filter)
{
    return filter.len == 1 || (filter.len == 2 && filter.data[0] == '/');
}

bool tf_mqtt_filter_covers(tf_slice outer, tf_slice inner)
{
    const tf_slice whole = inner;
    tf_slice wanted;
    tf_slice level;
    if (is_hidden_from(outer, inner)) {
        return false;
    }
    while (tf_mqtt_level_next(&outer, &wanted)) {
        if (tf_mqtt_level_is(wanted, '#')) {
            return true;
        }
        if (!tf_mqtt_level_next(&inner, &level)) {
            return false;
        }
        if (tf_mqtt_level_is(level, '#')) { /* "#" equals "+/#" if it cannot stand for no level */
            return has_no_parent(whole) && tf_mqtt_level_is(wanted, '+') && tf_mqtt_level_is(outer, '#');
        }
        if (!tf_mqtt_level_is(wanted, '+') && !tf_slice_eq(wanted, level)) {
            return false;
        }
    }
    return inner.data == NULL;
}

bool tf_mqtt_filters_overlap(tf_slice a, tf_slice b)
{
    tf_slice left;
    tf_slice right;
    /* "+" and "/#" have only the empty text in common. */
    bool has_empty_first = (a.len > 0 && a.data[0] == '/') || (b.len > 0 && b.data[0] == '/');
    if (is_hidden_from(a, b) || is_hidden_from(b, a) ||
        (has_empty_first && (tf_mqtt_level_is(a, '+') || tf_mqtt_level_is(b, '+')))) {
        return false;
    }
    for (;;) {
        bool has_left = tf_mqtt_level_next(&a, &left);
        bool has_right = tf_mqtt_level_next(&b, &right);
        if ((has_left && tf_mqtt_level_is(left, '#')) || (has_right && tf_mqtt_level_is(right, '#'))) {
            return true;
        }
        if (!has_left || !has_right) {
            return has_left == has_right;
        }
        if (!tf_mqtt_level_is(left, '+') && !tf_mqtt_level_is(right, '+') && !tf_slice_eq(left, right)) {
            return false;
        }
    }
}
