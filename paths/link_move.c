/* The peer's datagram address has changed, or somebody races copies of its packets: both addresses are challenged, and the
 * old one wins if it answers. Who copies packets to both meanwhile is the edge. */
#include "paths/link_private.h"

/* One address in so many of a series is tested anyway: the probe that follows a test may make the NAT keep it. */
#define SERIES_TESTED 64u
#define LATE_SPAN (4 * TF_LINK_RTT_MAX) /* covers the answer, and the next packet from that address */

/* RFC 9000 8.2.4: what was measured may have been measured through one who stands nearer than the peer and passes packets
 * on, so the old address has at least as long as it would have before any measurement. */
static tf_time span(const tf_link *link, tf_time pto)
{
    tf_time rtt = tf_time_min(link->routes[TF_ROUTE_DATAGRAM].rtt.smoothed, TF_LINK_RTT_MAX);
    tf_time most = tf_time_max(TF_MOVE_SPAN_MAX, 2 * rtt);
    tf_link_rtt unmeasured;
    tf_link_rtt_init(&unmeasured);
    return tf_time_min(TF_MOVE_PTOS * tf_time_max(pto, tf_link_rtt_pto(&unmeasured)), most);
}

/* The peer may have no keys any more but those of the generation that is not confirmed here: both addresses are asked under
 * them, too. */
static void want(tf_link *link, size_t address)
{
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        tf_link_keys keys = link->datagram.generations[i].keys;
        link->datagram.move.wanted[address][i] = keys == TF_LINK_KEYS_CURRENT || keys == TF_LINK_KEYS_UNCONFIRMED;
    }
}

/* From here on base packets may go to the new address, too: what is to be proved with them need not wait for its time. */
static void answered(tf_link *link, tf_time now)
{
    link->datagram.move.answered = true;
    tf_link_spacing_moved(link);
    tf_link_datagram_challenge(link, now);
    if (link->routes[TF_ROUTE_DATAGRAM].verdict == TF_VERDICT_DOWN) {
        tf_link_route_probe(&link->routes[TF_ROUTE_DATAGRAM], now);
    }
}

static void begin_test(tf_link *link, tf_time now, bool postponed)
{
    tf_time pto = tf_link_rtt_pto(&link->routes[TF_ROUTE_DATAGRAM].rtt);
    tf_link_move *move = &link->datagram.move;
    if (now >= move->late_until) {
        *move = (tf_link_move){.tokens = {tf_rand_u64(link->bond->config.rand), tf_rand_u64(link->bond->config.rand)}};
    }
    move->testing = true;
    move->postponed = postponed;
    move->again_at = now + pto;
    move->ends_at = now + span(link, pto);
    want(link, TF_LINK_MOVE_OLD);
    if (move->answered) {
        answered(link, now);
    } else {
        want(link, TF_LINK_MOVE_NEW);
        tf_link_datagram_challenge(link, now);
    }
}

/* The route carries only keepalives, each byte is paid for, and a failover would use the stream. */
static bool may_postpone(const tf_link *link)
{
    return link->leg.metered && tf_plan_holds(&link->plan, TF_ROUTE_DATAGRAM) &&
           tf_plan_is_flowing(&link->plan, TF_ROUTE_STREAM) && link->routes[TF_ROUTE_DATAGRAM].verdict == TF_VERDICT_UP;
}

/* Behind a NAT that forgets idle flows, each keepalive comes from a new address. Testing them all would triple the cost. */
void tf_link_datagram_moved_again(tf_link *link, tf_time now)
{
    tf_link_enter(link, now);
    tf_link_datagram *d = &link->datagram;
    if ((d->move.testing && !tf_link_datagram_move_is_stale(link)) || link->bond->state != TF_LINK_OPEN ||
        tf_link_datagram_sending(link) == NULL) {
        return;
    }
    tf_time keepalive = link->bond->config.peer_keepalive;
    d->series = now < d->settles_at ? d->series + 1 : 0;
    d->settles_at = tf_time_add(tf_time_add(now, keepalive), keepalive / 2);
    if (d->series % SERIES_TESTED != 0 && may_postpone(link)) {
        d->move = (tf_link_move){.postponed = true};
    } else {
        begin_test(link, now, false);
    }
}

void tf_link_datagram_moved(tf_link *link, tf_time now)
{
    link->datagram.move.late_until = 0;
    tf_link_datagram_moved_again(link, now);
}

void tf_link_move_resume(tf_link *link, tf_time now)
{
    const tf_link_datagram *d = &link->datagram;
    if (d->move.postponed && !d->move.testing && (d->settles_at <= now || !may_postpone(link))) {
        begin_test(link, now, true);
    }
}

bool tf_link_datagram_move_is_stale(const tf_link *link)
{
    return link->datagram.move.postponed && !link->datagram.move.answered;
}

bool tf_link_datagram_move_answered(const tf_link *link)
{
    return link->datagram.move.testing && link->datagram.move.answered;
}

static void decide(tf_link *link, bool moved)
{
    tf_link_move *move = &link->datagram.move;
    *move = (tf_link_move){.decided = true, .moved = moved};
    if (moved) {
        tf_link_congestion_restart(&link->datagram.cc);
        link->routes[TF_ROUTE_DATAGRAM].rtt.measured = false; /* the next sample starts it anew (RFC 9000 9.4) */
        link->routes[TF_ROUTE_DATAGRAM].mapped_at = link->bond->now;
        tf_link_mtu_restart(&link->datagram.mtu);
    }
}

/* The new path may be much slower than the one that was measured, so the answers may still come. */
static void end_unanswered(tf_link_move *move, tf_time now)
{
    *move =
        (tf_link_move){.decided = true, .tokens = {move->tokens[0], move->tokens[1]}, .late_until = now + LATE_SPAN};
}

static void note_late_answer(tf_link_move *move, uint64_t token)
{
    if (token == move->tokens[TF_LINK_MOVE_OLD]) {
        move->late_until = 0;
    } else if (token == move->tokens[TF_LINK_MOVE_NEW]) {
        move->answered = true;
    }
}

void tf_link_move_response(tf_link *link, tf_time now, uint64_t token)
{
    tf_link_move *move = &link->datagram.move;
    if (!move->testing) {
        if (now < move->late_until) {
            note_late_answer(move, token);
        }
        return;
    }
    if (token == move->tokens[TF_LINK_MOVE_OLD]) {
        decide(link, false);
    } else if (token == move->tokens[TF_LINK_MOVE_NEW] && !move->answered) {
        answered(link, now);
    }
}

tf_time tf_link_move_deadline(const tf_link *link)
{
    const tf_link_move *move = &link->datagram.move;
    if (move->testing) {
        return tf_time_min(move->again_at, move->ends_at);
    }
    return move->postponed ? link->datagram.settles_at : TF_NEVER;
}

void tf_link_move_tick(tf_link *link, tf_time now)
{
    tf_link_move *move = &link->datagram.move;
    if (!move->testing) {
        return;
    }
    if (move->ends_at <= now && move->answered) {
        decide(link, true);
    } else if (move->ends_at <= now) {
        end_unanswered(move, now);
    } else if (move->again_at <= now) {
        move->again_at = now + tf_link_rtt_pto(&link->routes[TF_ROUTE_DATAGRAM].rtt);
        want(link, TF_LINK_MOVE_OLD);
        if (!move->answered) {
            want(link, TF_LINK_MOVE_NEW);
        }
    }
}
