/* Valid settings that probably do not mean what their author intended. They keep their literal meaning, so that a
 * relay that already runs with them finds the same store and grants the same rights. */
#include <stdio.h>

#include "handshake/node_id.h"
#include "node/base/pattern.h"
#include "node/config/config_internal.h"
#include "node/config/secret.h"

#define SAMPLES 3u
#define PLACES (TF_CHANNEL_NAME_MAX + 1) /* in a pattern, including its end */
/* The search for hidden names can take exponential time. It gives up after this many steps. */
#define PAIR_STEPS_MAX 50000u
#define FILE_STEPS_MAX 5000000u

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
        tf_config_complain(p, p->line, "%s: %s: %s", p->key->name, shown.text, cause);
    } else if (cause != NULL) {
        tf_config_warn(p, p->line, "%s: the path %s is used literally: %s", p->key->name, shown.text, cause);
    }
}

static bool has_peer(const char *pattern)
{
    const tf_slice text = tf_slice_str(pattern);
    return tf_rule_pattern_find_peer(text) < text.len;
}

/* A name that matches the pattern, with `width` characters for each "*" and one more for {peer}. Only a wildcard
 * matches those characters. */
static tf_slice sample_of(const char *pattern, size_t width, char *out)
{
    size_t len = 0;
    for (; *pattern != '\0'; pattern++) {
        size_t count = *pattern == '*' ? width : *pattern == '{' ? width + 1 : 1;
        memset(out + len, *pattern == '*' || *pattern == '{' ? '?' : *pattern, count);
        len += count;
        pattern = *pattern == '{' ? strchr(pattern, '}') : pattern;
    }
    return len == 0 ? tf_slice_str("?") : tf_slice_of(out, len);
}

/* Matches a sample, whose "?" may stand for the characters of a peer's name. */
static bool can_match(const char *pattern, tf_slice sample)
{
    uint8_t name[SAMPLES * TF_CHANNEL_NAME_MAX];
    size_t at = tf_rule_pattern_find_peer(tf_slice_str(pattern));
    memcpy(name, sample.data, sample.len);
    for (size_t i = at; pattern[at] != '\0' && i < sample.len && name[i] != '/'; i++) {
        name[i] = name[i] == '?' ? 'x' : name[i];
    }
    return tf_rule_pattern_matches(tf_slice_str(pattern), tf_slice_of(name, sample.len), NULL);
}

bool tf_config_covers(const char *outer, const char *inner)
{
    char text[SAMPLES * TF_CHANNEL_NAME_MAX];
    size_t at = tf_rule_pattern_find_peer(tf_slice_str(inner));
    bool same_level = has_peer(inner) && at == tf_rule_pattern_find_peer(tf_slice_str(outer));
    bool all = true;
    for (size_t width = 0; all && width < SAMPLES; width++) {
        tf_slice sample = sample_of(inner, width, text);
        all = same_level ? can_match(outer, sample) : tf_rule_pattern_matches(tf_slice_str(outer), sample, NULL);
    }
    return all;
}

/* As tf_config_covers, if the wildcard of `inner` at the level of {peer} stands for a peer's name, as it does for most
 * who write it. */
static bool covers_for_peers(const char *outer, const char *inner)
{
    char text[SAMPLES * TF_CHANNEL_NAME_MAX] = "";
    const size_t at = tf_rule_pattern_find_peer(tf_slice_str(outer));
    /* NOLINTNEXTLINE(clang-analyzer-core.NonNullParamChecker): every section has a pattern */
    bool all = has_peer(outer) && strcmp(inner, "*") != 0;
    for (size_t width = 0; all && width < SAMPLES; width++) {
        const tf_slice sample = sample_of(inner, width, text);
        const bool lacks_name = width == 0 && (sample.len == at || (sample.len > at && sample.data[at] == '/'));
        all = lacks_name || can_match(outer, sample);
    }
    return all;
}

static const char *widen(const char *pattern, char out[PLACES])
{
    out[tf_rule_pattern_widen(tf_slice_str(pattern), (uint8_t *)out).len] = '\0';
    return out;
}

static bool agree(char a, char b)
{
    return a == b || a == '?' || b == '?' || a == '*' || b == '*';
}

/* A quick test: no name matches two patterns whose fixed beginnings or ends differ. */
static bool ends_agree(const char *a, const char *b)
{
    size_t x = strlen(a);
    size_t y = strlen(b);
    bool same = true;
    for (size_t i = 0; same && i < x && i < y && a[i] != '*' && b[i] != '*'; i++) {
        same = agree(a[i], b[i]);
    }
    for (; same && x > 0 && y > 0 && a[x - 1] != '*' && b[y - 1] != '*'; x--, y--) {
        same = agree(a[x - 1], b[y - 1]);
    }
    return same;
}

bool tf_config_may_overlap(const char *a, const char *b)
{
    char wide[2][PLACES];
    return ends_agree(widen(a, wide[0]), widen(b, wide[1]));
}

