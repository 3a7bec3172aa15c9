/* What goes ahead of segments, under no window: acks, answers to probes and challenges, probes, and the CLOSE. */
#include "paths/link_private.h"

/* Answers to challenges go by the stream when it lives: then they do not depend on the path under test. */
static tf_route response_route(const tf_link *link)
{
    bool stream = link->stream.up && tf_link_route_is_live(&link->routes[TF_ROUTE_STREAM]);
    return stream ? TF_ROUTE_STREAM : TF_ROUTE_DATAGRAM;
}

bool tf_link_control_waits(const tf_link *link, tf_route route)
{
    if (link->bond->state != TF_LINK_OPEN) {
        return (link->close_to & (1u << route)) != 0;
    }
    const tf_link_route *r = &link->routes[route];
    return tf_link_ack_is_due(link, route) || r->pong_count > 0 || (r->probe_wanted && r->reachable) ||
           (link->response_count > 0 && response_route(link) == route);
}

static bool write_token(tf_writer *w, tf_frame_type type, uint64_t token)
{
    tf_frame frame;
    frame.type = type;
    frame.u.token = token;
    return tf_frame_write(w, &frame);
}

void tf_link_control_closing(tf_link_bond *bond)
{
    bond->state = TF_LINK_CLOSED;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        bond->state = leg->close_to != 0 ? TF_LINK_CLOSING : bond->state;
    }
}

/* Once by each route; after the last one the link is closed. */
static void write_close(tf_link *link, tf_route route, tf_writer *w)
{
    tf_frame frame;
    frame.type = TF_FRAME_CLOSE;
    frame.u.close = (tf_close){.code = link->bond->close_code,
                               .reason = tf_slice_of(link->bond->close_reason, link->bond->close_reason_len)};
    if ((link->close_to & (1u << route)) == 0 || !tf_frame_write(w, &frame)) {
        return;
    }
    link->close_to &= (tf_routes) ~(1u << route);
    tf_link_control_closing(link->bond);
}

static bool write_answers(tf_link *link, tf_route route, tf_writer *w)
{
    tf_link_route *r = &link->routes[route];
    bool any = false;
    while (r->pong_count > 0 && write_token(w, TF_FRAME_PONG, r->pongs[r->pong_count - 1])) {
        r->pong_count--;
        any = true;
    }
    if (response_route(link) != route) {
        return any;
    }
    while (link->response_count > 0 && write_token(w, TF_FRAME_RESPONSE, link->responses[link->response_count - 1])) {
        link->response_count--;
        any = true;
    }
    return any;
}

bool tf_link_control_probe(tf_link *link, tf_time now, tf_route route, tf_writer *w)
{
    if (tf_wr_left(w) < TF_FRAME_HEADER + sizeof(uint64_t)) {
        return false;
    }
    bool needs_no_pong = route == TF_ROUTE_DATAGRAM && link->bond->config.ride && link->routes[route].is_keepalive;
    uint64_t token = tf_link_route_take_probe(&link->routes[route], now);
    if (needs_no_pong) {
        token = TF_KEEPALIVE_TOKEN; /* the packet's ack is the answer, and unlike a PONG is not acked in turn */
    }
    if (route == TF_ROUTE_DATAGRAM && tf_link_datagram_is_silent(link, tf_link_datagram_sending(link))) {
        token = link->routes[route].token - 1; /* the PONG to a small probe must not revive the route */
    }
    bool written = write_token(w, TF_FRAME_PING, token);
    link->stats[route].probes++;
    tf_link_watch_probed(link, now, route);
    return written;
}

bool tf_link_control_write(tf_link *link, tf_time now, tf_route route, tf_writer *w)
{
    if (link->bond->state != TF_LINK_OPEN) {
        write_close(link, route, w);
        return false;
    }
    tf_link_ack_write(link, now, route, w);
    bool eliciting = write_answers(link, route, w);
    tf_link_route *r = &link->routes[route];
    if (r->probe_wanted && r->reachable) {
        eliciting = tf_link_control_probe(link, now, route, w) || eliciting;
    }
    return eliciting;
}
