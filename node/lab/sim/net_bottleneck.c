/* The bottleneck of a net: a drop-tail queue in each direction, and the TCP connections that pass through it. */
#include <stdlib.h>

#include "node/lab/sim/net_internal.h"

#define JITTER_STEP (20 * TF_MS) /* the added delay changes so often */
#define ENDLESS (UINT64_MAX / 2)

struct net_packet {
    net_packet *next;
    net_queued event;
    size_t size;
    tf_time delay;
};

/* -- the queues ---------------------------------------------------------------------------------------------------- */

static void begin_transmission(net *n, unsigned end)
{
    bottleneck_state *q = &n->bottlenecks[end];
    uint64_t work = q->first->size * TF_SECOND + q->remainder;
    q->remainder = q->set.rate == 0 ? 0 : work % q->set.rate;
    net_push(n, n->now + (q->set.rate == 0 ? 0 : work / q->set.rate), (net_queued){.kind = KIND_DEPARTURE, .end = end});
}

void net_enqueue(net *n, net_queued event, size_t size, tf_time delay)
{
    unsigned end = 1 - event.end;
    bottleneck_state *q = &n->bottlenecks[end];
    if (q->first != NULL && q->set.rate != 0 && q->stats.queued + size > q->set.queue) {
        q->stats.dropped++;
        free(event.data);
        return;
    }
    net_packet *packet = net_must(malloc(sizeof(*packet)));
    *packet = (net_packet){.event = event, .size = size, .delay = delay};
    q->stats.queued += size;
    if (q->first == NULL) {
        q->first = packet;
        begin_transmission(n, end);
    } else {
        q->last->next = packet;
    }
    q->last = packet;
}

void net_depart(net *n, unsigned end)
{
    bottleneck_state *q = &n->bottlenecks[end];
    net_packet *packet = q->first;
    if (n->now >= q->jitter_until) {
        q->jitter = q->set.jitter == 0 ? 0 : tf_test_random_below(&n->random, q->set.jitter);
        q->jitter_until = n->now + JITTER_STEP;
    }
    tf_time *last_at = &q->last_at[packet->event.kind == KIND_SEGMENT];
    *last_at = tf_time_max(*last_at, n->now + packet->delay + q->jitter);
    net_push(n, *last_at, packet->event);
    q->stats.queued -= packet->size;
    q->first = packet->next;
    free(packet);
    if (q->first != NULL) {
        begin_transmission(n, end);
    }
}

/* -- TCP ----------------------------------------------------------------------------------------------------------- */

static void send_segment(net *n, unsigned index, unsigned end, const sim_tcp_packet *packet)
{
    const net_pipe *set = &n->pipes[end].set;
    net_queued event = {.kind = KIND_SEGMENT,
                        .end = 1 - end,
                        .generation = n->connections[index].generation,
                        .number = index,
                        .segment = *packet};
    n->bottlenecks[end].stats.stream_bytes += index == CONNECTION_STREAM ? TCP_HEADERS + packet->len : 0;
    if (!set->hole && (set->loss == 0 || !net_happens(n, set->loss, set->of))) {
        net_enqueue(n, event, TCP_HEADERS + packet->len, set->delay);
    }
}

void net_flush_tcp(net *n, unsigned index, unsigned end)
{
    connection_state *c = &n->connections[index];
    sim_tcp_packet packet;
    while (sim_tcp_pull(c->tcp, end, n->now, &packet)) {
        send_segment(n, index, end, &packet);
    }
    tf_time at = sim_tcp_deadline(c->tcp, end);
    if (at < c->timer_at[end]) {
        c->timer_at[end] = at;
        net_push(n, at, (net_queued){.kind = KIND_TCP_TIMER, .end = end, .generation = c->generation, .number = index});
    }
}

bool net_tcp_event(net *n, const net_queued *event, net_event *out)
{
    unsigned index = (unsigned)event->number;
    connection_state *c = &n->connections[index];
    if (event->generation != c->generation || (index == CONNECTION_STREAM && !n->open)) {
        return false;
    }
    if (event->kind == KIND_SEGMENT) {
        sim_tcp_receive(c->tcp, event->end, n->now, &event->segment);
    } else if (c->timer_at[event->end] == n->now) {
        c->timer_at[event->end] = TF_NEVER;
    }
    net_flush_tcp(n, index, event->end);
    return index == CONNECTION_STREAM && net_tcp_progress(n, event->end, out);
}

void net_connect_tcp(net *n, unsigned index, congestion_kind kind)
{
    connection_state *c = &n->connections[index];
    sim_tcp_free(c->tcp);
    *c = (connection_state){.tcp = net_must(sim_tcp_new(kind, n->now, n->pipes[0].set.delay + n->pipes[1].set.delay)),
                            .generation = c->generation + 1,
                            .timer_at = {TF_NEVER, TF_NEVER}};
}

void net_start_download(net *n, unsigned end, congestion_kind kind)
{
    net_connect_tcp(n, CONNECTION_DOWNLOAD + end, kind);
    sim_tcp_write(n->connections[CONNECTION_DOWNLOAD + end].tcp, end, n->now, ENDLESS);
    net_flush_tcp(n, CONNECTION_DOWNLOAD + end, end);
}

uint64_t net_downloaded(const net *n, unsigned end)
{
    const sim_tcp *tcp = n->connections[CONNECTION_DOWNLOAD + end].tcp;
    return tcp == NULL ? 0 : sim_tcp_get_info(tcp, end)->received;
}

const sim_tcp_info *net_tcp_info(const net *n, unsigned end)
{
    const sim_tcp *tcp = n->connections[CONNECTION_STREAM].tcp;
    return tcp == NULL || !n->open ? NULL : sim_tcp_get_info(tcp, end);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

void net_use_bottleneck(net *n, congestion_kind kind)
{
    if (n->open) {
        net_fail("a stream is open");
    }
    n->has_bottleneck = true;
    n->congestion = kind;
}

net_bottleneck *net_bottleneck_of(net *n, unsigned end)
{
    return &n->bottlenecks[end].set;
}

net_bottleneck_stats net_get_bottleneck_stats(const net *n, unsigned end)
{
    return n->bottlenecks[end].stats;
}

void net_clear_bottleneck(net *n)
{
    for (unsigned end = 0; end < NET_ENDS; end++) {
        for (net_packet *packet; (packet = n->bottlenecks[end].first) != NULL; free(packet)) {
            n->bottlenecks[end].first = packet->next;
            free(packet->event.data);
        }
    }
    for (unsigned i = 0; i < CONNECTIONS; i++) {
        sim_tcp_free(n->connections[i].tcp);
    }
}
