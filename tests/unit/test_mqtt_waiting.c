/* The order of topics through random denials, size limits, cuts and restarts, against models of a broker and of the channel
 * of refused messages. */
#include "node/lab/sim/support.h"
#include "node/mqtt/bridge/outflow.h"
#include "proto/amounts.h"
#include "tests/support/check_main.h"

#define MESSAGES 1500u
#define TOPICS 6u
#define WINDOW 20u
#define LARGE 500u
#define STEP (10 * TF_MS)

typedef struct message {
    uint8_t topic;
    uint8_t qos;
    bool is_large;
    unsigned arrivals;
} message;

typedef struct world {
    tf_test_random random;
    tf_time now;
    tf_mqtt_outflow *outflow;
    tf_mqtt_waiting *waiting;
    tf_mqtt_queue source;
    tf_mqtt_queue retries;
    unsigned published;
    unsigned read;
    message messages[MESSAGES + 1];
    /* The channel of refused messages, by seq. */
    unsigned head;
    unsigned scanned;
    unsigned stored[MESSAGES + 1];
    bool is_settled[MESSAGES + 1];
    /* The broker. */
    bool is_denied[TOPICS];
    bool takes_large;
    unsigned newest[TOPICS];
    unsigned held[TF_MQTT_OUTFLOW_QOS2_IDS + 1];
    size_t ack_count;
    tf_mqtt_packet acks[WINDOW];
    uint64_t refused_bytes;
} world;

static const tf_mqtt_terms terms = {
    .version = TF_MQTT_V5, .has_session = true, .max_qos = 2, .max_in_flight = WINDOW, .max_packet = UINT32_MAX};

static bool chance(world *w, unsigned one_in)
{
    return tf_test_random_chance(&w->random, 1, one_in);
}

static unsigned number_in(tf_slice payload)
{
    unsigned number = 0;
    memcpy(&number, payload.data, sizeof(number));
    return number;
}

/* Valid until the next call. */
static tf_mqtt_outgoing outgoing_of(const world *w, unsigned number, uint64_t seq)
{
    static uint8_t payload[LARGE];
    const message *m = &w->messages[number];
    memcpy(payload, &number, sizeof(number));
    return (tf_mqtt_outgoing){.seq = seq,
                              .qos = m->qos,
                              .topic = tf_slice_of(&"abcdef"[m->topic], 1),
                              .payload = tf_slice_of(payload, m->is_large ? LARGE : sizeof(number))};
}

/* -- the broker ---------------------------------------------------------------------------------------------------- */

static void arrive(world *w, unsigned number)
{
    message *m = &w->messages[number];
    if (m->arrivals++ == 0 && !m->is_large) {
        ck_assert_uint_gt(number, w->newest[m->topic]);
        w->newest[m->topic] = number;
    }
}

static void receive(world *w, const tf_mqtt_packet *packet)
{
    tf_mqtt_packet *ack = &w->acks[w->ack_count++];
    *ack = (tf_mqtt_packet){.type = packet->qos == 1 ? TF_MQTT_PUBACK : TF_MQTT_PUBREC, .id = packet->id};
    if (packet->type == TF_MQTT_PUBREL) {
        ack->type = TF_MQTT_PUBCOMP;
        if (w->held[packet->id] != 0) {
            arrive(w, w->held[packet->id]);
        }
        w->held[packet->id] = 0;
        return;
    }
    const unsigned number = number_in(packet->payload);
    const message *m = &w->messages[number];
    if (packet->qos == 2 && w->held[packet->id] != 0) {
        ck_assert_uint_eq(w->held[packet->id], number);
    } else if (w->is_denied[m->topic] || (m->is_large && !w->takes_large)) {
        ack->reason = w->is_denied[m->topic] ? TF_MQTT_NOT_AUTHORIZED : TF_MQTT_PACKET_TOO_LARGE;
        w->refused_bytes += packet->payload.len + 300;
    } else if (packet->qos == 2) {
        w->held[packet->id] = number;
    } else {
        arrive(w, number);
    }
}

