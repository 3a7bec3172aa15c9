/* How a bridge sends to a broker that has a quota or refuses messages, in virtual time. */
#include "node/base/backoff.h"
#include "node/lab/sim/support.h"
#include "node/mqtt/bridge/outflow.h"
#include "tests/support/check_main.h"

#define TEN_MINUTES (600 * TF_SECOND)

/* Returns the attempts in the hour after the first ten minutes, and checks every pause. */
static unsigned attempts_per_hour(size_t size, tf_time longest_pause)
{
    static const uint8_t payload[200000];
    const tf_mqtt_outgoing message = {.seq = 1, .qos = 1, .topic = tf_slice_str("t"), .payload = {payload, size}};
    const tf_mqtt_terms terms = {.version = TF_MQTT_V5, .max_qos = 1, .max_in_flight = 1, .max_packet = UINT32_MAX};
    tf_mqtt_outflow *outflow = tf_mqtt_outflow_new(tf_test_mem(), 0);
    tf_mqtt_queue queue;
    unsigned attempts = 0;
    tf_mqtt_queue_add(outflow, &queue);
    tf_mqtt_outflow_connect(outflow, &terms);
    ck_assert_int_eq(tf_mqtt_queue_put(outflow, &queue, &message), TF_OK);
    for (tf_time now = 0, next = 0; now < 7 * TEN_MINUTES; now = next) {
        tf_mqtt_packet packet;
        ck_assert(tf_mqtt_outflow_next(outflow, now, 0, &packet));
        const tf_mqtt_packet refusal = {.type = TF_MQTT_PUBACK, .id = packet.id, .reason = TF_MQTT_UNSPECIFIED_ERROR};
        ck_assert(!tf_mqtt_outflow_answer(outflow, now, &refusal));
        next = tf_mqtt_outflow_deadline(outflow, now);
        ck_assert_uint_lt(next - now, now < TEN_MINUTES ? 30 * TF_SECOND : longest_pause);
        ck_assert(!tf_mqtt_outflow_next(outflow, next - 1, 0, &packet));
        attempts += now >= TEN_MINUTES;
    }
    tf_mqtt_queue_remove(outflow, &queue);
    tf_mqtt_outflow_free(outflow);
    return attempts;
}

START_TEST(outflow_repeats_a_large_message_less_often_than_a_small_one)
{
    ck_assert_uint_le(attempts_per_hour(200, 30 * TF_SECOND), 180);
    ck_assert_uint_le(attempts_per_hour(200000, 300 * TF_SECOND), 18);
}
END_TEST

/* -- connections that end without an answer ------------------------------------------------------------------------ */

#define LARGE 300000u

typedef struct closing {
    size_t size;    /* of the two messages in the topic at which the connection ends */
    uint8_t reason; /* that the broker gives */
    tf_time until;
    unsigned aside;
    tf_time took;
} closing;

static void put(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, uint64_t seq, const char *topic, size_t size)
{
    static const uint8_t payload[LARGE + 1];
    const tf_mqtt_outgoing message = {.seq = seq, .qos = 1, .topic = tf_slice_str(topic), .payload = {payload, size}};
    ck_assert_int_eq(tf_mqtt_queue_put(outflow, queue, &message), TF_OK);
}

