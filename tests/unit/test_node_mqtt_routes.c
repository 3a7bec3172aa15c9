/* The MQTT sections of the configuration, and the routes that follow from them. */
#include <stdio.h>

#include "handshake/node_id.h"
#include "node/config/config.h"
#include "node/mqtt/topics/routes.h"
#include "node/sys/edge_mem.h"
#include "tests/support/check_main.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define BROKER "[bridge \"b\"]\nbroker = mqtt://h\n"
#define TOPIC(filter, channel) "[topic \"" filter "\"]\nchannel = " channel "\n"
#define DEPOT TOPIC("cars/{peer}/cmd/#", "cmd/{peer}") TOPIC("cars/{sender}/#", "fleet/alarm fleet/data")
#define VEHICLE TOPIC("alarm/#", "up/alarm") TOPIC("cmd/#", "cmd") TOPIC("#", "up/data")

static tf_config_errors errors;
static const char *sender_name;

static tf_config *parse(const char *text)
{
    tf_config *config = NULL;
    ck_assert_msg(tf_config_parse(&config, "f", text, &errors) == TF_OK, "%s: %s", text, errors.list[0].text);
    return config;
}

static tf_slice name_of(const void *ctx, const tf_node_id *key, tf_slice channel)
{
    (void)ctx, (void)key, (void)channel;
    return tf_slice_str(sender_name);
}

static bool has_name(const void *ctx, tf_slice name)
{
    (void)ctx;
    return tf_slice_eq(name, tf_slice_str("car7"));
}

static tf_mqtt_routes *routes_of(const char *text)
{
    tf_mqtt_routes *routes = NULL;
    tf_config *config = parse(text);
    const tf_mqtt_peers peers = {.name_of = name_of, .has_name = has_name};
    ck_assert_int_eq(tf_mqtt_routes_new(&routes, tf_edge_mem(), config->mqtt.topics, config->mqtt.topic_count, &peers),
                     TF_OK);
    tf_config_free(config);
    return routes;
}

static size_t index_of(const tf_mqtt_routes *routes, const char *channel)
{
    size_t index = 0;
    ck_assert_msg(tf_mqtt_routes_find_channel(routes, tf_slice_str(channel), &index), "%s is not read", channel);
    return index;
}

START_TEST(config_rules_keep_hashes_semicolons_and_spaces)
{
    static const char *const rows[][3] = {
        {"a/# ; comment", "a/#", ""},
        {"\"#\" site # comment", "#", "site/"},
        {"'a ;b/#' \"my site/\"", "a ;b/#", "my site/"},
        {"\"# {self}/\"", "#", "{self}/"},
        {"a;b/+\tx/y/\r", "a;b/+", "x/y/"},
        {"\"a b\"", "a b", ""},
    };
    char text[256];
    for (size_t i = 0; i < COUNT(rows); i++) {
        (void)snprintf(text, sizeof(text), "[bridge \"b\"]\npush = %s\nBroker = mqtts://[::1]\n", rows[i][0]);
        tf_config *config = parse(text);
        const tf_config_broker *broker = &config->bridges[0].broker;
        ck_assert_str_eq(broker->push.list[0].filter, rows[i][1]);
        ck_assert_str_eq(broker->push.list[0].prefix, rows[i][2]);
        ck_assert(broker->address.is_tls && broker->address.port == 8883 && strcmp(broker->address.host, "::1") == 0);
        ck_assert(broker->version == 5 && broker->max_qos == 2);
        tf_config_free(config);
    }
    tf_config *config = parse("[topic \"a ;b/[1] \"x\"/#\"] # comment\nchannel = c\n");
    ck_assert_str_eq(config->mqtt.topics[0].filter, "a ;b/[1] \"x\"/#");
    ck_assert_uint_eq(errors.warning_count, 0);
    tf_config_free(config);
}
END_TEST

