#include "proto/call_clock.h"

#include "proto/message.h"
#include "tests/support/check_main.h"
#include "tests/support/protocol_md.h"

#define START (1000 * TF_SECOND)
#define AHEAD_MS 5000000u /* of the peer's clock */

static uint64_t peer_ms(tf_time now)
{
    return now / TF_MS + AHEAD_MS;
}

/* Returns the time at which the answer arrives. */
static tf_time exchange(tf_call_clock *clock, tf_time now, tf_time out, tf_time back)
{
    tf_call_clock_start(clock, now);
    tf_call_clock_asked(clock, now);
    ck_assert_uint_eq(tf_call_clock_due(clock), TF_NEVER);
    tf_call_clock_take_answer(clock, now + out + back, peer_ms(now + out));
    return now + out + back;
}

static uint64_t random_below(uint64_t *state, uint64_t limit)
{
    *state = *state * 6364136223846793005u + 1442695040888963407u;
    return (*state >> 24) % limit;
}

static tf_time random_delay(uint64_t *state)
{
    return random_below(state, random_below(state, 8) == 0 ? 300 * TF_SECOND : 80 * TF_MS);
}

START_TEST(deadline_is_never_later_than_the_callers_and_early_by_at_most_the_last_request)
{
    for (uint64_t seed = 1; seed <= 300; seed++) {
        uint64_t state = seed;
        tf_call_clock clock = {0};
        tf_time now = START;
        for (int i = 0; i < 50; i++) {
            const tf_time out = random_delay(&state);
            const tf_time sent = exchange(&clock, now, out, random_delay(&state));
            const uint64_t timeout_ms = random_below(&state, 60000);
            now = sent + random_delay(&state);
            const tf_time deadline = tf_call_clock_take_call(&clock, now, peer_ms(sent), timeout_ms);
            ck_assert_uint_le(deadline, sent + timeout_ms * TF_MS);
            ck_assert_uint_ge(deadline + out + 3 * TF_MS, sent + timeout_ms * TF_MS);
        }
    }
}
END_TEST

START_TEST(exchange_that_waited_through_an_outage_does_not_shorten_timeouts)
{
    tf_call_clock clock = {0};
    tf_time now = exchange(&clock, START, 10 * TF_MS, 10 * TF_MS);
    now = exchange(&clock, now, 100 * TF_SECOND, 10 * TF_MS);
    ck_assert(!tf_call_is_late(tf_call_clock_take_call(&clock, now, peer_ms(now), 100), now));
}
END_TEST

START_TEST(slow_first_exchange_is_repeated_once)
{
    tf_call_clock clock = {0};
    ck_assert_uint_eq(tf_call_clock_due(&clock), TF_NEVER);
    tf_time now = exchange(&clock, START, 2 * TF_SECOND, TF_SECOND);
    ck_assert_uint_eq(tf_call_clock_due(&clock), now);
    now = exchange(&clock, now, TF_SECOND, TF_SECOND);
    ck_assert_uint_eq(tf_call_clock_due(&clock), now + 600 * TF_SECOND);
}
END_TEST

static tf_time start_congested(tf_call_clock *clock)
{
    return exchange(clock, exchange(clock, START, 3 * TF_SECOND, 0), 3 * TF_SECOND, 0);
}

START_TEST(clock_is_measured_again_when_the_round_trip_falls)
{
    tf_call_clock clock = {0};
    tf_time now = start_congested(&clock);
    tf_call_clock_take_round_trip(&clock, now, 2 * TF_SECOND);
    tf_call_clock_take_round_trip(&clock, now, TF_NEVER);
    ck_assert_uint_eq(tf_call_clock_due(&clock), now + 600 * TF_SECOND);
    tf_call_clock_take_round_trip(&clock, now, 40 * TF_MS);
    ck_assert_uint_eq(tf_call_clock_due(&clock), now);
    now = exchange(&clock, now, 20 * TF_MS, 20 * TF_MS);
    tf_call_clock_take_round_trip(&clock, now, TF_MS);
    ck_assert(!tf_call_is_late(tf_call_clock_take_call(&clock, now, peer_ms(now), 100), now));
    ck_assert_uint_eq(tf_call_clock_due(&clock), now + 600 * TF_SECOND);
}
END_TEST

