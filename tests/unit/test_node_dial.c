/* The dial policy, in simulated time. */
#include "node/base/dial.h"
#include "node/base/uplinks.h"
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

static unsigned blocked_dials_in_200_keepalives(tf_time keepalive, bool connected)
{
    link_peer p;
    tf_dial dial = {0};
    tf_dial_view view = join(&p, &dial, false);
    const tf_time settled_at = view.now + 100 * keepalive;
    unsigned dials = 0;
    unsigned full = 0;
    view.keepalive = keepalive;
    tf_link_stream_down(p.link, p.now);
    for (; view.now < settled_at + 200 * keepalive; view.now = dial.at) {
        tf_dial_begin(&dial, &view);
        const tf_time limit = tf_dial_limit(&dial, &view);
        dials += view.now >= settled_at ? 1 : 0;
        full += view.now >= settled_at && limit > 2 * TF_SECOND ? 1 : 0;
        view.now += limit;
        tf_dial_failed(&dial, &view);
        ck_assert(tf_dial_blocked(&dial, &view, connected));
    }
    ck_assert(full >= dials / 8 && full <= dials / 8 + 1);
    link_peer_free(&p);
    return dials;
}

START_TEST(blocked_tcp_is_dialled_briefly_and_less_often_if_it_connects)
{
    for (tf_time keepalive = TF_KEEPALIVE; keepalive <= 3600 * TF_SECOND; keepalive *= 6) {
        ck_assert_uint_le(blocked_dials_in_200_keepalives(keepalive, false), 120);
        ck_assert_uint_le(blocked_dials_in_200_keepalives(keepalive, true), 9);
    }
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
    ck_assert_uint_eq(tf_dial_user_timeout(p.link, TF_SECOND, TF_SESSION_TIMEOUT, false), 7 * TF_SECOND);
    ck_assert_uint_eq(tf_dial_user_timeout(p.link, TF_SECOND, TF_SESSION_TIMEOUT, true), 34 * TF_SECOND);
    tf_link_datagram_down(p.link, p.now);
    ck_assert_uint_eq(tf_dial_user_timeout(p.link, TF_SECOND, TF_SESSION_TIMEOUT, false), 34 * TF_SECOND);
    link_peer_free(&p);
}
END_TEST

/* A model of the dialler and the network around the two policies. */
typedef enum condition { ABSENT, DEAD, PORTAL, TCP_ONLY, HEALTHY, CONDITIONS } condition;

#define HANDSHAKE (300 * TF_MS)
#define DETECTION TF_SECOND

typedef struct site {
    tf_time now;
    condition conditions[3]; /* of the uplinks "0", "1" and "2" */
    tf_uplinks uplinks;
    tf_dial dial;
    bool session;
    tf_routes live;
    tf_time dial_ends;
    char winner[TF_UPLINK_NAME_MAX];
    tf_time verdict_at; /* of the datagram route */
    unsigned reopens;
    unsigned joins;
} site;

static link_peer links[TF_ROUTES_BOTH + 1]; /* one for each set of live routes */

static void make_links(void)
{
    for (unsigned live = 0; live <= TF_ROUTES_BOTH; live++) {
        (void)join(&links[live], &(tf_dial){0}, false);
        if ((live & TF_ROUTES_STREAM) == 0) {
            tf_link_stream_down(links[live].link, links[live].now);
        }
        if ((live & TF_ROUTES_DATAGRAM) == 0) {
            tf_link_datagram_down(links[live].link, links[live].now);
        }
    }
}

static void free_links(void)
{
    for (unsigned live = 0; live <= TF_ROUTES_BOTH; live++) {
        tf_link_free(links[live].link);
    }
}

static tf_dial_view view_of(const site *s)
{
    return (tf_dial_view){
        .now = s->now, .rand = tf_test_rand(s->now), .link = s->session ? links[s->live].link : NULL, .in_use = true};
}

static condition condition_at(const site *s, size_t i)
{
    return i < s->uplinks.count ? s->conditions[s->uplinks.list[i].name[0] - '0'] : ABSENT;
}

static bool works(const site *s, tf_route route)
{
    return condition_at(s, tf_uplinks_of(&s->uplinks, route)) >= (route == TF_ROUTE_STREAM ? TCP_ONLY : HEALTHY);
}

