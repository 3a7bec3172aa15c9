/* node/mqtt/codec: topics and filters against their definitions, and the trie against plain matching. */
#include <stdio.h>

#include "node/lab/sim/support.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/codec/trie.h"
#include "tests/support/check_main.h"

#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))
#define S(text) tf_slice_str(text)
#define NAMES_MAX 400u
#define SLOTS 40u

typedef struct names {
    char text[NAMES_MAX][16];
    size_t count;
} names;

/* Every valid name of up to `depth` of these levels. */
static void enumerate(names *out, const char *const *levels, size_t base, size_t depth, bool (*is_valid)(tf_slice))
{
    out->count = 0;
    for (size_t length = 1, total = base; length <= depth; length++, total *= base) {
        for (size_t number = 0; number < total; number++) {
            char *at = out->text[out->count];
            for (size_t i = 0, rest = number; i < length; i++, rest /= base) {
                at += snprintf(at, 4, "%s%s", i > 0 ? "/" : "", levels[rest % base]);
            }
            out->count += is_valid(S(out->text[out->count]));
            TF_ASSERT(out->count < NAMES_MAX);
        }
    }
}

static names topics;
static names filters;

START_TEST(strings_exclude_what_mosquitto_clients_refuse)
{
    static const char *const good[] = {"", "a b~", "\xc2\xa0", "\xef\xbb\xbf", "\xef\xbf\xbd", "\xf0\x9f\x9a\x97"};
    static const char *const bad[] = {"\n",           "a\x7f",        "\xc2\x9f",         "\xc0\x80",
                                      "\xe0\x9f\xbf", "\xed\xa0\x80", "\xf4\x90\x80\x80", "\xe2\x82",
                                      "\xef\xb7\x90", "\xef\xbf\xbf", "\xf0\x9f\xbf\xbe", "\xc3\xa9\x01"};
    for (size_t i = 0; i < COUNT(good); i++) {
        ck_assert_msg(tf_mqtt_string_is_valid(S(good[i])), "%zu", i);
    }
    for (size_t i = 0; i < COUNT(bad); i++) {
        ck_assert_msg(!tf_mqtt_string_is_valid(S(bad[i])), "%zu", i);
    }
    ck_assert(!tf_mqtt_string_is_valid(tf_slice_of("a", 2)));
}

START_TEST(filters_are_validated_and_split)
{
    static const char *const bad[] = {"",        "a#",       "#/a",       "a/+b",      "++",         "a/#/",
                                      "$share/", "$share/g", "$share/g/", "$share//a", "$share/+/a", "$share/#"};
    tf_slice group;
    tf_slice filter;
    for (size_t i = 0; i < COUNT(bad); i++) {
        ck_assert_msg(!tf_mqtt_filter_split(S(bad[i]), &group, &filter), "%s", bad[i]);
    }
    ck_assert(tf_mqtt_filter_split(S("$share/g//+"), &group, &filter));
    ck_assert(tf_slice_eq(group, S("g")) && tf_slice_eq(filter, S("/+")));
    ck_assert(tf_mqtt_filter_split(S("$shared/#"), &group, &filter));
    ck_assert(group.len == 0 && tf_slice_eq(filter, S("$shared/#")));
    ck_assert(tf_mqtt_topic_is_valid(S("/")) && !tf_mqtt_topic_is_valid(S("")) && !tf_mqtt_topic_is_valid(S("a+b")));
}

START_TEST(matching_follows_the_specification)
{
    static const struct {
        const char *filter;
        const char *topic;
        bool matches;
    } rows[] = {{"a/#", "a", true},   {"a/#", "a/b/c", true}, {"a/#", "ab", false}, {"a/+", "a", false},
                {"a/+", "a/", true},  {"+", "/a", false},     {"+/+", "/a", true},  {"/+", "/a", true},
                {"a", "A", false},    {"a", "a/", false},     {"#", "$a", false},   {"+/b", "$a/b", false},
                {"$a/#", "$a", true}, {"a/+", "a/$b", true},  {"+/#", "a", true},   {"a/+/#", "a", false}};
    for (size_t i = 0; i < COUNT(rows); i++) {
        ck_assert_msg(tf_mqtt_filter_matches(S(rows[i].filter), S(rows[i].topic)) == rows[i].matches, "%zu", i);
    }
}

START_TEST(overlap_and_cover_agree_with_the_matched_topics)
{
    static uint64_t matched[NAMES_MAX][NAMES_MAX / 64 + 1];
    for (size_t f = 0; f < filters.count; f++) {
        for (size_t t = 0; t < topics.count; t++) {
            matched[f][t / 64] |= (uint64_t)tf_mqtt_filter_matches(S(filters.text[f]), S(topics.text[t])) << t % 64;
        }
    }
    for (size_t pair = 0; pair < filters.count * filters.count; pair++) {
        const size_t a = pair / filters.count;
        const size_t b = pair % filters.count;
        uint64_t both = 0;
        uint64_t only_b = 0;
        for (size_t i = 0; i < COUNT(matched[0]); i++) {
            both |= matched[a][i] & matched[b][i];
            only_b |= ~matched[a][i] & matched[b][i];
        }
        if (tf_mqtt_filters_overlap(S(filters.text[a]), S(filters.text[b])) != (both != 0) ||
            tf_mqtt_filter_covers(S(filters.text[a]), S(filters.text[b])) != (only_b == 0)) {
            ck_abort_msg("%s and %s", filters.text[a], filters.text[b]);
        }
    }
}

