#include "node/base/uplinks.h"

#define HEAD_START_MAX TF_SECOND
#define ALL_STARTED (3 * TF_SECOND)

static size_t find(const tf_uplinks *uplinks, const char *name)
{
    size_t i = 0;
    while (i < uplinks->count && memcmp(uplinks->list[i].name, name, TF_UPLINK_NAME_MAX) != 0) {
        i++;
    }
    return i;
}

bool tf_uplinks_update(tf_uplinks *uplinks, tf_time now, const char *const *names, size_t count)
{
    TF_ASSERT(count <= TF_UPLINKS_MAX);
    const tf_uplinks before = *uplinks;
    const tf_uplink_hold hold = {.until = before.count > 0 ? now + TF_UPLINK_HOLD : 0};
    bool gained = false;
    uplinks->count = count;
    for (size_t i = 0; i < count; i++) {
        size_t known = find(&before, names[i]);
        uplinks->list[i] = known < before.count ? before.list[known] : (tf_uplink){.holds = {hold, hold}};
        memcpy(uplinks->list[i].name, names[i], TF_UPLINK_NAME_MAX);
        gained = gained || known == before.count;
    }
    return gained;
}

/* 2: the leg's stream is on one of these uplinks; 1: it lists one, or did until it became empty; 0: neither. */
static int claim(const tf_uplinks *leg, const char *const *names, size_t count)
{
    int most = 0;
    for (size_t i = 0; i < count && most < 2; i++) {
        size_t at = find(leg, names[i]);
        if (at < leg->count) {
            most = at == tf_uplinks_of(leg, TF_ROUTE_STREAM) ? 2 : 1;
        } else if (memcmp(leg->list[0].name, names[i], TF_UPLINK_NAME_MAX) == 0) {
            most = 1;
        }
    }
    return most;
}

unsigned tf_uplinks_share(tf_uplinks *const legs[TF_LEGS_MAX], tf_time now, const char *const *names, size_t count)
{
    bool given[TF_LEGS_MAX] = {false};
    bool served[TF_LEGS_MAX] = {false};
    unsigned gained = 0;
    for (int needed = 2; needed >= 0; needed--) {
        for (unsigned pair = 0; pair < TF_LEGS_MAX * TF_LEGS_MAX; pair++) {
            unsigned group = pair / TF_LEGS_MAX;
            unsigned leg = pair % TF_LEGS_MAX;
            size_t size = group >= count ? 0 : group + 1 < TF_LEGS_MAX ? 1 : count - group;
            const char *const *first = size > 0 ? &names[group] : names;
            if (!given[group] && !served[leg] && claim(legs[leg], first, size) >= needed) {
                given[group] = served[leg] = legs[leg]->paired = true;
                gained |= tf_uplinks_update(legs[leg], now, first, size) ? 1u << leg : 0;
            }
        }
    }
    return gained;
}

size_t tf_uplinks_of(const tf_uplinks *uplinks, tf_route route)
{
    size_t i = 0;
    while (i < uplinks->count && (uplinks->list[i].routes & (1u << route)) == 0) {
        i++;
    }
    return i;
}

static void place(tf_uplinks *uplinks, tf_route route, size_t at)
{
    for (size_t i = 0; i < uplinks->count; i++) {
        tf_routes *routes = &uplinks->list[i].routes;
        *routes = (tf_routes)(i == at ? *routes | (1u << route) : *routes & ~(1u << route));
    }
}

static bool is_held(const tf_uplinks *uplinks, tf_time now, tf_route route, size_t i)
{
    return now < uplinks->list[i].holds[route].until;
}

void tf_uplinks_failed(tf_uplinks *uplinks, tf_time now, tf_route route)
{
    size_t at = tf_uplinks_of(uplinks, route);
    if (at == uplinks->count) {
        return;
    }
    tf_uplink_hold *hold = &uplinks->list[at].holds[route];
    if (hold->span == 0 || now > hold->until + TF_UPLINK_HOLD_MAX) {
        hold->span = TF_UPLINK_HOLD;
    } else if (now >= hold->until) {
        hold->span = tf_time_min(2 * hold->span, TF_UPLINK_HOLD_MAX);
    }
    hold->until = now + hold->span;
}