static void begin_dial(site *s, const tf_dial_view *view)
{
    size_t order[TF_UPLINKS_MAX];
    tf_dial_begin(&s->dial, view);
    size_t count = tf_uplinks_dial_order(&s->uplinks, s->now, s->live, s->dial.returning, order);
    tf_time limit = tf_dial_limit(&s->dial, view);
    tf_time taken = HANDSHAKE;
    s->winner[0] = '\0';
    s->dial_ends = s->now + limit;
    for (size_t i = 0; i < count && taken < limit; i++) {
        if (condition_at(s, order[i]) >= TCP_ONLY) {
            memcpy(s->winner, s->uplinks.list[order[i]].name, sizeof(s->winner));
            s->dial_ends = s->now + taken;
            return;
        }
        taken += condition_at(s, order[i]) == PORTAL ? HANDSHAKE : tf_uplinks_head_start(limit, count);
    }
}

static void move_datagram(site *s, bool fresh)
{
    tf_uplinks_move_datagram(&s->uplinks, s->now, fresh);
    s->verdict_at = s->now + (works(s, TF_ROUTE_DATAGRAM) ? HANDSHAKE : DETECTION + TF_REOPEN_MIN);
}

static void end_dial(site *s, const tf_dial_view *view)
{
    if (s->winner[0] == '\0') {
        tf_dial_failed(&s->dial, view);
        return;
    }
    tf_uplinks_joined(&s->uplinks, s->now, s->winner, s->dial.returning);
    tf_dial_joined(&s->dial, s->now, false);
    if (!s->session) {
        move_datagram(s, true);
    }
    s->session = true;
    s->live |= TF_ROUTES_STREAM;
    s->joins++;
}

static void judge_datagram(site *s)
{
    if (works(s, TF_ROUTE_DATAGRAM)) {
        s->live |= TF_ROUTES_DATAGRAM;
        s->reopens = 0;
        s->verdict_at = TF_NEVER;
        return;
    }
    s->live &= TF_ROUTES_STREAM;
    tf_uplinks_failed(&s->uplinks, s->now, TF_ROUTE_DATAGRAM);
    move_datagram(s, ++s->reopens == 1);
}

static void run(site *s, tf_time span)
{
    for (tf_time end = s->now + span; s->now < end;) {
        tf_dial_view view = view_of(s);
        tf_time dial_at = tf_dial_seek(&s->dial, &view, tf_uplinks_improve_at(&s->uplinks, s->live, TF_ROUTE_STREAM));
        tf_time move_at = tf_uplinks_improve_at(&s->uplinks, s->live, TF_ROUTE_DATAGRAM);
        tf_time verdict_at = s->session ? s->verdict_at : TF_NEVER;
        dial_at = s->dial.dialling ? s->dial_ends : dial_at;
        if (dial_at <= s->now) {
            (s->dial.dialling ? end_dial : begin_dial)(s, &view);
        } else if (move_at <= s->now) {
            move_datagram(s, true);
        } else if (verdict_at <= s->now) {
            judge_datagram(s);
        } else {
            s->now = tf_time_min(tf_time_min(end, dial_at), tf_time_min(move_at, verdict_at));
        }
    }
}

/* Applies the conditions in the digits of `code`, which takes DETECTION. A dial that is under way fails. */
static void change(site *s, unsigned code, bool restart)
{
    static const char all[][TF_UPLINK_NAME_MAX] = {"0", "1", "2"};
    const char *names[3] = {0};
    size_t count = 0;
    for (size_t i = 0; i < 3; i++, code /= CONDITIONS) {
        s->conditions[i] = (condition)(code % CONDITIONS);
        names[count] = all[i];
        count += s->conditions[i] != ABSENT ? 1 : 0;
    }
    (void)tf_uplinks_update(&s->uplinks, s->now, names, count);
    s->verdict_at = s->now += DETECTION;
    if (restart) {
        tf_uplinks_session_over(&s->uplinks);
        s->session = false;
        s->live = 0;
    }
    if (!works(s, TF_ROUTE_STREAM)) {
        tf_uplinks_failed(&s->uplinks, s->now, TF_ROUTE_STREAM);
        s->live &= TF_ROUTES_DATAGRAM;
    }
    tf_dial_view view = view_of(s);
    tf_dial_failed(&s->dial, &view);
    (void)tf_dial_soon(&s->dial, s->now);
}

/* The set of uplinks, as bits, that the working routes should occupy if `first` chooses first. */
static unsigned best_uplinks(const site *s, tf_route first)
{
    unsigned tcp = 0;
    unsigned udp = 0;
    for (size_t i = 0; i < s->uplinks.count; i++) {
        tcp |= condition_at(s, i) >= TCP_ONLY ? 1u << i : 0;
        udp |= condition_at(s, i) == HEALTHY ? 1u << i : 0;
    }
    unsigned rest = udp & ~(tcp & -tcp); /* x & -x is the lowest bit */
    if (first == TF_ROUTE_STREAM && !s->uplinks.together && rest != 0) {
        udp = rest;
    }
    udp &= -udp;
    tcp &= s->uplinks.together ? tcp : ~udp;
    return udp | (tcp & -tcp);
}