typedef struct model {
    tf_test_heap heap;
    tf_test_random random;
    tf_mqtt_trie *trie;
    tf_mqtt_trie_entry entries[SLOTS];
    const char *keys[SLOTS]; /* NULL: not in the trie */
} model;

static void model_init(model *m)
{
    *m = (model){0};
    tf_test_heap_init(&m->heap);
    tf_test_random_init(&m->random, 1);
    ck_assert_int_eq(tf_mqtt_trie_new(&m->trie, &m->heap.mem, 7), TF_OK);
}

static const char *pick(model *m, const names *from)
{
    return from->text[tf_test_random_below(&m->random, from->count)];
}

/* Adds or removes one entry. An allocation may fail. */
static void change(model *m, const names *from)
{
    const size_t i = (size_t)tf_test_random_below(&m->random, SLOTS);
    const char *key = m->keys[i] == NULL ? pick(m, from) : NULL;
    tf_test_heap_fail_at(&m->heap, tf_test_random_below(&m->random, 12), true);
    if (key == NULL) {
        tf_mqtt_trie_remove(m->trie, &m->entries[i]);
        m->keys[i] = NULL;
    } else if (tf_mqtt_trie_add(m->trie, S(key), &m->entries[i]) == TF_OK) {
        m->keys[i] = key;
        TF_ASSERT(tf_mqtt_trie_find(m->trie, S(key)) == &m->entries[i]);
        TF_ASSERT(tf_slice_eq(tf_mqtt_trie_key(&m->entries[i]), S(key)));
    }
}

static void model_finish(model *m)
{
    for (size_t i = 0; i < SLOTS; i++) {
        tf_mqtt_trie_remove(m->trie, &m->entries[i]);
    }
    ck_assert_uint_eq(m->heap.live_blocks, 3); /* the trie, its root and its map */
    tf_mqtt_trie_free(m->trie);
    ck_assert_uint_eq(m->heap.live_bytes, 0);
}

START_TEST(trie_yields_exactly_the_matching_filters)
{
    model m;
    model_init(&m);
    for (unsigned step = 0; step < 3000; step++) {
        unsigned seen[SLOTS] = {0};
        change(&m, &filters);
        const char *topic = pick(&m, &topics);
        tf_mqtt_match match = tf_mqtt_match_start(m.trie, S(topic));
        for (tf_mqtt_trie_entry *entry; (entry = tf_mqtt_match_next(&match)) != NULL;) {
            seen[entry - m.entries]++;
        }
        for (size_t i = 0; i < SLOTS; i++) {
            if (seen[i] != (m.keys[i] != NULL && tf_mqtt_filter_matches(S(m.keys[i]), S(topic)))) {
                ck_abort_msg("%s and %s: %u times", m.keys[i], topic, seen[i]);
            }
        }
    }
    model_finish(&m);
}

START_TEST(deep_keys_take_memory_in_proportion_to_their_length)
{
    static char key[TF_MQTT_TOPIC_MAX + 1];
    model m;
    model_init(&m);
    memset(key, '/', sizeof(key));
    ck_assert(tf_mqtt_topic_is_valid(tf_slice_of(key, sizeof(key) - 1)));
    ck_assert(!tf_mqtt_topic_is_valid(tf_slice_of(key, sizeof(key))));
    for (size_t i = 0; i < SLOTS; i++) {
        ck_assert_int_eq(tf_mqtt_trie_add(m.trie, tf_slice_of(key, TF_MQTT_TOPIC_MAX - 99 * i), &m.entries[i]), TF_OK);
    }
    ck_assert_uint_lt(m.heap.live_bytes, (size_t)SLOTS * TF_MQTT_TOPIC_MAX);
    tf_mqtt_match match = tf_mqtt_match_start(m.trie, tf_slice_of(key, TF_MQTT_TOPIC_MAX));
    ck_assert_ptr_eq(tf_mqtt_match_next(&match), &m.entries[0]);
    ck_assert_ptr_null(tf_mqtt_match_next(&match));
    model_finish(&m);
}

int main(void)
{
    const TTest *const tests[] = {strings_exclude_what_mosquitto_clients_refuse,
                                  filters_are_validated_and_split,
                                  matching_follows_the_specification,
                                  overlap_and_cover_agree_with_the_matched_topics,
                                  trie_yields_exactly_the_matching_filters,
                                  deep_keys_take_memory_in_proportion_to_their_length,
                                  NULL};
    enumerate(&topics, (const char *[]){"a", "", "$a", "ab"}, 4, 4, tf_mqtt_topic_is_valid);
    enumerate(&filters, (const char *[]){"a", "", "$a", "+", "#"}, 5, 3, tf_mqtt_filter_is_valid);
    return tf_test_run_waiting("mqtt/topic", tests);
}
