/* What comes in: the frames of the stream one by one, those of a packet judged together before any is applied. */
#include "paths/link_private.h"

#define DOWN_PROBE_SPACING (100 * TF_MS)

/* What a packet, or one frame of the stream, was made of. */
typedef struct contents {
    const tf_link_judged *judged; /* of the next segment */
    bool data;      /* segments or fragments */
    bool obliging;  /* more than acks, padding or close */
    bool asking;    /* a probe, challenge or padding: the answer does not wait */
    bool prompt;    /* something obliging that is not a reply */
    bool challenge; /* the peer may not have confirmed the packet's keys */
} contents;

typedef struct judgements {
    tf_link_judgement main;
    tf_link_judgement bulk; /* begun with its first segment */
} judgements;

static tf_err read_frame(tf_link *link, tf_route route, tf_reader *r, tf_frame *frame, bool *bulk)
{
    *bulk = link->bond->config.bulk && tf_bulk_frame_is_next(r);
    if (*bulk) {
        return tf_bulk_frame_read(r, frame);
    }
    tf_frame_base *base = route == TF_ROUTE_STREAM ? &link->stream.base_in : NULL;
    return link->bond->config.compact ? tf_short_frame_read(r, base, frame) : tf_frame_read(r, frame);
}

static bool take_reply_flag(const tf_link *link, tf_route route, tf_frame *frame)
{
    const tf_link_config *config = &link->bond->config;
    if (frame->type != TF_FRAME_SEGMENT || (frame->u.segment.flags & TF_SEGMENT_REPLY) == 0 || !config->sparse ||
        (route == TF_ROUTE_DATAGRAM && !config->compact)) {
        return false;
    }
    frame->u.segment.flags &= (uint8_t)~TF_SEGMENT_REPLY;
    return true;
}

static bool obliges_ack(tf_frame_type type)
{
    return type != TF_FRAME_LINK_ACK && type != TF_FRAME_PACKET_ACK && type != TF_FRAME_PADDING &&
           type != TF_FRAME_CLOSE && type != TF_FRAME_ACK_TIME;
}

/* W2: a frame on a route on which it does not travel is malformed; a handshake is over when the link begins. */
static tf_err judge_type(tf_route route, tf_frame_type type)
{
    switch (type) {
    case TF_FRAME_HELLO:
    case TF_FRAME_WELCOME:
        return route == TF_ROUTE_STREAM ? TF_ERR_PEER_STATE : TF_ERR_PEER_SYNTAX;
    case TF_FRAME_ADDRESSES:
        return TF_ERR_PEER_SYNTAX; /* where it is allowed, the owner has taken it */
    case TF_FRAME_PADDING:
    case TF_FRAME_CHALLENGE:
        return route == TF_ROUTE_DATAGRAM ? TF_OK : TF_ERR_PEER_SYNTAX;
    case TF_FRAME_SEGMENT:
    case TF_FRAME_FLOW:
    case TF_FRAME_LINK_ACK:
    case TF_FRAME_PACKET_ACK:
    case TF_FRAME_ACK_TIME:
    case TF_FRAME_PING:
    case TF_FRAME_PONG:
    case TF_FRAME_RESPONSE:
    case TF_FRAME_CLOSE:
        return TF_OK;
    }
    TF_UNREACHABLE();
}

static tf_err judge(tf_link *link, tf_route route, const tf_frame *frame, tf_link_judgement *j, tf_link_judged **judged)
{
    tf_err err = judge_type(route, frame->type);
    if (err != TF_OK) {
        return err;
    }
    if (frame->type == TF_FRAME_FLOW) {
        return link->bond->config.flows ? TF_OK : TF_ERR_PEER_SYNTAX;
    }
    if (frame->type == TF_FRAME_LINK_ACK) {
        return tf_link_ack_judge(link, &frame->u.link_ack);
    }
    if (frame->type == TF_FRAME_ACK_TIME) {
        return link->bond->config.ack_times ? TF_OK : TF_ERR_PEER_SYNTAX;
    }
    if (frame->type == TF_FRAME_PACKET_ACK) {
        return tf_link_loss_judge(link, &frame->u.packet_ack);
    }
    if (frame->type == TF_FRAME_SEGMENT) {
        if ((frame->u.segment.flags & TF_SEGMENT_REPLY) != 0) {
            return TF_ERR_PEER_SYNTAX; /* take_reply_flag has removed it where it is allowed */
        }
        return tf_link_recv_judge(&link->bond->recv, j, &frame->u.segment, (*judged)++);
    }
    return TF_OK;
}

