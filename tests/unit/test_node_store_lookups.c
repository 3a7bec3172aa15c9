/* node/store/store: the lookups by pattern and by owner agree with a walk, and skip what cannot match. */
#include <stdio.h>

#include "node/base/pattern.h"
#include "node/store/catalog.h"
#include "node/sys/edge_mem.h"
#include "tests/support/check_main.h"

#define CARS 200u

static tf_catalog catalog;
static const tf_store_table table = {.channel_find = tf_catalog_channel_find,
                                     .channel_next = tf_catalog_channel_next,
                                     .channel_next_under = tf_catalog_channel_next_under,
                                     .cursor_next = tf_catalog_cursor_next};
static const tf_store store = {&table, &catalog};

static tf_catalog_channel *add(const char *stem, unsigned number)
{
    char name[64];
    tf_catalog_channel *channel = NULL;
    (void)snprintf(name, sizeof(name), "%s/%u/door", stem, number);
    const tf_store_channel state = {.number = catalog.last_number + 1, .first = 1, .name = tf_slice_str(name)};
    ck_assert_int_eq(tf_catalog_add(&catalog, &state, &channel), TF_OK);
    return channel;
}

START_TEST(pattern_visits_only_the_channels_under_its_stem)
{
    static const struct {
        const char *pattern;
        size_t matches;
        size_t visits;
    } rows[] = {{"cmd/7/*", 1, 1},        {"cmd/8/*", 0, 0},
                {"cmd/7/door", 1, 1},     {"cmd/7?/*", 5, CARS / 2},
                {"a/b/c/d/7/*", 1, CARS}, {"c*", CARS / 2, 3 * CARS / 2},
                {"other/*", 0, 0},        {"cmd/", 0, 0}};
    tf_catalog_init(&catalog, tf_edge_mem(), 1, 0);
    for (unsigned i = 0; i < CARS; i++) {
        tf_catalog_channel *commands = add("cmd", i);
        (void)add("a/b/c/d", i);
        if (i % 2 == 0) {
            tf_catalog_remove(&catalog, commands);
            tf_catalog_free_channel(&catalog, commands);
        }
    }
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const tf_slice pattern = tf_slice_str(rows[i].pattern);
        tf_store_channel channel;
        size_t matches = 0;
        size_t visits = 0;
        for (uint64_t at = 0; tf_store_next_candidate(&store, pattern, &at, &channel); visits++) {
            matches += tf_pattern_matches(pattern, channel.name);
        }
        ck_assert_msg(matches == rows[i].matches && visits == rows[i].visits, "%s: %zu of %zu", rows[i].pattern,
                      matches, visits);
    }
    ck_assert_uint_eq(tf_store_last_number(&store), catalog.last_number);
    tf_catalog_clear(&catalog);
}
END_TEST

START_TEST(cursors_of_an_owner_are_found_in_any_order_of_arrival)
{
    static const char *const names[] = {"b", "ab", "a"};
    tf_catalog_init(&catalog, tf_edge_mem(), 1, 0);
    const uint64_t channel = add("all", 0)->state.number;
    size_t total = 0;
    for (unsigned i = 0; i < 3 * 256; i++) { /* the owner k gets k % 4 cursors */
        const uint8_t key = (uint8_t)(i * 37);
        const tf_store_cursor cursor = {
            .channel = channel, .owner = {{key}}, .name = tf_slice_str(names[i / 256]), .next = 1};
        if (i / 256 < key % 4u) {
            ck_assert_int_eq(tf_catalog_set_cursor(&catalog, &cursor), TF_OK);
            ck_assert_uint_eq(tf_store_seek_cursors(&store, channel, NULL), ++total);
        }
    }
    for (unsigned key = 0; key < 256; key++) {
        const tf_node_id owner = {{(uint8_t)key}};
        tf_store_cursor cursor;
        size_t count = 0;
        for (size_t at = tf_store_seek_cursors(&store, channel, &owner);
             tf_store_next_cursor_of(&store, channel, &owner, &at, &cursor); count++) {
            ck_assert_int_eq(tf_catalog_cursor_find(&catalog, channel, &owner, cursor.name, &cursor), TF_OK);
        }
        ck_assert_uint_eq(count, key % 4);
    }
    tf_catalog_clear(&catalog);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {pattern_visits_only_the_channels_under_its_stem,
                                  cursors_of_an_owner_are_found_in_any_order_of_arrival, NULL};
    return tf_test_run("node/store lookups", tests);
}
