#include "node/base/dial.h"

#define LIMIT_GROWN_MAX (5 * TF_SECOND)   /* covers a round trip of 4 s, and keeps the gaps between SYNs short */
#define CLOSED_FOR_LONG (540 * TF_SECOND) /* more than a restart or an upgrade takes */
#define CLOSED_PAUSE_MAX (20 * TF_SECOND) /* with several uplinks and relays, still less than idle traffic */
#define FULL_DIAL_EVERY 8u                /* finds a new address or a slower path for blocked TCP within minutes */
#define CUT_OFF_COST 16u                  /* a firewall's certificate takes the bytes of this many unanswered dials */
#define UDP_PAUSE_FIRST (5 * TF_SECOND)
#define UDP_TRIPS 4u        /* from a cookie to confirmed keys, and one to spare */
#define SEGMENT_SMALL 1200u /* fits the smallest MTU of IPv6 */
#define SEGMENT_SMALLEST 536u
#define STUCK_SMALLEST 2u /* stuck streams before SEGMENT_SMALLEST is used */

static bool datagram_is_up(const tf_link *link)
{
    return link != NULL && tf_link_verdict(link, TF_ROUTE_DATAGRAM) == TF_VERDICT_UP;
}

static bool stream_is_live(const tf_link *link)
{
    return link != NULL && (tf_link_live_routes(link) & TF_ROUTES_STREAM) != 0;
}

static tf_time longest_rtt(const tf_link *link)
{
    return link == NULL ? 0 : tf_time_max(tf_link_srtt(link, TF_ROUTE_STREAM), tf_link_srtt(link, TF_ROUTE_DATAGRAM));
}

static tf_time doubled(tf_time span, unsigned times, tf_time most)
{
    return times < 16 ? tf_time_min(span << times, most) : most;
}

tf_time tf_dial_limit(const tf_dial *dial, const tf_dial_view *view)
{
    tf_time trips = tf_time_min(4 * longest_rtt(view->link), TF_BACKOFF_MAX);
    if (!datagram_is_up(view->link)) {
        return tf_time_max(TF_DIAL_LIMIT, trips);
    }
    const unsigned doublings = tf_dial_is_light(dial) ? 0 : dial->timeouts;
    return doubled(TF_DIAL_LIMIT_REDUNDANT, doublings, LIMIT_GROWN_MAX) + trips;
}

tf_time tf_dial_hello(tf_dial *dial, const tf_dial_view *view, tf_time rtt, bool has_list)
{
    tf_time limit = tf_dial_limit(dial, view);
    if (has_list && !dial->unwelcomed) {
        limit = tf_time_min(limit, TF_DIAL_LIMIT_REDUNDANT + 2 * rtt);
    }
    dial->unwelcomed = true;
    return limit + 2 * rtt;
}

unsigned tf_dial_max_segment(const tf_dial *dial)
{
    if (dial->stuck == 0) {
        return 0;
    }
    return dial->stuck < STUCK_SMALLEST ? SEGMENT_SMALL : SEGMENT_SMALLEST;
}

static tf_time backoff_cap(const tf_dial *dial, const tf_dial_view *view)
{
    bool recent = view->now - dial->lost_at < TF_BACKOFF_REDUNDANT_SPAN;
    tf_time cap = view->in_use && (recent || !view->refused) ? TF_BACKOFF_MAX_IN_USE : TF_BACKOFF_MAX;
    cap = dial->max_wait != 0 ? dial->max_wait : cap;
    return recent && datagram_is_up(view->link) ? tf_time_min(cap, TF_BACKOFF_MAX_REDUNDANT) : cap;
}

/* If even the smallest segments got stuck, more handshakes only cost bytes. */
static tf_time stuck_delay(const tf_dial *dial, const tf_dial_view *view)
{
    if (dial->stuck <= STUCK_SMALLEST) {
        return 0;
    }
    bool spare = datagram_is_up(view->link) || stream_is_live(view->link);
    return doubled(TF_SECOND, dial->stuck - STUCK_SMALLEST - 1, spare ? TF_BACKOFF_MAX : backoff_cap(dial, view));
}

/* The backoff counts from `from`, so that a dial that timed out is followed at once. */
static void schedule(tf_dial *dial, const tf_dial_view *view, tf_time from)
{
    if (dial->dialling) {
        return;
    }
    if (stream_is_live(view->link) && !dial->renewing && !dial->displaced) {
        dial->at = TF_NEVER;
        return;
    }
    tf_time wait = tf_backoff_next(&dial->backoff, view->rand, view->now, backoff_cap(dial, view));
    dial->at = tf_time_max(from + wait, view->now + tf_backoff_until_allowed(&dial->backoff, view->now));
    dial->at = tf_time_max(dial->at, dial->joined_at + stuck_delay(dial, view));
}

