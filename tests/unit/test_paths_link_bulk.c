/* The bulk sequence, against a peer that the test plays. */
#include "proto/bulk_frame.h"
#include "tests/unit/link_peer.h"

#define BYTES(text) ((tf_slice){(const uint8_t *)(text), sizeof(text) - 1})

static link_peer peer;
static link_peer *const p = &peer;

typedef struct output {
    size_t main;
    size_t bulk;
    size_t bulk_before_main;
    uint64_t first_bulk;
    uint64_t bulk_floor;
} output;

static void start(bool bulk)
{
    link_peer_defaults(p);
    p->config.bulk = bulk;
    p->config.send_window_bytes = 64 * TF_SEGMENT_DATA_MAX;
    link_peer_new(p);
    link_peer_up(p, 1);
}

static void count_frames(output *o, size_t len)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(p->out, len));
    while (tf_rd_left(&r) > 0) {
        tf_frame frame;
        bool bulk = tf_bulk_frame_is_next(&r);
        ck_assert_int_eq(bulk ? tf_bulk_frame_read(&r, &frame) : tf_frame_read(&r, &frame), TF_OK);
        if (bulk && frame.type == TF_FRAME_LINK_ACK) {
            o->bulk_floor = frame.u.link_ack.floor;
        } else if (bulk) {
            o->first_bulk = tf_time_min(o->first_bulk, frame.u.segment.seq);
            o->bulk++;
        } else if (frame.type == TF_FRAME_SEGMENT) {
            o->bulk_before_main = o->bulk;
            o->main++;
        }
    }
}

static output pull(tf_route route)
{
    output o = {.first_bulk = UINT64_MAX};
    while (route == TF_ROUTE_DATAGRAM && tf_link_pull_packet(p->link, p->now, p->out, sizeof(p->out), &p->packet)) {
        count_frames(&o, p->packet.len);
    }
    while (route == TF_ROUTE_STREAM &&
           (p->out_len = tf_link_pull_stream(p->link, p->now, p->out, sizeof(p->out))) > 0) {
        count_frames(&o, p->out_len);
    }
    return o;
}

static void fill_bulk_window(void)
{
    static const uint8_t bytes[TF_SEGMENT_DATA_MAX];
    while (tf_link_has_bulk_room(p->link, sizeof(bytes))) {
        ck_assert_int_eq(tf_link_send_bulk(p->link, p->now, tf_slice_of(bytes, sizeof(bytes))), TF_OK);
    }
    ck_assert_int_eq(tf_link_send_bulk(p->link, p->now, tf_slice_of(bytes, sizeof(bytes))), TF_ERR_AGAIN);
    ck_assert_uint_eq(tf_link_bulk_next(p->link), 64);
}

static void expect_bulk(const char *text)
{
    tf_slice message;
    ck_assert(tf_link_next_bulk(p->link, &message));
    ck_assert(tf_slice_eq(message, tf_slice_str(text)));
}

START_TEST(main_goes_ahead_of_bulk_and_past_its_full_windows)
{
    for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
        start(true);
        fill_bulk_window();
        ck_assert_int_eq(link_peer_say(p, "first"), TF_OK);
        output o = pull(route);
        ck_assert(o.main == 1 && o.bulk_before_main == 0 && o.bulk > 0 && o.bulk < 64);
        ck_assert_int_eq(link_peer_say(p, "second"), TF_OK);
        o = pull(route);
        ck_assert(o.main == 1 && o.bulk == 0);
        link_peer_free(p);
    }
}
END_TEST

START_TEST(shared_uplink_gets_one_copy_of_bulk_and_two_of_main)
{
    start(true);
    tf_link_stream_shares_path(p->link, p->now + TF_SECOND);
    fill_bulk_window();
    ck_assert_int_eq(link_peer_say(p, "alarm"), TF_OK);
    output stream = pull(TF_ROUTE_STREAM);
    output datagram = pull(TF_ROUTE_DATAGRAM);
    ck_assert(stream.main == 1 && stream.bulk > 0);
    ck_assert(datagram.main == 1 && datagram.bulk == 0);
    link_peer_free(p);
}
END_TEST