static tf_err judge_bulk(tf_link_bond *bond, const tf_frame *frame, tf_link_judgement *j, tf_link_judged **judged)
{
    if (frame->type == TF_FRAME_LINK_ACK) {
        return tf_link_bulk_judge_ack(bond, &frame->u.link_ack);
    }
    tf_err err = tf_link_bulk_open(bond);
    if (err != TF_OK) {
        return err;
    }
    if (!j->any) {
        *j = tf_link_recv_judge_begin(bond->bulk_recv);
    }
    return tf_link_recv_judge(bond->bulk_recv, j, &frame->u.segment, (*judged)++);
}

/* --- applying --- */

static tf_err commit(tf_link_bond *bond, const judgements *j)
{
    tf_err err = tf_link_recv_judge_commit(&bond->recv, &j->main);
    return err == TF_OK && j->bulk.any ? tf_link_recv_judge_commit(bond->bulk_recv, &j->bulk) : err;
}

static void closed_by_peer(tf_link *link, const tf_close *close)
{
    tf_link_events *events = &link->events;
    link->bond->state = TF_LINK_CLOSED;
    events->closed = true;
    events->close_code = close->code;
    events->close_reason_len = close->reason.len;
    if (close->reason.len > 0) {
        memcpy(events->close_reason, close->reason.data, close->reason.len);
    }
}

static void proved(tf_link *link, tf_time now, tf_route route)
{
    if (route == TF_ROUTE_STREAM) {
        tf_link_stream_proved(link, now);
    } else {
        tf_link_datagram_proved(link, now);
    }
}

static void challenged(tf_link *link, uint64_t token)
{
    if (link->response_count == TF_LINK_RESPONSES) {
        memmove(&link->responses[0], &link->responses[1], (TF_LINK_RESPONSES - 1) * sizeof(link->responses[0]));
        link->response_count--;
    }
    link->responses[link->response_count++] = token;
}

static void pinged(tf_link *link, tf_time now, tf_route route, uint64_t token)
{
    bool needs_no_pong = route == TF_ROUTE_DATAGRAM && link->bond->config.ride && token == TF_KEEPALIVE_TOKEN;
    if (!needs_no_pong) {
        tf_link_route_pinged(&link->routes[route], token);
        tf_link_sparse_pinged(link, now, route);
    }
}

/* All but segments and fragments. */
static void apply_control(tf_link *link, tf_time now, tf_route route, const tf_frame *frame)
{
    switch (frame->type) {
    case TF_FRAME_LINK_ACK:
        tf_link_ack_apply(link, now, &frame->u.link_ack);
        return;
    case TF_FRAME_PACKET_ACK:
        tf_link_loss_apply(link, now, &frame->u.packet_ack);
        return;
    case TF_FRAME_ACK_TIME:
        tf_link_ack_time_apply(link, &frame->u.ack_time);
        return;
    case TF_FRAME_PING:
        pinged(link, now, route, frame->u.token);
        return;
    case TF_FRAME_PONG:
        if (tf_link_route_pong(&link->routes[route], now, frame->u.token)) {
            proved(link, now, route);
        }
        return;
    case TF_FRAME_CHALLENGE:
        challenged(link, frame->u.token);
        return;
    case TF_FRAME_RESPONSE:
        tf_link_datagram_response(link, now, frame->u.token);
        tf_link_move_response(link, now, frame->u.token);
        return;
    case TF_FRAME_CLOSE:
        closed_by_peer(link, &frame->u.close);
        return;
    case TF_FRAME_PADDING:
    case TF_FRAME_HELLO:
    case TF_FRAME_WELCOME:
    case TF_FRAME_ADDRESSES:
    case TF_FRAME_SEGMENT:
    case TF_FRAME_FLOW:
        return;
    }
    TF_UNREACHABLE();
}

