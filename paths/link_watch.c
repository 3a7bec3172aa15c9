/* Redundancy that is lost and does not show: what we send by a route does not arrive, or nothing of what the peer sends
 * comes by it, while the other route does its work. (IEEE 802.1CB calls the like of it a latent error test.)
 *
 * Each direction is judged for itself. Outwards by the peer's packet acks and counts, so that the other end's choices do
 * not matter. Inwards by anything at all that comes: copies that do not come may be a standby route of the peer, or shed, but
 * an answer to a probe must. First there is suspicion, which is answered by probes; if that goes on, it is told, once. */
#include "paths/link_private.h"

/* With 20% loss each way, eight tries in a row fail by chance several times a day, and sixteen once in years. The
 * threshold is low because the estimate of such a loss varies widely. */
#define LOSSY (TF_LINK_LOSS_ALL / 100)
#define LOSSY_FACTOR 2u

static void watch_begin(const tf_link *link, tf_route route, tf_link_watch *watch, tf_time now, uint64_t tries)
{
    if (watch->since == TF_NEVER) {
        watch->since = now;
        watch->tries = tries;
        watch->was_lossy =
            route == TF_ROUTE_DATAGRAM && link->datagram.loss >= LOSSY && link->routes[route].shown != TF_VERDICT_DOWN;
        watch->fed_at = now;
        watch->check_at = now + TF_REDUNDANCY_SUSPECT;
    }
}

static void watch_end(tf_link_watch *watch)
{
    *watch = (tf_link_watch){.since = TF_NEVER, .check_at = TF_NEVER};
}

void tf_link_watch_reset(tf_link *link, tf_route route)
{
    watch_end(&link->watch_out[route]);
    watch_end(&link->watch_in[route]);
}

void tf_link_watch_init(tf_link *link)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        tf_link_watch_reset(link, (tf_route)i);
    }
}

void tf_link_watch_sent(tf_link *link, tf_time now, tf_route route)
{
    watch_begin(link, route, &link->watch_out[route], now, link->datagram.with_data);
    link->watch_out[route].fed_at = now;
}

void tf_link_watch_arrived(tf_link *link, tf_route route)
{
    watch_end(&link->watch_out[route]);
}

static void expect_copies(tf_link *link, tf_time now, unsigned came_by)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        bool expected = link->routes[i].reachable && (link->bond->config.recv_data & (1u << i)) != 0;
        bool brought_it = tf_link_is_sparse(link) && link->received[i].lately == link->bond->recv.news;
        if (tf_plan_route_id(&link->plan, i) != came_by && expected && !brought_it &&
            !tf_link_standby_is_idle(link, (tf_route)i)) {
            watch_begin(link, (tf_route)i, &link->watch_in[i], now, link->routes[i].probes);
            link->watch_in[i].fed_at = now;
        }
    }
}

void tf_link_watch_received(tf_link *link, tf_time now, tf_route route)
{
    for (tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        expect_copies(leg, now, tf_plan_route_id(&link->plan, route));
    }
}

void tf_link_watch_probed(tf_link *link, tf_time now, tf_route route)
{
    watch_begin(link, route, &link->watch_in[route], now, link->routes[route].probes);
}

void tf_link_watch_heard(tf_link *link, tf_route route)
{
    watch_end(&link->watch_in[route]);
}

/* --- judging --- */

static uint64_t tries_needed(const tf_link_watch *watch, uint64_t usual)
{
    return watch->was_lossy ? LOSSY_FACTOR * usual : usual;
}

/* So many packets are not lost by chance: of those with segments, or of any since the route last answered. A stream loses
 * nothing by itself. */
static bool is_proved_out(const tf_link *link, tf_route route)
{
    const tf_link_datagram *d = &link->datagram;
    uint64_t needed = tries_needed(&link->watch_out[route], TF_REDUNDANCY_TRIES);
    return route == TF_ROUTE_STREAM || d->with_data - link->watch_out[route].tries >= needed ||
           d->eliciting - d->proved >= needed;
}

static bool is_proved_in(const tf_link *link, tf_route route)
{
    const tf_link_watch *watch = &link->watch_in[route];
    return link->routes[route].probes - watch->tries >= tries_needed(watch, TF_REDUNDANCY_PROBES);
}

static bool others_heard(const tf_link *link, tf_route route, tf_time since)
{
    bool any = false;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
            any = any || ((leg != link || i != (size_t)route) && leg->routes[i].heard_at > since);
        }
    }
    return any;
}

static tf_time span(const tf_link *link, tf_route route)
{
    return tf_time_max(TF_REDUNDANCY_SPAN, TF_REDUNDANCY_PROBES * tf_link_rtt_probe(&link->routes[route].rtt));
}

/* On a long path, silence means nothing until an answer could have come. */
static bool is_overdue(const tf_link_route *r, tf_time silence)
{
    return silence >= tf_time_max(2 * r->spacing, r->rtt.least + r->rtt.least / 8);
}

static void check(tf_link *link, tf_time now, tf_route route, tf_link_watch *watch, bool proved)
{
    tf_link_route *r = &link->routes[route];
    watch->check_at = now + TF_PROBE_MIN;
    if (now - watch->fed_at >= 2 * span(link, route)) {
        watch_end(watch); /* there is no more traffic to judge by */
    } else if (now - watch->since >= span(link, route) && proved && others_heard(link, route, watch->since)) {
        watch->check_at = TF_NEVER;
        tf_routes *told = watch == &link->watch_in[route] ? &link->events.lost_in : &link->events.lost_out;
        *told |= (tf_routes)(1u << route);
    } else if (tf_link_route_is_live(r) && !r->probing && is_overdue(r, now - watch->since)) {
        tf_link_route_probe(r, now);
    }
}

tf_time tf_link_watch_deadline(const tf_link *link)
{
    tf_time due = TF_NEVER;
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        due = tf_time_min(due, tf_time_min(link->watch_out[i].check_at, link->watch_in[i].check_at));
    }
    return due;
}

void tf_link_watch_tick(tf_link *link, tf_time now)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        tf_route route = (tf_route)i;
        if (link->watch_out[i].check_at <= now) {
            check(link, now, route, &link->watch_out[i], is_proved_out(link, route));
        }
        if (link->watch_in[i].check_at <= now) {
            check(link, now, route, &link->watch_in[i], is_proved_in(link, route));
        }
    }
}