/* The uplink that the stream should leave to the datagram route, or `count`. */
static size_t taken(const tf_uplinks *uplinks, tf_routes live)
{
    bool apart = !uplinks->together && !uplinks->paired && (live & TF_ROUTES_DATAGRAM) != 0;
    return apart ? tf_uplinks_of(uplinks, TF_ROUTE_DATAGRAM) : uplinks->count;
}

static bool is_better(const tf_uplinks *uplinks, tf_routes live, tf_route route, size_t i)
{
    size_t stream = tf_uplinks_of(uplinks, TF_ROUTE_STREAM);
    if (route == TF_ROUTE_STREAM) {
        return i != taken(uplinks, live) && (i < stream || stream == taken(uplinks, live));
    }
    return live == TF_ROUTES_BOTH && i < tf_uplinks_of(uplinks, route) &&
           (uplinks->together ? i >= stream : i > stream);
}

tf_time tf_uplinks_improve_at(const tf_uplinks *uplinks, tf_routes live, tf_route route)
{
    tf_time at = TF_NEVER;
    if (uplinks->count == 0 || (live & (1u << route)) == 0 || (uplinks->paired && route == TF_ROUTE_DATAGRAM)) {
        return TF_NEVER;
    }
    if (tf_uplinks_of(uplinks, route) == uplinks->count) {
        return 0; /* its interface has gone */
    }
    for (size_t i = 0; i < uplinks->count; i++) {
        if (is_better(uplinks, live, route, i)) {
            at = tf_time_min(at, uplinks->list[i].holds[route].until);
        }
    }
    return at;
}

size_t tf_uplinks_dial_order(const tf_uplinks *uplinks, tf_time now, tf_routes live, bool returning,
                             size_t out[TF_UPLINKS_MAX])
{
    bool all = !returning || tf_uplinks_of(uplinks, TF_ROUTE_STREAM) == uplinks->count;
    size_t count = 0;
    for (int rank = 0; rank <= 2; rank++) {
        for (size_t i = 0; i < uplinks->count; i++) {
            int own = is_held(uplinks, now, TF_ROUTE_STREAM, i) ? 2 : i == taken(uplinks, live) ? 1 : 0;
            if (own == rank && (all || (own == 0 && is_better(uplinks, live, TF_ROUTE_STREAM, i)))) {
                out[count++] = i;
            }
        }
    }
    return count;
}

tf_time tf_uplinks_head_start(tf_time limit, size_t count)
{
    return tf_time_min(HEAD_START_MAX, tf_time_min(limit, ALL_STARTED) / count);
}

void tf_uplinks_joined(tf_uplinks *uplinks, tf_time now, const char *name, bool returning)
{
    size_t at = find(uplinks, name);
    if (!returning && at > tf_uplinks_of(uplinks, TF_ROUTE_STREAM)) {
        tf_uplinks_failed(uplinks, now, TF_ROUTE_STREAM);
    }
    place(uplinks, TF_ROUTE_STREAM, at);
}

/* Lower is better. The stream has passed over the uplinks before its own, so those are probably dead. */
static int datagram_rank(const tf_uplinks *uplinks, tf_time now, size_t i)
{
    size_t stream = tf_uplinks_of(uplinks, TF_ROUTE_STREAM);
    if (uplinks->list[i].tried) {
        return 4;
    }
    if (is_held(uplinks, now, TF_ROUTE_DATAGRAM, i)) {
        return 3;
    }
    return i < stream ? 2 : i == stream && !uplinks->together ? 1 : 0;
}

void tf_uplinks_move_datagram(tf_uplinks *uplinks, tf_time now, bool fresh)
{
    size_t best = 0;
    bool exhausted = true;
    for (size_t i = 0; i < uplinks->count; i++) {
        exhausted = exhausted && uplinks->list[i].tried;
    }
    for (size_t i = 0; i < uplinks->count; i++) {
        if (fresh || exhausted) {
            uplinks->list[i].tried = false;
        }
        best = datagram_rank(uplinks, now, i) < datagram_rank(uplinks, now, best) ? i : best;
    }
    uplinks->list[best].tried = true;
    place(uplinks, TF_ROUTE_DATAGRAM, uplinks->paired ? tf_uplinks_of(uplinks, TF_ROUTE_STREAM) : best);
}

void tf_uplinks_session_over(tf_uplinks *uplinks)
{
    for (size_t i = 0; i < uplinks->count; i++) {
        uplinks->list[i].routes = 0;
        uplinks->list[i].holds[TF_ROUTE_DATAGRAM] = (tf_uplink_hold){0};
    }
}
