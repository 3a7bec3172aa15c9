#include <stdio.h>
#include <stdlib.h>

#include "node/lab/sim/net_internal.h"

void net_fail(const char *what)
{
    (void)fprintf(stderr, "sim/net: %s\n", what);
    abort();
}

void *net_must(void *memory)
{
    if (memory == NULL) {
        net_fail("out of memory");
    }
    return memory;
}

net *net_new(uint64_t seed)
{
    net *n = net_must(calloc(1, sizeof(*n)));
    tf_test_random_init(&n->random, seed);
    n->own_clock = (net_clock){.now = TF_SECOND, .trace = UINT64_C(14695981039346656037)};
    n->clock = &n->own_clock;
    for (unsigned end = 0; end < NET_ENDS; end++) {
        n->paths[end].set = (net_path){.delay = TF_MS, .queue = SIZE_MAX};
        n->pipes[end].set = (net_pipe){.delay = TF_MS, .buffer = (size_t)64 * 1024};
    }
    return n;
}

void net_free(net *n)
{
    if (n == NULL) {
        return;
    }
    for (size_t i = 0; i < n->own_clock.count; i++) {
        free(n->own_clock.heap[i].data);
    }
    free(n->own_clock.heap);
    free(n->own_clock.lent);
    while (n->streams != NULL) {
        net_stream_free(n->streams);
    }
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_clear_path(&n->paths[end]);
    }
    net_clear_bottleneck(n);
    free(n);
}

tf_time net_now(const net *n)
{
    return n->clock->now;
}

tf_test_random *net_random(net *n)
{
    return &n->random;
}

uint64_t net_trace(const net *n)
{
    return n->clock->trace;
}

void net_mix(net *n, uint64_t value)
{
    uint64_t mixed = (n->clock->trace ^ value) * UINT64_C(0x9e3779b97f4a7c15);
    n->clock->trace = mixed ^ mixed >> 32;
}

net_path *net_path_of(net *n, unsigned end)
{
    return &n->paths[end].set;
}

net_pipe *net_pipe_of(net *n, unsigned end)
{
    return &n->pipes[end].set;
}

bool net_happens(net *n, unsigned odds, unsigned of)
{
    return tf_test_random_chance(&n->random, odds, of == 0 ? ODDS : of);
}

void net_share_line(net *n)
{
    n->shared = true;
}

tf_time net_line_free_at(const net *n, unsigned end, tf_time own)
{
    bool shared = n->shared && n->paths[end].set.rate != 0 && n->pipes[end].set.rate != 0;
    return tf_time_max(n->clock->now, shared ? tf_time_max(n->paths[end].busy_until, n->pipes[end].busy_until) : own);
}

tf_time net_transmission(uint64_t rate, size_t len)
{
    return rate == 0 ? 0 : (tf_time)len * TF_SECOND / rate;
}

tf_time net_bloated(const net *n, tf_bloat *queue, tf_time length, uint64_t rate, size_t len)
{
    uint64_t left = tf_bloat_leaves(queue, n->clock->now, length, net_transmission(rate == 0 ? TF_BLOAT_RATE / 8 : rate, len));
    return left == TF_BLOAT_FULL ? TF_NEVER : left;
}

/* --- events in order --- */

static bool before(const net_queued *a, const net_queued *b)
{
    return a->at < b->at || (a->at == b->at && a->sequence < b->sequence);
}

void net_push(net *n, tf_time at, net_queued event)
{
    net_clock *c = n->clock;
    if (at < c->now) {
        net_fail("an event in the past");
    }
    if (c->count == c->room) {
        c->room = c->room == 0 ? 256 : 2 * c->room;
        c->heap = net_must(realloc(c->heap, c->room * sizeof(*c->heap)));
    }
    event.net = n;
    event.at = at;
    event.sequence = c->sequence++;
    size_t i = c->count++;
    for (; i > 0 && before(&event, &c->heap[(i - 1) / 2]); i = (i - 1) / 2) {
        c->heap[i] = c->heap[(i - 1) / 2];
    }
    c->heap[i] = event;
}

static net_queued pop(net_clock *c)
{
    net_queued first = c->heap[0];
    const net_queued *last = &c->heap[--c->count];
    size_t i = 0;
    for (size_t child = 1; child < c->count; i = child, child = 2 * child + 1) {
        child += child + 1 < c->count && before(&c->heap[child + 1], &c->heap[child]) ? 1 : 0;
        if (!before(&c->heap[child], last)) {
            break;
        }
        c->heap[i] = c->heap[child];
    }
    c->heap[i] = *last;
    return first;
}

tf_time net_peek(const net *n)
{
    return n->clock->count == 0 ? TF_NEVER : n->clock->heap[0].at;
}

void net_timer(net *n, unsigned end, tf_time at, uint64_t id)
{
    net_push(n, at, (net_queued){.kind = KIND_TIMER, .end = end, .number = id});
}

static bool give(net *n, net_queued *event, net_event *out)
{
    net_stream *s = net_stream_find(n, event->generation);
    bool is_whole = s != NULL && !s->broken;
    switch (event->kind) {
    case KIND_PACKET:
        free(n->clock->lent);
        n->clock->lent = event->data;
        *out = (net_event){.type = event->number == UINT64_MAX ? NET_BYTES : NET_PACKET,
                           .end = event->end,
                           .generation = event->generation,
                           .number = event->number,
                           .data = event->data,
                           .len = event->len};
        return true;
    case KIND_ARRIVAL:
        return is_whole && net_arrival(s, event->end, out);
    case KIND_CONFIRM:
        return is_whole && net_confirm(s, event, out);
    case KIND_BROKEN:
        *out = (net_event){.type = NET_BROKEN, .end = event->end, .generation = event->generation};
        return true;
    case KIND_TIMER:
        *out = (net_event){.type = NET_TIMER, .end = event->end, .number = event->number};
        return true;
    case KIND_DEPARTURE:
        net_depart(n, event->end);
        return false;
    case KIND_SEGMENT:
    case KIND_TCP_TIMER:
        return is_whole && net_tcp_event(s, event, out);
    }
    TF_UNREACHABLE();
}

bool net_next(net *n, tf_time until, net_event *out)
{
    while (n->clock->count > 0 && n->clock->heap[0].at <= until) {
        net_queued event = pop(n->clock);
        n->clock->now = event.at;
        if (give(event.net, &event, out)) {
            out->net = event.net;
            net_mix(n, n->clock->now);
            net_mix(n, (uint64_t)out->type * NET_ENDS + out->end);
            net_mix(n, out->number ^ (uint64_t)out->len << 32);
            return true;
        }
    }
    n->clock->now = until == TF_NEVER ? n->clock->now : until;
    return false;
}