/* The broker first takes a message of LARGE bytes. Each exchange takes 100 ms. */
static closing send_through_closes(closing c)
{
    const tf_mqtt_terms terms = {.version = TF_MQTT_V311, .max_qos = 1, .max_in_flight = 1, .max_packet = UINT32_MAX};
    tf_mqtt_outflow *outflow = tf_mqtt_outflow_new(tf_test_mem(), 0);
    tf_mqtt_queue queue;
    tf_mqtt_packet packet;
    uint64_t seq = 0;
    tf_mqtt_outflow_configure(outflow, &(tf_mqtt_outflow_config){.sets_aside = true});
    tf_mqtt_queue_add(outflow, &queue);
    tf_mqtt_outflow_connect(outflow, &terms);
    put(outflow, &queue, ++seq, "other", LARGE);
    for (unsigned round = 0; round < 2; round++) {
        put(outflow, &queue, ++seq, "closes", c.size);
        put(outflow, &queue, ++seq, "other", 1);
    }
    for (; tf_mqtt_queue_oldest(&queue, &seq); c.took += 100 * TF_MS) {
        ck_assert_uint_lt(c.took, TEN_MINUTES);
        const bool has_sent = tf_mqtt_outflow_next(outflow, c.took, 0, &packet);
        if (has_sent && c.took < c.until && tf_slice_eq(packet.topic, tf_slice_str("closes"))) {
            tf_mqtt_outflow_disconnect(outflow, c.took, &(tf_mqtt_cause){.reason = c.reason});
            tf_mqtt_outflow_connect(outflow, &terms);
        } else if (has_sent) {
            (void)tf_mqtt_outflow_answer(outflow, c.took, &(tf_mqtt_packet){.type = TF_MQTT_PUBACK, .id = packet.id});
        }
        for (; tf_mqtt_outflow_next_aside(outflow, NULL) != NULL; c.aside++) {
            tf_mqtt_outflow_finish_aside(outflow, c.aside + 1);
        }
    }
    tf_mqtt_queue_remove(outflow, &queue);
    tf_mqtt_outflow_free(outflow);
    return c;
}

START_TEST(outflow_keeps_large_messages_in_place_on_a_bad_link)
{
    ck_assert_uint_eq(send_through_closes((closing){.size = LARGE, .until = 59 * TF_SECOND}).aside, 0);
}
END_TEST

START_TEST(outflow_waits_only_once_for_a_denied_topic_of_large_messages)
{
    const closing c = send_through_closes((closing){.size = LARGE, .until = TF_NEVER});
    ck_assert_uint_eq(c.aside, 2);
    ck_assert_uint_le(c.took, 90 * TF_SECOND);
}
END_TEST

START_TEST(outflow_blames_no_link_for_a_small_message_a_new_size_or_a_reason_code)
{
    const closing cases[] = {{.size = 16 << 10, .until = TF_NEVER},
                             {.size = LARGE + 1, .until = TF_NEVER},
                             {.size = LARGE, .reason = TF_MQTT_NOT_AUTHORIZED, .until = TF_NEVER}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const closing c = send_through_closes(cases[i]);
        ck_assert_uint_eq(c.aside, 2);
        ck_assert_uint_le(c.took, 30 * TF_SECOND);
    }
}
END_TEST

/* -- a model of a broker behind a link with a delay ---------------------------------------------------------------- */

#define MESSAGES 2000u
#define TOPICS 3u
#define ON_LINK 4096u
#define SILENCE 0xffu /* in place of a reason code */

typedef struct model {
    tf_mqtt_version version;
    uint32_t rate;
    tf_time round_trip;
    unsigned quota;        /* in each second of the clock; 0: none */
    uint8_t over_quota;    /* the answer beyond it */
    unsigned refuse_every; /* so many messages, with `refusal`; 0: none */
    uint8_t refusal;
} model;

typedef struct outcome {
    tf_time took;
    unsigned attempts;
    unsigned aside;
    unsigned busiest; /* messages in any second */
    unsigned overtaken;
} outcome;

typedef struct run {
    model model;
    tf_mqtt_outflow *outflow;
    tf_mqtt_queue queue;
    tf_time now;
    unsigned put;
    tf_time second;
    unsigned used;
    unsigned arrivals[MESSAGES + 1];
    uint32_t last[TOPICS];
    tf_time sent_at[20 * MESSAGES];
    size_t first_ack;
    size_t next_ack;
    struct {
        tf_time at;
        tf_mqtt_packet packet;
    } acks[ON_LINK];
    outcome outcome;
} run;

