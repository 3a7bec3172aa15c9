/* node/mqtt/retained: on a real hub, whose channel the test reads in place of a feed. */
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/records/records.h"
#include "node/mqtt/retained/retained.h"
#include "node/mqtt/topics/routes.h"
#include "tests/support/check_main.h"
#include "tests/support/mqtt_table.h"
#include "tests/unit/raw_room.h"

#define TOPICS 8
#define MESSAGES_MAX 1024
#define LOG_MAX 1024

static struct {
    setup s;
    tf_mqtt_broker broker;
    tf_rows *rows;
    tf_mqtt_records *records;
    tf_mqtt_retained *retained;
    tf_mqtt_retained_source *source;
    uint64_t next;
    char topics[MESSAGES_MAX][24]; /* by seq; "": not retained */
    size_t warnings;
    /* For a partial table in place of `rows`. */
    tf_table *table;
    tf_table_log log;
    struct {
        uint64_t ticket; /* 0: nobody waits for it */
        size_t len;
        uint8_t body[TF_TABLE_RECORD_MAX];
    } entries[LOG_MAX];
} t;

static void append(tf_slice body, uint64_t ticket)
{
    TF_ASSERT(++t.log.head < LOG_MAX);
    t.entries[t.log.head].ticket = ticket;
    t.entries[t.log.head].len = body.len;
    memcpy(t.entries[t.log.head].body, body.data, body.len);
}

static const tf_rows *partial_rows(void *ctx)
{
    (void)ctx;
    return tf_table_rows(t.table);
}

static tf_err partial_request(void *ctx, tf_slice request, uint64_t ticket)
{
    uint8_t room[TF_TABLE_RECORD_MAX];
    (void)ctx;
    append(tf_table_wrap(request, room), ticket);
    return TF_OK;
}

/* A turn of the table's driver, which reads up to `most` messages. */
static void drive_table(size_t most)
{
    uint8_t room[TF_TABLE_RECORD_MAX];
    tf_table_trim trim;
    for (uint64_t seq; most > 0 && (seq = tf_table_position(t.table)) <= t.log.head; most--) {
        const tf_table_message message = {seq, 1, 0, tf_slice_of(t.entries[seq].body, t.entries[seq].len)};
        uint32_t outcome = 0;
        if (tf_table_read(t.table, &message, &outcome) == TF_OK && t.entries[seq].ticket != 0) {
            tf_mqtt_records_answer(t.records, t.entries[seq].ticket, TF_TABLE_APPLIED, outcome);
        }
    }
    const tf_slice part = tf_table_compact(t.table, 1, room);
    if (part.len > 0) {
        append(part, 0);
    }
    if (tf_table_take_trim(t.table, &trim)) {
        t.log.first = trim.before;
    }
}

/* As after a crash, which loses the messages that were not read yet. */
static void load_table(void)
{
    const tf_table_config config = {
        tf_test_mem(), tf_test_rand(t.log.head + 1), {.apply = tf_mqtt_request_apply, .is_partial = true}, 1};
    if (t.table != NULL) {
        t.log.head = tf_table_position(t.table) - 1;
    }
    for (size_t seq = 0; seq <= t.log.head; seq++) {
        t.entries[seq].ticket = 0;
    }
    tf_table_free(t.table);
    ck_assert(tf_table_new(&t.table, &config) == TF_OK && tf_table_begin(t.table, &t.log) == TF_OK);
    drive_table(SIZE_MAX);
    ck_assert(tf_table_is_current(t.table) && !tf_table_take_loss(t.table));
}

static void wake_broker(tf_mqtt_broker *broker)
{
    (void)broker;
}

static void wake(void *ctx)
{
    (void)ctx;
}

static void count_warning(tf_mqtt_broker *broker, tf_mqtt_log_level level, const char *event,
                          const tf_mqtt_log_field *fields, size_t count)
{
    (void)broker, (void)level, (void)event, (void)fields, (void)count;
    t.warnings++;
}

static tf_store_channel stored(void)
{
    tf_store_channel found;
    const tf_store *store = &t.s.node->stub.inner;
    TF_ASSERT(store->table->channel_find(store->ctx, tf_slice_str("mqtt"), &found) == TF_OK);
    return found;
}

