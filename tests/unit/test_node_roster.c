/* Names and groups of keys, the rights that follow from them, and the warnings about patterns with {peer}. */
#include <stdio.h>

#include "node/config/config.h"
#include "node/hub/hub_rights.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

#define S(text) tf_slice_str(text)
#define R TF_RIGHT_READ
#define W TF_RIGHT_WRITE
#define M TF_RIGHT_MANAGE

enum { DEPOT = 1, OTHER_RELAY, OPS, CAR1, CAR10, CALLER, STRANGER };

static tf_test_heap heap;
static tf_roster *roster;

static tf_node_id id(uint32_t number)
{
    tf_node_id made = {{0}};
    memcpy(made.bytes + TF_NODE_ID_LEN - sizeof(number), &number, sizeof(number));
    return made;
}

static tf_err put(tf_known_key key)
{
    bool changed = false;
    return tf_roster_put(roster, &key, &changed);
}

static tf_err configure(const char *third)
{
    const tf_known_key keys[] = {{.id = id(DEPOT), .name = "depot"},
                                 {.id = id(OTHER_RELAY), .name = "other"},
                                 {.id = id(OPS), .name = third, .groups = "staff,ops"}};
    return tf_roster_set_configured(roster, keys, 3);
}

static tf_err fill(void)
{
    tf_err err = configure("anna");
    err = err != TF_OK ? err : put((tf_known_key){id(CAR1), TF_KNOWN_ENROLLED, "car1", "cars", id(0)});
    err = err != TF_OK ? err : put((tf_known_key){id(CAR10), TF_KNOWN_ENROLLED, "car10", "op,opss", id(0)});
    return err != TF_OK ? err : put((tf_known_key){id(CALLER), TF_KNOWN_CALLER, "car1", "ops", id(DEPOT)});
}

static void begin(void)
{
    tf_test_heap_init(&heap);
    roster = tf_roster_new(&heap.mem, 1);
    ck_assert(fill() == TF_OK);
}

static void end(void)
{
    tf_roster_free(roster);
    ck_assert(heap.live_bytes == 0);
}

static tf_hub_rights *fleet_rights(void)
{
    const tf_hub_rule rules[] = {
        {.pattern = S("cars/{peer}/*")}, {.pattern = S("cmd/{peer}")}, {.pattern = S("here")}, {.pattern = S("there")}};
    const tf_hub_rule_extra extras[] = {
        {.read.groups = S("ops"), .write.owner = true, .manage.groups = S("x,ops"), .has_managers = true},
        {.read.owner = true, .write.groups = S("ops")},
        {.read.groups = S("ops@depot")},
        {.read.groups = S("ops@other,cars@depot")}};
    tf_hub_rights *rights = NULL;
    ck_assert(tf_hub_rights_new(&rights, &heap.mem, rules, 4) == TF_OK);
    ck_assert(tf_hub_rights_extend(rights, extras, roster) == TF_OK);
    return rights;
}

static unsigned rights_of(const tf_hub_rights *rights, uint32_t number, const char *channel)
{
    tf_node_id key = id(number);
    return tf_hub_rights_of(rights, &key, TF_STANDING_PLAIN, S(channel)) & (R | W | M);
}

START_TEST(rights_follow_whole_names_and_whole_groups)
{
    static const struct {
        const char *channel;
        unsigned of[5]; /* from OPS to STRANGER */
    } rows[] = {{"cars/car1/gps", {R | M, W}},
                {"cars/car10/a/b", {R | M, 0, W}},
                {"cars/car1/gps~archive.2", {R | M, W}},
                {"cars/anna/x", {R | W | M}},
                {"cars/Car1/gps", {R | M}},
                {"cars/car10/car1/x", {R | M, 0, W}},
                {"cars/car1", {0}},
                {"cars//x", {0}},
                {"cars/../x", {0}},
                {"cars/any/x", {0}},
                {"cmd/car1", {W, R}},
                {"cmd/car1/x", {0}},
                {"cmd/car1~archive.1", {W, R}},
                {"here", {0, 0, 0, R}},
                {"there", {0}}};
    begin();
    tf_hub_rights *rights = fleet_rights();
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]) * 5; i++) {
        unsigned got = rights_of(rights, (uint32_t)(OPS + i % 5), rows[i / 5].channel);
        ck_assert_msg(got == rows[i / 5].of[i % 5], "%s, key %zu: %u", rows[i / 5].channel, i % 5, got);
    }
    ck_assert(tf_hub_rights_are_same(rights, S("cmd/car10"), S("cmd/car10~archive.1")));
    ck_assert(!tf_hub_rights_are_same(rights, S("cmd/car10"), S("cmd/car1~archive.1")));
    tf_hub_rights_free(rights);
    end();
}
END_TEST

