#include "node/lab/sim/congestion.h"

#define INITIAL_WINDOW 10.0
#define CUBIC_BETA 0.7
#define CUBIC_C 0.4
#define HYSTART_WINDOW 16.0
#define HYSTART_SAMPLES 8u
#define HYSTART_SPACING (2 * TF_MS)
#define BBR_HIGH_GAIN 2.885
#define BBR_WINDOW_MIN 4.0
#define BBR_PHASES 8u
#define BBR_FLAT_ROUNDS 3u
#define BBR_RTT_AGE (10 * TF_SECOND)
#define BBR_PROBE_TIME (200 * TF_MS)

static double least(double a, double b)
{
    return a < b ? a : b;
}

static double most(double a, double b)
{
    return a > b ? a : b;
}

static double seconds(tf_time span)
{
    return (double)span / TF_SECOND;
}

/* -- CUBIC --------------------------------------------------------------------------------------------------------- */

static double cube_root(double x)
{
    double root = 1 + x / 3;
    for (unsigned i = 0; i < 40; i++) {
        root = (2 * root + x / (root * root)) / 3;
    }
    return root;
}

/* HyStart: the acks of a round come in one long train, or all of them are late. */
static bool cubic_has_filled_path(congestion_state *c, const congestion_ack *ack)
{
    tf_time margin = tf_time_min(tf_time_max(c->min_rtt / 8, 4 * TF_MS), 16 * TF_MS);
    if (ack->new_round) {
        c->cubic.round_at = c->cubic.train_at = ack->now;
        c->cubic.round_rtt = TF_NEVER;
        c->cubic.samples = 0;
    }
    c->cubic.train_at = ack->now - c->cubic.train_at <= HYSTART_SPACING ? ack->now : c->cubic.train_at;
    c->cubic.round_rtt = tf_time_min(c->cubic.round_rtt, ack->rtt);
    bool late = ++c->cubic.samples > HYSTART_SAMPLES && c->cubic.round_rtt > c->min_rtt + margin;
    return late || c->cubic.train_at - c->cubic.round_at > (c->min_rtt + TF_MS) / 2;
}

static void cubic_slow_start(congestion_state *c, const congestion_ack *ack)
{
    if (cubic_has_filled_path(c, ack) && c->window >= HYSTART_WINDOW) {
        c->cubic.threshold = c->window;
    } else if (c->window < 2 * (double)ack->most_in_flight) {
        c->window = least(c->window + (double)ack->acked, c->cubic.threshold);
    }
}

static void cubic_avoid(congestion_state *c, const congestion_ack *ack)
{
    if (c->cubic.epoch == 0) {
        c->cubic.epoch = ack->now;
        c->cubic.reno = c->window;
        c->cubic.last_max = most(c->cubic.last_max, c->window);
        c->cubic.plateau_after = cube_root((c->cubic.last_max - c->window) / CUBIC_C);
    }
    double t = seconds(ack->now - c->cubic.epoch + c->min_rtt) - c->cubic.plateau_after;
    double share = (double)ack->acked / c->window;
    c->cubic.reno += 3 * (1 - CUBIC_BETA) / (1 + CUBIC_BETA) * share;
    double target = most(c->cubic.last_max + CUBIC_C * t * t * t, c->cubic.reno);
    c->window += most(least(target, 1.5 * c->window) - c->window, 0.01) * share;
}

static void cubic_acked(congestion_state *c, const congestion_ack *ack)
{
    c->min_rtt = tf_time_min(c->min_rtt, ack->rtt);
    if (c->window < c->cubic.threshold) {
        cubic_slow_start(c, ack);
    } else if (!ack->recovering && (double)ack->most_in_flight + 1 > c->window) {
        cubic_avoid(c, ack);
    } else if (c->cubic.epoch != 0) { /* the curve waits while the window is not used */
        c->cubic.epoch += ack->now - c->cubic.acked_at;
    }
    c->cubic.acked_at = ack->now;
}

/* -- BBR ----------------------------------------------------------------------------------------------------------- */

static double bbr_rate(const congestion_state *c)
{
    double rate = 0;
    for (unsigned i = 0; i < CONGESTION_BBR_ROUNDS; i++) {
        rate = most(rate, c->bbr.rates[i]);
    }
    return rate;
}

static bool bbr_is_full(const congestion_state *c)
{
    return c->bbr.flat_rounds >= BBR_FLAT_ROUNDS;
}

static double bbr_window(const congestion_state *c, double gain)
{
    return gain * bbr_rate(c) * seconds(c->min_rtt) + BBR_WINDOW_MIN;
}

