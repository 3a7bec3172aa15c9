#include "node/lab/sim/tcp.h"

#include <stdlib.h>

#define RING 8192u
#define RECEIVE_WINDOW (3u << 20)
#define ACK_DELAY (40 * TF_MS)
#define QUICK_ACKS 16u
#define TIMEOUT_MIN (200 * TF_MS)
#define TIMEOUT_MAX (120 * TF_SECOND)

typedef struct segment {
    uint64_t end; /* offset after its last byte */
    size_t len;
    uint64_t packet; /* its latest transmission */
    bool received;
    bool acked;
    bool lost;
} segment;

typedef struct transmission {
    uint64_t segment;
    tf_time at;
    uint64_t delivered; /* this and the next two: the state when it left, for the rate sample */
    tf_time delivered_at;
    tf_time flight_began;
    bool app_limited;
    bool arrived;
} transmission;

/* One direction: its sender, and its receiver at the other end. */
typedef struct way {
    sim_tcp_info info;
    congestion_state control;
    congestion_state before_timeout;
    segment segments[RING];
    uint64_t first_unacked;
    uint64_t first_missing; /* at the receiver */
    uint64_t first_lost;    /* no earlier segment waits for a retransmission */
    uint64_t segment_count;
    transmission packets[RING];
    uint64_t last_sent;
    uint64_t last_judged;
    uint64_t last_arrived;
    uint64_t recovery_ends;  /* with the ack of this packet */
    uint64_t timeout_packet; /* an ack of an earlier one shows that the timeout was spurious; 0: none */
    uint64_t round_ends;
    uint64_t most_in_flight[2]; /* in this round trip, and the last */
    uint64_t delivered;
    uint64_t app_limited_until;
    tf_time delivered_at;
    tf_time flight_began;
    tf_time rtt_var;
    tf_time sent_at;
    tf_time paced_at;
    tf_time timer_at;
    tf_time ack_at;
    unsigned expiries; /* since the last ack; the first is a probe */
    bool was_idle;
} way;

struct sim_tcp {
    way ways[2];
};

sim_tcp *sim_tcp_new(congestion_kind kind, tf_time now, tf_time rtt)
{
    sim_tcp *tcp = calloc(1, sizeof(*tcp));
    for (unsigned end = 0; tcp != NULL && end < 2; end++) {
        way *w = &tcp->ways[end];
        w->info.srtt = tf_time_max(rtt, 1);
        w->rtt_var = rtt / 2;
        w->info.stuck_since = w->timer_at = w->ack_at = TF_NEVER;
        congestion_init(&w->control, kind, now, w->info.srtt);
        w->info.window = (uint64_t)w->control.window;
    }
    return tcp;
}

void sim_tcp_free(sim_tcp *tcp)
{
    free(tcp);
}

const sim_tcp_info *sim_tcp_get_info(const sim_tcp *tcp, unsigned end)
{
    return &tcp->ways[end].info;
}

static uint64_t in_flight(const way *w)
{
    return w->last_sent - w->last_judged;
}

static tf_time timeout(const way *w)
{
    return w->info.srtt + tf_time_max(4 * w->rtt_var, TIMEOUT_MIN);
}

static void arm(way *w, tf_time now)
{
    tf_time probe = 2 * w->info.srtt + (in_flight(w) == 1 ? TIMEOUT_MIN : 2 * TF_MS);
    tf_time wait = w->expiries == 0 ? tf_time_min(probe, timeout(w)) : timeout(w) << tf_time_min(w->expiries - 1, 10);
    w->timer_at = in_flight(w) == 0 ? TF_NEVER : now + tf_time_min(wait, TIMEOUT_MAX);
}

/* -- in ------------------------------------------------------------------------------------------------------------ */