START_TEST(uncertain_clock_follows_a_request_unless_it_has_caused_that)
{
    tf_call_clock clock = {0};
    const tf_time now = start_congested(&clock);
    tf_call_clock_take_request(&clock, now);
    ck_assert_uint_eq(tf_call_clock_due(&clock), now + 600 * TF_SECOND);
    tf_call_clock_take_request(&clock, now + 10 * TF_SECOND);
    ck_assert_uint_eq(tf_call_clock_due(&clock), now + 10 * TF_SECOND);
}
END_TEST

START_TEST(exchanges_that_stay_slow_on_a_fast_link_become_rare)
{
    tf_call_clock clock = {0};
    size_t count = 0;
    for (tf_time now = start_congested(&clock); now < START + 3600 * TF_SECOND; now += TF_SECOND) {
        tf_call_clock_take_round_trip(&clock, now, TF_MS);
        if (tf_call_clock_due(&clock) <= now) {
            now = exchange(&clock, now, 3 * TF_SECOND, 0);
            count++;
        }
    }
    ck_assert_uint_le(count, 40);
}
END_TEST

START_TEST(clock_that_stood_still_is_measured_again)
{
    static const int64_t pauses_ms[] = {-100000, 100000}; /* of the peer's clock, or of ours */
    for (size_t i = 0; i < 2; i++) {
        tf_call_clock clock = {0};
        const tf_time now = exchange(&clock, START, TF_MS, TF_MS);
        const uint64_t time_ms = (uint64_t)((int64_t)peer_ms(now) + pauses_ms[i]);
        ck_assert_uint_le(tf_call_clock_take_call(&clock, now, time_ms, 1000), now + TF_SECOND);
        ck_assert_uint_eq(tf_call_clock_due(&clock), now);
        tf_call_clock_asked(&clock, now);
        tf_call_clock_take_answer(&clock, now, time_ms);
        ck_assert_uint_eq(tf_call_clock_take_call(&clock, now + 5 * TF_SECOND, time_ms, 1000), now + 999 * TF_MS);
    }
}
END_TEST

static tf_timing timing_of(const char *block, tf_message_kind kind)
{
    uint8_t bytes[64];
    size_t len = 0;
    tf_message message;
    ck_assert(tf_doc_block(block, bytes, sizeof(bytes), &len));
    ck_assert_int_eq(tf_message_read(tf_slice_of(bytes, len), &message), TF_OK);
    ck_assert_int_eq(message.kind, kind);
    return message.timing;
}

START_TEST(examples_of_the_protocol_document_are_read)
{
    ck_assert(!timing_of("timeouts request", TF_MESSAGE_CLOCK).is_present);
    ck_assert_uint_eq(timing_of("timeouts answer", TF_MESSAGE_CLOCK).time_ms, 5000);
    const tf_timing timing = timing_of("timeouts deliver", TF_MESSAGE_DELIVER);
    ck_assert(timing.is_present && timing.time_ms == 5010 && timing.timeout_ms == 2000);
}
END_TEST

START_TEST(time_beyond_the_range_is_malformed)
{
    static const uint8_t bytes[] = {0x94, 6, 0, 0, 0xcf, 0, 1, 0, 0, 0, 0, 0, 0};
    tf_message message;
    ck_assert_int_eq(tf_message_read(tf_slice_of(bytes, sizeof(bytes)), &message), TF_ERR_PEER_SYNTAX);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        deadline_is_never_later_than_the_callers_and_early_by_at_most_the_last_request,
        exchange_that_waited_through_an_outage_does_not_shorten_timeouts,
        slow_first_exchange_is_repeated_once,
        clock_is_measured_again_when_the_round_trip_falls,
        uncertain_clock_follows_a_request_unless_it_has_caused_that,
        exchanges_that_stay_slow_on_a_fast_link_become_rare,
        clock_that_stood_still_is_measured_again,
        examples_of_the_protocol_document_are_read,
        time_beyond_the_range_is_malformed,
        NULL,
    };
    return tf_test_run("proto/call_clock", tests);
}
