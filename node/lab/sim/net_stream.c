/* The streams of a net. */
#include <stdlib.h>

#include "node/lab/sim/net_internal.h"

/* Of a stream that loses: others that follow show the loss so soon, else timers do. */
#define REPAIR_SEEN (5 * TF_MS)
#define REPAIR_TIMER_MIN (200 * TF_MS)
#define REPAIR_TIMER_MAX (1 * TF_SECOND)
#define TLS_RECORD 22u
#define PIECES_PER_SECOND 50u
#define OFFLOAD_BUFFER 65160u /* the 45 full segments that fit in 64 KiB */

/* -- life ---------------------------------------------------------------------------------------------------------- */

net_stream *net_stream_new(net *n, uint64_t generation)
{
    const stream_way way = {.stuck_since = TF_NEVER, .last_at = n->clock->now, .timer_at = TF_NEVER};
    net_stream *s = net_must(malloc(sizeof(*s)));
    *s = (net_stream){.next = n->streams, .net = n, .generation = generation, .ways = {way, way}};
    n->streams = s;
    if (n->has_bottleneck) {
        net_connect_tcp(s, n->congestion);
    }
    return s;
}

void net_stream_break(net_stream *s)
{
    s->broken = true;
    for (unsigned end = 0; end < NET_ENDS; end++) {
        for (chunk *c; (c = s->ways[end].first) != NULL; free(c)) {
            s->ways[end].first = c->next;
        }
    }
}

void net_stream_free(net_stream *s)
{
    if (s == NULL) {
        return;
    }
    net_stream **at = &s->net->streams;
    while (*at != s) {
        at = &(*at)->next;
    }
    *at = s->next;
    net_stream_break(s);
    sim_tcp_free(s->tcp);
    free(s);
}

net_stream *net_stream_find(const net *n, uint64_t generation)
{
    net_stream *s = n->streams;
    while (s != NULL && s->generation != generation) {
        s = s->next;
    }
    return s;
}

/* -- writing ------------------------------------------------------------------------------------------------------- */

/* How much a writer may have on its way. */
static size_t most_under_way(const net *n, unsigned end)
{
    const net_pipe *set = &n->pipes[end].set;
    if (set->rate == 0 || set->queue == 0) {
        return set->buffer;
    }
    tf_time trip = n->pipes[0].set.delay + n->pipes[1].set.delay;
    size_t most = (size_t)(set->rate * trip / TF_SECOND) + set->queue + NET_PIECE;
    return most < set->buffer ? most : set->buffer;
}

/* A socket below its limit of unsent bytes takes a whole TLS record. */
size_t net_stream_room(const net_stream *s, unsigned end)
{
    const stream_way *way = &s->ways[end];
    if (way->finished || way->blocked) {
        return 0;
    }
    if (s->tcp != NULL) {
        return TF_STREAM_RECORD + (s->net->wire != NULL ? TLS_RECORD : 0);
    }
    size_t most = most_under_way(s->net, end);
    return way->unconfirmed < most ? most - way->unconfirmed : 0;
}

tf_time net_stream_stuck_since(const net_stream *s, unsigned end)
{
    return s->tcp != NULL ? sim_tcp_get_info(s->tcp, end)->stuck_since : s->ways[end].stuck_since;
}

static void schedule(net_stream *s, unsigned end)
{
    net *n = s->net;
    stream_way *way = &s->ways[end];
    if (way->first == NULL || way->first->at == TF_NEVER || way->scheduled || n->pipes[end].set.hole) {
        return;
    }
    way->scheduled = true;
    net_push(n, tf_time_max(n->clock->now, way->first->at),
             (net_queued){.kind = KIND_ARRIVAL, .end = end, .generation = s->generation});
}

