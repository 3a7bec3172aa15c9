/* The generations of datagram keys as the link sees them: which one packets go out under, which are challenged, and when
 * the keys of an old one can be erased. RTT and congestion state belong to the slot, not to them. */
#include "paths/link_keys.h"

#include "paths/link_private.h"

#define CHALLENGE_SPACINGS 3u          /* both ends send challenges, and each is answered */
#define HANDSHAKE_TOKEN 0u             /* in a RESPONSE (W8) */

size_t tf_link_datagram_find(const tf_link *link, uint64_t number)
{
    size_t i = 0;
    while (i < TF_LINK_GENERATIONS && (link->datagram.generations[i].keys == TF_LINK_KEYS_NONE ||
                                       link->datagram.generations[i].generation != number)) {
        i++;
    }
    return i;
}

static tf_link_generation *with_keys(tf_link *link, tf_link_keys keys)
{
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        if (link->datagram.generations[i].keys == keys) {
            return &link->datagram.generations[i];
        }
    }
    return NULL;
}

/* Its keys can be erased; what was sent under them and is not acked counts as lost. */
static void retire(tf_link *link, tf_time now, tf_link_generation *generation)
{
    if (generation == NULL) {
        return;
    }
    tf_link_loss_all(link, now, generation);
    tf_link_mtu_forget(&link->datagram.mtu);
    tf_link_sent_free(&generation->sent);
    tf_link_numbers_free(&generation->received);
    TF_ASSERT(link->events.retired_count < TF_LINK_RETIRED);
    link->events.retired[link->events.retired_count++] = generation->generation;
    uint8_t mask = (uint8_t) ~(1u << (size_t)(generation - link->datagram.generations));
    for (size_t route = 0; route < TF_ROUTE_COUNT; route++) {
        link->owed[route].packets &= mask;
    }
    generation->keys = TF_LINK_KEYS_NONE;
}

static void schedule_challenge(const tf_link *link, tf_time now, tf_link_generation *generation)
{
    tf_time least = CHALLENGE_SPACINGS * tf_link_spacing(link, TF_ROUTE_DATAGRAM);
    generation->challenge_at = now + tf_time_max(generation->challenge_delay, least);
}

void tf_link_datagram_up(tf_link *link, tf_time now, uint64_t number)
{
    tf_link_enter(link, now);
    if (tf_link_datagram_find(link, number) < TF_LINK_GENERATIONS) {
        return;
    }
    retire(link, now, with_keys(link, TF_LINK_KEYS_UNCONFIRMED));
    tf_link_generation *generation = with_keys(link, TF_LINK_KEYS_NONE);
    TF_ASSERT(generation != NULL);
    *generation = (tf_link_generation){
        .keys = TF_LINK_KEYS_UNCONFIRMED,
        .generation = number,
        .challenge = tf_rand_u64(link->bond->config.rand),
        .challenge_wanted = true,
        .challenge_since = now,
        .challenge_delay = tf_link_rtt_pto(&link->routes[TF_ROUTE_DATAGRAM].rtt),
        .retire_at = TF_NEVER,
    };
    schedule_challenge(link, now, generation);
    tf_link_sent_init(&generation->sent, link->bond->config.mem);
    tf_link_numbers_init(&generation->received, link->bond->config.mem);
    if (number > link->datagram.newest) {
        link->datagram.newest = number;
    }
    tf_link_recv_generation(&link->bond->recv, tf_plan_route_id(&link->plan, TF_ROUTE_DATAGRAM), number);
    if (link->routes[TF_ROUTE_DATAGRAM].verdict == TF_VERDICT_ABSENT) {
        tf_link_route_set(&link->routes[TF_ROUTE_DATAGRAM], now, TF_VERDICT_JOINING);
    }
    tf_link_settle(link, now);
}

/* The old keys go some time after both directions were seen to work under the new ones. */
static void consider_retiring(tf_link *link, tf_time now)
{
    const tf_link_generation *current = with_keys(link, TF_LINK_KEYS_CURRENT);
    tf_link_generation *old = with_keys(link, TF_LINK_KEYS_RETIRING);
    if (old != NULL && current != NULL && current->acked && current->opened && old->retire_at == TF_NEVER) {
        old->retire_at = now + TF_KEYS_RETIRE_PTOS * tf_link_rtt_pto(&link->routes[TF_ROUTE_DATAGRAM].rtt);
    }
}