static bool is_bad(const model *m, uint32_t number)
{
    return m->refuse_every != 0 && number % m->refuse_every == m->refuse_every / 2;
}

static uint8_t judge(run *r, uint32_t number)
{
    if (is_bad(&r->model, number)) {
        return r->model.refusal;
    }
    if (r->now / TF_SECOND != r->second) {
        r->second = r->now / TF_SECOND;
        r->used = 0;
    }
    return r->model.quota != 0 && ++r->used > r->model.quota ? r->model.over_quota : TF_MQTT_SUCCESS;
}

static void receive(run *r, const tf_mqtt_packet *publish)
{
    uint32_t number = 0;
    memcpy(&number, publish->payload.data, sizeof(number));
    ck_assert_uint_lt(r->outcome.attempts, sizeof(r->sent_at) / sizeof(r->sent_at[0]));
    r->sent_at[r->outcome.attempts++] = r->now;
    while (r->outcome.busiest < r->outcome.attempts &&
           r->sent_at[r->outcome.attempts - r->outcome.busiest - 1] + TF_SECOND > r->now) {
        r->outcome.busiest++;
    }
    const uint8_t reason = judge(r, number);
    if (reason == TF_MQTT_SUCCESS) {
        r->outcome.overtaken += r->arrivals[number]++ == 0 && number < r->last[number % TOPICS];
        r->last[number % TOPICS] = number;
    }
    if (reason != SILENCE) {
        r->acks[r->next_ack % ON_LINK].at = r->now + r->model.round_trip;
        r->acks[r->next_ack++ % ON_LINK].packet =
            (tf_mqtt_packet){.type = TF_MQTT_PUBACK, .id = publish->id, .reason = reason};
    }
}

static void fill(run *r)
{
    static const char *const topics[TOPICS] = {"a", "b", "c"};
    while (r->put < MESSAGES && tf_mqtt_queue_has_room(&r->queue)) {
        const uint32_t number = ++r->put;
        const char *topic = is_bad(&r->model, number) ? "denied" : topics[number % TOPICS];
        const tf_mqtt_outgoing message = {.seq = number,
                                          .qos = 1,
                                          .topic = tf_slice_str(topic),
                                          .payload = {(const uint8_t *)&number, sizeof(number)}};
        ck_assert_int_eq(tf_mqtt_queue_put(r->outflow, &r->queue, &message), TF_OK);
    }
}

static void step(run *r, const tf_mqtt_terms *terms)
{
    tf_mqtt_packet packet;
    for (fill(r); tf_mqtt_outflow_next(r->outflow, r->now, 0, &packet); fill(r)) {
        receive(r, &packet);
    }
    tf_time next = tf_mqtt_outflow_deadline(r->outflow, r->now);
    if (r->first_ack < r->next_ack && r->acks[r->first_ack % ON_LINK].at <= next) {
        r->now = r->acks[r->first_ack % ON_LINK].at;
        (void)tf_mqtt_outflow_answer(r->outflow, r->now, &r->acks[r->first_ack++ % ON_LINK].packet);
    } else if (next != TF_NEVER) {
        r->now = next;
    } else { /* as the protocol does when acks stay away */
        ck_assert_uint_eq(r->model.over_quota, SILENCE);
        r->now += 70 * TF_SECOND;
        tf_mqtt_outflow_disconnect(r->outflow, r->now, &(tf_mqtt_cause){0});
        tf_mqtt_outflow_connect(r->outflow, terms);
    }
    for (const tf_mqtt_outgoing *aside; (aside = tf_mqtt_outflow_next_aside(r->outflow, NULL)) != NULL;) {
        ck_assert(is_bad(&r->model, (uint32_t)aside->seq));
        tf_mqtt_outflow_finish_aside(r->outflow, ++r->outcome.aside);
    }
}

