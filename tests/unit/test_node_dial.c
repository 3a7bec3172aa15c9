/* The dial policy, in simulated time. */
#include "node/base/dial.h"
#include "tests/unit/link_peer.h"

static const tf_link_event stream_down = {.route = TF_ROUTE_STREAM, .verdict = TF_VERDICT_DOWN};

/* The longest pause between dials that fail at once, over an hour. */
static tf_time longest_pause(tf_dial dial, tf_dial_view view)
{
    tf_time longest = 0;
    uint64_t dials = 0;
    view.rand = tf_test_rand(1);
    for (view.now = TF_SECOND; view.now < 3600 * TF_SECOND; view.now = dial.at) {
        ck_assert_uint_le(++dials, view.now / TF_DIAL_SPACING + TF_DIAL_BURST);
        tf_dial_begin(&dial, &view);
        tf_dial_failed(&dial, &view);
        longest = tf_time_max(longest, dial.at - view.now);
    }
    return longest;
}

/* A session with both routes up. */
static tf_dial_view join(link_peer *p, tf_dial *dial, bool by_fallback)
{
    link_peer_defaults(p);
    link_peer_new(p);
    link_peer_up(p, 1);
    tf_dial_joined(dial, p->now, by_fallback);
    return (tf_dial_view){.now = p->now, .rand = tf_test_rand(1), .link = p->link, .in_use = true};
}

START_TEST(dial_r13_backoff_is_short_while_the_peer_is_in_use)
{
    ck_assert_uint_le(longest_pause((tf_dial){0}, (tf_dial_view){.in_use = true}), 3 * TF_SECOND);
    ck_assert_uint_gt(longest_pause((tf_dial){0}, (tf_dial_view){0}), 20 * TF_SECOND);
    ck_assert_uint_gt(longest_pause((tf_dial){0}, (tf_dial_view){.in_use = true, .refused = true}), 20 * TF_SECOND);
}
END_TEST

START_TEST(dial_r13_cap_can_be_set)
{
    const tf_dial_view view = {.in_use = true};
    ck_assert_uint_le(longest_pause((tf_dial){.max_wait = TF_SECOND}, view), TF_SECOND);
    ck_assert_uint_gt(longest_pause((tf_dial){.max_wait = 60 * TF_SECOND}, view), 40 * TF_SECOND);
}
END_TEST

START_TEST(dial_r7_limit_grows_and_no_pause_follows_a_timeout)
{
    link_peer p;
    tf_dial dial = {0};
    tf_dial_view view = join(&p, &dial, false);
    tf_link_stream_down(p.link, p.now);
    tf_dial_lost(&dial, &view);
    ck_assert_uint_lt(tf_dial_limit(&dial, &view), 2 * TF_SECOND);
    for (int i = 0; i < 100; i++) {
        tf_dial_begin(&dial, &view);
        view.now += tf_dial_limit(&dial, &view);
        tf_dial_failed(&dial, &view);
        ck_assert_uint_eq(dial.at, view.now);
    }
    ck_assert_uint_eq(tf_dial_limit(&dial, &view) / TF_SECOND, 5);
    link_peer_free(&p);
}
END_TEST

START_TEST(dial_r1_displaced_stream_tries_to_return_until_it_has)
{
    link_peer p;
    tf_dial dial = {0};
    tf_dial_view view = join(&p, &dial, true);
    for (int i = 0; i < 100; i++) {
        ck_assert_uint_le(dial.at, view.now + 3 * TF_SECOND);
        view.now = dial.at;
        tf_dial_begin(&dial, &view);
        ck_assert(dial.returning);
        tf_dial_failed(&dial, &view);
    }
    tf_dial_joined(&dial, view.now, false);
    ck_assert_uint_eq(dial.at, TF_NEVER);
    link_peer_free(&p);
}
END_TEST

START_TEST(dial_r6_stuck_streams_get_smaller_segments_and_then_longer_pauses)
{
    link_peer p;
    tf_dial dial = {0};
    tf_dial_view view = join(&p, &dial, false);
    tf_link_stream_down(p.link, p.now);
    for (int i = 0; i < 20; i++) {
        ck_assert_uint_eq(tf_dial_max_segment(&dial), i == 0 ? 0 : i == 1 ? 1200 : 536);
        view.now += TF_SECOND;
        ck_assert_ptr_nonnull(tf_dial_verdict(&dial, &view, &stream_down));
        view.now = dial.at;
        tf_dial_begin(&dial, &view);
        tf_dial_joined(&dial, view.now, false);
    }
    ck_assert_uint_gt(view.now - p.now, 300 * TF_SECOND);
    view.now += TF_MTU_RAISE;
    tf_dial_begin(&dial, &view);
    ck_assert_uint_eq(tf_dial_max_segment(&dial), 0);
    link_peer_free(&p);
}
END_TEST

START_TEST(dial_a8_user_timeout_is_short_only_beside_another_route)
{
    link_peer p;
    tf_dial dial = {0};
    (void)join(&p, &dial, false);
    ck_assert_uint_eq(tf_dial_user_timeout(p.link, TF_SECOND, TF_SESSION_TIMEOUT), 7 * TF_SECOND);
    tf_link_datagram_down(p.link, p.now);
    ck_assert_uint_eq(tf_dial_user_timeout(p.link, TF_SECOND, TF_SESSION_TIMEOUT), 34 * TF_SECOND);
    link_peer_free(&p);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {dial_r13_backoff_is_short_while_the_peer_is_in_use,
                                  dial_r13_cap_can_be_set,
                                  dial_r7_limit_grows_and_no_pause_follows_a_timeout,
                                  dial_r1_displaced_stream_tries_to_return_until_it_has,
                                  dial_r6_stuck_streams_get_smaller_segments_and_then_longer_pauses,
                                  dial_a8_user_timeout_is_short_only_beside_another_route,
                                  NULL};
    return tf_test_run("node/dial", tests);
}
