/* node/fleet/registry_node on the memory store and the disk store. */
#include "node/store/catalog.h"
#include "tests/unit/registry_world.h"

static void start_relay(tf_node_config config)
{
    close_registry(HOST);
    config.accept_any = true;
    start(HOST, config);
    open_registry(HOST);
}

static void on_both_stores(void (*check)(void))
{
    for (int is_disk = 0; is_disk < 2; is_disk++) {
        start_relay((tf_node_config){.store = is_disk ? disk() : (tf_node_store){0}});
        check();
        finish_relays();
    }
}

START_TEST(first_invitation_creates_the_table)
{
    on_both_stores(check_first_invitation_creates_the_table);
}
END_TEST

static void check_replacement(void)
{
    check_replacement_gets_the_cursors(HOST);
}

START_TEST(replacement_gets_the_cursors)
{
    on_both_stores(check_replacement);
}
END_TEST

START_TEST(interrupted_handover_is_completed_after_a_restart)
{
    start_relay((tf_node_config){.store = disk()});
    prepare_replacement();
    submit(HOST, enrolling(2, 2, ""));
    UNTIL(!relays[HOST].admitted[1])
    ck_assert(!relays[HOST].admitted[2] && relays[HOST].unanswered == 1);
    start_relay((tf_node_config){.store = disk()});
    UNTIL(relays[HOST].admitted[2])
    ck_assert(cursor_of(HOST, 2, "pull") == 2 && cursor_of(HOST, 1, "pull") == 0);
    EXPECT(HOST, enrolling(2, 2, ""), "ok");
    finish_relays();
}
END_TEST

START_TEST(cursor_moves_in_a_channel_at_its_limit)
{
    start_relay((tf_node_config){0});
    tf_catalog *catalog = tf_node_inspect(nodes[HOST]).store->ctx;
    catalog->cursors_max = TF_CURSORS_PER_CHANNEL; /* as on PostgreSQL before cursors.sql has run */
    prepare_replacement();
    for (uint32_t key = 3; key < TF_CURSORS_PER_CHANNEL + 2; key++) {
        tf_local_channel *local = subscribe_as(key, "pull");
        (void)await(HOST, TF_EVENT_SUBSCRIBED);
        tf_local_free(local);
    }
    EXPECT(HOST, enrolling(2, 2, ""), "ok");
    ck_assert(cursor_of(HOST, 2, "pull") == 2 && cursor_of(HOST, 1, "pull") == 0 && cursor_of(HOST, 3, "pull") == 1);
    finish_relays();
}
END_TEST

START_TEST(compacted_table_survives_a_restart)
{
    tf_node_config config = {.store = disk(), .limits = {.max_in_flight = 7, .max_message = TF_MESSAGE_MIN_LIMIT}};
    start_relay(config);
    EXPECT(HOST, inviting(1, "", TF_REGISTRY_UNLIMITED, "cars"), "ok");
    enroll_many(HOST, 0, 700);
    EXPECT(HOST, removing("car5"), "ok");
    UNTIL(stored(HOST, "$registry").first > 1)
    start_relay(config);
    ck_assert(relays[HOST].count == 699 && relays[HOST].changes == 699);
    EXPECT(HOST, enrolling(1, 5, "again"), "key_removed");
    EXPECT(HOST, enrolling(1, 700, "CAR5"), "name_taken");
    finish_relays();
}
END_TEST

static void set_rules_for_all(void)
{
    tf_node_id home = key_of(9);
    tf_node_policy all = {.rule.pattern = S("*"), .max_count = 1, .max_bytes = 1};
    OK(tf_node_set_policies(nodes[HOST], &(tf_node_policies){&all, 1, .restricted = true, .rate = 1, .rate_bytes = 1}));
    OK(tf_node_set_homes(nodes[HOST], (tf_home_rule[]){{S("news"), NULL}, {S("*"), &home}}, 2));
}