/* Every message that the broker would take arrives, and each topic ends on its newest. */
static outcome send_backlog(model m)
{
    static run the_run;
    run *r = &the_run;
    const tf_mqtt_terms terms = {.version = m.version,
                                 .has_session = true,
                                 .max_qos = 1,
                                 .max_in_flight = 100,
                                 .max_packet = UINT32_MAX,
                                 .round_trip = m.round_trip};
    memset(r, 0, sizeof(*r));
    r->model = m;
    r->outflow = tf_mqtt_outflow_new(tf_test_mem(), 0);
    tf_mqtt_outflow_configure(r->outflow, &(tf_mqtt_outflow_config){.rate = m.rate, .sets_aside = true});
    tf_mqtt_queue_add(r->outflow, &r->queue);
    tf_mqtt_outflow_connect(r->outflow, &terms);
    for (uint64_t seq = 0; r->put < MESSAGES || tf_mqtt_queue_oldest(&r->queue, &seq);) {
        ck_assert_uint_lt(r->now, 3600 * TF_SECOND);
        step(r, &terms);
    }
    uint32_t newest[TOPICS] = {0};
    for (uint32_t number = 1; number <= MESSAGES; number++) {
        ck_assert(is_bad(&m, number) == (r->arrivals[number] == 0));
        if (!is_bad(&m, number)) {
            newest[number % TOPICS] = number;
        }
    }
    ck_assert_mem_eq(newest, r->last, sizeof(newest));
    ck_assert_uint_eq(r->queue.delivered + r->outcome.aside, MESSAGES);
    tf_mqtt_queue_remove(r->outflow, &r->queue);
    tf_mqtt_outflow_free(r->outflow);
    r->outcome.took = r->now;
    return r->outcome;
}

START_TEST(outflow_keeps_its_rate_in_every_second)
{
    for (uint32_t rate = 1; rate <= 1000; rate *= 10) {
        outcome o = send_backlog((model){.version = TF_MQTT_V311, .rate = rate, .round_trip = 50 * TF_MS});
        ck_assert_uint_le(o.busiest, rate);
        ck_assert_uint_le(o.took, (tf_time)MESSAGES * 1100 * TF_MS / rate);
    }
}
END_TEST

START_TEST(outflow_follows_a_reported_quota_in_order)
{
    for (tf_time round_trip = 100; round_trip <= 10 * TF_MS; round_trip *= 10) {
        outcome o = send_backlog((model){
            .version = TF_MQTT_V5, .round_trip = round_trip, .quota = 100, .over_quota = TF_MQTT_QUOTA_EXCEEDED});
        ck_assert_uint_eq(o.overtaken, 0);
        ck_assert_uint_le(o.attempts, MESSAGES + MESSAGES / 10);
        ck_assert_uint_le(o.took, 30 * TF_SECOND);
    }
}
END_TEST

START_TEST(outflow_ends_each_topic_on_its_newest_message_after_silent_discards)
{
    outcome o = send_backlog(
        (model){.version = TF_MQTT_V311, .rate = 104, .round_trip = TF_MS, .quota = 97, .over_quota = SILENCE});
    ck_assert_uint_gt(o.overtaken, 0);
}
END_TEST

START_TEST(outflow_passes_refused_messages_without_repeating_others)
{
    for (unsigned every = 3; every <= 300; every *= 10) {
        outcome o = send_backlog((model){
            .version = TF_MQTT_V5, .round_trip = 20 * TF_MS, .refuse_every = every, .refusal = TF_MQTT_NOT_AUTHORIZED});
        ck_assert_uint_eq(o.overtaken, 0);
        ck_assert_uint_le(o.attempts, MESSAGES - o.aside + 10);
        ck_assert_uint_le(o.took, 30 * TF_SECOND);
    }
}
END_TEST

START_TEST(outflow_passes_a_topic_that_is_always_over_its_own_quota)
{
    outcome o = send_backlog(
        (model){.version = TF_MQTT_V5, .round_trip = TF_MS, .refuse_every = 100, .refusal = TF_MQTT_QUOTA_EXCEEDED});
    ck_assert_uint_le(o.took, 60 * TF_SECOND);
}
END_TEST