START_TEST(config_mistakes_are_named_with_their_line)
{
    static const char *const rows[][2] = {
        {BROKER "push = #\n", "f:3: push: # starts a comment here; put the filter in quotes"},
        {BROKER "push = a b c\n", "f:3: push: expected FILTER [PREFIX]"},
        {BROKER "push = a/# b/#\n", "give each filter its own line"},
        {BROKER "push = \"a\n", "closing quote"},
        {BROKER "push =\n", "expected a topic filter"},
        {BROKER "push = $SYS/#\n", "neither stored nor bridged"},
        {BROKER "pull = cmd/{self}/#\n", "only the prefix may have {self}"},
        {BROKER "push = \"#\" a\npull = a/b\nversion = 3.1.1\n", "f:4: pull: it overlaps the push on line 3"},
        {BROKER "push = a\npeer = x\n", "f:4: bridge \"b\" has both peer and broker"},
        {BROKER "push = a\ntls_ca = x\n", "f:4: tls_ca needs a broker with mqtts://"},
        {BROKER "push = a\npassword_file = x\nversion = 3.1.1\n", "needs username"},
        {BROKER "version = 3\n", "expected 3.1.1 or 5"},
        {BROKER, "neither push nor pull"},
        {"[bridge \"b\"]\nbroker = mqtt://me:hunter2@h\n", "cannot hold credentials"},
        {"[bridge \"b\"]\nbroker = tcp://h?hunter2\n", "expected mqtt://HOST:PORT"},
        {"[bridge \"b\"]\nusername = a\npush = a\n", "f:2: username applies only to a bridge with broker"},
        {"[topic #]\n", "in double quotes"},
        {"[topic \"a\"]\n", "has no channel"},
        {TOPIC("a#", "c"), "f:1: [topic \"FILTER\"]: \"a#\": expected a topic filter"},
        {TOPIC("a", "c d"), "f:2: channel: a topic is stored in one channel"},
        {TOPIC("a", "c/*"), "without wildcards"},
        {TOPIC("+/{sender}/#", "c"), "no wildcard before it"},
        {TOPIC("a/{peer}", "{peer}"), "a level after it"},
        {TOPIC("x{peer}/#", "{peer}"), "as a whole level"},
        {TOPIC("{peer}/#", "c"), "in both the filter and the channel"},
        {TOPIC("a/#", "c/{peer}"), "in both the filter and the channel"},
        {TOPIC("a/{sender}/#", "c") TOPIC("#", "c"), "a peer could choose its prefix"},
        {TOPIC("a/{sender}/#", "mqtt"), "a peer could choose its prefix"},
        {"[mqtt]\ntls_ca = x\n", "f:2: tls_ca needs tls_cert and tls_key"},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        tf_config *config = NULL;
        ck_assert_msg(tf_config_parse(&config, "f", rows[i][0], &errors) == TF_ERR_USAGE, "%s", rows[i][0]);
        const char *last = errors.list[errors.count - 1].text;
        ck_assert_msg(strstr(last, rows[i][1]) != NULL && strstr(last, "hunter2") == NULL, "%s: %s", rows[i][0], last);
    }
    tf_config_free(parse(BROKER "push = \"#\"\npull = \"#\"\n"));
    tf_config_free(parse(BROKER "push = \"#\" out\npull = \"#\" in\n"));
    tf_config_free(parse(TOPIC("cars/{sender}/#", "a") TOPIC("cars/{peer}/cmd/#", "{peer}")));
    ck_assert_uint_eq(errors.warning_count, 0);
    tf_config_free(parse(TOPIC("cars/{sender}/#", "a") TOPIC("cars/{peer}/#", "{peer}")));
    ck_assert_ptr_nonnull(strstr(errors.warnings[0], "f:3: warning: this [topic] section has no effect"));
}
END_TEST

START_TEST(routes_store_a_publish_in_the_first_matching_channel)
{
    static const char *const rows[][3] = {
        {VEHICLE, "alarm", "up/alarm alarm"},
        {VEHICLE, "gps/1", "up/data gps/1"},
        {VEHICLE, "$aws/x", "mqtt $aws/x"},
        {VEHICLE, "$SYS/x", ""},
        {DEPOT, "cars/car7/cmd/a", "cmd/car7 cmd/a"},
        {DEPOT, "cars/car7/cmd", "cmd/car7 cmd"},
        {DEPOT, "cars/car8/cmd/a", ""},
        {DEPOT, "cars//cmd/a", ""},
        {DEPOT, "cars/car7/gps", ""},
        {DEPOT, "cars", "mqtt cars"},
        {TOPIC("{peer}/#", "{peer}/in"), "car7/a", "car7/in a"},
        {TOPIC("{peer}/#", "{peer}/in"), "car7", ""},
        {TOPIC("{peer}/#", "{peer}/in"), "car7/$SYS/x", ""},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        char got[256] = "";
        tf_mqtt_target to;
        tf_mqtt_routes *routes = routes_of(rows[i][0]);
        if (tf_mqtt_routes_publish(routes, tf_slice_str(rows[i][1]), &to) == NULL) {
            (void)snprintf(got, sizeof(got), "%.*s %.*s", (int)to.channel_len, to.channel, (int)to.topic.len,
                           to.topic.data);
        }
        ck_assert_str_eq(got, rows[i][2]);
        tf_mqtt_routes_free(routes);
    }
}
END_TEST