static tf_err apply(tf_link *link, tf_time now, const tf_link_arrival *arrival, const tf_frame *frame, contents *seen)
{
    seen->asking = seen->asking || frame->type == TF_FRAME_PING || frame->type == TF_FRAME_CHALLENGE ||
                   frame->type == TF_FRAME_PADDING;
    seen->challenge = seen->challenge || frame->type == TF_FRAME_CHALLENGE;
    seen->obliging = seen->obliging || obliges_ack(frame->type);
    seen->data = seen->data || frame->type == TF_FRAME_SEGMENT || frame->type == TF_FRAME_FLOW;
    if (frame->type == TF_FRAME_FLOW) {
        bool first = tf_link_flow_accept(link->bond, &frame->u.fragment);
        tf_link_recv_count(&link->bond->recv, arrival, frame->u.fragment.data.len, first);
        return TF_OK;
    }
    if (frame->type == TF_FRAME_SEGMENT) {
        link->bulk_at = frame->u.segment.data.len > (size_t)TF_SEGMENT_DATA_MAX / 4 * 3 ? now : link->bulk_at;
        return tf_link_recv_accept(&link->bond->recv, arrival, &frame->u.segment, seen->judged++);
    }
    apply_control(link, now, arrival->route, frame);
    return TF_OK;
}

static tf_err apply_bulk(tf_link *link, const tf_link_arrival *arrival, const tf_frame *frame, contents *seen)
{
    tf_link_bond *bond = link->bond;
    if (frame->type == TF_FRAME_LINK_ACK) {
        if (tf_link_ring_ack(bond->bulk, &frame->u.link_ack)) {
            tf_link_acked(link, arrival->now);
        }
        return TF_OK;
    }
    seen->obliging = seen->data = true;
    link->bulk_at = arrival->now;
    bond->bulk_until = arrival->now + 2 * link->routes[arrival->route].rtt.smoothed + TF_QUEUE_WAIT_MAX;
    return tf_link_recv_accept(bond->bulk_recv, arrival, &frame->u.segment, seen->judged++);
}

/* Sets where a second copy of the arriving segments is expected. */
static void expect_copy(const tf_link *link, tf_link_arrival *arrival)
{
    const tf_link_config *config = &link->bond->config;
    bool apart =
        link->leg.relayed && tf_link_has_slot(link, TF_ROUTE_STREAM) && tf_link_has_slot(link, TF_ROUTE_DATAGRAM);
    bool preferred = true;
    bool live = false;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        preferred = preferred && leg != link;
        bool meant = preferred || ((config->copies != 1 || config->bond) && !leg->leg.metered);
        meant = meant && !leg->plan.over_metered;
        if (leg != link && leg->stream.generation != 0 && meant && !apart) {
            arrival->across = true;
            live = live || (tf_link_live_routes(leg) & config->recv_data) != 0;
        }
    }
    unsigned other = arrival->route ^ 1u;
    bool sole = (config->copies == 1 || link->leg.metered) && arrival->route == TF_ROUTE_STREAM;
    if (arrival->across) {
        arrival->other = live ? TF_VERDICT_UP : TF_VERDICT_DOWN;
    } else {
        arrival->other =
            !sole && (config->recv_data >> other & 1u) != 0 ? link->routes[other].verdict : TF_VERDICT_ABSENT;
    }
}

static tf_link_arrival arrival_by(const tf_link *link, tf_route route, uint64_t generation)
{
    tf_link_arrival arrival = {.route = route, .leg = link->leg.id, .generation = generation, .now = link->bond->now};
    expect_copy(link, &arrival);
    return arrival;
}

/* Something came by a route that is down: in that direction at least it lives, so it is asked after. */
static void heard(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    tf_link_route_received(r, now);
    tf_link_watch_heard(link, route);
    tf_link_sparse_heard(link, now, route);
    /* a route that only sheds copies, unlike one on standby, brings some in every round trip */
    bool sheds = !link->received[route].resting && now - link->received[route].last_at < 2 * r->rtt.smoothed;
    if (r->verdict == TF_VERDICT_UP && !sheds) {
        tf_link_recv_heard(&link->bond->recv, tf_plan_route_id(&link->plan, route));
    }
    if (r->verdict == TF_VERDICT_DOWN && r->reachable &&
        now - r->probe_at >= tf_time_max(DOWN_PROBE_SPACING, r->spacing)) {
        tf_link_route_probe(r, now);
    }
}

/* --- the stream --- */