static void turn(void)
{
    t.broker.now = t.s.w.now;
    t.broker.wall_ms = t.s.w.wall_ms;
    (void)tf_mqtt_retained_run(t.retained);
    if (t.table != NULL) {
        drive_table(2);
    }
    world_tick(&t.s.w);
    raw_settle(t.s.raw);
}

static void turns(void)
{
    for (size_t i = 0; i < 5; i++) {
        turn();
    }
}

static void pass_time(uint64_t ms)
{
    t.s.w.now += ms * TF_MS;
    t.s.w.wall_ms += (int64_t)ms;
}

static void start_parts(void)
{
    tf_mqtt_records_config config = {.mem = tf_test_mem(), .wake = wake};
    static tf_test_table table;
    if (t.log.epoch == 0) {
        t.records = tf_test_records(&table, config, t.rows);
    } else {
        load_table();
        config.table = (tf_mqtt_records_table){partial_rows, partial_request, tf_test_table_digest, NULL};
        ck_assert(tf_mqtt_records_new(&t.records, &config) == TF_OK);
        tf_mqtt_records_set_partial(t.records, t.table);
    }
    ck_assert(tf_mqtt_retained_new(&t.retained, &t.broker, t.records) == TF_OK);
}

static void attach(void)
{
    turn();
    ck_assert(tf_mqtt_retained_attach(t.retained, tf_slice_str("mqtt"), &t.source, &t.next) == TF_OK);
}

static void crash(void)
{
    tf_mqtt_retained_free(t.retained);
    tf_mqtt_records_free(t.records);
    ck_assert(t.broker.counters.retained == 0 && t.broker.counters.retained_bytes == 0);
    start_parts();
}

static void begin_broker(uint64_t max_count)
{
    const tf_retention keeps = {.pattern = tf_slice_str("*"), .max_count = max_count};
    memset(&t, 0, sizeof(t));
    begin_with(&t.s, &(tf_hub_config){.retention = &keeps, .retention_count = 1});
    t.s.other = in_room(&t.s, 12); /* a held trim delays the later requests of its connection */
    raw_open(t.s.raw, "mqtt");
    raw_open(t.s.other, "mqtt");
    t.broker = (tf_mqtt_broker){.mem = tf_test_mem(),
                                .hub = t.s.node->hub,
                                .limits = {.retained = 1000, .retained_bytes = 100000},
                                .wake = wake_broker,
                                .log = count_warning};
    ck_assert(tf_mqtt_routes_new(&t.broker.routes, tf_test_mem(), NULL, 0, NULL) == TF_OK);
    t.rows = tf_rows_new(tf_test_mem(), 1, 0);
    start_parts();
    attach();
}

static void end_broker(void)
{
    tf_mqtt_retained_free(t.retained);
    tf_mqtt_records_free(t.records);
    tf_rows_free(t.rows);
    tf_table_free(t.table);
    tf_mqtt_routes_free(t.broker.routes);
    end(&t.s);
}

static void publish(const char *topic, const char *body)
{
    char id[24];
    uint64_t seq = stored().head + 1;
    (void)snprintf(t.topics[seq], sizeof(t.topics[seq]), "%s", topic);
    (void)snprintf(id, sizeof(id), "%u", (unsigned)seq);
    (void)raw_send(t.s.raw, id, body);
    raw_settle(t.s.raw);
}

/* The topics of senders start with "car" and a digit. */
static void take(const char *topic, tf_slice body, uint64_t expires_ms)
{
    tf_mqtt_retained_message m = {.topic = tf_slice_str(topic),
                                  .body = body,
                                  .seq = t.next,
                                  .expires_ms = expires_ms,
                                  .prefix_len = strncmp(topic, "car", 3) == 0 ? 5 : 0};
    TF_ASSERT(m.topic.len == 0 || tf_mqtt_retained_take(t.source, &m) == TF_OK);
    tf_mqtt_retained_pass(t.source, t.next++, body.len);
}