bool tf_dial_soon(tf_dial *dial, tf_time now)
{
    if (!dial->dialling) {
        dial->at = now + tf_backoff_until_allowed(&dial->backoff, now);
    }
    return !dial->dialling;
}

bool tf_dial_renew(tf_dial *dial, tf_time now)
{
    const bool ends_pause = dial->is_sparing && !dial->renewing;
    dial->renewing = true;
    dial->spared = 0; /* a full dial comes next */
    return (dial->at == TF_NEVER || dial->displaced || ends_pause) && tf_dial_soon(dial, now);
}

void tf_dial_begin(tf_dial *dial, const tf_dial_view *view)
{
    tf_backoff_dial(&dial->backoff, view->now);
    dial->lost_at = dial->began_at == 0 ? view->now : dial->lost_at;
    dial->began_at = view->now;
    dial->at = TF_NEVER;
    dial->dialling = true;
    dial->returning = dial->displaced && !dial->renewing && stream_is_live(view->link);
    if (view->now - dial->joined_at >= TF_MTU_RAISE) {
        dial->stuck = 0;
        dial->counted = false;
    }
}

void tf_dial_failed(tf_dial *dial, const tf_dial_view *view)
{
    dial->timeouts += view->now - dial->began_at >= TF_SECOND ? 1 : 0;
    dial->dialling = dial->returning = false;
    schedule(dial, view, dial->began_at);
}

void tf_dial_refused(tf_dial *dial, const tf_dial_view *view, tf_time cap)
{
    tf_time most = dial->max_wait != 0 ? dial->max_wait : cap;
    tf_time pause = tf_backoff_refused(&dial->backoff, view->now, most, tf_rand_u64(view->rand));
    dial->at = tf_time_max(dial->at, view->now + pause);
}

void tf_dial_port_closed(tf_dial *dial, const tf_dial_view *view)
{
    if (dial->closed_at == 0) {
        dial->closed_at = view->now;
    }
    tf_time age = view->now - dial->closed_at;
    if (age >= CLOSED_FOR_LONG && dial->max_wait == 0) {
        dial->at =
            tf_time_max(dial->at, view->now + tf_backoff_handshake(age, CLOSED_PAUSE_MAX, tf_rand_u64(view->rand)));
    }
}

/* A handshake over UDP has already shown that this is more than a short fault. */
bool tf_dial_blocked(tf_dial *dial, const tf_dial_view *view, bool connected)
{
    if (!datagram_is_up(view->link) || stream_is_live(view->link)) {
        return false;
    }
    if (dial->blocked_at == 0) {
        dial->blocked_at = view->now;
    }
    const tf_time age = view->now - dial->blocked_at;
    dial->is_sparing = dial->by_udp || age >= CLOSED_FOR_LONG;
    if (dial->is_sparing && dial->max_wait == 0) {
        dial->spared++;
        dial->cut_off = connected ? dial->cut_off + 1 : 0;
        const tf_time usual = tf_time_max(CLOSED_PAUSE_MAX, 2 * view->keepalive); /* costs less than an idle stream */
        const tf_time cap = doubled(usual, dial->cut_off, CUT_OFF_COST * usual);
        const tf_time pause = tf_backoff_handshake(TF_NEVER, cap, tf_rand_u64(view->rand));
        dial->at = tf_time_max(dial->at, view->now + tf_time_min(pause, age));
    }
    return true;
}

bool tf_dial_is_light(const tf_dial *dial)
{
    return dial->spared % FULL_DIAL_EVERY != 0;
}

static void forget_block(tf_dial *dial)
{
    dial->blocked_at = 0;
    dial->is_sparing = false;
    dial->spared = dial->cut_off = 0;
}

void tf_dial_unanswered(tf_dial *dial)
{
    if (dial->counted) {
        dial->stuck--;
        dial->counted = false;
    }
}

