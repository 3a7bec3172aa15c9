/* Enrolled peers and named callers come and go one at a time. GUEST dials HOST. */
#include "node/hub/hub_cursor.h"
#include "node/runtime/node_internal.h"
#include "node/runtime/node_policy.h"
#include "tests/unit/library_world.h"

static const tf_node_id depot = {{1}};

static const tf_node_id *guest(void)
{
    return tf_identity_node_id(keys[GUEST]);
}

static void add(tf_known_kind kind, const char *groups)
{
    OK(tf_node_add_key(nodes[HOST], &(tf_known_key){*guest(), kind, "car1", groups, depot}));
}

static void set_grants(tf_admission admission)
{
    const tf_node_grant grant = {.id = depot, .name = "depot", .limited = true};
    OK(tf_node_set_group_grants(nodes[HOST], &grant, &(const char *){""}, 1, admission));
}

static void start_both(void)
{
    const tf_hub_rule access[] = {
        {.pattern = S("cars/{peer}/*")}, {.pattern = S("news")}, {S("open"), .write.any = true}};
    const tf_retention retention = {.pattern = access[0].pattern, .max_channels = 3};
    const tf_hub_members members = {.groups = S("ops,ops@depot")};
    const tf_hub_rule_extra extras[] = {
        {.write.owner = true}, {.read = members, .write = members}, {.has_managers = 0}};
    start(HOST, (tf_node_config){.exclusive = true});
    start(GUEST, (tf_node_config){.exclusive = false});
    set_grants(TF_ADMIT_KNOWN);
    const tf_node_rules rules = {.restricted = true,
                                 .access = access,
                                 .access_extras = extras,
                                 .access_count = 3,
                                 .retention = &retention,
                                 .retention_count = 1};
    OK(tf_node_set_rules(nodes[HOST], &rules));
}

static tf_node_stats node_stats(void)
{
    tf_node_stats stats;
    tf_node_get_stats(nodes[HOST], &stats);
    return stats;
}

static tf_hub_stats hub_stats(void)
{
    tf_hub_stats stats;
    tf_node_get_hub_stats(nodes[HOST], &stats);
    return stats;
}

/* False: the next answer is a refusal. */
static bool receives(tf_node_event_type wanted)
{
    tf_node_event event = next(GUEST);
    while (event.type != wanted && event.type != TF_EVENT_CHANNEL_REFUSED) {
        event = next(GUEST);
    }
    ck_assert(event.type == wanted || tf_slice_eq(event.code, S("forbidden")));
    return event.type == wanted;
}

static void send_to(tf_peer *host, const char *channel)
{
    tf_remote *remote = NULL;
    OK(tf_remote_open(host, S(channel), &remote));
    OK(tf_remote_send(remote, &(tf_remote_send_args){.body = S("x")}));
}

static bool can_send(tf_peer *host, const char *channel)
{
    send_to(host, channel);
    return receives(TF_EVENT_ACK);
}

static void ignore_call(void *user, const tf_call_info *call)
{
    (void)user;
    (void)call;
}

static void publish(tf_peer *host, const char *name)
{
    tf_local object = 0;
    OK(tf_node_export(nodes[GUEST], &(tf_object_handler){.called = ignore_call}, &object));
    OK(tf_peer_publish(host, S(name), object));
    (void)await(GUEST, TF_EVENT_PUBLISHED);
}

START_TEST(enrolled_peer_survives_a_reload_and_ends_with_its_entry)
{
    start_both();
    add(TF_KNOWN_ENROLLED, "");
    tf_peer *host = dial_host(NULL);
    ck_assert(can_send(host, "cars/car1/a") && can_send(host, "open"));
    ck_assert(!can_send(host, "cars/car10/a") && !can_send(host, "news"));
    publish(host, "cars/car1/door");
    set_grants(TF_ADMIT_KNOWN);
    add(TF_KNOWN_ENROLLED, "");
    ck_assert(node_stats().sessions_now == 1 && hub_stats().names == 1);
    ck_assert(tf_node_id_eq(&tf_node_find_name(nodes[HOST], S("car1"))->id, guest()));
    tf_node_remove_enrolled(nodes[HOST], guest());
    ck_assert(node_stats().sessions_now == 0 && hub_stats().names == 0 && !tf_node_allows(nodes[HOST], guest()));
    finish();
}
END_TEST