static bool settles(site *s)
{
    run(s, 5 * TF_SECOND - DETECTION);
    if (best_uplinks(s, TF_ROUTE_STREAM) != 0 && (s->live & TF_ROUTES_STREAM) == 0) {
        return false;
    }
    run(s, 20 * TF_SECOND);
    for (tf_time end = s->now + TF_UPLINK_HOLD_MAX; s->now < end; run(s, 3 * TF_SECOND)) {
        unsigned used = 0;
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            used |= works(s, route) ? 1u << tf_uplinks_of(&s->uplinks, route) : 0;
        }
        if (used == best_uplinks(s, TF_ROUTE_STREAM) || used == best_uplinks(s, TF_ROUTE_DATAGRAM)) {
            return true;
        }
    }
    return false;
}

START_TEST(dial_u4_any_working_uplink_connects_in_five_seconds_and_the_best_ones_are_used)
{
    const unsigned codes = CONDITIONS * CONDITIONS * CONDITIONS;
    make_links();
    for (unsigned first = 0; first < 2 * codes; first++) {
        site cold = {.uplinks.together = first >= codes};
        change(&cold, first, false);
        ck_assert_msg(settles(&cold), "cold start in %u", first);
        for (unsigned second = 0; second < 2 * codes; second++) {
            site s = cold;
            change(&s, second, second >= codes);
            if (!settles(&s)) {
                ck_abort_msg("from %u to %u", first, second);
            }
        }
    }
    free_links();
}
END_TEST

START_TEST(dial_u2_flapping_uplink_is_used_less_and_less)
{
    site s = {0};
    make_links();
    for (int i = 0; i < 360; i++) {
        change(&s, (i % 2 == 0 ? HEALTHY : DEAD) + CONDITIONS * HEALTHY, false);
        run(&s, 9 * TF_SECOND);
    }
    ck_assert_uint_le(s.joins, 40);
    change(&s, HEALTHY + CONDITIONS * HEALTHY, false);
    ck_assert(settles(&s));
    unsigned joins = s.joins;
    run(&s, 3600 * TF_SECOND);
    ck_assert_uint_eq(s.joins, joins);
    free_links();
}
END_TEST

START_TEST(dial_u1_legs_keep_their_uplinks_and_one_takes_the_rest)
{
    static const char all[][TF_UPLINK_NAME_MAX] = {"a", "b", "c", "d", "e", "f"};
    const char *names[] = {all[0], all[1], all[2], all[3], all[4], all[5]};
    tf_uplinks legs[TF_LEGS_MAX] = {0};
    tf_uplinks *const lists[] = {&legs[0], &legs[1], &legs[2], &legs[3]};
    ck_assert(tf_uplinks_update(&legs[0], 0, names + 1, 2));
    tf_uplinks_joined(&legs[0], 0, all[2], false);
    ck_assert_uint_eq(tf_uplinks_share(lists, 0, names + 1, 2), 0x2);
    ck_assert_uint_eq(tf_uplinks_share(lists, 0, names, 6), 0xc);
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        ck_assert(legs[i].list[0].name[0] == "cbad"[i]);
        ck_assert_uint_eq(legs[i].count, i < 3 ? 1 : 3);
    }
    ck_assert_uint_eq(tf_uplinks_share(lists, 0, names, 1), 0);
    ck_assert(legs[2].count == 1 && legs[0].count + legs[1].count + legs[3].count == 0);
    ck_assert_uint_eq(tf_uplinks_share(lists, 0, names, 2), 0x2); /* b returns to its leg, with its statistics */
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {dial_r13_backoff_is_short_while_the_peer_is_in_use,
                                  dial_r13_cap_can_be_set,
                                  dial_r7_limit_grows_and_no_pause_follows_a_timeout,
                                  blocked_tcp_is_dialled_briefly_and_less_often_if_it_connects,
                                  dial_r1_displaced_stream_tries_to_return_until_it_has,
                                  dial_r6_stuck_streams_get_smaller_segments_and_then_longer_pauses,
                                  dial_a8_user_timeout_is_short_only_beside_another_route,
                                  dial_u4_any_working_uplink_connects_in_five_seconds_and_the_best_ones_are_used,
                                  dial_u2_flapping_uplink_is_used_less_and_less,
                                  dial_u1_legs_keep_their_uplinks_and_one_takes_the_rest,
                                  NULL};
    return tf_test_run("node/dial", tests);
}
