/* The stream slot: lazy, it takes segments from the ring only when the socket can take them, and never one that was
 * acked meanwhile. A new generation starts at the first unacked segment. */
#include "paths/link_private.h"

#define CROSSING_MAX (1 * TF_SECOND)

void tf_link_stream_up(tf_link *link, tf_time now, uint64_t generation)
{
    tf_link_stream *stream = &link->stream;
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    tf_link_stream_down(link, now);
    stream->up = true;
    stream->generation = generation;
    stream->next = link->bond->ring.floor;
    stream->written = 0;
    stream->counted = 0;
    stream->caught_up = 0;
    stream->left = UINT64_MAX;
    stream->marks = (tf_link_marks){0};
    stream->base_in = stream->base_out = (tf_frame_base){0};
    route->reachable = true;
    tf_link_route_start(route, now, TF_VERDICT_UP);
    route->pong_count = 0; /* the peer waits for no answer to what it asked by the socket before */
    tf_link_stream_outstanding(link, now);
    tf_link_recv_generation(&link->bond->recv, tf_link_route_id(link, TF_ROUTE_STREAM), generation);
    tf_link_datagram_choose(link, now);
    tf_link_settle(link, now);
}

void tf_link_expect_rtt(tf_link *link, tf_time rtt)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        tf_link_rtt *estimate = &link->routes[i].rtt;
        tf_link_spacing_greeted(&link->routes[i], rtt);
        if ((i == TF_ROUTE_STREAM || !estimate->measured) && rtt > 2 * tf_time_max(estimate->smoothed, TF_RTT_INITIAL)) {
            tf_link_rtt_restart(estimate);
            estimate->smoothed = estimate->latest = rtt;
        }
    }
}

void tf_link_stream_shares_path(tf_link *link, tf_time until)
{
    link->stream.shares_until = until;
}

static uint64_t count_unacked(const tf_link *link, uint64_t first, uint64_t end)
{
    uint64_t count = 0;
    for (uint64_t seq = first; seq < end; seq++) {
        count += tf_link_ring_is_acked(&link->bond->ring, seq) ? 0 : 1;
    }
    return count;
}

void tf_link_stream_down(tf_link *link, tf_time now)
{
    tf_link_enter(link, now);
    tf_link_stream *stream = &link->stream;
    if (!stream->up) {
        return;
    }
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    stream->up = false;
    stream->shares_until = 0;
    route->reachable = false;
    route->outstanding = false;
    tf_link_watch_reset(link, TF_ROUTE_STREAM);
    link->stats[TF_ROUTE_STREAM].lost += count_unacked(link, link->bond->ring.floor, stream->next);
    for (uint64_t seq = link->bond->ring.floor; seq < link->bond->ring.next; seq++) {
        tf_link_ring_at(&link->bond->ring, seq)->given &= (uint8_t)~tf_link_route_bit(link, TF_ROUTE_STREAM);
    }
    tf_link_route_set(route, now, TF_VERDICT_DOWN);
    tf_link_datagram_choose(link, now);
    tf_link_settle(link, now);
}

/* What was written and is not counted, and what the socket does not take: a stream that is blocked stalls as well. */
void tf_link_stream_outstanding(tf_link *link, tf_time now)
{
    const tf_link_stream *stream = &link->stream;
    uint64_t next = stream->next > link->bond->ring.floor ? stream->next : link->bond->ring.floor;
    bool waits = tf_link_may_send_data(link, TF_ROUTE_STREAM) && !tf_link_standby_holds(link, TF_ROUTE_STREAM) &&
                 next < link->bond->ring.next && !tf_link_spread_yields(link, TF_ROUTE_STREAM);
    bool outstanding = stream->up && (stream->counted < stream->written || waits);
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    tf_link_route_outstanding(route, now, outstanding);
    if (waits) { /* a segment behind a reply is acked promptly */
        route->progress_at = tf_time_min(route->progress_at, now);
    }
}

void tf_link_stream_counted(tf_link *link, tf_time now, const tf_route_count *count)
{
    tf_link_stream *stream = &link->stream;
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    uint64_t counted = count->first + count->repeats;
    if (!stream->up || count->generation != stream->generation || counted <= stream->counted) {
        return;
    }
    counted = counted < stream->written ? counted : stream->written;
    tf_flight_sample sample = tf_link_new_sample(link, TF_ROUTE_STREAM);
    for (uint64_t frames = counted - stream->counted; frames > 0;) {
        if (tf_link_marks_confirm(&stream->marks, now, &frames, &sample)) {
            tf_route_flight_confirmed(&route->flight, now, &sample);
            stream->timed_at = now;
            stream->timed_sent = sample.sent_at;
        }
    }
    stream->counted = counted;
    tf_link_watch_arrived(link, TF_ROUTE_STREAM);
    tf_link_route_progress(route, now);
    tf_link_stream_outstanding(link, now);
    tf_link_stream_proved(link, now);
}