/* -- a broker that closes the connection at each refusal ----------------------------------------------------------- */

#define CLOSER_QUEUES 20u
#define CLOSER_IN_FLIGHT 20u
#define CLOSER_ROUND_TRIP (20 * TF_MS)

/* Each queue gets one message a second, whose payload is that second. */
typedef struct closer {
    uint8_t reason; /* of the refusal that precedes the close; 0: there is none, as in version 3.1.1 */
    unsigned queue_count;
    const char *topics; /* of one letter, used in turn; capitals are denied */
    tf_time ends_at;
    tf_mqtt_outflow *outflow;
    tf_mqtt_queue queues[CLOSER_QUEUES];
    tf_backoff backoff;
    tf_time now;
    uint32_t seconds;
    tf_time longest; /* delay of a message that was taken */
    unsigned taken;
    unsigned dials;
    unsigned aside;
} closer;

/* The pause is the mean of the bridge's backoff on a connection that keeps ending. */
static void closer_dial(closer *c)
{
    const tf_mqtt_terms terms = {.version = c->reason != 0 ? TF_MQTT_V5 : TF_MQTT_V311,
                                 .max_qos = 1,
                                 .max_in_flight = CLOSER_IN_FLIGHT,
                                 .max_packet = UINT32_MAX,
                                 .round_trip = CLOSER_ROUND_TRIP};
    c->now += tf_mqtt_outflow_is_searching(c->outflow) ? 0 : TF_BACKOFF_FLAPPING / 2;
    c->now += tf_backoff_until_allowed(&c->backoff, c->now);
    tf_backoff_dial(&c->backoff, c->now);
    c->now += 2 * CLOSER_ROUND_TRIP;
    c->dials++;
    tf_mqtt_outflow_connect(c->outflow, &terms);
}

static void closer_fill(closer *c)
{
    for (; c->seconds * TF_SECOND <= c->now; c->seconds++) {
        for (unsigned i = 0; i < c->queue_count; i++) {
            const char topic[] = {c->topics[c->seconds % strlen(c->topics)], (char)('a' + i)};
            const tf_mqtt_outgoing message = {.seq = c->seconds + 1,
                                              .qos = 1,
                                              .topic = tf_slice_of(topic, sizeof(topic)),
                                              .payload = tf_slice_of(&c->seconds, sizeof(c->seconds))};
            ck_assert_int_eq(tf_mqtt_queue_put(c->outflow, &c->queues[i], &message), TF_OK);
        }
    }
}

/* False: the broker has closed the connection. */
static bool closer_judge(closer *c, const tf_mqtt_packet *publish)
{
    uint32_t second = 0;
    memcpy(&second, publish->payload.data, sizeof(second));
    const bool is_taken = publish->topic.data[0] >= 'a';
    const tf_mqtt_packet ack = {.type = TF_MQTT_PUBACK, .id = publish->id, .reason = is_taken ? 0 : c->reason};
    if (is_taken) {
        c->taken++;
        c->longest = tf_time_max(c->longest, c->now - second * TF_SECOND);
    }
    if (is_taken || c->reason != 0) {
        (void)tf_mqtt_outflow_answer(c->outflow, c->now, &ack);
    }
    return is_taken;
}

static void closer_step(closer *c)
{
    tf_mqtt_packet sent[CLOSER_IN_FLIGHT];
    size_t count = 0;
    closer_fill(c);
    while (count < CLOSER_IN_FLIGHT && tf_mqtt_outflow_next(c->outflow, c->now, 0, &sent[count])) {
        count++;
    }
    const tf_time wakes_at = tf_time_min(tf_mqtt_outflow_deadline(c->outflow, c->now), c->seconds * TF_SECOND);
    c->now = count > 0 ? c->now + CLOSER_ROUND_TRIP : wakes_at;
    size_t taken = 0;
    while (taken < count && closer_judge(c, &sent[taken])) {
        taken++;
    }
    if (taken < count) {
        tf_mqtt_outflow_disconnect(c->outflow, c->now, &(tf_mqtt_cause){0});
        closer_dial(c);
    }
    for (; tf_mqtt_outflow_next_aside(c->outflow, NULL) != NULL; c->aside++) {
        tf_mqtt_outflow_finish_aside(c->outflow, c->aside + 1);
    }
}

