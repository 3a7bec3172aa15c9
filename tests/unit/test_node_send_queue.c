/* The send queue against a model of a receiver that refuses, loses sessions and forgets client ids; and the shares. */
#include "node/base/send_queue.h"
#include "node/base/send_room.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

#define SENDS 200u
#define SEEDS 100u
#define DEDUP_AGE (3 * TF_SECOND)
#define TRANSIT TF_SECOND

typedef enum reply { REPLY_ACK, REPLY_RETRY, REPLY_FINAL } reply;

typedef struct message {
    tf_queued queued;
    reply reply;
    unsigned outcomes;
    tf_time stored_at; /* 0: not stored */
    tf_time first_refused_at;
} message;

typedef struct model {
    tf_send_queue queue;
    tf_test_random random;
    tf_time now;
    tf_time not_before;
    message messages[SENDS];
    size_t added;
    size_t last_stored; /* its index + 1 */
    bool is_guarded;    /* a refusal is on its way, so the receiver refuses all that follows */
    bool is_healed;
    unsigned fates[TF_SEND_RETRIED_OUT + 1];
} model;

static model m;

static bool fault(uint64_t one_in)
{
    return !m.is_healed && tf_test_random_chance(&m.random, 1, one_in);
}

static void receive(message *send)
{
    size_t number = (size_t)(send - m.messages) + 1;
    ck_assert(send->outcomes == 0 && m.now >= m.not_before);
    ck_assert(send->queued.drop_at == 0 || m.now < send->queued.drop_at);
    send->reply = REPLY_ACK;
    if (send->stored_at != 0) {
        ck_assert_msg(m.now + TRANSIT < send->stored_at + DEDUP_AGE, "a resend could be stored twice");
    } else if (m.is_guarded || fault(12)) {
        m.is_guarded = true;
        send->reply = REPLY_RETRY;
    } else if (fault(40)) {
        send->reply = REPLY_FINAL;
    } else {
        ck_assert_msg(number > m.last_stored, "stored out of order");
        m.last_stored = number;
        send->stored_at = m.now;
    }
}

static tf_err submit(tf_send_queue *queue, tf_queued *send)
{
    size_t most = 1 + (size_t)tf_test_random_below(&m.random, 4);
    size_t count = 0;
    if (fault(5)) {
        return TF_ERR_AGAIN;
    }
    for (; count < most && tf_send_queue_may_join(queue, send, count, m.now); count++) {
        send = tf_send_queue_next(queue, send);
    }
    ck_assert_uint_gt(count, 0);
    for (size_t i = 0; i < count; i++) {
        send = tf_send_queue_waiting(queue);
        receive(TF_CONTAINER(send, message, queued));
        tf_send_queue_sent(queue, send, m.now);
    }
    return TF_OK;
}

static void finish(message *send)
{
    send->outcomes++;
    tf_send_queue_remove(&m.queue, &send->queued);
}

static tf_err give_up(tf_queued *queued, tf_send_fate fate)
{
    message *send = TF_CONTAINER(queued, message, queued);
    ck_assert(!queued->is_in_flight && fate != TF_SEND_KEPT);
    ck_assert(fate != TF_SEND_EXPIRED || (queued->drop_at != 0 && m.now >= queued->drop_at));
    ck_assert(fate != TF_SEND_TOO_OLD || queued->was_sent);
    ck_assert(fate != TF_SEND_RETRIED_OUT || m.now >= send->first_refused_at + m.queue.retry_limit);
    ck_assert(send->stored_at == 0 || queued->was_sent);
    m.fates[fate]++;
    finish(send);
    if (fate == TF_SEND_RETRIED_OUT && tf_send_queue_next(&m.queue, NULL) != NULL) {
        m.not_before = tf_time_max(m.not_before, m.now + 1); /* the caller may stop before another send goes */
    }
    return TF_OK;
}

static message *oldest_in_flight(void)
{
    tf_queued *at = tf_send_queue_next(&m.queue, NULL);
    while (at != NULL && !at->is_in_flight) {
        at = tf_send_queue_next(&m.queue, at);
    }
    return at == NULL ? NULL : TF_CONTAINER(at, message, queued);
}

static void answer(message *send)
{
    TF_ASSERT(send != NULL);
    if (send->reply != REPLY_RETRY) {
        finish(send);
        return;
    }
    uint64_t after_ms = tf_test_random_below(&m.random, 300);
    send->first_refused_at = tf_time_min(send->first_refused_at, m.now);
    tf_send_fate fate = tf_send_queue_retry(&m.queue, &send->queued, m.now, TF_REFUSAL_OVERLOADED, after_ms);
    if (fate == TF_SEND_KEPT) {
        m.not_before = tf_time_max(m.not_before, m.now + after_ms * TF_MS);
    } else {
        ck_assert_int_eq(give_up(&send->queued, fate), TF_OK);
    }
    m.is_guarded = m.queue.in_flight > 0;
}