static tf_err recv_frame(tf_link *link, tf_time now, tf_frame *frame, bool bulk)
{
    bool reply = take_reply_flag(link, TF_ROUTE_STREAM, frame);
    const tf_link_arrival arrival = arrival_by(link, TF_ROUTE_STREAM, link->stream.generation);
    judgements j = {.main = tf_link_recv_judge_begin(&link->bond->recv)};
    tf_link_judged judged = {0};
    tf_link_judged *out = &judged;
    tf_err err =
        bulk ? judge_bulk(link->bond, frame, &j.bulk, &out) : judge(link, TF_ROUTE_STREAM, frame, &j.main, &out);
    if (err != TF_OK) {
        return err;
    }
    contents seen = {.judged = &judged};
    err = bulk ? apply_bulk(link, &arrival, frame, &seen) : apply(link, now, &arrival, frame, &seen);
    if (err == TF_OK && seen.data) {
        err = commit(link->bond, &j);
        if (frame->type == TF_FRAME_SEGMENT) {
            link->stream.brought_below[bulk ? TF_SEQUENCE_BULK : TF_SEQUENCE_MAIN] = frame->u.segment.seq + 1;
        }
        tf_link_sparse_received(link, now, TF_ROUTE_STREAM);
        tf_link_defer_requested(link, now, TF_ROUTE_STREAM);
        tf_link_data(link, now, TF_ROUTE_STREAM);
        tf_link_watch_received(link, now, TF_ROUTE_STREAM);
        tf_link_defer_failed_over(link, now, TF_ROUTE_STREAM);
    }
    if (reply) {
        tf_link_defer_ack(link, now, TF_ROUTE_STREAM);
    } else if (seen.data || seen.asking) {
        tf_link_ack_owe(link, now, TF_ROUTE_STREAM, seen.data ? 1 : 0, seen.asking);
    }
    return err;
}

tf_err tf_link_recv_stream(tf_link *link, tf_time now, tf_slice in, size_t *consumed)
{
    tf_link_enter(link, now);
    tf_reader r;
    tf_rd_init(&r, in);
    tf_frame frame;
    bool bulk = false;
    tf_err err = TF_OK;
    bool any = false;
    while (err == TF_OK && link->bond->state == TF_LINK_OPEN) {
        const tf_reader before = r;
        err = read_frame(link, TF_ROUTE_STREAM, &r, &frame, &bulk);
        if (err == TF_OK && frame.type == TF_FRAME_ADDRESSES && link->bond->config.addresses) {
            r = before;
            break;
        }
        if (err == TF_OK) {
            err = recv_frame(link, now, &frame, bulk);
            any = true;
        }
    }
    *consumed = link->bond->state == TF_LINK_OPEN ? in.len - tf_rd_left(&r) : in.len;
    if (any) {
        heard(link, now, TF_ROUTE_STREAM);
    }
    tf_link_settle(link, now);
    return err == TF_ERR_AGAIN ? TF_OK : err;
}

/* --- packets --- */

static tf_err judge_packet(tf_link *link, tf_slice plain, judgements *j, tf_link_judged judged[TF_PACKET_SEGMENTS])
{
    tf_reader r;
    tf_rd_init(&r, plain);
    bool closed = false; /* what follows a CLOSE is read, and ignored */
    if (plain.len == 0 || plain.len > TF_PACKET_PLAIN_MAX) {
        return TF_ERR_PEER_SYNTAX;
    }
    size_t segments = 0;
    while (tf_rd_left(&r) > 0) {
        tf_frame frame;
        bool bulk = false;
        tf_err err = read_frame(link, TF_ROUTE_DATAGRAM, &r, &frame, &bulk);
        if (err == TF_OK && frame.type == TF_FRAME_SEGMENT && ++segments > TF_PACKET_SEGMENTS) {
            err = TF_ERR_PEER_SYNTAX;
        }
        if (err == TF_OK && !closed) {
            (void)take_reply_flag(link, TF_ROUTE_DATAGRAM, &frame);
            err = bulk ? judge_bulk(link->bond, &frame, &j->bulk, &judged)
                       : judge(link, TF_ROUTE_DATAGRAM, &frame, &j->main, &judged);
        }
        if (err != TF_OK) {
            return err == TF_ERR_AGAIN ? TF_ERR_PEER_SYNTAX : err;
        }
        closed = closed || frame.type == TF_FRAME_CLOSE;
    }
    return TF_OK;
}

