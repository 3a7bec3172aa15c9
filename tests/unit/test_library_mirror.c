/* Homes, mirrors and patterns through the public API. GUEST is the home and dials HOST, the mirror. */
#include "tests/unit/library_world.h"

static tf_peer *start_home(void)
{
    start(GUEST, (tf_node_config){.exclusive = true});
    return dial_host(&(tf_connect_options){.relay = true});
}

static tf_peer *start_both(void)
{
    start(HOST, (tf_node_config){.accept_any = true, .store = disk()});
    tf_peer *peer = start_home();
    tf_home_rule rules[] = {{S("notes"), NULL}, {S("n*"), tf_identity_node_id(keys[GUEST])}};
    OK(tf_node_set_homes(nodes[HOST], rules, 2));
    return peer;
}

START_TEST(n10_local_port_sends_and_subscribes_on_a_mirror)
{
    enum { COUNT = 1500 }; /* more than the share of the window that one home gets */
    const tf_node_id user = {{7}};
    start_both();
    tf_local_channel *local = open_local(HOST, &(tf_local_options){.origin = &user});
    OK(tf_local_subscribe(local, TF_START_NEW, 0));
    ck_assert(next(HOST).type == TF_EVENT_SUBSCRIBED);
    for (uint64_t i = 1; i <= COUNT; i++) {
        OK(tf_local_send(local, &(tf_remote_send_args){.body = S("x"), .cookie = i}));
    }
    for (uint64_t seen = 0; seen < COUNT || tf_local_unacked(local) > 0;) {
        tf_node_event event = next(HOST);
        if (event.type == TF_EVENT_ACK) {
            ck_assert(event.seq == event.cookie);
        } else {
            seen++;
            ck_assert(event.type == TF_EVENT_ACTIVITY && event.seq == seen && tf_node_id_eq(&event.sender, &user));
        }
    }
    finish();
}
END_TEST

START_TEST(n9_local_handle_follows_a_new_epoch)
{
    start_both();
    tf_local_channel *local = open_local(HOST, NULL);
    OK(tf_local_subscribe_durable(local, TF_START_FIRST, 0, S("reader")));
    for (int round = 0; round < 2; round++) {
        say(open_local(GUEST, NULL), "a", round == 0 ? "old" : "new");
        ck_assert(round == 0 || tf_slice_eq(await(HOST, TF_EVENT_GAP).code, S("epoch")));
        tf_node_event event = await(HOST, TF_EVENT_ACTIVITY);
        ck_assert(event.seq == 1 && tf_slice_eq(event.body, S(round == 0 ? "old" : "new")));
        OK(tf_local_confirm(local, 1));
        ck_assert(await(HOST, TF_EVENT_CONFIRMED).epoch == event.epoch);
        start_home(); /* its store was in memory */
    }
    say(local, "b", "forwarded");
    ck_assert(await(HOST, TF_EVENT_ACK).seq == 1);
    finish();
}
END_TEST

START_TEST(n8_home_sends_one_copy_for_1000_subscribers)
{
    tf_hub_stats stats;
    start_both();
    for (int i = 0; i < 1000; i++) {
        OK(tf_local_subscribe(open_local(HOST, NULL), TF_START_FIRST, 0));
    }
    say(open_local(GUEST, NULL), "a", "once");
    for (int i = 0; i < 1000; i++) {
        ck_assert(await(HOST, TF_EVENT_ACTIVITY).seq == 1);
    }
    tf_node_get_hub_stats(nodes[GUEST], &stats);
    ck_assert_uint_eq(stats.delivered, 1);
    finish();
}
END_TEST

/* The home stops running, so forwarded sends get no answer. */
START_TEST(n10_silent_home_delays_no_other_channel)
{
    tf_remote *notes = NULL;
    start_both();
    say(open_local(HOST, NULL), "a", "first");
    (void)await(HOST, TF_EVENT_ACK);
    tf_node *home = nodes[GUEST];
    tf_identity *key = keys[GUEST];
    nodes[GUEST] = NULL;
    keys[GUEST] = NULL;
    start(GUEST, (tf_node_config){0});
    tf_peer *peer = dial_host(NULL);
    for (unsigned i = 0; i < TF_PEER_IN_FLIGHT + 1; i++) {
        OK(tf_remote_send(open_remote(peer), &(tf_remote_send_args){.body = S("waits")}));
    }
    OK(tf_remote_open(peer, S("notes"), &notes));
    for (int i = 0; i < 3; i++) {
        OK(tf_remote_send(notes, &(tf_remote_send_args){.body = S("passes")}));
        ck_assert(await(GUEST, TF_EVENT_ACK).channel == notes);
    }
    finish();
    tf_node_free(home);
    tf_identity_free(key);
}
END_TEST

/* More channels than one page of `watch`, or a connection without a pattern, can hold.
 * The home subscribes to its own mirror, over the same connection. */
START_TEST(n11_pattern_over_many_mirrored_channels)
{
    enum { COUNT = 1100 };
    tf_peer *peer = start_both();
    for (int i = 0; i < COUNT; i++) {
        char name[16];
        tf_local_channel *local = NULL;
        (void)snprintf(name, sizeof(name), "n/%d", i);
        OK(tf_local_open(nodes[GUEST], S(name), NULL, &local));
        say(local, "a", name);
    }
    OK(tf_peer_subscribe(peer, S("n/*"), TF_START_FIRST, 0, S("reader")));
    for (int i = 0; i < COUNT; i++) {
        tf_node_event event = await(GUEST, TF_EVENT_ACTIVITY);
        ck_assert(tf_slice_eq(tf_remote_name(event.channel), event.body));
    }
    ck_assert(tf_peer_subscribe(peer, S("a b"), TF_START_NEW, 0, S("")) == TF_ERR_USAGE);
    ck_assert(tf_peer_subscribe(NULL, S("*"), TF_START_NEW, 0, S("")) == TF_ERR_USAGE);
    ck_assert(tf_node_set_homes(nodes[HOST], NULL, 1) == TF_ERR_USAGE);
    ck_assert(tf_node_set_homes(nodes[HOST], &(tf_home_rule){S(""), NULL}, 1) == TF_ERR_USAGE);
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        n10_local_port_sends_and_subscribes_on_a_mirror, n9_local_handle_follows_a_new_epoch,
        n10_silent_home_delays_no_other_channel,         n11_pattern_over_many_mirrored_channels,
        n8_home_sends_one_copy_for_1000_subscribers,     NULL};
    return tf_test_run_waiting("library/mirror", tests);
}
