/* Acks on a local network, against a peer that the test plays. */
#include "tests/unit/link_peer.h"

static link_peer peer;
static link_peer *const p = &peer;

static void start(tf_time round_trip)
{
    link_peer_defaults(p);
    link_peer_new(p);
    tf_link_stream_up(p->link, p->now, 1);
    link_peer_drain(p);
    tf_link_datagram_up(p->link, p->now, 1);
    ck_assert(link_peer_pull_packet(p));
    p->now += round_trip;
    ck_assert_int_eq(link_peer_send_packet_one(p, 1, link_peer_packet_ack(1, 0, p->packet.number)), TF_OK);
    tf_link_stream_shares_path(p->link, p->now + TF_SECOND);
    link_peer_drain(p);
}

/* The packets are read first, as at a relay whose peers share one socket. */
static void receive_burst(uint64_t in_packets, uint64_t on_stream)
{
    for (uint64_t seq = 0; seq < in_packets; seq++) {
        ck_assert_int_eq(link_peer_send_packet_one(p, 1, link_peer_message(seq, "part")), TF_OK);
    }
    for (uint64_t seq = 0; seq < on_stream; seq++) {
        ck_assert_int_eq(link_peer_send_one(p, link_peer_message(seq, "part")), TF_OK);
    }
}

static bool acks_packets(void)
{
    return link_peer_pull_packet(p) && link_peer_find(p, TF_FRAME_PACKET_ACK) != NULL;
}

START_TEST(short_burst_on_both_routes_is_acked_after_the_usual_delay)
{
    start(TF_MS / 4);
    receive_burst(4, 4);
    ck_assert(!acks_packets());
    ck_assert(tf_link_deadline(p->link) <= p->now + TF_LINK_ACK_DELAY);
    link_peer_wait(p, TF_LINK_ACK_DELAY);
    ck_assert(acks_packets());
    link_peer_free(p);
}
END_TEST

START_TEST(long_path_late_stream_and_long_burst_get_their_ack_at_once)
{
    static const struct {
        tf_time round_trip;
        uint64_t in_packets;
        uint64_t on_stream;
    } cases[] = {{5 * TF_MS, 4, 4}, {TF_MS / 4, 4, 3}, {TF_MS / 4, 2, 0}, {TF_MS / 4, 16, 16}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        start(cases[i].round_trip);
        receive_burst(cases[i].in_packets, cases[i].on_stream);
        ck_assert(acks_packets());
        link_peer_free(p);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {short_burst_on_both_routes_is_acked_after_the_usual_delay,
                                  long_path_late_stream_and_long_burst_get_their_ack_at_once, NULL};
    return tf_test_run("paths/link, local", tests);
}
