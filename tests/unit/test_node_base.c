/* The list iterator and the slice functions at their edges. */
#include "node/base/list.h"
#include "node/base/slice.h"
#include "proto/types.h"
#include "tests/support/check_main.h"

static bool is(tf_slice text, const char *expected)
{
    return tf_slice_eq(text, tf_slice_str(expected));
}

START_TEST(cuts_stay_within_the_text)
{
    const tf_slice text = tf_slice_str("a/b/c");
    const tf_slice none = tf_slice_of(NULL, 0);
    ck_assert(is(tf_slice_skip(text, 0), "a/b/c"));
    ck_assert(is(tf_slice_skip(text, 4), "c"));
    ck_assert(is(tf_slice_skip(text, SIZE_MAX), ""));
    ck_assert(is(tf_slice_skip(none, 1), ""));
    ck_assert(is(tf_slice_before(text, '/'), "a"));
    ck_assert(is(tf_slice_before(text, '+'), "a/b/c"));
    ck_assert(is(tf_slice_before(none, '/'), ""));
}
END_TEST

START_TEST(prefix_may_be_empty_or_whole_but_not_longer)
{
    const tf_slice text = tf_slice_str("a/b");
    ck_assert(tf_slice_has_prefix(text, text));
    ck_assert(tf_slice_has_prefix(text, tf_slice_of(NULL, 0)));
    ck_assert(!tf_slice_has_prefix(text, tf_slice_str("a+")));
    ck_assert(!tf_slice_has_prefix(tf_slice_of(text.data, 2), text));
}
END_TEST

START_TEST(loop_may_remove_the_node_that_it_visits)
{
    tf_list list;
    tf_list_node nodes[3];
    tf_list_init(&list);
    for (int i = 0; i < 3; i++) {
        tf_list_append(&list, &nodes[i]);
    }
    size_t visited = 0;
    TF_LIST_FOR_EACH (at, &list) {
        ck_assert(at == &nodes[visited]);
        tf_list_remove(at);
        visited++;
    }
    TF_LIST_FOR_EACH (at, &list) {
        visited++;
    }
    ck_assert_uint_eq(visited, 3);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {cuts_stay_within_the_text, prefix_may_be_empty_or_whole_but_not_longer,
                                  loop_may_remove_the_node_that_it_visits, NULL};
    return tf_test_run("node/base", tests);
}