static void take_data(way *w, tf_time now, uint64_t number)
{
    transmission *t = &w->packets[number % RING];
    bool in_order = t->segment == w->first_missing && number == w->last_arrived + 1;
    t->arrived = true;
    w->last_arrived = number;
    if (t->segment >= w->first_missing) {
        w->segments[t->segment % RING].received = true;
    }
    while (w->first_missing < w->segment_count && w->segments[w->first_missing % RING].received) {
        w->info.received = w->segments[w->first_missing++ % RING].end;
    }
    bool may_wait = in_order && w->first_missing == t->segment + 1 && w->ack_at == TF_NEVER && number > QUICK_ACKS;
    w->ack_at = may_wait ? now + ACK_DELAY : now;
}

/* Returns whether the packet has arrived. */
static bool judge(way *w, uint64_t number)
{
    const transmission *t = &w->packets[number % RING];
    segment *s = &w->segments[t->segment % RING];
    if (t->segment >= w->first_unacked) {
        s->acked = s->acked || t->arrived;
        s->lost = !s->acked && s->packet == number;
        w->first_lost = s->lost && t->segment < w->first_lost ? t->segment : w->first_lost;
    }
    if (!t->arrived && number > w->recovery_ends) {
        w->recovery_ends = w->last_sent;
        congestion_lost(&w->control);
    }
    return t->arrived;
}

static congestion_ack sample(way *w, tf_time now, uint64_t number, uint64_t acked)
{
    const transmission *t = &w->packets[number % RING];
    tf_time rtt = tf_time_max(now - t->at, 1);
    tf_time interval = tf_time_max(tf_time_max(t->at - t->flight_began, now - t->delivered_at), rtt);
    w->rtt_var = (3 * w->rtt_var + tf_time_max(rtt, w->info.srtt) - tf_time_min(rtt, w->info.srtt)) / 4;
    w->info.srtt = (7 * w->info.srtt + rtt) / 8;
    w->delivered += acked;
    w->delivered_at = now;
    w->flight_began = t->at;
    return (congestion_ack){.now = now,
                            .rtt = rtt,
                            .acked = acked,
                            .in_flight = in_flight(w),
                            .most_in_flight = w->most_in_flight[w->most_in_flight[1] > w->most_in_flight[0]],
                            .rate = (double)(w->delivered - t->delivered) * TF_SECOND / (double)interval,
                            .app_limited = t->app_limited,
                            .after_idle = w->was_idle,
                            .new_round = number > w->round_ends,
                            .recovering = number <= w->recovery_ends};
}

static void take_ack(way *w, tf_time now, uint64_t number)
{
    uint64_t acked = 0;
    if (number < w->timeout_packet) {
        w->control = w->before_timeout;
        w->recovery_ends = 0;
    }
    w->timeout_packet = 0;
    while (w->last_judged < number) {
        acked += judge(w, ++w->last_judged) ? 1 : 0;
    }
    while (w->first_unacked < w->segment_count && w->segments[w->first_unacked % RING].acked) {
        w->info.acked = w->segments[w->first_unacked++ % RING].end;
        w->info.stuck_since = w->info.acked == w->info.written ? TF_NEVER : now;
    }
    congestion_ack ack = sample(w, now, number, acked);
    congestion_acked(&w->control, &ack);
    if (ack.new_round) {
        w->round_ends = w->last_sent;
        w->most_in_flight[1] = w->most_in_flight[0];
        w->most_in_flight[0] = 0;
    }
    w->expiries = 0;
    w->was_idle = false;
    arm(w, now);
}

void sim_tcp_receive(sim_tcp *tcp, unsigned end, tf_time now, const sim_tcp_packet *packet)
{
    if (packet->number != 0) {
        take_data(&tcp->ways[1 - end], now, packet->number);
    }
    if (packet->ack > tcp->ways[end].last_judged) {
        take_ack(&tcp->ways[end], now, packet->ack);
    }
}

/* -- out ----------------------------------------------------------------------------------------------------------- */