/* How much later a chunk arrives for being lost on the way. */
static tf_time repair_time(net *n, unsigned end, size_t len)
{
    const net_pipe *set = &n->pipes[end].set;
    tf_time longest = set->jitter == 0 ? 0 : tf_test_random_below(&n->random, set->jitter);
    for (size_t at = 0; set->loss > 0 && at < len; at += NET_PIECE) {
        tf_time timer = REPAIR_TIMER_MIN;
        tf_time late = 0;
        for (bool first = true; net_happens(n, set->loss, set->of); first = false) {
            late += first ? n->pipes[0].set.delay + n->pipes[1].set.delay + REPAIR_SEEN : timer;
            timer = first ? timer : tf_time_min(2 * timer, REPAIR_TIMER_MAX);
        }
        longest = tf_time_max(longest, late);
    }
    return longest;
}

/* Until when the line is busy with it. How much later it comes for having found the queue full. */
static tf_time pass_queue(net *n, unsigned end, size_t len)
{
    pipe_state *pipe = &n->pipes[end];
    if (pipe->set.bloat == 0 && !pipe->bloat.is_on) {
        pipe->busy_until = net_line_free_at(n, end, pipe->busy_until) + net_transmission(pipe->set.rate, len);
        return 0;
    }
    tf_time left = net_bloated(n, &pipe->bloat, pipe->set.bloat, pipe->set.rate, len);
    bool full = left == TF_NEVER;
    pipe->busy_until = tf_time_max(pipe->busy_until, full ? n->clock->now + pipe->set.bloat : left);
    return full ? n->pipes[0].set.delay + n->pipes[1].set.delay + REPAIR_SEEN : 0;
}

/* Queues bytes for the reader. No bytes: the end of the stream. */
static void append(net_stream *s, unsigned end, tf_slice bytes, uint64_t offset)
{
    stream_way *way = &s->ways[end];
    if (s->broken) {
        return;
    }
    chunk *c = net_must(malloc(sizeof(*c) + bytes.len));
    *c = (chunk){.at = s->tcp != NULL ? TF_NEVER : way->last_at, .offset = offset, .len = bytes.len};
    memcpy(c->data, bytes.data, bytes.len);
    *(way->first == NULL ? &way->first : &way->last->next) = c;
    way->last = c;
    schedule(s, end);
}

/* Linux checks TCP_NOTSENT_LOWAT only when it needs a new buffer, so it first fills the last one. That decides when
 * datagrams take over from a slow stream. Only replayed links model it, so that other scenarios keep their results. */
static uint64_t unsent_limit(const net *n)
{
    return n->has_replay ? OFFLOAD_BUFFER : (uint64_t)TF_TCP_NOTSENT_LOWAT;
}

/* Returns the position in the TCP stream after the write. */
static uint64_t write_to_tcp(net_stream *s, unsigned end, size_t len)
{
    const sim_tcp_info *info = sim_tcp_get_info(s->tcp, end);
    sim_tcp_write(s->tcp, end, net_now(s->net), len);
    net_flush_tcp(s, end);
    s->ways[end].blocked = info->written - info->sent >= unsent_limit(s->net);
    return info->written;
}

static void write_to_pipe(net_stream *s, unsigned end, size_t len)
{
    net *n = s->net;
    stream_way *way = &s->ways[end];
    const pipe_state *pipe = &n->pipes[end];
    tf_time late = repair_time(n, end, len) + pass_queue(n, end, len);
    way->last_at = tf_time_max(way->last_at, pipe->busy_until + pipe->set.delay + late);
    way->stuck_since = tf_time_min(way->stuck_since, n->clock->now);
    way->unconfirmed += len;
}

/* On a slow wire a write arrives in pieces, so that the reader sees progress within a TLS record. */
static size_t piece_size(const net_stream *s, unsigned end)
{
    const net *n = s->net;
    uint64_t rate = s->tcp != NULL ? n->bottlenecks[end].set.rate : n->pipes[end].set.rate;
    if (n->wire != NULL && n->has_replay) { /* it can be slow at any moment */
        return SIM_TCP_SEGMENT;
    }
    return n->wire == NULL || rate == 0 ? SIZE_MAX : (size_t)(rate / PIECES_PER_SECOND) + SIM_TCP_SEGMENT;
}