static void feed(size_t most)
{
    if (t.next < stored().first) {
        tf_mqtt_retained_skip(t.source, t.next = stored().first);
    }
    for (; most > 0 && t.next <= stored().head; most--) {
        take(t.topics[t.next], store_read(t.s.node, "mqtt", t.next).body, 0);
    }
}

/* As "topic=body " for each message. */
static const char *matches(const char *filter)
{
    static char text[1024];
    tf_mqtt_retained_walk walk = {0};
    tf_mqtt_retained_message m;
    tf_err err = TF_OK;
    size_t len = 0;
    text[0] = '\0';
    for (tf_mqtt_retained_begin(t.retained, &walk); err != TF_ERR_CLOSED;) {
        err = tf_mqtt_retained_next(t.retained, &walk, tf_slice_str(filter), &(size_t){1}, &m);
        len += err != TF_OK ? 0
                            : (size_t)snprintf(text + len, sizeof(text) - len, "%.*s=%.*s ", (int)m.topic.len,
                                               m.topic.data, (int)m.body.len, m.body.data);
    }
    return text;
}

static void check_against(char bodies[TOPICS][8])
{
    char expected[256] = "";
    feed(SIZE_MAX);
    for (size_t i = 0, len = 0; i < TOPICS; i++) {
        len += bodies[i][0] == '\0' ? 0 : (size_t)snprintf(expected + len, 32, "%zu=%.7s ", i, bodies[i]);
    }
    ck_assert_str_eq(matches("#"), expected);
}

static void step(tf_test_random *random, char bodies[TOPICS][8])
{
    unsigned choice = (unsigned)tf_test_random_below(random, 100);
    size_t index = (size_t)tf_test_random_below(random, TOPICS);
    if (choice < 10) {
        (void)snprintf(bodies[index], choice < 3 ? 1 : 8, "%u", (unsigned)stored().head); /* some are empty */
        publish((char[]){(char)('0' + index), '\0'}, bodies[index]);
    } else if (choice < 35) {
        publish("", "not retained");
    } else if (choice < 55) {
        feed(index);
    } else if (choice < 59) {
        pass_time(15000);
    } else if (choice < 61) {
        (void)raw_trim(t.s.other, index < 4 ? INT64_MAX : stored().head + 1);
        raw_settle(t.s.other);
    } else if (choice < 64) {
        crash();
        pass_time(index * 5000);
        world_tick(&t.s.w);
        attach();
    } else if (choice < 66) {
        check_against(bodies);
    } else {
        turn();
    }
}

START_TEST(trims_and_crashes_lose_no_retained_message)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        char bodies[TOPICS][8] = {""};
        tf_test_random random;
        tf_test_random_init(&random, seed);
        begin_broker(3);
        for (size_t i = 0; i < 600; i++) {
            step(&random, bodies);
        }
        check_against(bodies);
        pass_time(15000);
        turns();
        ck_assert_uint_le(stored().head + 1 - stored().first, 3);
        end_broker();
    }
}
END_TEST

START_TEST(compaction_loses_no_message_that_the_table_has_dropped_from_memory)
{
    static uint8_t large[3 * TF_MQTT_PIECE_MAX] = {1};
    tf_mqtt_retained_message m = {.topic = tf_slice_str("$large"), .body = tf_slice_of(large, sizeof(large))};
    for (uint64_t seed = 1; seed <= 6; seed++) {
        char bodies[TOPICS][8] = {""};
        tf_test_random random;
        tf_test_random_init(&random, seed);
        begin_broker(3);
        t.log = (tf_table_log){.epoch = 1, .first = 1};
        crash();
        attach();
        ck_assert(tf_mqtt_retained_take_early(t.source, &m) == TF_OK);
        pass_time(60000);
        turns();
        for (size_t i = 0; i < 2000; i++) {
            step(&random, bodies);
            if (i % 7 == 0) {
                tf_table_abort_compaction(t.table);
            }
        }
        for (size_t i = 0; i < 5; i++) {
            turns();
        }
        ck_assert_uint_lt(tf_rows_bytes(tf_table_rows(t.table)), 100);
        ck_assert_uint_gt(t.log.first, t.log.head / 2);
        crash();
        attach();
        check_against(bodies);
        tf_mqtt_retained_message kept;
        ck_assert(tf_mqtt_retained_find_sent(t.retained, m.topic, 0, &kept) && tf_slice_eq(kept.body, m.body));
        end_broker();
    }
}
END_TEST