void tf_link_datagram_confirm(tf_link *link, tf_time now, size_t index)
{
    tf_link_generation *generation = &link->datagram.generations[index];
    generation->acked = true;
    if (generation->keys == TF_LINK_KEYS_UNCONFIRMED) {
        retire(link, now, with_keys(link, TF_LINK_KEYS_RETIRING));
        tf_link_generation *old = with_keys(link, TF_LINK_KEYS_CURRENT);
        if (old != NULL) {
            old->keys = TF_LINK_KEYS_RETIRING;
        }
        tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
        route->large_rtt = tf_time_min(route->large_rtt, now - generation->challenge_since);
        generation->keys = TF_LINK_KEYS_CURRENT;
        link->events.confirmed = true;
        link->events.confirmed_generation = generation->generation;
        route->reachable = true;
        tf_link_watch_reset(link, TF_ROUTE_DATAGRAM);
        tf_link_mtu_restart(&link->datagram.mtu); /* its packets may go another way */
    }
    tf_link_datagram_proved(link, now);
    consider_retiring(link, now);
}

void tf_link_datagram_opened(tf_link *link, tf_time now, size_t index)
{
    link->datagram.generations[index].opened = true;
    consider_retiring(link, now);
}

void tf_link_request_handshake(tf_link *link, tf_time now)
{
    tf_link_enter(link, now);
    if (link->response_count < TF_LINK_RESPONSES) {
        link->responses[link->response_count++] = HANDSHAKE_TOKEN;
    }
}

bool tf_link_take_handshake_request(tf_link *link)
{
    const bool requested = link->events.handshake_requested;
    link->events.handshake_requested = false;
    return requested;
}

void tf_link_datagram_response(tf_link *link, tf_time now, uint64_t token)
{
    if (token == HANDSHAKE_TOKEN) {
        link->events.handshake_requested = true;
    }
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        const tf_link_generation *generation = &link->datagram.generations[i];
        if (generation->keys == TF_LINK_KEYS_UNCONFIRMED && generation->challenge == token) {
            tf_link_datagram_confirm(link, now, i);
        }
    }
}

/* Where UDP is blocked, the dialler tries a new port twice a minute. A series of challenges for each would double the
 * idle traffic. */
static bool is_blocked(const tf_link *link, tf_time now, const tf_link_generation *generation)
{
    const tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
    return route->verdict == TF_VERDICT_DOWN && !route->urgent && link->datagram.padded > TF_PADDED_PROBES &&
           now - generation->challenge_since >= TF_PROBE_SOON_SPAN;
}

void tf_link_datagram_challenge(tf_link *link, tf_time now)
{
    tf_link_generation *generation = with_keys(link, TF_LINK_KEYS_UNCONFIRMED);
    if (generation == NULL) {
        return;
    }
    generation->challenge_wanted = true;
    if (!is_blocked(link, now, generation)) {
        generation->challenge_delay = tf_link_rtt_pto(&link->routes[TF_ROUTE_DATAGRAM].rtt);
    }
    schedule_challenge(link, now, generation);
}

/* --- the route as a whole --- */

void tf_link_datagram_stirred(tf_link *link, tf_time now)
{
    tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
    const bool was_silent = link->datagram.padded > TF_PADDED_PROBES && route->verdict == TF_VERDICT_DOWN;
    link->datagram.padded = 0;
    if (was_silent) {
        if (!tf_link_spacing_defers_padding(link, tf_link_datagram_sending(link))) {
            tf_link_route_probe(route, now);
        }
        if (!tf_link_spacing_defers_padding(link, with_keys(link, TF_LINK_KEYS_UNCONFIRMED))) {
            tf_link_datagram_challenge(link, now);
        }
    }
}

void tf_link_datagram_small_acked(tf_link *link, tf_time now, tf_link_generation *generation, tf_time sent_at)
{
    const bool has_turn = tf_link_spacing_answered(generation, sent_at);
    tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
    tf_link_datagram_stirred(link, now);
    if (!has_turn || route->verdict != TF_VERDICT_DOWN || tf_link_spacing_defers_padding(link, generation)) {
        return;
    }
    if (generation->keys == TF_LINK_KEYS_UNCONFIRMED) {
        tf_link_datagram_challenge(link, now);
    } else {
        tf_link_route_probe(route, now);
    }
}

