/* The datagram path of a net. */
#include <stdlib.h>

#include "node/lab/sim/net_internal.h"

#define UDP_HEADERS 28u

void net_clear_path(path_state *path)
{
    while (path->first != NULL) {
        waiting *w = path->first;
        path->first = w->next;
        free(w);
    }
    path->last = NULL;
    path->waiting_bytes = 0;
}

/* When the last byte of a packet has left; TF_NEVER: there is no room for it. */
static tf_time leave(net *n, path_state *path, size_t len)
{
    const net_path *set = &path->set;
    tf_time start = net_line_free_at(n, (unsigned)(path - n->paths), path->busy_until);
    if (set->bloat != 0 || path->bloat.is_on) {
        return net_bloated(n, &path->bloat, set->bloat, set->rate, len);
    }
    if (set->rate != 0 && (start - n->clock->now) * set->rate / TF_SECOND > set->queue) {
        return TF_NEVER;
    }
    path->busy_until = start + net_transmission(set->rate, len);
    return path->busy_until;
}

/* The size of the UDP payload. */
static size_t sealed_size(const net *n, tf_slice packet)
{
    return packet.len + (n->wire != NULL ? 0 : TF_PACKET_HEADER + TF_PACKET_TAG);
}

static void send_copy(net *n, unsigned end, uint64_t generation, uint64_t number, tf_slice packet)
{
    path_state *path = &n->paths[end];
    tf_time left = n->has_bottleneck ? 0 : leave(n, path, packet.len);
    if (left == TF_NEVER) {
        return;
    }
    tf_time at = left + path->set.delay;
    if (path->set.jitter > 0) {
        at += tf_test_random_below(&n->random, path->set.jitter);
    }
    if (net_happens(n, path->set.late, path->set.of)) {
        at += path->set.late_by;
    }
    net_queued event = {.kind = KIND_PACKET,
                        .end = 1 - end,
                        .generation = generation,
                        .number = number,
                        .data = tf_test_exact(packet),
                        .len = packet.len};
    if (n->has_bottleneck) {
        net_enqueue(n, event, UDP_HEADERS + sealed_size(n, packet), at);
    } else {
        net_push(n, at, event);
    }
}

static void wait_for_end_of_stall(path_state *path, uint64_t generation, uint64_t number, tf_slice packet)
{
    if (packet.len > path->set.queue - path->waiting_bytes) {
        return;
    }
    waiting *w = net_must(malloc(sizeof(*w) + packet.len));
    w->next = NULL;
    w->generation = generation;
    w->number = number;
    w->len = packet.len;
    memcpy(w->data, packet.data, packet.len);
    if (path->last == NULL) {
        path->first = w;
    } else {
        path->last->next = w;
    }
    path->last = w;
    path->waiting_bytes += packet.len;
}

void net_send(net *n, unsigned end, uint64_t generation, uint64_t number, tf_slice packet)
{
    path_state *path = &n->paths[end];
    const net_path *set = &path->set;
    bool lost = tf_fault_burst(&path->losing, &n->random, set->loss, set->of == 0 ? ODDS : set->of, set->burst);
    bool repeated = net_happens(n, set->repeat, set->of);
    size_t len = sealed_size(n, packet);
    path->sent += len;
    n->ip_bytes += UDP_HEADERS + len;
    n->bottlenecks[end].stats.packets++;
    n->bottlenecks[end].stats.datagram_bytes += UDP_HEADERS + len;
    if (set->hole || lost || (set->mtu != 0 && len > set->mtu)) {
        return;
    }
    for (unsigned copies = repeated ? 2 : 1; copies > 0; copies--) {
        if (set->stall) {
            wait_for_end_of_stall(path, generation, number, packet);
        } else {
            send_copy(n, end, generation, number, packet);
        }
    }
}

void net_heal_path(net *n, unsigned end)
{
    path_state *path = &n->paths[end];
    path->set.stall = false;
    for (const waiting *w = path->first; w != NULL; w = w->next) {
        send_copy(n, end, w->generation, w->number, tf_slice_of(w->data, w->len));
    }
    net_clear_path(path);
}

uint64_t net_sent(const net *n, unsigned end)
{
    return n->paths[end].sent;
}

uint64_t net_ip_bytes(const net *n)
{
    return n->ip_bytes + n->bottlenecks[0].stats.stream_bytes + n->bottlenecks[1].stats.stream_bytes;
}