START_TEST(joins_of_a_backlog_are_copied_only_when_another_message_follows)
{
    start(true);
    tf_link_stream_shares_path(p->link, p->now + TF_SECOND);
    fill_bulk_window();
    for (int round = 0; round < 2; round++) {
        ck_assert_int_eq(tf_link_send_join(p->link, p->now, BYTES("join")), TF_OK);
        ck_assert_int_eq(tf_link_send_join(p->link, p->now, BYTES("join")), TF_OK);
        ck_assert_uint_eq(pull(TF_ROUTE_STREAM).main, 2);
        ck_assert_uint_eq(pull(TF_ROUTE_DATAGRAM).main, 0);
        ck_assert_int_eq(link_peer_say(p, "alarm"), TF_OK);
        ck_assert_uint_eq(pull(TF_ROUTE_STREAM).main, 1);
        ck_assert_uint_eq(pull(TF_ROUTE_DATAGRAM).main, 3);
    }
    link_peer_free(p);
}
END_TEST

START_TEST(join_without_a_backlog_goes_by_both_routes)
{
    start(true);
    tf_link_stream_shares_path(p->link, p->now + TF_SECOND);
    ck_assert_int_eq(tf_link_send_join(p->link, p->now, BYTES("join")), TF_OK);
    ck_assert(pull(TF_ROUTE_STREAM).main == 1 && pull(TF_ROUTE_DATAGRAM).main == 1);
    link_peer_free(p);
}
END_TEST

START_TEST(first_window_in_the_main_sequence_crosses_a_shared_uplink_once)
{
    static const uint8_t bytes[TF_SEGMENT_DATA_MAX];
    const tf_slice segment = tf_slice_of(bytes, sizeof(bytes));
    start(true);
    tf_link_stream_shares_path(p->link, p->now + TF_SECOND);
    while (tf_link_budget_left(p->link) > sizeof(bytes)) {
        ck_assert_int_eq(tf_link_send(p->link, p->now, segment), TF_OK);
    }
    ck_assert_int_eq(tf_link_send_bulk(p->link, p->now, segment), TF_OK);
    output stream = pull(TF_ROUTE_STREAM);
    output datagram = pull(TF_ROUTE_DATAGRAM);
    ck_assert(stream.main > 4 && stream.bulk == 1);
    ck_assert(datagram.main == 0 && datagram.bulk == 0);
    link_peer_free(p);
}
END_TEST

START_TEST(route_without_a_slot_gets_no_bulk)
{
    for (unsigned i = 0; i < 3; i++) {
        link_peer_defaults(p);
        p->config.bulk = true;
        p->config.standby = i == 0 ? TF_ROUTES_DATAGRAM : 0;
        p->config.send_data = i == 1 ? TF_ROUTES_STREAM : TF_ROUTES_BOTH;
        p->config.copies = i == 2 ? 1 : 0;
        link_peer_new(p);
        link_peer_up(p, 1);
        link_peer_wait(p, TF_STANDBY_BACK);
        ck_assert_int_eq(tf_link_send_bulk(p->link, p->now, tf_slice_str("body")), TF_OK);
        ck_assert_int_eq(link_peer_say(p, "alarm"), TF_OK);
        output datagram = pull(TF_ROUTE_DATAGRAM);
        ck_assert_uint_eq(datagram.main + datagram.bulk, 0);
        ck_assert_uint_eq(pull(TF_ROUTE_STREAM).bulk, 1);
        link_peer_free(p);
    }
}
END_TEST

START_TEST(new_stream_repeats_only_unacked_bulk)
{
    start(true);
    for (unsigned i = 0; i < 5; i++) {
        ck_assert_int_eq(tf_link_send_bulk(p->link, p->now, tf_slice_str("body")), TF_OK);
    }
    ck_assert_uint_eq(pull(TF_ROUTE_STREAM).bulk, 5);
    ck_assert_int_eq(link_peer_send_raw(p, BYTES("\xa4\2\1\0\0")), TF_OK); /* 0, 1 and 3 */
    ck_assert_int_eq(tf_link_resume(p->link, p->now, 0), TF_OK);
    tf_link_stream_up(p->link, p->now, 2);
    output o = pull(TF_ROUTE_STREAM);
    ck_assert(o.bulk == 2 && o.first_bulk == 2 && !tf_link_is_quiet(p->link));
    ck_assert_int_eq(link_peer_send_raw(p, BYTES("\xa4\6\0")), TF_ERR_PEER_ACK);
    ck_assert_int_eq(link_peer_send_raw(p, BYTES("\xa4\5\0")), TF_OK);
    ck_assert(tf_link_is_quiet(p->link));
    link_peer_free(p);
}
END_TEST

