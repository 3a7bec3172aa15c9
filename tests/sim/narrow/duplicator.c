#include "tests/sim/narrow/duplicator.h"

#include "tests/sim/narrow/uplinks.h"

static void receive_until(net *n, const narrow_case *c, unsigned uplink, transfer *flow, tf_time until)
{
    net_event event;
    while (net_next(n, until, &event)) {
        if (event.type == NET_TIMER) {
            narrow_apply(n, c, &c->changes[event.number]);
            continue;
        }
        TF_ASSERT(event.type == NET_PACKET);
        tf_time delay = net_now(n) - transfer_due(flow, event.number);
        if (delay < TF_FLOW_STALE + c->uplinks[uplink].rtt / 2) {
            flow->delays[event.number] = tf_time_min(flow->delays[event.number], delay);
        }
    }
}

static void send_copies(const narrow_case *c, unsigned uplink, transfer *flow, uint64_t seed)
{
    static const uint8_t zeroes[TF_PACKET_MAX];
    net *n = net_new(seed);
    narrow_shape(n, c, uplink);
    for (unsigned i = 0; i < NARROW_CHANGES; i++) {
        if (c->changes[i].action != ACTION_NONE && c->changes[i].uplink == uplink) {
            net_timer(n, 1, narrow_time(c->changes[i].second), i);
        }
    }
    for (uint64_t i = 0; i < flow->count; i++) {
        receive_until(n, c, uplink, flow, transfer_due(flow, i));
        net_send(n, c->ways == WAY_DOWN, 1, i, tf_slice_of(zeroes, flow->size));
    }
    receive_until(n, c, uplink, flow, net_now(n) + 2 * TF_FLOW_STALE);
    net_free(n);
}

void duplicator_run(const narrow_case *c, transfer *flow, uint64_t seed)
{
    for (unsigned i = 0; i < NARROW_UPLINKS_MAX; i++) {
        if (c->uplinks[i].kbits != 0 && !c->uplinks[i].metered) {
            send_copies(c, i, flow, seed * NARROW_UPLINKS_MAX + i);
        }
    }
}