void tf_dial_joined(tf_dial *dial, tf_time now, bool by_fallback)
{
    tf_backoff_up(&dial->backoff, now);
    dial->joined_at = now;
    dial->closed_at = 0;
    dial->by_udp = false;
    forget_block(dial);
    dial->timeouts = 0;
    dial->dialling = dial->returning = dial->renewing = dial->counted = dial->unwelcomed = false;
    dial->displaced = by_fallback;
    dial->at = by_fallback ? now + doubled(TF_DIAL_SPACING, dial->stuck, TF_BACKOFF_MAX) : TF_NEVER;
}

void tf_dial_joined_by_udp(tf_dial *dial, tf_time now)
{
    tf_dial_joined(dial, now, false);
    dial->by_udp = true;
}

bool tf_dial_wants_udp(const tf_dial *dial, const tf_link *link)
{
    if (link == NULL || dial->renewing) {
        return !stream_is_live(link);
    }
    return tf_link_live_routes(link) == 0 && tf_link_verdict(link, TF_ROUTE_DATAGRAM) != TF_VERDICT_JOINING;
}

void tf_udp_pause_extend(tf_udp_pause *pause, tf_time now, tf_time rtt)
{
    pause->span = tf_time_min(tf_time_max(2 * pause->span, UDP_PAUSE_FIRST), TF_COSTLY_PAUSE_MAX);
    pause->until = now + UDP_TRIPS * rtt + pause->span;
}

void tf_dial_lost(tf_dial *dial, const tf_dial_view *view)
{
    forget_block(dial);
    dial->lost_at = view->now;
    dial->displaced = false;
    tf_backoff_down(&dial->backoff, view->now);
    schedule(dial, view, view->now);
}

/* A stream that passes the small packets of a handshake and nothing more may have met an MTU black hole. */
static const char *stream_down(tf_dial *dial, const tf_dial_view *view)
{
    tf_backoff_down(&dial->backoff, view->now);
    if (dial->dialling || (dial->at != TF_NEVER && !dial->displaced)) {
        return NULL;
    }
    if (view->now - dial->joined_at < TF_PROGRESS_SPAN + 20 * longest_rtt(view->link)) {
        dial->stuck += dial->counted ? 0 : 1;
        dial->counted = true;
    } else if (dial->stuck > STUCK_SMALLEST) {
        dial->stuck = STUCK_SMALLEST;
    }
    dial->lost_at = view->now;
    (void)tf_dial_soon(dial, view->now);
    dial->at = tf_time_max(dial->at, dial->joined_at + stuck_delay(dial, view));
    return "stream_down";
}

const char *tf_dial_verdict(tf_dial *dial, const tf_dial_view *view, const tf_link_event *event)
{
    if (event->route == TF_ROUTE_DATAGRAM) {
        bool revived = event->verdict == TF_VERDICT_UP &&
                       (event->before == TF_VERDICT_DOWN || event->before == TF_VERDICT_JOINING);
        bool lost = event->verdict == TF_VERDICT_DOWN;
        if (lost) {
            forget_block(dial);
        }
        if ((!revived && !lost) || stream_is_live(view->link) || !tf_dial_soon(dial, view->now)) {
            return NULL;
        }
        return lost ? "datagram_down" : "datagram_revived";
    }
    if (event->verdict == TF_VERDICT_DOWN) {
        return stream_down(dial, view);
    }
    if (stream_is_live(view->link)) {
        tf_backoff_up(&dial->backoff, view->now);
        forget_block(dial);
        dial->stuck -= dial->counted ? 1 : 0; /* the old socket has recovered */
        dial->counted = false;
        dial->at = dial->renewing || dial->displaced ? dial->at : TF_NEVER;
    }
    return NULL;
}

tf_time tf_dial_seek(tf_dial *dial, const tf_dial_view *view, tf_time improve_at)
{
    if (dial->dialling || dial->renewing || !stream_is_live(view->link)) {
        return dial->at;
    }
    dial->displaced = improve_at != TF_NEVER;
    if (!dial->displaced) {
        dial->at = TF_NEVER;
    } else if (dial->at == TF_NEVER) {
        dial->at = view->now + TF_DIAL_SPACING;
    }
    return tf_time_max(dial->at, improve_at);
}

tf_time tf_dial_user_timeout(const tf_link *link, tf_time rtt, tf_time session_timeout, bool crawling)
{
    tf_time base = TF_TCP_USER_TIMEOUT_MS * TF_MS;
    if (crawling || !datagram_is_up(link)) {
        base = tf_time_max(base, tf_time_min(TF_IDLE_LIMIT, session_timeout / 20)); /* it delays that timeout */
    }
    return base + 4 * tf_time_max(rtt, longest_rtt(link));
}