void net_stream_write(net_stream *s, unsigned end, tf_slice bytes)
{
    net *n = s->net;
    size_t record = n->wire != NULL ? 0 : TLS_RECORD;
    size_t most = piece_size(s, end);
    if (bytes.len > net_stream_room(s, end)) {
        net_fail("a write exceeds the available buffer space");
    }
    n->pipes[end].written += bytes.len;
    n->ip_bytes += s->tcp != NULL ? 0 : (size_t)(1 + end) * TCP_HEADERS + record + bytes.len;
    uint64_t written = s->tcp != NULL ? write_to_tcp(s, end, record + bytes.len) : 0;
    while (bytes.len > 0) {
        tf_slice piece = tf_slice_of(bytes.data, bytes.len < most ? bytes.len : most);
        bytes = tf_slice_of(bytes.data + piece.len, bytes.len - piece.len);
        if (s->tcp == NULL) {
            write_to_pipe(s, end, piece.len);
        }
        append(s, end, piece, written - bytes.len);
    }
}

void net_stream_finish(net_stream *s, unsigned end)
{
    stream_way *way = &s->ways[end];
    const pipe_state *pipe = &s->net->pipes[end];
    if (!way->finished) {
        way->finished = true;
        way->last_at = tf_time_max(way->last_at, tf_time_max(net_now(s->net), pipe->busy_until) + pipe->set.delay);
        append(s, end, tf_slice_str(""), s->tcp != NULL ? write_to_tcp(s, end, 1) : 0);
    }
}

/* -- events -------------------------------------------------------------------------------------------------------- */

bool net_tcp_progress(net_stream *s, unsigned end, net_event *out)
{
    const sim_tcp_info *own = sim_tcp_get_info(s->tcp, end);
    uint64_t received = sim_tcp_get_info(s->tcp, 1 - end)->received;
    for (chunk *c = s->ways[1 - end].first; c != NULL && c->offset <= received; c = c->next) {
        c->at = net_now(s->net);
    }
    schedule(s, 1 - end);
    if (!s->ways[end].blocked || own->written - own->sent >= (uint64_t)TF_TCP_NOTSENT_LOWAT / 2) {
        return false;
    }
    s->ways[end].blocked = false;
    *out = (net_event){.type = NET_WRITABLE, .end = end, .generation = s->generation};
    return true;
}

/* What arrived is known to have, unless the way back has a hole. */
static void progress(net_stream *s, unsigned end)
{
    stream_way *way = &s->ways[end];
    if (!s->net->pipes[1 - end].set.hole) {
        way->stuck_since = way->unconfirmed == 0 ? TF_NEVER : net_now(s->net);
    }
}

/* Only the sockets of a wire can be half closed. */
bool net_arrival(net_stream *s, unsigned end, net_event *out)
{
    net *n = s->net;
    stream_way *way = &s->ways[end];
    chunk *c = way->first;
    way->scheduled = false;
    if (c == NULL || n->pipes[end].set.hole || c->at > n->clock->now) {
        schedule(s, end);
        return false;
    }
    way->first = c->next;
    free(n->clock->lent);
    n->clock->lent = tf_test_exact(tf_slice_of(c->data, c->len));
    *out = (net_event){.type = c->len > 0 ? NET_BYTES : NET_BROKEN,
                       .end = 1 - end,
                       .is_orderly = true,
                       .generation = s->generation,
                       .data = n->clock->lent,
                       .len = c->len};
    free(c);
    if (out->len > 0 && s->tcp == NULL) {
        net_push(n, n->clock->now + n->pipes[1 - end].set.delay,
                 (net_queued){.kind = KIND_CONFIRM, .end = end, .generation = s->generation, .len = out->len});
    } else if (out->len == 0 && n->wire == NULL) {
        net_stream_break(s);
    }
    schedule(s, end);
    return out->len == 0 || n->wire != NULL || !s->ways[1 - end].finished;
}