START_TEST(configured_name_hides_an_enrolled_one_while_it_exists)
{
    begin();
    tf_hub_rights *rights = fleet_rights();
    ck_assert(configure("car1") == TF_OK);
    ck_assert(rights_of(rights, CAR1, "cmd/car1") == 0 && rights_of(rights, OPS, "cmd/car1") == (R | W));
    ck_assert(configure("anna") == TF_OK);
    ck_assert(rights_of(rights, CAR1, "cmd/car1") == R);
    ck_assert(tf_roster_find_name(roster, S("car1"))->kind == TF_KNOWN_ENROLLED);
    tf_hub_rights_free(rights);
    end();
}
END_TEST

START_TEST(callers_are_limited_for_each_relay)
{
    begin();
    for (uint32_t i = 1; i <= TF_CALLERS_MAX; i++) {
        tf_err err = put((tf_known_key){id(100 + i), TF_KNOWN_CALLER, "c", "ops", id(DEPOT)});
        ck_assert(err == (i < TF_CALLERS_MAX ? TF_OK : TF_ERR_LIMIT_ITEMS));
    }
    ck_assert(put((tf_known_key){id(CALLER), TF_KNOWN_CALLER, "c", "new", id(DEPOT)}) == TF_OK);
    ck_assert(put((tf_known_key){id(CALLER), TF_KNOWN_CALLER, "c", "ops", id(OTHER_RELAY)}) == TF_OK);
    ck_assert(tf_roster_remove(roster, &(tf_known_key){.id = id(CALLER), .kind = TF_KNOWN_CALLER, .relay = id(DEPOT)}));
    ck_assert(put((tf_known_key){id(STRANGER), TF_KNOWN_CALLER, "c", "ops", id(DEPOT)}) == TF_OK);
    ck_assert(tf_roster_count(roster, TF_KNOWN_CALLER) == TF_CALLERS_MAX + 1);
    ck_assert(tf_roster_find_name(roster, S("c")) == NULL);
    end();
}
END_TEST

START_TEST(failed_allocation_keeps_the_entries_and_leaks_nothing)
{
    tf_err err = TF_ERR_NOMEM;
    for (uint64_t k = 0; err != TF_OK; k++) {
        begin();
        tf_test_heap_fail_at(&heap, k, false);
        err = configure("berta");
        ck_assert(tf_roster_find_name(roster, err == TF_OK ? S("berta") : S("anna")) != NULL);
        err = err != TF_OK ? err : put((tf_known_key){id(CAR1), TF_KNOWN_ENROLLED, "car2", "", id(0)});
        ck_assert(tf_roster_find_name(roster, err == TF_OK ? S("car2") : S("car1")) != NULL);
        end();
    }
}
END_TEST

START_TEST(hidden_sections_are_reported_for_patterns_with_peer)
{
    static const struct {
        const char *first;
        const char *later;
        const char *warning; /* NULL: none */
    } rows[] = {{"cars/{peer}/*", "cars/car1/gps", NULL},
                {"cars/{peer}/*", "cars/{peer}/video", NULL},
                {"cars/*", "cars/{peer}/*", NULL},
                {"cars/{peer}/video", "cars/{peer}/*", "repeat the rights in"},
                {"cars/car1/*", "cars/{peer}/*", "repeat the rights in"},
                {"cars/{peer}/*", "cars/*", "repeat the rights in"},
                {"cmd/{peer}", "cmd/?*", "repeat the rights in"},
                {"*/video", "cars/{peer}/*", "move it below that section"},
                {"cars/{peer}/*", "*/video", "move it below that section"},
                {"cmd/{peer}", "cmd/{peer}/*", NULL},
                {"cmd/{peer}", "cmd/a/b", NULL},
                {"cmd/any", "cmd/{peer}", NULL},
                {"cars/{peer}/*", "cmd/{peer}", NULL}};
    static tf_config_errors errors;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char text[256];
        tf_config *config = NULL;
        (void)snprintf(text, sizeof(text), "[channel \"%s\"]\nmax_age = 1d\n[channel \"%s\"]\nmanage = any\n",
                       rows[i].first, rows[i].later);
        ck_assert(tf_config_parse(&config, "f", text, &errors) == TF_OK);
        ck_assert_msg(errors.warning_count == (rows[i].warning != NULL), "%s: %s", text, errors.warnings[0]);
        ck_assert_msg(rows[i].warning == NULL || strstr(errors.warnings[0], rows[i].warning), "%s", errors.warnings[0]);
        tf_config_free(config);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {rights_follow_whole_names_and_whole_groups,
                                  configured_name_hides_an_enrolled_one_while_it_exists,
                                  callers_are_limited_for_each_relay,
                                  failed_allocation_keeps_the_entries_and_leaks_nothing,
                                  hidden_sections_are_reported_for_patterns_with_peer,
                                  NULL};
    return tf_test_run("node/roster", tests);
}
