#include "node/mqtt/access/acl.h"

#include <stdlib.h>

#include "node/mqtt/access/access.h"
#include "node/mqtt/access/lines.h"
#include "node/mqtt/codec/topic.h"
#include "node/sys/config_text.h"

#define DENY 0u /* in place of rights */
#define EXPANDED_MAX ((size_t)2 * TF_MQTT_SHOWN_TOPIC_MAX)

typedef struct rule {
    tf_slice user; /* empty: anonymous clients, or all for a pattern */
    tf_slice filter;
    unsigned rights;
    bool is_pattern;
} rule;

struct tf_mqtt_acl {
    size_t patterns; /* the index of the first */
    size_t count;
    unsigned doubtful_line;
    rule rules[]; /* topics by user, then patterns; in each group the deny lines come first */
};

/* -- the file ------------------------------------------------------------------------------------------------------ */

static bool parse_rights(unsigned *out, tf_slice word)
{
    static const char *const words[] = {[DENY] = "deny",
                                        [TF_RIGHT_READ] = "read",
                                        [TF_RIGHT_WRITE] = "write",
                                        [TF_RIGHT_READ | TF_RIGHT_WRITE] = "readwrite"};
    for (unsigned i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (tf_config_is_word(word, words[i])) {
            *out = i;
            return true;
        }
    }
    return false;
}

/* Reads "[ACCESS] FILTER". A single word is always the filter. */
static tf_err parse_rule(rule *out, tf_slice text, char why[TF_WHY_MAX])
{
    tf_slice first = tf_mqtt_lines_cut(&text, " \t");
    out->filter = text.len > 0 ? text : first;
    out->rights = TF_RIGHT_READ | TF_RIGHT_WRITE;
    if (text.len > 0 && !parse_rights(&out->rights, first)) {
        return tf_why(why, "%s: expected read, write, readwrite or deny, which a topic with spaces needs in front",
                      tf_quote(first).text);
    }
    if (out->filter.len > TF_MQTT_TOPIC_MAX || !tf_mqtt_filter_is_valid(out->filter)) {
        return tf_why(why,
                      "%s: expected a topic filter in UTF-8, with + only as a whole level and # only as the last; a "
                      "comment needs its own line",
                      tf_quote(out->filter).text);
    }
    return TF_OK;
}

/* Such a line is valid, but hardly what its author meant. */
static bool is_doubtful(tf_slice line)
{
    static const char *const marks[] = {" ;", "\t;", " //", "\t//"};
    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
        if (memmem(line.data, line.len, marks[i], strlen(marks[i])) != NULL) {
            return true;
        }
    }
    return tf_unicode_space_find(line) != 0;
}

/* True if a Unicode space keeps a line from denying: it follows "deny", or it begins or ends the filter. */
static bool is_disabled_denial(const rule *r)
{
    const size_t len = strlen("deny");
    if (r->rights == DENY) {
        return tf_unicode_space_at_edge(r->filter) != 0;
    }
    return r->filter.len > len && tf_config_is_word(tf_slice_of(r->filter.data, len), "deny") &&
           tf_unicode_space_at(r->filter, len).len > 0;
}

static tf_err parse_line(tf_mqtt_acl *acl, tf_slice *user, tf_slice line, char why[TF_WHY_MAX])
{
    tf_slice keyword = tf_mqtt_lines_cut(&line, " \t");
    bool is_pattern = tf_config_is_word(keyword, "pattern");
    if (is_pattern || tf_config_is_word(keyword, "topic")) {
        rule parsed = {.user = is_pattern ? tf_slice_of(NULL, 0) : *user, .is_pattern = is_pattern};
        tf_err err = parse_rule(&parsed, line, why);
        if (err == TF_OK && is_disabled_denial(&parsed)) {
            return tf_why(why, "the line denies nothing");
        }
        if (err == TF_OK) {
            acl->rules[acl->count++] = parsed;
            acl->patterns += !is_pattern;
        }
        return err;
    }
    if (!tf_config_is_word(keyword, "user")) { /* not quoted: this may be a password file */
        return tf_why(why, "expected a line that starts with user, topic or pattern");
    }
    *user = line;
    const bool is_name = line.len > 0 && tf_mqtt_string_is_valid(line) && tf_unicode_space_at_edge(line) == 0;
    return is_name ? TF_OK : tf_why(why, "expected a name in UTF-8 after user");
}

static int compare_rules(const void *left, const void *right)
{
    const rule *a = left;
    const rule *b = right;
    int order =
        a->is_pattern != b->is_pattern ? a->is_pattern - b->is_pattern : tf_mqtt_lines_compare(a->user, b->user);
    return order != 0 ? order : (int)a->rights - (int)b->rights;
}