static void bbr_measure(congestion_state *c, const congestion_ack *ack)
{
    if (ack->rate > 0 && (!ack->app_limited || ack->rate >= bbr_rate(c))) {
        while (c->bbr.rates_round < c->round) {
            c->bbr.rates[++c->bbr.rates_round % CONGESTION_BBR_ROUNDS] = 0;
        }
        double *slot = &c->bbr.rates[c->round % CONGESTION_BBR_ROUNDS];
        *slot = most(*slot, ack->rate);
    }
    if (ack->new_round && !ack->app_limited && !bbr_is_full(c)) {
        bool grew = bbr_rate(c) >= 1.25 * c->bbr.full_rate;
        c->bbr.full_rate = grew ? bbr_rate(c) : c->bbr.full_rate;
        c->bbr.flat_rounds = grew ? 0 : c->bbr.flat_rounds + 1;
    }
    bool expired = ack->now > c->bbr.min_rtt_at + BBR_RTT_AGE;
    if (ack->rtt < c->min_rtt || expired) {
        c->min_rtt = ack->rtt;
        c->bbr.min_rtt_at = ack->now;
    }
    if (expired && !ack->after_idle && c->bbr.mode != BBR_PROBE_RTT) {
        c->bbr.mode = BBR_PROBE_RTT;
        c->bbr.probe_ends = 0;
        c->bbr.saved_window = c->window;
    }
}

static void bbr_probe_rtt(congestion_state *c, const congestion_ack *ack)
{
    if (c->bbr.probe_ends == 0 && (double)ack->in_flight <= BBR_WINDOW_MIN) {
        c->bbr.probe_ends = ack->now + tf_time_max(BBR_PROBE_TIME, c->min_rtt);
    } else if (c->bbr.probe_ends != 0 && ack->now >= c->bbr.probe_ends) {
        c->bbr.mode = bbr_is_full(c) ? BBR_PROBE_RATE : BBR_STARTUP;
        c->bbr.min_rtt_at = ack->now;
        c->window = most(c->window, c->bbr.saved_window);
    }
}

/* Moves on to the next mode or phase if it is due, and returns the pacing gain. */
static double bbr_advance(congestion_state *c, const congestion_ack *ack)
{
    static const double gains[BBR_PHASES] = {1, 1, 1, 1.25, 0.75, 1, 1, 1};
    bool drained = (double)ack->in_flight <= bbr_window(c, 1);
    switch (c->bbr.mode) {
    case BBR_STARTUP:
        c->bbr.mode = bbr_is_full(c) ? BBR_DRAIN : BBR_STARTUP;
        return BBR_HIGH_GAIN;
    case BBR_DRAIN:
        c->bbr.mode = drained ? BBR_PROBE_RATE : BBR_DRAIN;
        return 1 / BBR_HIGH_GAIN;
    case BBR_PROBE_RATE:
        if (ack->now - c->bbr.phase_at > c->min_rtt || (gains[c->bbr.phase] < 1 && drained)) {
            c->bbr.phase = (c->bbr.phase + 1) % BBR_PHASES;
            c->bbr.phase_at = ack->now;
        }
        return gains[c->bbr.phase];
    case BBR_PROBE_RTT:
        bbr_probe_rtt(c, ack);
        return 1;
    }
    TF_UNREACHABLE();
}

static void bbr_acked(congestion_state *c, congestion_ack ack)
{
    ack.app_limited = ack.app_limited || c->bbr.mode == BBR_PROBE_RTT;
    bbr_measure(c, &ack);
    double pace = 0.99 * bbr_advance(c, &ack) * bbr_rate(c);
    c->pace = bbr_is_full(c) ? pace : most(pace, c->pace);
    double target = bbr_window(c, c->bbr.mode <= BBR_DRAIN ? BBR_HIGH_GAIN : 2);
    c->window = least(c->window + (double)ack.acked, bbr_is_full(c) ? target : most(target, c->window));
    c->window = c->bbr.mode == BBR_PROBE_RTT ? BBR_WINDOW_MIN : most(c->window, BBR_WINDOW_MIN);
}

/* -- both ---------------------------------------------------------------------------------------------------------- */

void congestion_init(congestion_state *c, congestion_kind kind, tf_time now, tf_time rtt)
{
    *c = (congestion_state){.kind = kind, .window = INITIAL_WINDOW, .min_rtt = rtt};
    c->cubic.threshold = 1e9;
    c->bbr.min_rtt_at = now;
    c->pace = kind == CONGESTION_BBR ? BBR_HIGH_GAIN * INITIAL_WINDOW / seconds(rtt) : 0;
}

void congestion_acked(congestion_state *c, const congestion_ack *ack)
{
    c->round += ack->new_round ? 1 : 0;
    if (c->kind == CONGESTION_CUBIC) {
        cubic_acked(c, ack);
    } else {
        bbr_acked(c, *ack);
    }
}

void congestion_lost(congestion_state *c)
{
    if (c->kind == CONGESTION_CUBIC) {
        c->cubic.last_max = c->window < c->cubic.last_max ? c->window * (1 + CUBIC_BETA) / 2 : c->window;
        c->window = c->cubic.threshold = most(c->window * CUBIC_BETA, 2);
        c->cubic.epoch = 0;
    }
}

void congestion_timed_out(congestion_state *c)
{
    congestion_lost(c);
    c->cubic.last_max = 0;
    c->window = 1;
}

void congestion_idled(congestion_state *c, uint64_t timeouts)
{
    if (c->kind == CONGESTION_CUBIC) {
        c->cubic.threshold = most(c->cubic.threshold, 0.75 * c->window);
        c->cubic.epoch = 0;
        for (; timeouts > 0 && c->window > INITIAL_WINDOW; timeouts--) {
            c->window = most(c->window / 2, INITIAL_WINDOW);
        }
    }
}
