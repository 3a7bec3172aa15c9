#include "tests/sim/narrow/timeline.h"

#include <inttypes.h>
#include <stdio.h>

void timeline_print_legend(void)
{
    (void)puts(
        "second, goodput, delay of small messages | the link's capacity and unacked bytes | for each uplink: queue, "
        "drops; for each route: verdict (*: it has a slot), IP rate, window, RTT. Rates in kbit/s, times in ms");
}

static uint64_t kbits(const timeline *t, uint64_t bytes)
{
    return bytes * 8 * TF_MS / t->interval;
}

static void print_route(const tf_link *link, tf_route route, uint64_t rate)
{
    (void)printf("  %s %s%c %5" PRIu64 " rtt %4" PRIu64, route == TF_ROUTE_STREAM ? "tcp" : "udp",
                 tf_verdict_name(tf_link_verdict(link, route)), tf_link_has_slot(link, route) ? '*' : ' ', rate,
                 tf_link_srtt(link, route) / TF_MS);
}

static void print_uplink(timeline *t, bearer *uplink, net_bottleneck_stats *before)
{
    net *n = bearer_net(uplink);
    const tf_link *link = bearer_link(uplink, t->end);
    const sim_tcp_info *tcp = net_tcp_info(n, t->end);
    net_bottleneck_stats stats = net_get_bottleneck_stats(n, t->end);
    (void)printf(" | q %4" PRIu64 " drop %2" PRIu64, (uint64_t)stats.queued * 1000 / net_bottleneck_of(n, t->end)->rate,
                 stats.dropped - before->dropped);
    if (link != NULL) {
        tf_link_stats own;
        tf_link_get_stats(link, &own);
        print_route(link, TF_ROUTE_STREAM, kbits(t, stats.stream_bytes - before->stream_bytes));
        (void)printf(" cwnd %6" PRIu64 " unsent %5" PRIu64, tcp == NULL ? 0 : tcp->window * SIM_TCP_SEGMENT,
                     tcp == NULL ? 0 : tcp->written - tcp->sent);
        print_route(link, TF_ROUTE_DATAGRAM, kbits(t, stats.datagram_bytes - before->datagram_bytes));
        (void)printf(" cwnd %6" PRIu64, own.routes[TF_ROUTE_DATAGRAM].cwnd);
    }
    *before = stats;
}

void timeline_print(timeline *t, double second, uint64_t delivered, tf_time delay)
{
    tf_conn *conn = bearer_conn(t->bearer, t->end);
    (void)printf("%6.2f %6" PRIu64 " delay %5" PRIu64, second, kbits(t, delivered - t->delivered), delay / TF_MS);
    t->delivered = delivered;
    if (conn != NULL) {
        tf_link_capacity capacity = tf_link_get_capacity(tf_conn_link(conn));
        tf_link_stats stats;
        tf_link_get_stats(tf_conn_link(conn), &stats);
        (void)printf(" | rate %5" PRIu64 " budget %6" PRIu64 " qd %4" PRIu64 " ring %6" PRIu64, capacity.rate / 125,
                     capacity.budget, capacity.queue_delay / TF_MS, stats.ring_bytes);
    }
    for (unsigned i = 0; i < NARROW_UPLINKS_MAX && bearer_uplink(t->bearer, i) != NULL; i++) {
        print_uplink(t, bearer_uplink(t->bearer, i), &t->stats[i]);
    }
    (void)putchar('\n');
}