tf_err tf_mqtt_acl_parse(tf_mqtt_acl **out, tf_slice text, char why[TF_WHY_MAX])
{
    char problem[TF_WHY_MAX];
    size_t most = text.len / strlen("topic x");
    tf_mqtt_acl *acl = calloc(1, sizeof(*acl) + most * sizeof(rule));
    if (acl == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_mqtt_lines lines = {.rest = text};
    tf_slice user = {NULL, 0};
    for (tf_slice line; tf_mqtt_lines_next(&lines, &line);) {
        if (parse_line(acl, &user, line, problem) != TF_OK) {
            free(acl);
            const unsigned space = tf_unicode_space_find(line);
            return space == 0 ? tf_why(why, "%u: %s", lines.number, problem)
                              : tf_why(why, "%u: %s (U+%04X) does not count as a space here; retype the line: %s",
                                       lines.number, tf_unicode_space_name(space), space, problem);
        }
        if (acl->doubtful_line == 0 && is_doubtful(line)) {
            acl->doubtful_line = lines.number;
        }
    }
    qsort(acl->rules, acl->count, sizeof(rule), compare_rules);
    *out = acl;
    return TF_OK;
}

unsigned tf_mqtt_acl_doubtful_line(const tf_mqtt_acl *acl)
{
    return acl != NULL ? acl->doubtful_line : 0;
}

void tf_mqtt_acl_free(tf_mqtt_acl *acl)
{
    free(acl);
}

/* -- decisions ----------------------------------------------------------------------------------------------------- */

static bool has(tf_slice text, char c)
{
    return text.len > 0 && memchr(text.data, c, text.len) != NULL;
}

tf_mqtt_acl_view tf_mqtt_acl_view_of(const tf_mqtt_acl *acl, tf_slice user, tf_slice client_id)
{
    tf_mqtt_acl_view view = {.acl = acl, .user = user, .client_id = client_id};
    view.has_patterns = !has(user, '+') && !has(user, '#') && !has(client_id, '+') && !has(client_id, '#');
    for (size_t to = acl->patterns; view.first < to;) {
        size_t middle = view.first + (to - view.first) / 2;
        if (tf_mqtt_lines_compare(acl->rules[middle].user, user) < 0) {
            view.first = middle + 1;
        } else {
            to = middle;
        }
    }
    view.end = view.first;
    while (view.end < acl->patterns && tf_slice_eq(acl->rules[view.end].user, user)) {
        view.end++;
    }
    return view;
}

/* The filter of a line for this client. Empty: the line does not apply, or is longer than any topic. */
static tf_slice filter_for(const tf_mqtt_acl_view *view, const rule *r, uint8_t room[EXPANDED_MAX])
{
    static const tf_slice none = {NULL, 0};
    size_t len = 0;
    if (!r->is_pattern) {
        return r->filter;
    }
    for (size_t i = 0; i < r->filter.len; i++) {
        tf_slice part = tf_slice_of(r->filter.data + i, 1);
        uint8_t mark = part.data[0] == '%' && i + 1 < r->filter.len ? part.data[1] : 0;
        if (mark == 'u' || mark == 'c') {
            part = mark == 'u' ? view->user : view->client_id;
            i++;
        }
        /* A client chooses its identifier, and could reach other levels with a slash. */
        if (part.len == 0 || part.len > EXPANDED_MAX - len || (mark == 'c' && r->rights != DENY && has(part, '/'))) {
            return none;
        }
        memcpy(room + len, part.data, part.len);
        len += part.len;
    }
    return tf_slice_of(room, len);
}

/* The first line that grants `right` to some of the topics, or denies all of them. */
static const rule *decide(const tf_mqtt_acl_view *view, tf_slice topics, bool is_filter, unsigned right)
{
    uint8_t room[EXPANDED_MAX];
    const tf_mqtt_acl *acl = view->acl;
    size_t own = view->end - view->first;
    size_t count = own + (view->has_patterns ? acl->count - acl->patterns : 0);
    for (size_t i = 0; i < count; i++) {
        const rule *r = &acl->rules[i < own ? view->first + i : acl->patterns + i - own];
        tf_slice filter =
            r->rights == DENY || (r->rights & right) != 0 ? filter_for(view, r, room) : tf_slice_of(NULL, 0);
        bool (*applies)(tf_slice, tf_slice) = r->rights == DENY ? tf_mqtt_filter_covers : tf_mqtt_filters_overlap;
        if (filter.len > 0 && (is_filter ? applies : tf_mqtt_filter_matches)(filter, topics)) {
            return r;
        }
    }
    return NULL;
}

bool tf_mqtt_acl_allows(const tf_mqtt_acl_view *view, tf_slice topic, unsigned right)
{
    const rule *r = decide(view, topic, false, right);
    return r != NULL && r->rights != DENY;
}

bool tf_mqtt_acl_denies_all(const tf_mqtt_acl_view *view, tf_slice filter)
{
    const rule *r = decide(view, filter, true, TF_RIGHT_READ);
    return r != NULL && r->rights == DENY;
}