void tf_link_datagram_proved(tf_link *link, tf_time now)
{
    tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
    tf_link_datagram *d = &link->datagram;
    bool revived = tf_link_route_proved(route, now);
    d->backoff = 0;
    d->padded = 0;
    d->pad_spacings = 0;
    d->proved = d->eliciting;
    if (route->verdict == TF_VERDICT_JOINING) {
        tf_link_route_start(route, now, TF_VERDICT_UP);
        revived = true;
    }
    if (revived) {
        tf_link_congestion_restart(&d->cc);
        link->routes[TF_ROUTE_DATAGRAM].mapped_at = now;
        tf_link_mtu_restart(&d->mtu);
    }
    if (route->verdict == TF_VERDICT_STALLED) {
        tf_link_route_set(route, now, TF_VERDICT_UP);
    }
    tf_link_route_progress(route, now);
    tf_link_defer_acked(link, now, TF_ROUTE_DATAGRAM);
}

void tf_link_datagram_lost(tf_link *link, tf_time now)
{
    tf_link_datagram *d = &link->datagram;
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        if (d->generations[i].keys != TF_LINK_KEYS_NONE && d->generations[i].keys != TF_LINK_KEYS_UNCONFIRMED) {
            tf_link_loss_all(link, now, &d->generations[i]);
        }
    }
    tf_link_mtu_forget(&d->mtu);
    d->probes = 0;
    d->backoff = 0;
}

void tf_link_datagram_down(tf_link *link, tf_time now)
{
    tf_link_enter(link, now);
    tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
    if (route->verdict != TF_VERDICT_ABSENT) {
        tf_link_route_set(route, now, TF_VERDICT_DOWN);
        tf_link_datagram_lost(link, now);
    }
    tf_link_settle(link, now);
}

void tf_link_datagram_retry(tf_link *link, tf_time now)
{
    tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
    if (route->verdict == TF_VERDICT_DOWN) {
        tf_link_route_restart_backoff(route, now);
        tf_link_probe_route(link, now, TF_ROUTE_DATAGRAM);
    }
}

void tf_link_datagram_refused(tf_link *link, tf_time now, size_t size)
{
    tf_link_enter(link, now);
    tf_link_mtu_refused(&link->datagram.mtu, now, size);
    tf_link_loss_refused(link, now, size);
    tf_link_settle(link, now);
}

/* --- time --- */

tf_time tf_link_datagram_deadline(const tf_link *link)
{
    const tf_link_datagram *d = &link->datagram;
    tf_time due = tf_time_min(d->paced_at, tf_link_mtu_deadline(&d->mtu));
    due = tf_time_min(due, tf_link_datagram_overdue_at(link));
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        const tf_link_generation *generation = &d->generations[i];
        if (generation->keys == TF_LINK_KEYS_UNCONFIRMED) {
            due = tf_time_min(due, generation->challenge_at);
        } else if (generation->keys == TF_LINK_KEYS_RETIRING) {
            due = tf_time_min(due, generation->retire_at);
        }
    }
    return due;
}

static void tick_challenge(tf_link *link, tf_time now, tf_link_generation *generation)
{
    tf_link_route *route = &link->routes[TF_ROUTE_DATAGRAM];
    generation->challenge_wanted = true;
    generation->challenge_delay = tf_link_route_backoff(route, generation->challenge_delay,
                                                        route->urgent ? 0 : now - generation->challenge_since);
    schedule_challenge(link, now, generation);
    generation->challenges++;
    if (route->verdict == TF_VERDICT_JOINING && generation->challenges >= TF_PROBES_DOWN) {
        tf_link_route_set(route, now, TF_VERDICT_DOWN);
    }
}

void tf_link_datagram_tick(tf_link *link, tf_time now)
{
    tf_link_datagram *d = &link->datagram;
    if (d->paced_at <= now) {
        d->paced_at = TF_NEVER;
    }
    tf_link_datagram_overdue(link, now);
    if (tf_link_mtu_tick(&d->mtu, now) && !link->routes[TF_ROUTE_DATAGRAM].probing) {
        tf_link_route_probe(&link->routes[TF_ROUTE_DATAGRAM], now);
    }
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        tf_link_generation *generation = &d->generations[i];
        if (generation->keys == TF_LINK_KEYS_UNCONFIRMED && generation->challenge_at <= now) {
            tick_challenge(link, now, generation);
        } else if (generation->keys == TF_LINK_KEYS_RETIRING && generation->retire_at <= now) {
            retire(link, now, generation);
        }
    }
}