#define ZERO_ID "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"

START_TEST(routes_show_a_message_only_under_its_own_sender_and_channel)
{
    static const char *const rows[][5] = {
        {DEPOT, "fleet/data", "car7", "gps", "cars/car7/gps"},
        {DEPOT, "fleet/data", "car7", "cars/car8/gps", "cars/car7/cars/car8/gps"},
        {DEPOT, "fleet/data", "car7", "$SYS/x", "cars/car7/$SYS/x"},
        {DEPOT, "fleet/data", "car7", "cmd/stop", ""},
        {DEPOT, "fleet/data", "", "gps", "cars/" ZERO_ID "/gps"},
        {DEPOT, "fleet/data", "car8/x", "gps", "cars/" ZERO_ID "/gps"},
        {DEPOT, "fleet/data", "+", "gps", "cars/" ZERO_ID "/gps"},
        {DEPOT, "mqtt", "car7", "cars/car8/gps", ""},
        {DEPOT, "mqtt", "car7", "$SYS/twofold/peers/car8", ""},
        {DEPOT, "mqtt", "car7", "news", "news"},
        {VEHICLE, "up/data", "", "alarm/fire", ""},
        {TOPIC("{sender}/#", "c"), "c", "$SYS", "x", ZERO_ID "/x"},
        {DEPOT TOPIC("{sender}/#", "c"), "c", "cars", "car8/gps", ""},
        {TOPIC("a/{sender}/x", "c") TOPIC("b/{sender}/#", "c"), "c", "car7", "y", "b/car7/y"},
    };
    uint8_t room[TF_MQTT_SHOWN_TOPIC_MAX];
    for (size_t i = 0; i < COUNT(rows); i++) {
        tf_mqtt_routes *routes = routes_of(rows[i][0]);
        size_t index = index_of(routes, rows[i][1]);
        sender_name = rows[i][2];
        tf_slice shown = tf_mqtt_routes_show(routes, index, &(tf_node_id){0}, tf_slice_str(rows[i][3]), room);
        ck_assert_msg(tf_slice_eq(shown, tf_slice_str(rows[i][4])), "row %zu", i);
        ck_assert(shown.len == 0 || tf_mqtt_routes_can_match(routes, index, shown));
        tf_mqtt_routes_free(routes);
    }
}
END_TEST

START_TEST(routes_know_the_channels_of_a_filter)
{
    static const char *const rows[][2] = {
        {"#", "111"}, {"cars/+/gps", "011"}, {"cars/car7/cmd/#", "000"}, {"$SYS/#", "100"}};
    tf_mqtt_routes *routes = routes_of(DEPOT);
    ck_assert_uint_eq(tf_mqtt_routes_channel_count(routes), 3);
    for (size_t i = 0; i < COUNT(rows) * 3; i++) {
        ck_assert(tf_mqtt_routes_can_match(routes, i % 3, tf_slice_str(rows[i / 3][0])) ==
                  (rows[i / 3][1][i % 3] == '1'));
    }
    tf_mqtt_routes *unrelated = routes_of(TOPIC("other/#", "o") DEPOT);
    tf_mqtt_routes *moved = routes_of(TOPIC("vans/{sender}/#", "fleet/data"));
    uint64_t print = tf_mqtt_routes_fingerprint(routes, index_of(routes, "fleet/data"));
    ck_assert_uint_eq(print, tf_mqtt_routes_fingerprint(unrelated, index_of(unrelated, "fleet/data")));
    ck_assert_uint_ne(print, tf_mqtt_routes_fingerprint(moved, index_of(moved, "fleet/data")));
    ck_assert_uint_ne(tf_mqtt_routes_fingerprint(routes, 0), tf_mqtt_routes_fingerprint(unrelated, 0));
    tf_mqtt_routes_free(routes);
    tf_mqtt_routes_free(unrelated);
    tf_mqtt_routes_free(moved);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {config_rules_keep_hashes_semicolons_and_spaces,
                                  config_mistakes_are_named_with_their_line,
                                  routes_store_a_publish_in_the_first_matching_channel,
                                  routes_show_a_message_only_under_its_own_sender_and_channel,
                                  routes_know_the_channels_of_a_filter,
                                  NULL};
    return tf_test_run("node/mqtt/routes", tests);
}