bool net_confirm(net_stream *s, const net_queued *event, net_event *out)
{
    s->rtt = (7 * s->rtt + s->net->pipes[0].set.delay + s->net->pipes[1].set.delay) / 8;
    s->ways[event->end].unconfirmed -= event->len;
    progress(s, event->end);
    *out = (net_event){.type = NET_WRITABLE, .end = event->end, .generation = s->generation};
    return true;
}

/* -- faults -------------------------------------------------------------------------------------------------------- */

void net_heal_stream(net *n, unsigned end)
{
    tf_time from = n->clock->now + n->pipes[end].set.penalty;
    n->pipes[end].set.hole = false;
    for (net_stream *s = n->streams; s != NULL; s = s->next) {
        for (chunk *c = s->ways[end].first; c != NULL; c = c->next) {
            c->at = tf_time_max(c->at, from);
        }
        s->ways[end].last_at = tf_time_max(s->ways[end].last_at, from);
        if (!s->broken) {
            progress(s, 1 - end);
        }
        schedule(s, end);
    }
}

static void cut_way(const net_stream *s, unsigned end, size_t keep, tf_time learns)
{
    net *n = s->net;
    size_t left = n->pipes[end].set.hole ? 0 : keep;
    for (const chunk *c = s->ways[end].first; c != NULL && c->len > 0 && left > 0; c = c->next) {
        size_t len = c->len < left ? c->len : left;
        left -= len;
        net_push(n, n->clock->now,
                 (net_queued){.kind = KIND_PACKET,
                              .end = 1 - end,
                              .generation = s->generation,
                              .number = UINT64_MAX, /* stream bytes */
                              .data = tf_test_exact(tf_slice_of(c->data, len)),
                              .len = len});
    }
    if (learns != TF_NEVER) {
        net_push(n, n->clock->now + learns, (net_queued){.kind = KIND_BROKEN, .end = end, .generation = s->generation});
    }
}

void net_cut(net *n, const size_t keep[NET_ENDS], const tf_time learns[NET_ENDS])
{
    for (net_stream *s = n->streams; s != NULL; s = s->next) {
        if (!s->broken && !s->is_download) {
            cut_way(s, 0, keep[0], learns[0]);
            cut_way(s, 1, keep[1], learns[1]);
            net_stream_break(s);
        }
    }
}

/* -- the newest stream --------------------------------------------------------------------------------------------- */

static net_stream *newest(const net *n)
{
    net_stream *s = n->streams;
    while (s != NULL && s->is_download) {
        s = s->next;
    }
    return s;
}

static net_stream *open_stream(const net *n)
{
    net_stream *s = newest(n);
    return s != NULL && !s->broken ? s : NULL;
}

void net_open(net *n, uint64_t generation)
{
    if (net_is_open(n)) {
        net_fail("a stream is open");
    }
    net_stream_free(newest(n));
    (void)net_stream_new(n, generation);
    n->pipes[0].busy_until = n->pipes[1].busy_until = n->clock->now;
}

bool net_is_open(const net *n)
{
    return open_stream(n) != NULL;
}

size_t net_room(const net *n, unsigned end)
{
    const net_stream *s = open_stream(n);
    return s != NULL ? net_stream_room(s, end) : 0;
}

void net_write(net *n, unsigned end, tf_slice bytes)
{
    net_stream *s = open_stream(n);
    TF_ASSERT(s != NULL);
    net_stream_write(s, end, bytes);
}

void net_finish(net *n, unsigned end)
{
    net_stream *s = open_stream(n);
    if (s != NULL) {
        net_stream_finish(s, end);
    }
}

tf_time net_stuck_since(const net *n, unsigned end)
{
    const net_stream *s = open_stream(n);
    return s != NULL ? net_stream_stuck_since(s, end) : TF_NEVER;
}

const sim_tcp_info *net_tcp_info(const net *n, unsigned end)
{
    const net_stream *s = open_stream(n);
    return s != NULL && s->tcp != NULL ? sim_tcp_get_info(s->tcp, end) : NULL;
}

uint64_t net_written(const net *n, unsigned end)
{
    return n->pipes[end].written;
}