START_TEST(gap_in_bulk_holds_no_main_message)
{
    tf_slice message;
    start(true);
    ck_assert_int_eq(link_peer_send_raw(p, BYTES("\xa3\1\1y")), TF_OK);
    ck_assert_int_eq(link_peer_send_one(p, link_peer_message(0, "alarm")), TF_OK);
    link_peer_expect(p, "alarm", TF_ROUTE_STREAM);
    ck_assert(!tf_link_next_bulk(p->link, &message));
    ck_assert_int_eq(link_peer_send_packet_raw(p, 1, BYTES("\xa3\0\1x\xa3\1\1y")), TF_OK);
    expect_bulk("x");
    expect_bulk("y");
    ck_assert(!tf_link_next_bulk(p->link, &message));
    link_peer_free(p);
}
END_TEST

START_TEST(bulk_is_acked_when_it_is_taken)
{
    start(true);
    ck_assert_int_eq(link_peer_send_raw(p, BYTES("\xa3\0\1x")), TF_OK);
    link_peer_wait(p, TF_LINK_ACK_DELAY);
    ck_assert_uint_eq(pull(TF_ROUTE_STREAM).bulk_floor, 0);
    expect_bulk("x");
    link_peer_wait(p, TF_GRANULARITY);
    ck_assert_uint_eq(pull(TF_ROUTE_STREAM).bulk_floor, 1);
    link_peer_free(p);
}
END_TEST

START_TEST(bulk_without_a_second_copy_counts_as_rescued)
{
    start(true);
    ck_assert_int_eq(link_peer_send_packet_raw(p, 1, BYTES("\xa3\0\1x")), TF_OK);
    ck_assert_int_eq(link_peer_send_raw(p, BYTES("\xa3\0\1x\xa3\1\1y")), TF_OK);
    link_peer_wait(p, 3 * TF_SECOND);
    tf_route_stats stream = link_peer_stats(p, TF_ROUTE_STREAM);
    ck_assert(stream.first == 1 && stream.repeats == 1 && stream.only == 1);
    link_peer_free(p);
}
END_TEST

START_TEST(invalid_bulk_frame_discards_its_packet)
{
    const struct {
        tf_slice packet;
        tf_err err;
    } rows[] = {
        {BYTES("\xa3\0\1x\xa3\x40\x40\1y"), TF_ERR_PEER_LIMIT}, /* beyond the window */
        {BYTES("\xa3\0\1x\xa3\0\1x"), TF_ERR_PEER_SYNTAX},      /* not ascending */
        {BYTES("\xa3\0\1x\xa2\1\1y"), TF_ERR_PEER_SYNTAX},      /* an end without a start */
        {BYTES("\xa3\0\1x\xa1\1\0"), TF_ERR_PEER_SYNTAX},       /* an empty start */
        {BYTES("\xa3\0\1x\xa3\1\2y"), TF_ERR_PEER_SYNTAX},      /* cut short */
        {BYTES("\xa3\0\1x\xa4\0\xff"), TF_ERR_PEER_SYNTAX},     /* too many ranges */
        {BYTES("\xa4\xff\xff\xff\xff\xff\xff\xff\xff\1\0\0"), TF_ERR_PEER_SYNTAX},
        {BYTES("\xa3\0\1x\xa4\0\0"), TF_ERR_PEER_ACK}, /* we have sent no bulk */
    };
    tf_slice message;
    start(true);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        ck_assert_msg(link_peer_send_packet_raw(p, 1, rows[i].packet) == rows[i].err, "row %zu", i);
        ck_assert(!tf_link_next_bulk(p->link, &message));
    }
    link_peer_free(p);
}
END_TEST

START_TEST(bulk_needs_agreement_and_takes_no_memory_until_used)
{
    start(false);
    size_t without = tf_test_heap_shared()->live_bytes;
    ck_assert_int_eq(link_peer_send_raw(p, BYTES("\xa3\0\1x")), TF_ERR_PEER_SYNTAX);
    link_peer_free(p);
    start(true);
    ck_assert_uint_eq(tf_test_heap_shared()->live_bytes, without);
    link_peer_free(p);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        main_goes_ahead_of_bulk_and_past_its_full_windows,
        shared_uplink_gets_one_copy_of_bulk_and_two_of_main,
        joins_of_a_backlog_are_copied_only_when_another_message_follows,
        join_without_a_backlog_goes_by_both_routes,
        first_window_in_the_main_sequence_crosses_a_shared_uplink_once,
        route_without_a_slot_gets_no_bulk,
        new_stream_repeats_only_unacked_bulk,
        gap_in_bulk_holds_no_main_message,
        bulk_is_acked_when_it_is_taken,
        bulk_without_a_second_copy_counts_as_rescued,
        invalid_bulk_frame_discards_its_packet,
        bulk_needs_agreement_and_takes_no_memory_until_used,
        NULL,
    };
    return tf_test_run("paths/link, bulk", tests);
}