START_TEST(requested_trim_is_answered_after_the_checkpoint)
{
    begin_broker(0);
    publish("a", "1");
    tf_local promise = raw_trim(t.s.raw, INT64_MAX);
    turns();
    ck_assert(raw_find(t.s.raw, promise) == NULL && stored().first == 1);
    feed(1);
    turns();
    ck_assert(raw_find(t.s.raw, promise) != NULL && stored().first == 2);
    crash();
    attach();
    ck_assert_str_eq(matches("a"), "a=1 ");
    end_broker();
}
END_TEST

START_TEST(position_is_written_only_when_a_replay_would_be_long)
{
    begin_broker(0);
    publish("", "not retained");
    feed(1);
    (void)raw_trim(t.s.raw, 2);
    pass_time(120000);
    turns();
    ck_assert(stored().first == 2 && tf_rows_bytes(t.rows) == 0);
    tf_mqtt_retained_pass(t.source, 1000, (size_t)100 << 20);
    turns();
    crash();
    attach();
    ck_assert_uint_eq(t.next, 1001);
    tf_mqtt_retained_pass(t.source, 2000, (size_t)10 << 20);
    t.broker.is_draining = true;
    ck_assert(!tf_mqtt_retained_is_drained(t.retained));
    turns();
    ck_assert(tf_mqtt_retained_is_drained(t.retained));
    crash();
    attach();
    ck_assert_uint_eq(t.next, 2001);
    end_broker();
}
END_TEST

START_TEST(walk_finds_the_matching_topics_and_survives_their_removal)
{
    static const char *const topics[] = {"a", "a!", "a/", "a/b", "a/b/c", "ab/b", "/b", "$x/b"};
    static const char *const rows[][2] = {
        {"a", "a=1 "},       {"a/#", "a=1 a/=1 a/b=1 a/b/c=1 "}, {"a/+", "a/=1 a/b=1 "}, {"b", ""}, {"/#", "/b=1 "},
        {"$x/#", "$x/b=1 "}, {"+/b", "/b=1 a/b=1 ab/b=1 "}};
    tf_mqtt_retained_walk walk = {0};
    tf_mqtt_retained_message m;
    size_t budget = 100;
    begin_broker(0);
    for (size_t i = 0; i < sizeof(topics) / sizeof(topics[0]); i++) {
        take(topics[i], tf_slice_str("1"), 0);
    }
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        ck_assert_str_eq(matches(rows[i][0]), rows[i][1]);
    }
    tf_mqtt_retained_begin(t.retained, &walk);
    ck_assert(tf_mqtt_retained_next(t.retained, &walk, tf_slice_str("a/#"), &budget, &m) == TF_OK);
    take("a", tf_slice_str(""), 0);
    take("a/", tf_slice_str(""), 0);
    take("a/b", tf_slice_str("sent live"), 0);
    ck_assert(tf_mqtt_retained_next(t.retained, &walk, tf_slice_str("a/#"), &budget, &m) == TF_OK);
    ck_assert(tf_slice_eq(m.topic, tf_slice_str("a/b/c")));
    tf_mqtt_retained_end(t.retained, &walk);
    end_broker();
}
END_TEST

/* Returns the number of matches, and sets *steps to the number of topics looked at. */
static size_t count_matches(const char *filter, size_t *steps)
{
    tf_mqtt_retained_walk walk = {0};
    tf_mqtt_retained_message m;
    size_t budget = SIZE_MAX;
    size_t count = 0;
    tf_mqtt_retained_begin(t.retained, &walk);
    while (tf_mqtt_retained_next(t.retained, &walk, tf_slice_str(filter), &budget, &m) == TF_OK) {
        count++;
    }
    *steps = SIZE_MAX - budget;
    return count;
}

/* The levels are the digits of `number` in bijective base `count`. */
static void spell(char out[24], size_t number, const char *const *levels, size_t count)
{
    for (size_t len = 0; number > 0; number = (number - 1) / count) {
        len += (size_t)snprintf(out + len, 24 - len, "%s%s", levels[(number - 1) % count], number > count ? "/" : "");
    }
}