typedef enum move { TAKE_CHARACTER, END_STAR_OF_A, END_STAR_OF_B, NO_MOVE } move;

/* A position in both patterns, after `len` characters of a name. */
typedef struct step {
    uint8_t a;
    uint8_t b;
    uint8_t len;
    uint8_t run;  /* characters that two "*" have just taken together */
    uint8_t next; /* the move to try next */
    bool is_live; /* both patterns can end from here */
} step;

/* A depth-first search through all ways to align two patterns. Where both have a wildcard, the name gets a "?". Only
 * wildcards match that, so the name escapes the earlier sections if any name of the same shape does. */
typedef struct search {
    const char *a;
    const char *b;
    size_t run_max; /* no earlier section can tell longer runs apart */
    size_t depth;
    step path[3 * PLACES];
    char name[PLACES];
    uint8_t dead[PLACES][PLACES / 8 + 1]; /* a bit for each position that is known not to be live */
} search;

/* Tries the next move from the last step of the path. */
static void advance(search *s)
{
    step *from = &s->path[s->depth - 1];
    step to = {.a = from->a, .b = from->b, .len = from->len};
    char a = s->a[from->a];
    char b = s->b[from->b];
    move tried = from->next++;
    bool possible = false;
    if (tried == END_STAR_OF_A) {
        possible = a == '*';
        to.a++;
    } else if (tried == END_STAR_OF_B) {
        possible = b == '*';
        to.b++;
    } else if (from->len == TF_CHANNEL_NAME_MAX) {
        from->is_live = true; /* it may be, after a shorter beginning */
    } else if (a != '\0' && b != '\0' && agree(a, b)) {
        const char *fixed = a != '*' && a != '?' ? &a : b != '*' ? &b : "?";
        s->name[to.len++] = *fixed;
        to.a = (uint8_t)(a == '*' ? to.a : to.a + 1);
        to.b = (uint8_t)(b == '*' ? to.b : to.b + 1);
        to.run = (uint8_t)(a == '*' && b == '*' ? from->run + 1 : 0);
        possible = to.run <= s->run_max;
    }
    if (possible && (s->dead[to.a][to.b / 8] & 1u << to.b % 8) == 0) {
        s->path[s->depth++] = to;
    }
}

static void retreat(search *s)
{
    const step *last = &s->path[--s->depth];
    if (!last->is_live) {
        s->dead[last->a][last->b / 8] |= (uint8_t)(1u << last->b % 8);
    } else if (s->depth > 0) {
        s->path[s->depth - 1].is_live = true;
    }
}

/* The widest pattern for the alignment that was found, or just its name if that pattern is too long. */
static void pattern_of(const search *s, char out[PLACES])
{
    char text[2 * 3 * PLACES];
    size_t len = 0;
    for (size_t i = 0; i < s->depth; i++) {
        const step *at = &s->path[i];
        if (i > 0 && at->len > at[-1].len && at->run == 0) {
            text[len++] = s->name[at->len - 1];
        }
        if (s->a[at->a] == '*' && s->b[at->b] == '*' && (len == 0 || text[len - 1] != '*')) {
            text[len++] = '*';
        }
    }
    bool fits = len <= TF_CHANNEL_NAME_MAX;
    (void)snprintf(out, PLACES, "%.*s", fits ? (int)len : s->path[s->depth - 1].len, fits ? text : s->name);
}

static bool matches_before(config_parser *p, const tf_config_channel *channels, size_t at, tf_slice name)
{
    size_t i = 0;
    while (i < at && (channels[i].is_traffic_only || !can_match(channels[i].pattern, name))) {
        i++;
    }
    p->overlap_steps += i;
    return i < at;
}

/* The most "?" that a section before `at` has. */
static size_t most_marks(config_parser *p, const tf_config_channel *channels, size_t at)
{
    size_t most = 0;
    for (size_t i = 0; i < at; i++) {
        size_t count = 0;
        for (const char *c = channels[i].pattern; *c != '\0'; c++) {
            count += *c == '?' ? 1 : 0;
        }
        most = count > most ? count : most;
    }
    p->overlap_steps += at;
    return most;
}

/* Looks for a name that matches `later`, and whose first matching section is `at`. `out` gets a pattern that includes
 * this name and lies within both sections. */
static bool find_hidden(config_parser *p, const tf_config_channel *channels, size_t at, const char *later,
                        char out[PLACES])
{
    size_t limit = p->overlap_steps + PAIR_STEPS_MAX;
    const char *first = channels[at].pattern;
    char wide[2][PLACES];
    const size_t run_max = most_marks(p, channels, at) + 1;
    search s = {.a = widen(first, wide[0]), .b = widen(later, wide[1]), .run_max = run_max, .depth = 1};
    while (s.depth > 0 && p->overlap_steps++ < limit) {
        step *last = &s.path[s.depth - 1];
        if (s.a[last->a] == '\0' && s.b[last->b] == '\0') {
            tf_slice name = tf_slice_of(s.name, last->len);
            const bool matches_both = name.len > 0 && can_match(first, name) && can_match(later, name);
            if (matches_both && !matches_before(p, channels, at, name)) {
                pattern_of(&s, out);
                return true;
            }
            last->is_live = true;
            last->next = NO_MOVE;
        }
        if (last->next == NO_MOVE) {
            retreat(&s);
        } else {
            advance(&s);
        }
    }
    return false;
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
            !tf_config_covers(later->pattern, first->pattern));
}

