/* Receive times in acks, against a peer that the test plays. */
#include "tests/unit/link_peer.h"

static link_peer peer;
static link_peer *const p = &peer;

static void start(bool agreed)
{
    link_peer_defaults(p);
    p->config.ack_times = agreed;
    link_peer_new(p);
    link_peer_up(p, 1);
}

/* Returns how many acks of 100 messages have a time. */
static unsigned count_times(size_t size, tf_time spacing)
{
    static const uint8_t zeroes[TF_SEGMENT_DATA_MAX];
    unsigned count = 0;
    for (uint64_t seq = 0; seq < 100; seq++) {
        tf_slice message = tf_slice_of(zeroes, size);
        tf_route via = TF_ROUTE_STREAM;
        tf_time came_at = p->now;
        ck_assert_int_eq(link_peer_send_one(p, link_peer_segment(seq, TF_SEGMENT_FIRST | TF_SEGMENT_LAST, message)),
                         TF_OK);
        ck_assert(tf_link_next_message(p->link, &message, &via));
        link_peer_wait(p, spacing);
        (void)link_peer_pull_stream(p);
        const tf_frame *ack = link_peer_get(p, TF_FRAME_LINK_ACK);
        const tf_frame *time = link_peer_find(p, TF_FRAME_ACK_TIME);
        if (time != NULL) {
            ck_assert(time < ack && time->u.ack_time.route == TF_ROUTE_STREAM);
            ck_assert_uint_eq(time->u.ack_time.time, (uint32_t)came_at);
            count++;
        }
    }
    link_peer_free(p);
    return count;
}

START_TEST(only_acks_of_a_backlog_have_times)
{
    start(true);
    ck_assert_uint_ge(count_times(TF_SEGMENT_DATA_MAX, TF_LINK_ACK_DELAY), 80);
    start(true);
    ck_assert_uint_eq(count_times(TF_SEGMENT_DATA_MAX, 200 * TF_MS), 0);
    start(true);
    ck_assert_uint_eq(count_times(500, TF_LINK_ACK_DELAY), 0);
}
END_TEST

START_TEST(times_need_the_feature)
{
    start(false);
    ck_assert_uint_eq(count_times(TF_SEGMENT_DATA_MAX, TF_LINK_ACK_DELAY), 0);
    start(false);
    ck_assert_int_eq(link_peer_send_one(p, (tf_frame){.type = TF_FRAME_ACK_TIME}), TF_ERR_PEER_SYNTAX);
    link_peer_free(p);
}
END_TEST

START_TEST(time_of_an_unknown_route_is_refused)
{
    start(true);
    ck_assert_int_eq(link_peer_send_raw(p, tf_slice_of("\x0d\0\5\1\0\0\0\7", 8)), TF_OK);
    ck_assert_int_eq(link_peer_send_raw(p, tf_slice_of("\x0d\0\5\2\0\0\0\7", 8)), TF_ERR_PEER_SYNTAX);
    link_peer_free(p);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {only_acks_of_a_backlog_have_times, times_need_the_feature,
                                  time_of_an_unknown_route_is_refused, NULL};
    return tf_test_run("paths/link_ack_time", tests);
}