/* Every filter of up to three levels, on sets with levels that sort just before and after a slash. */
START_TEST(walk_skips_no_matching_topic)
{
    enum { PLAIN = 6, ALL = 8, TOPIC_COUNT = 6 + 36 + 216, FILTER_COUNT = 8 + 64 + 512 };
    static const char *const levels[ALL] = {"a", "a.", "a0", "b", "", "$", "+", "#"};
    static char topics[TOPIC_COUNT][24];
    char filter[24];
    size_t steps = 0;
    for (unsigned seed = 1; seed <= 8; seed++) {
        const tf_rand *rand = tf_test_rand(seed);
        begin_broker(0);
        for (size_t i = 0; i < TOPIC_COUNT; i++) {
            spell(topics[i], i + 1, levels, PLAIN);
            if (tf_rand_u64(rand) % seed != 0) {
                topics[i][0] = '\0';
            }
            take(topics[i], tf_slice_str("1"), 0);
        }
        for (size_t number = 1; number <= FILTER_COUNT; number++) {
            size_t expected = 0;
            spell(filter, number, levels, ALL);
            if (!tf_mqtt_filter_is_valid(tf_slice_str(filter))) {
                continue;
            }
            for (size_t i = 0; i < TOPIC_COUNT; i++) {
                expected +=
                    topics[i][0] != '\0' && tf_mqtt_filter_matches(tf_slice_str(filter), tf_slice_str(topics[i]));
            }
            ck_assert_msg(count_matches(filter, &steps) == expected, "seed %u, filter %s", seed, filter);
        }
        end_broker();
    }
}
END_TEST

START_TEST(walk_looks_at_few_topics_for_each_value_of_a_plus)
{
    char topic[24];
    size_t steps = 0;
    begin_broker(0);
    for (unsigned i = 0; i < 1000; i++) {
        (void)snprintf(topic, sizeof(topic), "state/k%u/d%u", i % 10, i / 10);
        take(topic, tf_slice_str("1"), 0);
    }
    ck_assert(count_matches("state/+/d5", &steps) == 10 && steps <= 25);
    ck_assert(count_matches("+/+/d5/#", &steps) == 10 && steps <= 35);
    ck_assert(count_matches("+/k3/d7", &steps) == 1 && steps <= 5);
    ck_assert(count_matches("state/+", &steps) == 0 && steps <= 12);
    end_broker();
}
END_TEST

START_TEST(only_the_last_replaced_messages_stay_for_a_resend)
{
    enum { ROUNDS = 5000 };
    tf_mqtt_retained_message m;
    begin_broker(0);
    for (unsigned i = 0; i < ROUNDS; i++) {
        tf_mqtt_retained_walk walk = {0};
        take("a", tf_slice_str("1"), 0);
        tf_mqtt_retained_begin(t.retained, &walk);
        ck_assert(tf_mqtt_retained_next(t.retained, &walk, tf_slice_str("a"), &(size_t){1}, &m) == TF_OK);
        tf_mqtt_retained_note_sent(&walk);
        tf_mqtt_retained_end(t.retained, &walk);
    }
    take("a", tf_slice_str(""), 0);
    ck_assert(tf_mqtt_retained_find_sent(t.retained, tf_slice_str("a"), ROUNDS, &m) && m.seq == ROUNDS);
    ck_assert(!tf_mqtt_retained_find_sent(t.retained, tf_slice_str("a"), 1, &m));
    ck_assert(t.broker.counters.retained == 0 && matches("#")[0] == '\0');
    end_broker();
}
END_TEST

START_TEST(one_sender_leaves_room_for_the_others)
{
    char topic[24];
    begin_broker(0);
    t.broker.limits.retained = 8;
    for (unsigned i = 0; i < 40; i++) {
        (void)snprintf(topic, sizeof(topic), "car%u/%u", i / 20, i % 20);
        take(topic, tf_slice_str("1"), 0);
    }
    take("car0/0", tf_slice_str("longer"), 0);
    take("car2/0", tf_slice_str("1"), 0);
    ck_assert_str_eq(matches("#"), "car0/0=longer car0/1=1 car0/2=1 car0/3=1 car1/0=1 car1/1=1 car2/0=1 ");
    ck_assert(t.broker.counters.retained_refused == 34 && t.warnings == 34);
    end_broker();
}
END_TEST