/* A final refusal that is lost may turn into an acceptance, whose place in the order is not promised. */
static void lose_session(void)
{
    for (size_t i = 0; i < m.added; i++) {
        if (m.messages[i].queued.is_in_flight && m.messages[i].reply == REPLY_FINAL) {
            finish(&m.messages[i]);
        }
    }
    tf_send_queue_reset(&m.queue);
    m.is_guarded = false;
    m.not_before = 0;
    m.now += tf_test_random_below(&m.random, 3 * TF_SECOND);
}

static void check_counts(void)
{
    size_t in_flight = 0;
    size_t waiting_bytes = 0;
    for (tf_queued *at = NULL; (at = tf_send_queue_next(&m.queue, at)) != NULL;) {
        in_flight += at->is_in_flight;
        waiting_bytes += at->is_in_flight ? 0 : at->size;
    }
    ck_assert(m.queue.in_flight == in_flight && m.queue.waiting_bytes == waiting_bytes);
}

static void act(void)
{
    uint64_t action = tf_test_random_below(&m.random, 100);
    if (action < 25 && m.added < SENDS) {
        message *send = &m.messages[m.added++];
        send->first_refused_at = TF_NEVER;
        send->queued = (tf_queued){.size = m.added, .drop_at = fault(4) ? m.now + 400 * TF_MS : 0};
        tf_send_queue_add(&m.queue, &send->queued, m.now);
    } else if (action < 50) {
        tf_err err = tf_send_queue_step(&m.queue, m.now);
        ck_assert(err == TF_OK || err == TF_ERR_AGAIN);
    } else if (action < 85 && m.queue.in_flight > 0) {
        answer(oldest_in_flight());
    } else if (fault(40)) {
        lose_session();
    } else {
        m.now += tf_test_random_below(&m.random, 50 * TF_MS);
        ck_assert(tf_send_queue_tick(&m.queue, m.now) == TF_OK && tf_send_queue_deadline(&m.queue) > m.now);
    }
}

/* Without faults, the deadline alone must drive the queue until it is empty. */
static void drain(void)
{
    m.is_healed = true;
    for (size_t steps = 0; tf_send_queue_next(&m.queue, NULL) != NULL; steps++) {
        ck_assert_uint_lt(steps, 10 * (size_t)SENDS);
        if (m.queue.in_flight > 0) {
            answer(oldest_in_flight());
        } else if (tf_send_queue_step(&m.queue, m.now) != TF_OK && tf_send_queue_next(&m.queue, NULL) != NULL) {
            m.now = tf_send_queue_deadline(&m.queue);
            ck_assert(m.now != TF_NEVER);
        }
    }
}

START_TEST(send_queue_answers_each_send_once_and_stores_none_twice_or_out_of_order)
{
    static const tf_send_handlers handlers = {submit, give_up};
    unsigned fates[TF_SEND_RETRIED_OUT + 1] = {0};
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        m = (model){.now = TF_SECOND};
        tf_test_random_init(&m.random, seed);
        tf_send_queue_init(&m.queue, &handlers);
        m.queue.transit = TRANSIT;
        m.queue.dedup_age_ms = DEDUP_AGE / TF_MS;
        m.queue.retry_limit = seed % 3 == 0 ? 500 * TF_MS : 0;
        for (size_t step = 0; m.added < SENDS; step++) {
            act();
            if (step % 16 == 0) {
                check_counts();
            }
        }
        drain();
        for (size_t i = 0; i < SENDS; i++) {
            ck_assert_msg(m.messages[i].outcomes == 1, "seed %u, send %zu", (unsigned)seed, i);
        }
        for (size_t fate = 0; fate <= TF_SEND_RETRIED_OUT; fate++) {
            fates[fate] += m.fates[fate];
        }
    }
    ck_assert(fates[TF_SEND_EXPIRED] > 0 && fates[TF_SEND_TOO_OLD] > 0 && fates[TF_SEND_RETRIED_OUT] > 0);
}
END_TEST

START_TEST(send_room_is_bounded_and_outlasts_many_full_channels)
{
    static const size_t sizes[] = {600, 4500, 100000, 1100000};
    const tf_send_load limit = {4096, 16u << 20};
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        tf_send_load total = {0};
        for (size_t channel = 0; channel < 1024; channel++) {
            tf_send_load own = {0};
            ck_assert(channel > 32 || tf_send_has_room(limit, total, (tf_send_load){20, 12000}, 600));
            while (tf_send_has_room(limit, total, own, sizes[i])) {
                tf_send_load_add(&own, (tf_send_load){1, sizes[i]});
                tf_send_load_add(&total, (tf_send_load){1, sizes[i]});
            }
            ck_assert(channel > 0 || own.count == limit.count || own.bytes + sizes[i] > limit.bytes);
        }
        ck_assert(total.count <= 4 * limit.count && total.bytes <= 4 * limit.bytes);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {send_queue_answers_each_send_once_and_stores_none_twice_or_out_of_order,
                                  send_room_is_bounded_and_outlasts_many_full_channels, NULL};
    return tf_test_run("node/base/send_queue", tests);
}
