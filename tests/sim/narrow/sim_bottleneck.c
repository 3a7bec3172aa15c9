/* The bottleneck and the TCP of the simulated net behave as the real ones are known to. */
#include "node/lab/sim/net.h"
#include "proto/limits.h"
#include "tests/support/check_main.h"

#define RATE 250000u
#define RTT (50 * TF_MS)
#define DEEP ((size_t)2 * RATE)

static const uint8_t zeros[TF_STREAM_RECORD];

static net *make(congestion_kind kind, size_t queue)
{
    net *n = net_new(7);
    net_use_bottleneck(n, kind);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(n, end)->delay = net_pipe_of(n, end)->delay = RTT / 2;
        *net_bottleneck_of(n, end) = (net_bottleneck){.rate = RATE, .queue = queue};
    }
    return n;
}

/* Returns the download's share of the link in percent. */
static uint64_t download_for(net *n, unsigned seconds)
{
    net_event event;
    uint64_t before = net_downloaded(n, 0);
    ck_assert(!net_next(n, net_now(n) + seconds * TF_SECOND, &event));
    return (net_downloaded(n, 0) - before) * 100 / RATE / seconds;
}

static net_event next_of(net *n, net_event_type type)
{
    net_event event;
    do {
        ck_assert(net_next(n, net_now(n) + 60 * TF_SECOND, &event));
    } while (event.type != type);
    return event;
}

START_TEST(cubic_fills_a_deep_queue_and_bbr_does_not)
{
    for (congestion_kind kind = CONGESTION_CUBIC; kind <= CONGESTION_BBR; kind++) {
        net *n = make(kind, DEEP);
        net_start_download(n, 0, kind);
        uint64_t share = download_for(n, 120);
        size_t queued = net_get_bottleneck_stats(n, 0).queued;
        ck_assert(share >= 92 && share <= 96); /* headers take 3.5% */
        ck_assert(kind == CONGESTION_CUBIC ? queued > DEEP / 2 : queued < DEEP / 20);
        net_free(n);
    }
}
END_TEST

START_TEST(random_loss_slows_cubic_and_not_bbr)
{
    for (congestion_kind kind = CONGESTION_CUBIC; kind <= CONGESTION_BBR; kind++) {
        net *n = make(kind, DEEP);
        net_pipe_of(n, 0)->loss = 40;
        net_start_download(n, 0, kind);
        uint64_t share = download_for(n, 60);
        ck_assert(kind == CONGESTION_CUBIC ? share > 30 && share < 70 : share > 85); /* the Mathis bound is 63% */
        net_free(n);
    }
}
END_TEST

START_TEST(datagrams_share_the_queue_with_the_stream)
{
    net *n = make(CONGESTION_CUBIC, 12000);
    tf_time start = net_now(n);
    net_open(n, 1);
    net_write(n, 0, tf_slice_of(zeros, 7 * SIM_TCP_SEGMENT - 22));
    for (unsigned i = 0; i < 2; i++) {
        net_send(n, 0, 1, i, tf_slice_of(zeros, TF_PACKET_PLAIN_MAX));
    }
    ck_assert_uint_eq(net_get_bottleneck_stats(n, 0).dropped, 1);
    ck_assert_uint_eq(next_of(n, NET_BYTES).len, 7 * SIM_TCP_SEGMENT - 22);
    ck_assert_uint_eq(net_now(n) - start, RTT / 2 + TF_SECOND * 7 * 1500 / RATE);
    ck_assert_uint_eq(next_of(n, NET_PACKET).number, 0);
    ck_assert_uint_eq(net_now(n) - start, RTT / 2 + TF_SECOND * 8 * 1500 / RATE);
    ck_assert_uint_eq(net_get_bottleneck_stats(n, 0).stream_bytes, 10500);
    ck_assert_uint_gt(net_get_bottleneck_stats(n, 1).stream_bytes, 0);
    net_free(n);
}
END_TEST

START_TEST(socket_blocks_until_half_of_its_unsent_limit_is_free)
{
    net *n = make(CONGESTION_CUBIC, DEEP);
    net_open(n, 1);
    while (net_room(n, 0) > 0) {
        net_write(n, 0, tf_slice_of(zeros, 1000));
    }
    const sim_tcp_info *info = net_tcp_info(n, 0);
    ck_assert_uint_eq(info->written, (uint64_t)(10 + 17) * 1022); /* the initial window, and 16 KiB */
    (void)next_of(n, NET_WRITABLE);
    ck_assert_uint_lt(info->written - info->sent, 8192);
    ck_assert_uint_gt(net_room(n, 0), 0);
    net_free(n);
}
END_TEST

START_TEST(stream_arrives_in_order_through_loss_and_an_outage)
{
    net *n = make(CONGESTION_CUBIC, 12000);
    net_event event;
    net_pipe_of(n, 0)->loss = net_pipe_of(n, 1)->loss = 100;
    net_bottleneck_of(n, 0)->jitter = 40 * TF_MS;
    net_open(n, 1);
    for (size_t len = 1; len < TF_STREAM_RECORD; len += 499) {
        net_pipe_of(n, 0)->hole = len == 500;
        net_write(n, 0, tf_slice_of(zeros, len));
        if (len == 500) {
            ck_assert(!net_next(n, net_now(n) + 10 * TF_SECOND, &event));
            ck_assert_uint_le(net_stuck_since(n, 0), net_now(n) - 9 * TF_SECOND);
            net_heal_stream(n, 0);
        }
        ck_assert_uint_eq(next_of(n, NET_BYTES).len, len);
    }
    net_finish(n, 0);
    ck_assert_uint_eq(next_of(n, NET_BROKEN).end, 1);
    net_free(n);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        cubic_fills_a_deep_queue_and_bbr_does_not,          random_loss_slows_cubic_and_not_bbr,
        datagrams_share_the_queue_with_the_stream,          socket_blocks_until_half_of_its_unsent_limit_is_free,
        stream_arrives_in_order_through_loss_and_an_outage, NULL};
    return tf_test_run("tests/sim/bottleneck", tests);
}