START_TEST(message_that_is_too_large_or_has_expired_clears_the_older_one)
{
    begin_broker(0);
    t.broker.limits.retained_bytes = 8;
    take("a", tf_slice_str("1"), 0);
    take("b", tf_slice_str("1"), 0);
    take("c", tf_slice_str("1"), (uint64_t)t.broker.wall_ms + 5000);
    take("a", tf_slice_str("1234"), 0);
    take("b", tf_slice_str("2"), (uint64_t)t.broker.wall_ms);
    ck_assert_str_eq(matches("#"), "c=1 ");
    pass_time(5000);
    turn();
    ck_assert(t.broker.counters.retained == 0 && t.broker.counters.retained_refused == 1);
    end_broker();
}
END_TEST

START_TEST(share_of_the_disk_counts_rows_and_spares_a_set_that_is_already_larger)
{
    begin_broker(0);
    t.broker.limits.retained_disk = 200;
    take("a", tf_slice_str("1"), 0);
    take("b", tf_slice_str("1"), 0);
    take("c", tf_slice_str("1"), 0);
    ck_assert_str_eq(matches("#"), "a=1 b=1 ");
    t.broker.limits.retained_disk = 100;
    take("a", tf_slice_str("longer"), 0);
    take("c", tf_slice_str("1"), 0);
    ck_assert_str_eq(matches("#"), "a=longer b=1 c=1 ");
    end_broker();
}
END_TEST

static tf_mqtt_records *records_of_relay(tf_test_table *table, uint8_t number)
{
    return tf_test_records(table, (tf_mqtt_records_config){tf_test_mem(), {{number}}, wake, .is_sole_relay = false},
                           t.rows);
}

static void put_checkpoint(tf_mqtt_records *records, const char *channel, uint64_t next)
{
    uint8_t value[16];
    tf_writer w;
    tf_wr_init(&w, value, sizeof(value));
    tf_wr_u64(&w, stored().epoch);
    tf_wr_u64(&w, next);
    ck_assert(tf_mqtt_records_put(records, TF_MQTT_RECORD_CHECKPOINT, tf_slice_str(channel),
                                  tf_slice_of(value, sizeof(value))) == TF_OK);
    (void)tf_mqtt_records_run(records, 0);
}

static tf_err purge(uint64_t relay)
{
    tf_err err = TF_ERR_AGAIN;
    for (size_t i = 0; i < 100 && err == TF_ERR_AGAIN; i++) {
        turn();
        err = tf_mqtt_retained_purge(t.retained, relay);
    }
    return err;
}

START_TEST(checkpoint_of_a_dead_relay_is_removed_once_this_relay_has_saved_as_much)
{
    tf_test_table table;
    char topic[24];
    begin_broker(0);
    publish("a", "1");
    tf_mqtt_records *dead = records_of_relay(&table, 1);
    for (unsigned i = 0; i < 500; i++) {
        (void)snprintf(topic, sizeof(topic), "topic/%u", i);
        ck_assert(tf_mqtt_records_put(dead, TF_MQTT_RECORD_RETAINED, tf_slice_str(topic), tf_slice_str("x")) == TF_OK);
    }
    put_checkpoint(dead, "deleted", 9);
    put_checkpoint(dead, "mqtt", 2);
    ck_assert(purge(tf_mqtt_records_relay(dead)) == TF_ERR_AGAIN);
    ck_assert_uint_eq(tf_rows_count(t.rows, TF_MQTT_RECORD_RETAINED), 500);
    feed(1);
    ck_assert(purge(tf_mqtt_records_relay(dead)) == TF_OK);
    ck_assert_uint_eq(tf_rows_count(t.rows, TF_MQTT_RECORD_RETAINED), 1);
    ck_assert_uint_eq(tf_rows_count(t.rows, TF_MQTT_RECORD_CHECKPOINT), 1);
    tf_mqtt_records_free(dead);
    end_broker();
}
END_TEST