START_TEST(lost_group_ends_subscriptions_and_names)
{
    start_both();
    add(TF_KNOWN_ENROLLED, "ops");
    tf_peer *host = dial_host(NULL);
    OK(tf_remote_subscribe(open_remote(host), TF_START_FIRST, 0));
    ck_assert(receives(TF_EVENT_SUBSCRIBED));
    add(TF_KNOWN_ENROLLED, "cars");
    ck_assert(tf_slice_eq(await(GUEST, TF_EVENT_ENDED).code, S("forbidden")));
    ck_assert(node_stats().sessions == 1 && node_stats().sessions_now == 1);
    add(TF_KNOWN_ENROLLED, "ops");
    publish(host, "news");
    add(TF_KNOWN_ENROLLED, "");
    ck_assert(node_stats().sessions_now == 0 && hub_stats().names == 0);
    finish();
}
END_TEST

START_TEST(caller_has_only_the_entries_of_its_groups)
{
    start_both();
    add(TF_KNOWN_CALLER, "cars");
    ck_assert(!tf_node_allows(nodes[HOST], guest()));
    ck_assert(tf_node_admits_groups(nodes[HOST], &depot, NULL) && !tf_node_admits_groups(nodes[HOST], guest(), NULL));
    add(TF_KNOWN_CALLER, "cars,ops");
    ck_assert(tf_node_allows(nodes[HOST], guest()) &&
              tf_node_standing(nodes[HOST], guest(), false) == TF_STANDING_LIMITED);
    ck_assert(tf_hub_rights_of(tf_hub_get_rights(nodes[HOST]->hub), guest(), TF_STANDING_LIMITED, S("cars/car1/a")) ==
              0);
    set_grants(TF_ADMIT_LOOPBACK);
    tf_peer *host = dial_host(NULL);
    ck_assert(can_send(host, "open") && can_send(host, "news"));
    ck_assert(tf_node_standing(nodes[HOST], guest(), false) == TF_STANDING_LIMITED);
    ck_assert(tf_node_confines(nodes[HOST], guest()));
    tf_node_remove_caller(nodes[HOST], &depot, NULL);
    ck_assert(node_stats().sessions_now == 1 && !tf_node_allows(nodes[HOST], guest()));
    finish();
}
END_TEST

START_TEST(concurrent_opens_stay_within_max_channels)
{
    start_both();
    add(TF_KNOWN_ENROLLED, "");
    tf_peer *host = dial_host(NULL);
    size_t opened = 0;
    for (char name[] = "cars/car1/0"; name[10] <= '9'; name[10]++) {
        send_to(host, name);
    }
    for (int i = 0; i < 10; i++) {
        opened += receives(TF_EVENT_ACK);
    }
    ck_assert_uint_eq(opened, 3);
    finish();
}
END_TEST

START_TEST(enrolled_peer_cannot_take_all_cursors_of_a_channel)
{
    start_both();
    add(TF_KNOWN_ENROLLED, "ops");
    tf_remote *news = open_remote(dial_host(NULL));
    for (unsigned i = 0; i <= TF_CURSORS_PER_ENROLLED + 1; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "c%u", i % (TF_CURSORS_PER_ENROLLED + 1));
        OK(tf_remote_subscribe_durable(news, TF_START_FIRST, 0, S(name)));
        ck_assert(receives(TF_EVENT_SUBSCRIBED) == (i != TF_CURSORS_PER_ENROLLED));
        tf_remote_unsubscribe(news);
    }
    finish();
}
END_TEST

START_TEST(invalid_names_and_groups_are_refused)
{
    static const char *const rows[][2] = {{"any", ""}, {"..", ""},         {"", ""},
                                          {"a/b", ""}, {"a", "ops@depot"}, {"a", "x,,y"}};
    start_both();
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        tf_known_key key = {*guest(), TF_KNOWN_ENROLLED, rows[i][0], rows[i][1], depot};
        ck_assert(tf_node_add_key(nodes[HOST], &key) == TF_ERR_USAGE);
    }
    ck_assert(tf_node_count_keys(nodes[HOST], TF_KNOWN_ENROLLED) == 0);
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {enrolled_peer_survives_a_reload_and_ends_with_its_entry,
                                  lost_group_ends_subscriptions_and_names,
                                  caller_has_only_the_entries_of_its_groups,
                                  concurrent_opens_stay_within_max_channels,
                                  enrolled_peer_cannot_take_all_cursors_of_a_channel,
                                  invalid_names_and_groups_are_refused,
                                  NULL};
    return tf_test_run_waiting("library/known_keys", tests);
}