static void closer_run(closer *c)
{
    c->outflow = tf_mqtt_outflow_new(tf_test_mem(), 0);
    tf_mqtt_outflow_configure(c->outflow, &(tf_mqtt_outflow_config){.sets_aside = true});
    for (unsigned i = 0; i < c->queue_count; i++) {
        tf_mqtt_queue_add(c->outflow, &c->queues[i]);
    }
    closer_dial(c);
    while (c->now < c->ends_at) {
        closer_step(c);
    }
    for (unsigned i = 0; i < c->queue_count; i++) {
        tf_mqtt_queue_remove(c->outflow, &c->queues[i]);
    }
    tf_mqtt_outflow_free(c->outflow);
}

START_TEST(outflow_dials_a_few_times_for_each_topic_while_a_closing_broker_refuses_everything)
{
    const uint8_t reasons[] = {0, TF_MQTT_NOT_AUTHORIZED, TF_MQTT_UNSPECIFIED_ERROR};
    for (size_t i = 0; i < sizeof(reasons); i++) {
        for (unsigned count = 1; count <= CLOSER_QUEUES; count++) {
            closer c = {.reason = reasons[i], .queue_count = count, .topics = "AB", .ends_at = TEN_MINUTES};
            closer_run(&c);
            ck_assert_uint_le(c.dials, 1 + 8 * (uint64_t)count);
            ck_assert_uint_eq(c.aside, (uint64_t)c.seconds * count);
        }
    }
}
END_TEST

START_TEST(outflow_keeps_up_beside_denied_topics_at_a_closing_broker)
{
    const char *const topics[] = {"Aa", "ABCa"};
    for (size_t i = 0; i < sizeof(topics) / sizeof(topics[0]); i++) {
        closer c = {.reason = TF_MQTT_NOT_AUTHORIZED, .queue_count = 1, .topics = topics[i], .ends_at = TEN_MINUTES};
        closer_run(&c);
        ck_assert_uint_ge(c.taken, c.seconds / strlen(topics[i]) - 2);
        ck_assert_uint_le(c.longest, 20 * TF_SECOND);
    }
}
END_TEST

/* -- retries ------------------------------------------------------------------------------------------------------- */

typedef struct retrying {
    tf_mqtt_outflow *outflow;
    tf_mqtt_terms terms;
    tf_mqtt_queue live;
    tf_mqtt_queue aside;
} retrying;

/* As at a start, when the topic's first message is read from the channel of refused messages. */
static void put_retry(retrying *r, tf_mqtt_outgoing message)
{
    tf_mqtt_waiting *waiting = tf_mqtt_outflow_waiting(r->outflow);
    tf_time deadline = TF_NEVER;
    ck_assert_int_eq(tf_mqtt_waiting_add(waiting, message.topic, message.seq), TF_OK);
    ck_assert_uint_eq(tf_mqtt_waiting_wake(waiting, 0, &deadline), message.seq);
    ck_assert(tf_mqtt_waiting_begin_retry(waiting, &message));
    ck_assert_int_eq(tf_mqtt_queue_put(r->outflow, &r->aside, &message), TF_OK);
}