START_TEST(table_is_outside_listings_rules_and_counts)
{
    tf_hub_stats hub;
    tf_store_stats counts;
    tf_store_channel listed;
    tf_local_channel *local = NULL;
    start_relay((tf_node_config){.limits.channels = 1});
    const tf_store *store = tf_node_inspect(nodes[HOST]).store;
    say(open_local(HOST, NULL), "a", "one");
    (void)await(HOST, TF_EVENT_ACK);
    set_rules_for_all();
    EXPECT(HOST, inviting(1, "", 200, NULL), "ok");
    set_rules_for_all();
    enroll_many(HOST, 0, 199);
    EXPECT(HOST, enrolling(1, 199, "last"), "ok");
    open_registry(HOST);
    ck_assert(relays[HOST].count == 200 && stored(HOST, "$registry").first == 1);

    uint64_t position = stored(HOST, "news").number;
    tf_hub_get_stats(tf_node_inspect(nodes[HOST]).hub, &hub);
    store->table->get_stats(store->ctx, &counts);
    ck_assert(!store->table->channel_next(store->ctx, &position, &listed) && counts.channels == 1 &&
              counts.messages <= 1);
    ck_assert(hub.channels == 1 && hub.sends == 1 && hub.accepted == 1 && hub.delivered == 0 && hub.from_store == 0);
    ck_assert(hub.subscriptions == 0 && hub.lagging == 0 && hub.refused[TF_REFUSAL_CHANNEL_NOT_FOUND] == 0);
    ck_assert(tf_local_open(nodes[HOST], S("$registry"), NULL, &local) == TF_ERR_USAGE);
    finish_relays();
}
END_TEST

START_TEST(full_store_refuses_and_keeps_the_peers)
{
    char name[16];
    uint32_t key = 0;
    start_relay((tf_node_config){.limits.store_bytes = 40000});
    EXPECT(HOST, inviting(1, "", TF_REGISTRY_UNLIMITED, NULL), "ok");
    do {
        (void)snprintf(name, sizeof(name), "car%u", key);
    } while (ask(HOST, enrolling(1, key++, name)) == TF_REGISTRY_OK);
    ck_assert(relays[HOST].answer.outcome == TF_REGISTRY_STORE_FULL && relays[HOST].count == key - 1 && key > 10);
    UNTIL(tf_registry_node_problem(relays[HOST].registry) == NULL)
    ck_assert_uint_eq(relays[HOST].changes, key - 1);
    finish_relays();
}
END_TEST

static bool has_software(uint32_t key, bool is_fresh)
{
    tf_node_id id = key_of(key);
    tf_registry_peer peer;
    ck_assert(tf_registry_find_peer(tf_registry_node_rows(relays[HOST].registry), &id, &peer));
    if (is_fresh) {
        tf_registry_node_freshen(relays[HOST].registry, &peer);
    }
    return strcmp(peer.software, "newer") == 0 && peer.seen_ms >= peer.enrolled_ms;
}

START_TEST(sightings_are_written_in_batches)
{
    start_relay((tf_node_config){0});
    EXPECT(HOST, inviting(1, "", 100, NULL), "ok");
    enroll_many(HOST, 0, 100);
    UNTIL(relays[HOST].unanswered == 0)
    uint64_t head = stored(HOST, "$registry").head;
    for (uint32_t i = 0; i < 1000; i++) {
        tf_node_id key = key_of(i % 200);
        tf_registry_node_seen(relays[HOST].registry, &key, S("newer"));
    }
    ck_assert(has_software(99, true) && !has_software(99, false));
    UNTIL(has_software(99, false))
    ck_assert(stored(HOST, "$registry").head <= head + 3 && relays[HOST].changes == 100);
    finish_relays();
}
END_TEST

START_TEST(cancelled_request_gets_no_answer)
{
    start_relay((tf_node_config){0});
    submit(HOST, inviting(1, "", 1, NULL));
    submit(HOST, removing("not valid"));
    tf_registry_node_cancel(relays[HOST].registry, &relays[HOST]);
    relays[HOST].unanswered = 0;
    EXPECT(HOST, enrolling(1, 1, "car"), "ok");
    ck_assert(relays[HOST].outcomes[TF_REGISTRY_OK] == 1 && relays[HOST].outcomes[TF_REGISTRY_NO_SUCH_PEER] == 0);
    finish_relays();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {first_invitation_creates_the_table,
                                  replacement_gets_the_cursors,
                                  interrupted_handover_is_completed_after_a_restart,
                                  cursor_moves_in_a_channel_at_its_limit,
                                  compacted_table_survives_a_restart,
                                  table_is_outside_listings_rules_and_counts,
                                  full_store_refuses_and_keeps_the_peers,
                                  sightings_are_written_in_batches,
                                  cancelled_request_gets_no_answer,
                                  NULL};
    return tf_test_run_waiting("fleet/registry_node", tests);
}
