/* The order of [channel] and [topic] sections in random files, compared with the sets of names that they match. */
#include <stdio.h>

#include "node/base/pattern.h"
#include "node/config/config.h"
#include "node/mqtt/codec/topic.h"
#include "tests/support/check_main.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define ROUNDS 1500u
#define SECTIONS 6u
#define NAMES 1364u /* all of 1 to 5 characters from an alphabet of 4 */
#define TEXT_MAX 32u

typedef enum setting { PRIORITY, METERED, OTHER_KEYS, SETTINGS } setting;

typedef struct section {
    char pattern[TEXT_MAX];
    bool has[SETTINGS];
    bool matches[NAMES];
} section;

typedef struct file {
    section sections[SECTIONS];
    size_t count;
    char text[1024];
} file;

static tf_config_errors errors;

static size_t below(size_t limit)
{
    static uint64_t state = 1;
    state = state * UINT64_C(6364136223846793005) + 1;
    return (size_t)(state >> 33) % limit;
}

/* A name with ":" in a level does not match {peer} there. */
static tf_slice name_at(size_t index, char out[TEXT_MAX])
{
    size_t len = 0;
    for (size_t rest = index + 1; rest > 0; rest = (rest - 1) / 4) {
        out[len++] = "ab:/"[(rest - 1) % 4];
    }
    out[len] = '\0';
    return tf_slice_of(out, len);
}

static void append(char *text, size_t size, const char *more)
{
    const size_t len = strlen(text);
    (void)snprintf(text + len, size - len, "%s", more);
}

static tf_config *parse(const file *f)
{
    tf_config *config = NULL;
    ck_assert_msg(tf_config_parse(&config, "f", f->text, &errors) == TF_OK, "%s%s", f->text, errors.list[0].text);
    return config;
}

static bool lies_within(const section *inner, const section *outer)
{
    size_t i = 0;
    while (i < NAMES && (!inner->matches[i] || outer->matches[i])) {
        i++;
    }
    return i == NAMES;
}

static size_t count_levels(const char *text)
{
    size_t count = 1;
    for (; *text != '\0'; text++) {
        count += *text == '/';
    }
    return count;
}

/* Also if each wildcard stands for a peer's name, or a part of one. */
static bool may_move_before(const section *inner, const section *outer)
{
    char name[TEXT_MAX];
    bool is_within = strstr(outer->pattern, "{peer}") != NULL;
    for (size_t i = 0; is_within && i < NAMES; i++) {
        const size_t len = name_at(i, name).len;
        const bool has_empty_level = name[0] == '/' || name[len - 1] == '/' || strstr(name, "//") != NULL;
        const bool is_plain =
            !has_empty_level && strchr(name, ':') == NULL && count_levels(name) == count_levels(inner->pattern);
        is_within = !is_plain || !inner->matches[i] || outer->matches[i];
    }
    return is_within || lies_within(inner, outer);
}

/* `order` has the sections with this setting, as they are tried. True: it differs from the order of the file. */
static bool check_order(const file *f, setting which, const section *const *order, size_t count)
{
    size_t expected = 0;
    bool may_differ = false;
    for (const section *later = f->sections; later != f->sections + f->count; later++) {
        expected += later->has[which];
        for (const section *first = f->sections; later->has[which] && first != later; first++) {
            may_differ = may_differ || (first->has[which] && may_move_before(later, first));
        }
    }
    ck_assert_uint_eq(count, expected);
    bool differs = false;
    for (size_t later = 0; later < count; later++) {
        for (size_t first = 0; first < later; first++) {
            const bool is_hidden = lies_within(order[later], order[first]);
            const bool is_equal = is_hidden && lies_within(order[first], order[later]);
            ck_assert_msg(!is_hidden || is_equal, "%s hides %s in\n%s", order[first]->pattern, order[later]->pattern,
                          f->text);
            ck_assert_msg(!is_equal || errors.warning_count > 0, "no warning for\n%s", f->text);
            differs = differs || order[first] > order[later];
        }
    }
    ck_assert_msg(!differs || may_differ, "sections that only overlap have moved in\n%s", f->text);
    return differs;
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

static const section *find_section(const file *f, tf_slice pattern)
{
    for (size_t i = 0; i < f->count; i++) {
        if (tf_slice_eq(pattern, tf_slice_str(f->sections[i].pattern))) {
            return &f->sections[i];
        }
    }
    return NULL;
}

static void add_channel(file *f)
{
    static const char *const levels[] = {"a", "b", "*", "*", "?", "a*", "{peer}", "{peer}"};
    static const char *const lines[] = {"priority = low\n", "metered = no\n", "max_count = 1\n"};
    section *s = &f->sections[f->count];
    char text[2 * TEXT_MAX];
    do {
        const bool has_two = below(3) != 0;
        (void)snprintf(s->pattern, TEXT_MAX, "%s%s%s", levels[below(COUNT(levels))], has_two ? "/" : "",
                       has_two ? levels[below(COUNT(levels))] : "");
    } while (!tf_rule_pattern_is_valid(tf_slice_str(s->pattern)) || find_section(f, tf_slice_str(s->pattern)) != NULL);
    for (size_t i = 0; i < NAMES; i++) {
        s->matches[i] = tf_rule_pattern_matches(tf_slice_str(s->pattern), name_at(i, text), NULL);
    }
    (void)snprintf(text, sizeof(text), "[channel \"%s\"]\n", s->pattern);
    append(f->text, sizeof(f->text), text);
    const size_t keys = 1 + below(7);
    for (setting which = PRIORITY; which < SETTINGS; which++) {
        s->has[which] = (keys >> which & 1u) != 0;
        append(f->text, sizeof(f->text), s->has[which] ? lines[which] : "");
    }
    f->count++;
}

START_TEST(narrower_channel_sections_come_first_and_overlapping_ones_keep_their_order)
{
    unsigned moved = 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        file f = {.count = 0};
        while (f.count < 2 + round % (SECTIONS - 1)) {
            add_channel(&f);
        }
        tf_config *config = parse(&f);
        const section *orders[SETTINGS][SECTIONS];
        size_t counts[SETTINGS] = {0};
        for (size_t i = 0; i < config->channel_count; i++) {
            if (!config->channels[i].is_traffic_only) {
                orders[OTHER_KEYS][counts[OTHER_KEYS]++] = find_section(&f, tf_slice_str(config->channels[i].pattern));
            }
        }
        for (size_t i = 0; i < config->traffic_count; i++) {
            const setting which = config->traffic[i].has_priority ? PRIORITY : METERED;
            orders[which][counts[which]++] = find_section(&f, config->traffic[i].pattern);
        }
        for (setting which = PRIORITY; which < SETTINGS; which++) {
            moved += check_order(&f, which, orders[which], counts[which]);
        }
        tf_config_free(config);
    }
    ck_assert(moved > ROUNDS / 2 && moved < 2 * ROUNDS);
}
END_TEST