static void begin(retrying *r, tf_mqtt_version version, bool sets_aside)
{
    r->outflow = tf_mqtt_outflow_new(tf_test_mem(), 0);
    r->terms = (tf_mqtt_terms){
        .version = version, .has_session = true, .max_qos = 2, .max_in_flight = 10, .max_packet = UINT32_MAX};
    tf_mqtt_outflow_configure(r->outflow, &(tf_mqtt_outflow_config){.sets_aside = sets_aside});
    tf_mqtt_queue_add(r->outflow, &r->live);
    tf_mqtt_queue_add(r->outflow, &r->aside);
    tf_mqtt_outflow_connect(r->outflow, &r->terms);
}

static void end_retry(retrying *r)
{
    ck_assert(tf_mqtt_outflow_next_aside(r->outflow, NULL) == NULL);
    tf_mqtt_queue_remove(r->outflow, &r->live);
    tf_mqtt_queue_remove(r->outflow, &r->aside);
    tf_mqtt_outflow_free(r->outflow);
}

static tf_mqtt_packet expect_next(const retrying *r, tf_time now, const char *topic)
{
    tf_mqtt_packet packet;
    ck_assert(tf_mqtt_outflow_next(r->outflow, now, 0, &packet));
    ck_assert(tf_slice_eq(packet.topic, tf_slice_str(topic)));
    return packet;
}

static void reconnect(const retrying *r, tf_time now)
{
    tf_mqtt_outflow_disconnect(r->outflow, now, &(tf_mqtt_cause){0});
    tf_mqtt_outflow_connect(r->outflow, &r->terms);
}

START_TEST(outflow_sends_a_doubtful_retry_alone_and_lets_others_pass_after_its_close)
{
    retrying r;
    tf_mqtt_packet packet;
    begin(&r, TF_MQTT_V311, true);
    put_retry(&r, (tf_mqtt_outgoing){.seq = 1, .topic = tf_slice_str("old")});
    ck_assert_uint_eq(expect_next(&r, 0, "old").qos, 1);
    put(r.outflow, &r.live, 1, "live", LARGE);
    ck_assert(!tf_mqtt_outflow_next(r.outflow, 0, 0, &packet));
    reconnect(&r, 0);
    put_retry(&r, (tf_mqtt_outgoing){.seq = 2, .qos = 1, .topic = tf_slice_str("next")});
    packet = expect_next(&r, 0, "live");
    ck_assert(!tf_mqtt_outflow_answer(r.outflow, 0, &(tf_mqtt_packet){.type = TF_MQTT_PUBACK, .id = packet.id}));
    (void)expect_next(&r, tf_mqtt_outflow_deadline(r.outflow, 0), "next");
    end_retry(&r);
}
END_TEST

START_TEST(outflow_repeats_a_qos_2_retry_under_its_id_before_it_releases_that)
{
    retrying r;
    begin(&r, TF_MQTT_V311, true);
    put_retry(&r, (tf_mqtt_outgoing){.seq = 1, .qos = 2, .topic = tf_slice_str("old")});
    const uint16_t id = expect_next(&r, 0, "old").id;
    reconnect(&r, 0);
    tf_mqtt_packet packet = expect_next(&r, TEN_MINUTES, "old");
    ck_assert(packet.dup && packet.id == id);
    reconnect(&r, TEN_MINUTES);
    packet = expect_next(&r, 2 * TEN_MINUTES, "");
    ck_assert(packet.type == TF_MQTT_PUBREL && packet.id == id);
    end_retry(&r);
}
END_TEST