void sim_tcp_write(sim_tcp *tcp, unsigned end, tf_time now, uint64_t len)
{
    way *w = &tcp->ways[end];
    if (w->info.written - w->info.sent < SIM_TCP_SEGMENT && in_flight(w) < w->info.window) {
        w->app_limited_until = w->delivered + in_flight(w) + 1;
    }
    if (w->info.acked == w->info.written && now - w->sent_at > timeout(w)) {
        congestion_idled(&w->control, (now - w->sent_at) / timeout(w));
    }
    w->info.written += len;
    w->info.stuck_since = tf_time_min(w->info.stuck_since, now);
}

static bool may_send(const way *w)
{
    bool has_new = w->info.sent < w->info.written && w->info.sent - w->info.acked < RECEIVE_WINDOW &&
                   w->segment_count - w->first_unacked < RING;
    return (w->first_lost < w->segment_count || has_new) && in_flight(w) < w->info.window && in_flight(w) < RING / 2;
}

static void transmit(way *w, tf_time now, uint64_t index, sim_tcp_packet *out)
{
    if (index == w->segment_count) {
        uint64_t unsent = w->info.written - w->info.sent;
        size_t len = unsent < SIM_TCP_SEGMENT ? (size_t)unsent : SIM_TCP_SEGMENT;
        w->info.sent += len;
        w->segments[w->segment_count++ % RING] = (segment){.end = w->info.sent, .len = len};
    } else {
        w->info.retransmitted++;
    }
    if (in_flight(w) == 0) {
        w->delivered_at = w->flight_began = now;
        w->was_idle = w->delivered < w->app_limited_until;
    }
    segment *s = &w->segments[index % RING];
    s->lost = false;
    s->packet = ++w->last_sent;
    w->packets[s->packet % RING] = (transmission){.segment = index,
                                                  .at = now,
                                                  .delivered = w->delivered,
                                                  .delivered_at = w->delivered_at,
                                                  .flight_began = w->flight_began,
                                                  .app_limited = w->delivered < w->app_limited_until};
    w->most_in_flight[0] = in_flight(w) > w->most_in_flight[0] ? in_flight(w) : w->most_in_flight[0];
    w->sent_at = now;
    if (w->control.pace > 0 && s->packet >= 10) { /* Linux does not pace the initial window */
        w->paced_at = now + (tf_time)((double)s->len / SIM_TCP_SEGMENT / w->control.pace * TF_SECOND);
    }
    *out = (sim_tcp_packet){.number = s->packet, .len = s->len};
}

static void expire(way *w, tf_time now, sim_tcp_packet *out)
{
    if (w->first_unacked == w->segment_count) { /* only needless copies are unacked */
        w->timer_at = TF_NEVER;
        return;
    }
    if (++w->expiries == 2) {
        w->before_timeout = w->control;
        w->recovery_ends = w->timeout_packet = w->last_sent + 1;
        congestion_timed_out(&w->control);
    }
    transmit(w, now, w->expiries == 1 ? w->segment_count - 1 : w->first_unacked, out);
    arm(w, now);
}

bool sim_tcp_pull(sim_tcp *tcp, unsigned end, tf_time now, sim_tcp_packet *out)
{
    way *w = &tcp->ways[end];
    way *back = &tcp->ways[1 - end];
    *out = (sim_tcp_packet){0};
    w->info.window = (uint64_t)w->control.window;
    while (w->first_lost < w->segment_count && !w->segments[w->first_lost % RING].lost) {
        w->first_lost++;
    }
    if (w->timer_at <= now) {
        expire(w, now, out);
    }
    if (out->number == 0 && may_send(w) && w->paced_at <= now) {
        transmit(w, now, w->first_lost, out);
        if (w->expiries == 0 || w->timer_at == TF_NEVER) {
            arm(w, now);
        }
    }
    if (out->number == 0 && back->ack_at > now) {
        return false;
    }
    out->ack = back->last_arrived;
    back->ack_at = TF_NEVER;
    return true;
}

tf_time sim_tcp_deadline(const sim_tcp *tcp, unsigned end)
{
    const way *w = &tcp->ways[end];
    return tf_time_min(tf_time_min(w->timer_at, tcp->ways[1 - end].ack_at), may_send(w) ? w->paced_at : TF_NEVER);
}