static tf_err apply_packet(tf_link *link, tf_time now, const tf_link_arrival *arrival, tf_slice plain, contents *seen)
{
    tf_reader r;
    tf_rd_init(&r, plain);
    while (tf_rd_left(&r) > 0 && link->bond->state == TF_LINK_OPEN) {
        tf_frame frame;
        bool bulk = false;
        tf_err err = read_frame(link, TF_ROUTE_DATAGRAM, &r, &frame, &bulk);
        TF_ASSERT(err == TF_OK);
        bool reply = take_reply_flag(link, TF_ROUTE_DATAGRAM, &frame);
        seen->prompt = seen->prompt || (!reply && obliges_ack(frame.type));
        err = bulk ? apply_bulk(link, arrival, &frame, seen) : apply(link, now, arrival, &frame, seen);
        if (err != TF_OK) {
            return err;
        }
    }
    return TF_OK;
}

/* A packet came under known keys: the route lives in that direction at least. */
static void packet_came(tf_link *link, tf_time now, uint64_t generation, uint64_t number, const contents *seen)
{
    tf_link_datagram_stirred(link, now);
    heard(link, now, TF_ROUTE_DATAGRAM);
    bool out_of_order = false;
    size_t index = tf_link_datagram_find(link, generation);
    if (index < TF_LINK_GENERATIONS) {
        out_of_order = tf_link_numbers_add(&link->datagram.generations[index].received, now, number);
        if (!seen->challenge) { /* a peer that only challenges new keys still sends its data under the old ones */
            tf_link_datagram_opened(link, now, index);
        }
    }
    if (out_of_order) {
        tf_link_sparse_burden(link->bond);
    }
    if (!seen->obliging) {
        return;
    }
    if (index < TF_LINK_GENERATIONS) {
        tf_link_ack_owe_packet(link, index);
    }
    if (!tf_link_sends_steadily(link, TF_ROUTE_DATAGRAM)) { /* else packets cross all the time */
        tf_link_defer_doubt_reply(link, now);            /* unless this packet has acked it */
    }
    if (!seen->prompt && !seen->asking && !out_of_order) {
        tf_link_defer_ack(link, now, TF_ROUTE_DATAGRAM);
        return;
    }
    bool at_once = seen->asking;
    if (at_once && seen->data && tf_link_sparse_applies(link, TF_ROUTE_DATAGRAM)) {
        at_once = false; /* a quick reply can carry the ack before the sender's PTO expires */
        tf_link_ack_owe_by(link, TF_ROUTE_DATAGRAM, now + TF_ASKED_DELAY - TF_GRANULARITY);
    }
    tf_link_ack_owe(link, now, TF_ROUTE_DATAGRAM, seen->data ? 1 : 0, at_once || out_of_order);
}

tf_err tf_link_recv_packet(tf_link *link, tf_time now, uint64_t generation, uint64_t number, tf_slice plain)
{
    tf_link_enter(link, now);
    if (link->bond->state != TF_LINK_OPEN) {
        return TF_OK;
    }
    judgements j = {.main = tf_link_recv_judge_begin(&link->bond->recv)};
    tf_link_judged judged[TF_PACKET_SEGMENTS];
    tf_err err = judge_packet(link, plain, &j, judged);
    if (err != TF_OK) {
        return err;
    }
    const tf_link_arrival arrival = arrival_by(link, TF_ROUTE_DATAGRAM, generation);
    contents seen = {.judged = judged};
    err = apply_packet(link, now, &arrival, plain, &seen);
    if (!seen.data && plain.len >= TF_PACKET_PLAIN_BASE) {
        tf_link_spacing_peer_padded(link);
    }
    if (err == TF_OK && seen.data) {
        err = commit(link->bond, &j);
        tf_link_sparse_received(link, now, TF_ROUTE_DATAGRAM);
        tf_link_defer_requested(link, now, TF_ROUTE_DATAGRAM);
        tf_link_data(link, now, TF_ROUTE_DATAGRAM);
        tf_link_watch_received(link, now, TF_ROUTE_DATAGRAM);
        tf_link_defer_failed_over(link, now, TF_ROUTE_DATAGRAM);
    }
    packet_came(link, now, generation, number, &seen);
    tf_link_settle(link, now);
    return err;
}