/* One that was down or stalled counts as flowing once the peer has what was written there before. */
void tf_link_stream_proved(tf_link *link, tf_time now)
{
    tf_link_stream *stream = &link->stream;
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    if (!stream->up) {
        return;
    }
    bool revived = tf_link_route_proved(route, now);
    if (revived && stream->counted < stream->caught_up) {
        tf_link_route_set(route, now, TF_VERDICT_STALLED);
    } else if (route->verdict == TF_VERDICT_STALLED && stream->counted >= stream->caught_up) {
        tf_link_route_set(route, now, TF_VERDICT_UP);
    }
    tf_link_datagram_choose(link, now);
}

/* --- out --- */

void tf_link_stream_take_over(tf_link *link)
{
    tf_link_stream *stream = &link->stream;
    if (stream->left < stream->next) {
        stream->next = stream->left > link->bond->ring.floor ? stream->left : link->bond->ring.floor;
        stream->left = UINT64_MAX;
        tf_link_stream_outstanding(link, link->bond->now);
    }
}

static bool write_segment(tf_link *link, uint64_t seq, bool reply, tf_writer *w)
{
    tf_frame frame;
    frame.type = TF_FRAME_SEGMENT;
    frame.u.segment = tf_link_ring_segment(&link->bond->ring, seq);
    frame.u.segment.flags |= reply ? TF_SEGMENT_REPLY : 0;
    if (!tf_link_write_frame(link, TF_ROUTE_STREAM, w, &frame)) {
        return false;
    }
    tf_link_stream *stream = &link->stream;
    tf_link_counters *stats = &link->stats[TF_ROUTE_STREAM];
    stream->written++;
    tf_link_spread_give(link, TF_ROUTE_STREAM, tf_link_ring_at(&link->bond->ring, seq));
    tf_link_flow_give_turn(link, TF_ROUTE_STREAM);
    stats->sent_segments++;
    stats->sent_bytes += frame.u.segment.data.len;
    if (seq < stream->high) {
        stats->repaired++;
    } else {
        stream->high = seq + 1;
    }
    return true;
}

/* Moves the cursor to the next segment that the stream has to send. False: there is none. */
static bool find_segment(tf_link *link)
{
    tf_link_stream *stream = &link->stream;
    const tf_link_ring *ring = &link->bond->ring;
    if (stream->next < ring->floor) {
        link->stats[TF_ROUTE_STREAM].retired += ring->floor - stream->next;
        stream->next = ring->floor;
    }
    for (; stream->next < ring->next; stream->next++) {
        const tf_link_entry *entry = tf_link_ring_at(ring, stream->next);
        if ((entry->given & tf_link_route_bit(link, TF_ROUTE_STREAM)) != 0) {
            continue;
        }
        if (entry->data == NULL) {
            link->stats[TF_ROUTE_STREAM].retired++;
        } else if (tf_link_spread_leaves(link, TF_ROUTE_STREAM, entry)) {
            link->stats[TF_ROUTE_STREAM].shed++;
            stream->left = stream->left < stream->next ? stream->left : stream->next;
        } else {
            return true;
        }
    }
    return false;
}

/* The peer can read a record only when it is complete, so a record on a slow path is short. */
static void write_segments(tf_link *link, bool reply, tf_writer *w)
{
    const tf_route_flight *flight = &link->routes[TF_ROUTE_STREAM].flight;
    size_t most = flight->base == 0 && !tf_link_has_backlog(link->bond) ? SIZE_MAX : tf_route_flight_piece(flight);
    while (tf_wr_len(w) < most && find_segment(link) && write_segment(link, link->stream.next, reply, w)) {
        link->stream.next++;
    }
}

/* The peer counts fragments like segments, and acks them promptly even behind a reply. */
static void write_fragments(tf_link *link, tf_time now, tf_writer *w)
{
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    link->stream.written += tf_link_flow_write(link, TF_ROUTE_STREAM, w);
    route->progress_at = tf_time_min(route->progress_at, now);
}

static bool has_segments(tf_link *link)
{
    if (!tf_link_may_send_data(link, TF_ROUTE_STREAM) || link->bond->state != TF_LINK_OPEN ||
        tf_link_standby_holds(link, TF_ROUTE_STREAM) || link->stream.next >= link->bond->ring.next) {
        return false;
    }
    if (!find_segment(link) || tf_link_spread_yields(link, TF_ROUTE_STREAM)) {
        tf_link_stream_outstanding(link, link->bond->now);
        return false;
    }
    return !tf_link_sparse_holds_reply(link, TF_ROUTE_STREAM);
}