static bool hides_rights(const tf_config_channel *first, const tf_config_channel *later)
{
    bool has_none = first->read.text == NULL && first->write.text == NULL && first->manage.text == NULL;
    return (omits(&first->read, &later->read) || omits(&first->write, &later->write) ||
            omits(&first->manage, &later->manage)) &&
           (has_none || !tf_config_covers(later->pattern, first->pattern));
}

/* A wide section with only write = none is there to refuse the names that have no section of their own. */
static bool hides_rights_by_mistake(const tf_config_channel *first, const tf_config_channel *later)
{
    const bool only_refuses = later->write.none && later->read.text == NULL && later->manage.text == NULL;
    return hides_rights(first, later) && !(only_refuses && tf_config_covers(later->pattern, first->pattern));
}

static bool hides_keep_unread(const tf_config_channel *first, const tf_config_channel *later)
{
    return later->keep_unread && !covers_for_peers(first->pattern, later->pattern); /* that has its own warning */
}

typedef bool hiding_test(const tf_config_channel *first, const tf_config_channel *later);

/* The first later section that the section `at` hides in part, or NULL. `hidden` gets a pattern for that part. */
static const tf_config_channel *find_hidden_section(config_parser *p, const tf_config *config, size_t at,
                                                    hiding_test *hides, char hidden[PLACES])
{
    const tf_config_channel *channels = config->channels;
    const char *pattern = channels[at].pattern;
    char wide[2][PLACES];
    (void)widen(pattern, wide[0]);
    for (size_t i = at + 1; i < config->channel_count && p->overlap_steps < FILE_STEPS_MAX; i++) {
        if (hides(&channels[at], &channels[i]) && ends_agree(wide[0], widen(channels[i].pattern, wide[1])) &&
            !tf_config_covers(pattern, channels[i].pattern) && /* equal patterns have their own warning */
            find_hidden(p, channels, at, channels[i].pattern, hidden)) {
            return &channels[i];
        }
    }
    return NULL;
}

static void warn_of_hiding(config_parser *p, const tf_config_channel *first, const char *what,
                           const tf_config_channel *later, const char *cure)
{
    tf_config_warn(p, first->line,
                   "[channel \"%s\"] hides the %s of [channel \"%s\"] on line %u, because only one section "
                   "applies to a channel; %s",
                   first->pattern, what, later->pattern, later->line, cure);
}

/* Reports the first later section whose `what` the section `at` hides. */
static void check_hiding(config_parser *p, size_t at, const char *what, hiding_test *hides)
{
    const tf_config_channel *first = &p->config->channels[at];
    char hidden[PLACES];
    char cure[2 * PLACES];
    const tf_config_channel *later = find_hidden_section(p, p->config, at, hides, hidden);
    if (later == NULL) {
        return;
    }
    if (tf_config_would_hide(later, first)) {
        (void)snprintf(cure, sizeof(cure), "repeat the %s in [channel \"%s\"]", what, first->pattern);
    } else if (has_peer(first->pattern) || has_peer(later->pattern)) {
        (void)snprintf(cure, sizeof(cure), "move it below that section");
    } else {
        (void)snprintf(cure, sizeof(cure),
                       "move it below that section, or repeat the %s above it in a new [channel \"%s\"]", what, hidden);
    }
    warn_of_hiding(p, first, what, later, cure);
}

void tf_config_check_hidden_keep_unread(config_parser *p, const tf_config *config, size_t at)
{
    char hidden[PLACES];
    const tf_config_channel *later = find_hidden_section(p, config, at, hides_keep_unread, hidden);
    if (later != NULL) {
        warn_of_hiding(p, &config->channels[at], "keep_unread", later,
                       "add keep_unread = yes to it, or keep_unread = no if its limits may delete unread messages");
    }
}

bool tf_config_would_hide(const tf_config_channel *first, const tf_config_channel *later)
{
    if (tf_config_covers(first->pattern, later->pattern)) {
        return true;
    }
    if (!covers_for_peers(first->pattern, later->pattern)) {
        return false;
    }
    /* Otherwise `later` still applies where its * takes several levels, and check_hiding reports what is hidden. */
    const bool takes_all_levels = first->pattern[strlen(first->pattern) - 1] == '*';
    return takes_all_levels || !(hides_home(first, later) || hides_rights(first, later));
}

void tf_config_check_hiding(config_parser *p, size_t at)
{
    if (!p->config->channels[at].is_traffic_only) {
        check_hiding(p, at, "home", hides_home);
        check_hiding(p, at, "rights", hides_rights_by_mistake);
    }
}