static void answer(world *w)
{
    const tf_mqtt_packet ack = w->acks[0];
    memmove(w->acks, w->acks + 1, --w->ack_count * sizeof(ack));
    if (tf_mqtt_outflow_answer(w->outflow, w->now, &ack)) {
        receive(w, &(tf_mqtt_packet){.type = TF_MQTT_PUBREL, .id = ack.id});
    }
}

/* -- the bridge ---------------------------------------------------------------------------------------------------- */

static void on_accepted(void *ctx, const tf_mqtt_outgoing *m)
{
    if (m->retry != TF_MQTT_RETRY_NONE) {
        ((world *)ctx)->is_settled[m->seq] = true;
    }
}

static void store_aside(world *w)
{
    for (const tf_mqtt_outgoing *m; (m = tf_mqtt_outflow_next_aside(w->outflow, NULL)) != NULL;) {
        w->stored[++w->head] = number_in(m->payload);
        tf_mqtt_outflow_finish_aside(w->outflow, w->head);
    }
}

/* False: the reader has to wait. */
static bool read_aside(world *w)
{
    const unsigned seq = (unsigned)w->waiting->position;
    tf_mqtt_outgoing m = outgoing_of(w, w->stored[seq], seq);
    if (seq > w->scanned) {
        ck_assert_int_eq(tf_mqtt_waiting_add(w->waiting, m.topic, w->scanned = seq), TF_OK);
    }
    const bool may_be_wanted = !w->waiting->is_loading && !w->is_settled[seq];
    const tf_mqtt_turn turn = may_be_wanted ? tf_mqtt_waiting_offer(w->waiting, m.topic, seq) : TF_MQTT_TURN_ASIDE;
    if (turn == TF_MQTT_TURN_LATER) {
        return false;
    }
    if (turn == TF_MQTT_TURN_SEND && tf_mqtt_waiting_begin_retry(w->waiting, &m)) {
        ck_assert_int_eq(tf_mqtt_queue_put(w->outflow, &w->retries, &m), TF_OK);
    }
    w->waiting->position++;
    return true;
}

static void retry(world *w)
{
    tf_time deadline = TF_NEVER;
    uint64_t seq = 0;
    while (w->waiting->position <= w->head && !chance(w, 30) && read_aside(w)) {
    }
    w->waiting->is_loading = w->waiting->is_loading && w->scanned < w->head;
    if (w->waiting->is_loading) {
        return;
    }
    if (chance(w, 4)) {
        w->waiting->position = tf_min(tf_mqtt_waiting_next_wanted(w->waiting), w->scanned + 1);
    }
    if (!tf_mqtt_queue_oldest(&w->retries, &seq)) {
        tf_mqtt_waiting_end_retries(w->waiting, w->now);
    }
    w->waiting->position = tf_min(w->waiting->position, tf_mqtt_waiting_wake(w->waiting, w->now, &deadline));
}

static void start(world *w)
{
    w->outflow = tf_mqtt_outflow_new(tf_test_mem(), 0);
    tf_mqtt_outflow_configure(w->outflow,
                              &(tf_mqtt_outflow_config){.sets_aside = true, .accepted = on_accepted, .ctx = w});
    tf_mqtt_queue_add(w->outflow, &w->source);
    tf_mqtt_queue_add(w->outflow, &w->retries);
    tf_mqtt_outflow_connect(w->outflow, &terms);
    w->waiting = tf_mqtt_outflow_waiting(w->outflow);
    w->waiting->is_loading = true;
    w->waiting->position = 1;
    w->scanned = 0;
}

/* The cursor stays at the oldest message that is not finished. The next process releases the ids that are left. */
static void stop(world *w)
{
    uint64_t seq = w->read + 1;
    while (w->ack_count > 0) {
        answer(w);
    }
    store_aside(w);
    (void)tf_mqtt_queue_oldest(&w->source, &seq);
    w->read = (unsigned)seq - 1;
    tf_mqtt_queue_remove(w->outflow, &w->source);
    tf_mqtt_queue_remove(w->outflow, &w->retries);
    tf_mqtt_outflow_free(w->outflow);
}