/* On a short path, a small window would spend most of its time waiting for a delayed ack. A PING is acked at once. */
static void ask_for_ack(tf_link *link, tf_time now, tf_writer *w)
{
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    bool is_short = route->rtt.measured && route->rtt.least < TF_LINK_ACK_DELAY / 4;
    if (is_short && !route->probing && link->stream.marks.bytes >= route->flight.window &&
        link->stream.written - link->stream.counted < (uint64_t)2 * TF_LINK_ACK_SEGMENTS) {
        tf_link_route_probe(route, now);
        (void)tf_link_control_probe(link, now, TF_ROUTE_STREAM, w); /* or it goes in the next record */
    }
}

static void write_data(tf_link *link, tf_time now, bool fragments, bool reply, tf_writer *w)
{
    tf_link_stream *stream = &link->stream;
    uint64_t written = stream->written;
    size_t start = tf_wr_len(w);
    if (stream->marks.count == 0) {
        tf_route_flight_resume(&link->routes[TF_ROUTE_STREAM].flight, now);
    }
    if (!fragments) {
        write_segments(link, reply, w);
    }
    if (fragments || (!has_segments(link) && tf_link_flow_waits(link, TF_ROUTE_STREAM))) {
        write_fragments(link, now, w);
    }
    if (stream->written > written) {
        tf_link_marks_add(&stream->marks, now, (size_t)(stream->written - written), tf_wr_len(w) - start, reply);
        tf_route_flight_sent(&link->routes[TF_ROUTE_STREAM].flight, now, tf_wr_len(w) - start);
        ask_for_ack(link, now, w);
    }
}

size_t tf_link_pull_stream(tf_link *link, tf_time now, uint8_t *buf, size_t cap)
{
    tf_link_enter(link, now);
    if (!link->stream.up || link->bond->state == TF_LINK_CLOSED) {
        return 0;
    }
    tf_writer w;
    tf_wr_init(&w, buf, cap < TF_STREAM_RECORD ? cap : TF_STREAM_RECORD);
    bool segments = has_segments(link);
    bool fragments = tf_link_flow_has_turn(link, TF_ROUTE_STREAM, segments);
    bool data = (fragments || segments) && tf_link_is_within_limit(link, TF_ROUTE_STREAM);
    bool reply = data && !tf_link_flow_waits(link, TF_ROUTE_STREAM) && tf_link_sparse_is_reply(link, tf_wr_left(&w));
    if (data || tf_link_control_waits(link, TF_ROUTE_STREAM)) {
        tf_link_control_write(link, now, TF_ROUTE_STREAM, &w);
    }
    if (data) {
        write_data(link, now, fragments, reply, &w);
        tf_link_stream_outstanding(link, now);
        tf_link_data(link, now, TF_ROUTE_STREAM);
        tf_link_standby_measure(link, now);
    }
    if (reply) {
        tf_link_route_progress(&link->routes[TF_ROUTE_STREAM], now + TF_REPLY_ACK_DELAY);
    } else if (data) {
        tf_link_watch_sent(link, now, TF_ROUTE_STREAM);
        tf_link_sparse_sent(link, now, TF_ROUTE_STREAM);
    }
    if (tf_wr_len(&w) > 0) {
        tf_link_route_sent(&link->routes[TF_ROUTE_STREAM], now);
    }
    return tf_wr_len(&w);
}

/* --- time --- */

static tf_time stalls_at(const tf_link *link)
{
    const tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    if (route->verdict != TF_VERDICT_UP || !route->outstanding) {
        return TF_NEVER;
    }
    /* Progress shows only when a whole record has arrived, which may share the uplink with its copy. */
    size_t record = (size_t)tf_time_min(tf_link_marks_oldest(&link->stream.marks), tf_route_flight_piece(&route->flight));
    tf_time crossing = record > TF_SEGMENT_DATA_MAX ? tf_route_flight_time(&route->flight, 2 * record) : 0;
    return tf_link_stalls_at(link, TF_ROUTE_STREAM) + tf_time_min(crossing, CROSSING_MAX);
}

tf_time tf_link_stream_deadline(const tf_link *link)
{
    return stalls_at(link);
}

void tf_link_stream_tick(tf_link *link, tf_time now)
{
    if (stalls_at(link) > now) {
        return;
    }
    tf_link_route *route = &link->routes[TF_ROUTE_STREAM];
    tf_link_route_set(route, now, TF_VERDICT_STALLED);
    link->stream.caught_up = link->stream.written;
    if (!route->probing) {
        tf_link_route_probe(route, now);
    }
    tf_link_datagram_choose(link, now);
}