START_TEST(largest_file_is_ordered_from_the_widest_section_on)
{
    static char text[TF_CONFIG_CHANNELS_MAX * 64];
    char more[64];
    tf_config *config = NULL;
    append(text, sizeof(text), "[channel \"*\"]\nmax_count = 1\npriority = low\nmetered = no\n");
    for (unsigned i = 1; i < TF_CONFIG_CHANNELS_MAX; i++) {
        (void)snprintf(more, sizeof(more), "[channel \"%u*\"]\nmax_count = 1\npriority = low\nmetered = no\n", i);
        append(text, sizeof(text), more);
    }
    ck_assert(tf_config_parse(&config, "f", text, &errors) == TF_OK && errors.warning_count == 0);
    ck_assert_uint_le(config->traffic_count, TF_TRAFFIC_RULES_MAX);
    ck_assert_str_eq(tf_config_section_of(config, "1023")->pattern, "1023*");
    ck_assert_str_eq(tf_config_section_of(config, "1024")->pattern, "102*");
    ck_assert_str_eq(config->channels[TF_CONFIG_CHANNELS_MAX - 1].pattern, "*");
    tf_config_free(config);
}
END_TEST

/* -- topics -------------------------------------------------------------------------------------------------------- */

/* Its channel begins with its index. */
static void add_topic(file *f)
{
    static const char *const filters[][2] = {{"#"},
                                             {"+"},
                                             {"a"},
                                             {"a/#"},
                                             {"b/#"},
                                             {"+/#"},
                                             {"+/+"},
                                             {"+/a"},
                                             {"a/+"},
                                             {"a/b"},
                                             {"a/a"},
                                             {"+/+/#"},
                                             {"a/b/#"},
                                             {"+/a/#"},
                                             {"+/#", "{sender}/#"},
                                             {"a/+/#", "a/{sender}/#"},
                                             {"+/a/#", "{peer}/a/#"},
                                             {"+/b", "{peer}/b"}};
    const char *const *filter = filters[below(COUNT(filters))];
    const char *written = filter[1] != NULL ? filter[1] : filter[0];
    section *s = &f->sections[f->count];
    char text[2 * TEXT_MAX];
    (void)snprintf(s->pattern, TEXT_MAX, "%s", filter[0]);
    s->has[OTHER_KEYS] = true;
    for (size_t i = 0; i < NAMES; i++) {
        s->matches[i] = tf_mqtt_filter_matches(tf_slice_str(s->pattern), name_at(i, text));
    }
    (void)snprintf(text, sizeof(text), "[topic \"%s\"]\nchannel = %u%s\n", written, (unsigned)f->count++,
                   strstr(written, "{peer}") != NULL ? "/{peer}" : "");
    append(f->text, sizeof(f->text), text);
}

START_TEST(narrower_topic_sections_come_first_and_overlapping_ones_keep_their_order)
{
    unsigned moved = 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        file f = {.count = 0};
        while (f.count < 2 + round % (SECTIONS - 1)) {
            add_topic(&f);
        }
        tf_config *config = parse(&f);
        const section *order[SECTIONS];
        for (size_t i = 0; i < config->mqtt.topic_count; i++) {
            order[i] = &f.sections[config->mqtt.topics[i].channels.items[0][0] - '0'];
            for (size_t first = 0; first < i; first++) { /* of equal filters, the first one stays in force */
                ck_assert_msg(order[first] < order[i] || !lies_within(order[i], order[first]), "%s", f.text);
            }
        }
        moved += check_order(&f, OTHER_KEYS, order, config->mqtt.topic_count);
        tf_config_free(config);
    }
    ck_assert(moved > ROUNDS / 4 && moved < ROUNDS);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {narrower_channel_sections_come_first_and_overlapping_ones_keep_their_order,
                                  largest_file_is_ordered_from_the_widest_section_on,
                                  narrower_topic_sections_come_first_and_overlapping_ones_keep_their_order, NULL};
    return tf_test_run("node/config_order", tests);
}