static void step(world *w)
{
    w->now += STEP;
    while (w->ack_count > 0 && !chance(w, 10)) {
        answer(w);
    }
    if (chance(w, 3)) {
        store_aside(w);
    }
    retry(w);
    while (w->read < w->published && tf_mqtt_queue_has_room(&w->source)) {
        w->read++;
        const tf_mqtt_outgoing m = outgoing_of(w, w->read, w->read);
        ck_assert_int_eq(tf_mqtt_queue_put(w->outflow, &w->source, &m), TF_OK);
    }
    for (tf_mqtt_packet packet; tf_mqtt_outflow_next(w->outflow, w->now, 0, &packet);) {
        receive(w, &packet);
    }
}

static void publish(world *w)
{
    w->messages[++w->published] = (message){.topic = (uint8_t)tf_test_random_below(&w->random, TOPICS),
                                            .qos = chance(w, 2) ? 1 : 2,
                                            .is_large = chance(w, 100)};
}

/* A right that returns while refused messages are in flight lets the next ones pass them, which no client can prevent. */
static void disturb(world *w)
{
    bool *is_denied = &w->is_denied[tf_test_random_below(&w->random, TOPICS)];
    if (chance(w, 50) && (!*is_denied || w->ack_count == 0)) {
        *is_denied = !*is_denied;
    }
    if (chance(w, 1000)) {
        stop(w);
        start(w);
    }
}

static void wait_for(world *w, tf_time span)
{
    for (const tf_time end = w->now + span; w->now < end;) {
        step(w);
    }
}

static void check_arrivals(const world *w)
{
    for (unsigned number = 1; number <= w->published; number++) {
        const message *m = &w->messages[number];
        ck_assert_uint_eq(m->arrivals, w->takes_large || !m->is_large);
    }
}

static world *begin(uint64_t seed)
{
    static world the_world;
    world *w = &the_world;
    *w = (world){.now = TF_SECOND};
    tf_test_random_init(&w->random, seed);
    start(w);
    return w;
}

START_TEST(each_topic_arrives_once_and_in_order_past_messages_that_are_too_large)
{
    for (uint64_t seed = 1; seed <= 100; seed++) {
        world *w = begin(seed);
        while (w->published < MESSAGES) {
            for (uint64_t burst = chance(w, 300) ? 100 : chance(w, 5); burst > 0 && w->published < MESSAGES; burst--) {
                publish(w);
            }
            step(w);
            disturb(w);
        }
        while (w->ack_count > 0) {
            answer(w);
        }
        memset(w->is_denied, 0, sizeof(w->is_denied));
        wait_for(w, 60 * TF_SECOND);
        check_arrivals(w);
        w->takes_large = true;
        wait_for(w, 120 * TF_SECOND);
        check_arrivals(w);
        ck_assert_uint_eq(w->waiting->topics.count, 0);
        stop(w);
    }
}
END_TEST

START_TEST(denied_topic_costs_little_and_returns_within_half_a_minute)
{
    world *w = begin(1);
    w->is_denied[0] = true;
    while (w->published < 1000) {
        w->messages[++w->published] = (message){.qos = 1};
    }
    wait_for(w, 600 * TF_SECOND);
    w->refused_bytes = 0;
    wait_for(w, 3600 * TF_SECOND);
    ck_assert_uint_le(w->refused_bytes, 60000);
    w->is_denied[0] = false;
    wait_for(w, 30 * TF_SECOND);
    check_arrivals(w);
    stop(w);
}
END_TEST

START_TEST(topic_that_returns_brings_the_next_retry_of_the_others_forward)
{
    world *w = begin(1);
    w->is_denied[0] = w->is_denied[1] = true;
    w->messages[++w->published] = (message){.topic = 0, .qos = 1};
    wait_for(w, 600 * TF_SECOND);
    for (const uint64_t before = w->refused_bytes; w->refused_bytes == before;) {
        step(w);
    }
    w->messages[++w->published] = (message){.topic = 1, .qos = 1};
    wait_for(w, TF_SECOND / 2);
    w->is_denied[0] = w->is_denied[1] = false;
    wait_for(w, 4 * TF_SECOND);
    check_arrivals(w);
    stop(w);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {each_topic_arrives_once_and_in_order_past_messages_that_are_too_large,
                                  denied_topic_costs_little_and_returns_within_half_a_minute,
                                  topic_that_returns_brings_the_next_retry_of_the_others_forward, NULL};
    return tf_test_run("mqtt/waiting", tests);
}