START_TEST(relay_that_was_taken_for_dead_saves_all_its_messages_again)
{
    tf_test_table table;
    begin_broker(0);
    tf_mqtt_retained_free(t.retained);
    tf_mqtt_records_free(t.records);
    tf_rows_free(t.rows);
    t.rows = tf_rows_new(tf_test_mem(), 1, 1u << TF_MQTT_ROW_RELAY);
    start_parts();
    attach();
    publish("a", "1");
    feed(1);
    pass_time(60000);
    turns();
    tf_mqtt_records *heir = records_of_relay(&table, 1);
    while (!tf_mqtt_records_purge_all(heir, 0, TF_MQTT_RECORD_CHECKPOINT) ||
           !tf_mqtt_records_purge_all(heir, 0, TF_MQTT_RECORD_RETAINED)) {
        (void)tf_mqtt_records_run(heir, 0);
    }
    for (tf_row_change change; tf_rows_next_change(t.rows, &change);) {
        tf_mqtt_records_changed(t.records, &change);
    }
    publish("b", "2");
    feed(1);
    for (size_t i = 0; i < 3; i++) {
        pass_time(60000);
        turns();
    }
    crash();
    attach();
    ck_assert_str_eq(matches("#"), "a=1 b=2 ");
    tf_mqtt_records_free(heir);
    end_broker();
}
END_TEST

START_TEST(metadata_is_returned_as_it_was_stored)
{
    const char *const metas[] = {"{\"topic\":\"a/b\",\"retain\":true}",
                                 "{\"topic\":\"a/b\",\"retain\":1.00}",
                                 "{\"topic\":\"a\\/b\",\"retain\":true}",
                                 "{\"retain\":true,\"topic\":\"a/b\"}",
                                 "{\"topic\":\"a/b\"",
                                 "{\"topic\":\"a/b",
                                 ""};
    begin_broker(0);
    for (size_t i = 0; i < 2 * sizeof(metas) / sizeof(metas[0]); i++) {
        const bool has_sender = i % 2 != 0;
        const tf_mqtt_retained_message given = {.topic = tf_slice_str(has_sender ? "car1/a/b" : "a/b"),
                                                .meta = tf_slice_str(metas[i / 2]),
                                                .body = tf_slice_str("body"),
                                                .seq = t.next++,
                                                .timestamp_ms = i,
                                                .prefix_len = has_sender ? 5 : 0};
        tf_mqtt_retained_message found;
        ck_assert(tf_mqtt_retained_take(t.source, &given) == TF_OK);
        tf_mqtt_retained_walk walk = {0};
        tf_mqtt_retained_begin(t.retained, &walk);
        ck_assert(tf_mqtt_retained_next(t.retained, &walk, given.topic, &(size_t){2}, &found) == TF_OK);
        ck_assert(tf_slice_eq(found.meta, given.meta) && tf_slice_eq(found.body, given.body));
        ck_assert(found.seq == given.seq && found.timestamp_ms == i);
        tf_mqtt_retained_end(t.retained, &walk);
    }
    end_broker();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {trims_and_crashes_lose_no_retained_message,
                                  compaction_loses_no_message_that_the_table_has_dropped_from_memory,
                                  requested_trim_is_answered_after_the_checkpoint,
                                  position_is_written_only_when_a_replay_would_be_long,
                                  walk_finds_the_matching_topics_and_survives_their_removal,
                                  walk_skips_no_matching_topic,
                                  walk_looks_at_few_topics_for_each_value_of_a_plus,
                                  only_the_last_replaced_messages_stay_for_a_resend,
                                  one_sender_leaves_room_for_the_others,
                                  message_that_is_too_large_or_has_expired_clears_the_older_one,
                                  share_of_the_disk_counts_rows_and_spares_a_set_that_is_already_larger,
                                  checkpoint_of_a_dead_relay_is_removed_once_this_relay_has_saved_as_much,
                                  relay_that_was_taken_for_dead_saves_all_its_messages_again,
                                  metadata_is_returned_as_it_was_stored,
                                  NULL};
    return tf_test_run_waiting("mqtt/retained", tests);
}