/* The broker may hold the messages behind the refused one, so they keep their ids. */
START_TEST(outflow_finds_qos_2_ids_while_a_stalled_queue_holds_the_highest)
{
    retrying r;
    tf_mqtt_outgoing message = {.seq = 1, .qos = 2, .topic = tf_slice_str("old")};
    begin(&r, TF_MQTT_V5, false);
    ck_assert_int_eq(tf_mqtt_queue_put(r.outflow, &r.aside, &message), TF_OK);
    r.terms.max_in_flight = TF_MQTT_OUTFLOW_QOS2_IDS;
    reconnect(&r, 0);
    const tf_mqtt_packet refusal = {
        .type = TF_MQTT_PUBREC, .id = expect_next(&r, 0, "old").id, .reason = TF_MQTT_NOT_AUTHORIZED};
    while (message.seq++ < TF_MQTT_OUTFLOW_QOS2_IDS) {
        ck_assert_int_eq(tf_mqtt_queue_put(r.outflow, &r.aside, &message), TF_OK);
        (void)expect_next(&r, TF_SECOND, "old");
    }
    ck_assert(!tf_mqtt_outflow_answer(r.outflow, TF_SECOND, &refusal));
    reconnect(&r, TF_SECOND);

    message.topic = tf_slice_str("live");
    ck_assert_int_eq(tf_mqtt_queue_put(r.outflow, &r.live, &message), TF_OK);
    tf_mqtt_packet ack = {.type = TF_MQTT_PUBREC, .id = expect_next(&r, TF_SECOND, "live").id};
    ck_assert(tf_mqtt_outflow_answer(r.outflow, TF_SECOND, &ack));
    ack.type = TF_MQTT_PUBCOMP;
    ck_assert(!tf_mqtt_outflow_answer(r.outflow, TF_SECOND, &ack));
    ck_assert_uint_eq(expect_next(&r, 2 * TF_SECOND, "old").id, refusal.id);
    end_retry(&r);
}
END_TEST

START_TEST(outflow_sends_a_lower_qos_after_the_release_of_its_topic_and_in_version_3_after_the_exchange)
{
    for (tf_mqtt_version version = TF_MQTT_V311; version <= TF_MQTT_V5; version++) {
        const tf_mqtt_outgoing first = {.seq = 1, .qos = 2, .topic = tf_slice_str("live")};
        retrying r;
        tf_mqtt_packet packet;
        begin(&r, version, true);
        ck_assert_int_eq(tf_mqtt_queue_put(r.outflow, &r.live, &first), TF_OK);
        put(r.outflow, &r.live, 2, "live", 1);
        tf_mqtt_packet ack = {.type = TF_MQTT_PUBREC, .id = expect_next(&r, 0, "live").id};
        ck_assert(!tf_mqtt_outflow_next(r.outflow, 0, 0, &packet));
        ck_assert(tf_mqtt_outflow_answer(r.outflow, 0, &ack));
        ck_assert(tf_mqtt_outflow_next(r.outflow, 0, 0, &packet) == (version == TF_MQTT_V5));
        ack.type = TF_MQTT_PUBCOMP;
        ck_assert(!tf_mqtt_outflow_answer(r.outflow, 0, &ack));
        ck_assert(tf_mqtt_outflow_next(r.outflow, 0, 0, &packet) == (version == TF_MQTT_V311));
        end_retry(&r);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        outflow_repeats_a_large_message_less_often_than_a_small_one,
        outflow_keeps_large_messages_in_place_on_a_bad_link,
        outflow_waits_only_once_for_a_denied_topic_of_large_messages,
        outflow_blames_no_link_for_a_small_message_a_new_size_or_a_reason_code,
        outflow_keeps_its_rate_in_every_second,
        outflow_follows_a_reported_quota_in_order,
        outflow_ends_each_topic_on_its_newest_message_after_silent_discards,
        outflow_passes_refused_messages_without_repeating_others,
        outflow_passes_a_topic_that_is_always_over_its_own_quota,
        outflow_dials_a_few_times_for_each_topic_while_a_closing_broker_refuses_everything,
        outflow_keeps_up_beside_denied_topics_at_a_closing_broker,
        outflow_sends_a_doubtful_retry_alone_and_lets_others_pass_after_its_close,
        outflow_repeats_a_qos_2_retry_under_its_id_before_it_releases_that,
        outflow_finds_qos_2_ids_while_a_stalled_queue_holds_the_highest,
        outflow_sends_a_lower_qos_after_the_release_of_its_topic_and_in_version_3_after_the_exchange,
        NULL};
    return tf_test_run("mqtt/outflow", tests);
}
