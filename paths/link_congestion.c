#include "paths/link_congestion.h"

#define PACKET ((size_t)TF_PACKET_BASE)
#define WINDOW_INITIAL ((size_t)(TF_CWND_INITIAL))
#define WINDOW_MIN ((size_t)(TF_CWND_MIN))
#define WINDOW_MAX ((size_t)(TF_CWND_MAX))
#define WINDOW_NOISY WINDOW_INITIAL /* losses that look like noise do not take it below */
#define QUEUE_PACKETS 3u            /* Veno: fewer of ours in the queue of the path are none */
#define NOISE_PARTS 4u              /* where one in so many bytes is lost, it is no noise (a policer has no queue) */
#define GROWTH_TIME (125 * TF_MS) /* on a longer path it still grows by a packet in this time (scenario loss-far) */
#define SHORT_QUEUE_MAX                                                                                                \
    (15 * TF_MS)                   /* above the jitter of a radio link, and below the queue that link_flight.c keeps */
#define NOISE_STEP (2 * TF_SECOND) /* rarer losses than this hardly slow TCP */
#define NOISE_LOSS_MAX 20u         /* of 1000, as in BBRv2; quick growth adds to heavier loss (sim_narrow policer) */
#define NOISE_STEPS_MAX 8u
#define BURST_PACKETS 10u
#define BURST_TIME (2 * TF_MS)

void tf_link_congestion_init(tf_link_congestion *cc)
{
    *cc = (tf_link_congestion){.window = WINDOW_INITIAL, .threshold = SIZE_MAX};
}

void tf_link_congestion_restart(tf_link_congestion *cc)
{
    cc->window = WINDOW_INITIAL;
    cc->threshold = SIZE_MAX;
    cc->missed = 0;
    cc->unproved = 0;
    cc->limited = false;
    cc->pace_at = 0;
    cc->full_queue = 0;
    cc->noise_until = 0;
    cc->policer = (tf_link_policer){0};
}

bool tf_link_congestion_has_room(const tf_link_congestion *cc)
{
    return cc->in_flight + PACKET <= cc->window + cc->flow_flight;
}

tf_time tf_link_congestion_pace(const tf_link_congestion *cc)
{
    return cc->pace_at;
}

/* The time that `bytes` take at 5/4 of window per round trip, twice that in slow start. */
static tf_time spacing(const tf_link_congestion *cc, const tf_link_rtt *rtt, size_t bytes)
{
    uint64_t quarters = cc->window < cc->threshold ? 10 : 5;
    return bytes * rtt->smoothed * 4 / (quarters * cc->window);
}

void tf_link_congestion_sent(tf_link_congestion *cc, const tf_link_rtt *rtt, tf_time now, size_t bytes)
{
    tf_time burst = tf_time_max(spacing(cc, rtt, BURST_PACKETS * PACKET), BURST_TIME);
    if (now > burst && cc->pace_at < now - burst) {
        cc->pace_at = now - burst;
    }
    cc->pace_at += spacing(cc, rtt, bytes);
    cc->growth = (size_t)tf_time_max(PACKET, PACKET * rtt->smoothed / GROWTH_TIME);
    cc->in_flight += bytes;
}

void tf_link_congestion_sent_flow(tf_link_congestion *cc, size_t bytes)
{
    cc->in_flight += bytes;
    cc->flow_flight += bytes;
}

static tf_time queue_delay(const tf_link_rtt *rtt)
{
    return rtt->smoothed > rtt->least ? rtt->smoothed - rtt->least : 0;
}

/* Jitter is no queue (scenario loss-fast), but the bytes of our stream are in it (sim_narrow neighbor). */
static bool has_queue(const tf_link_congestion *cc, const tf_link_rtt *rtt)
{
    return queue_delay(rtt) > tf_time_min(cc->full_queue / 4 * 3, SHORT_QUEUE_MAX) &&
           (cc->window + cc->beside) * queue_delay(rtt) / rtt->smoothed >= QUEUE_PACKETS * PACKET;
}

bool tf_link_congestion_is_noisy(const tf_link_congestion *cc, tf_time now)
{
    return cc->noise_until > now + 2 * NOISE_STEP && cc->policer.limit == 0;
}

void tf_link_congestion_sent_backlog(tf_link_congestion *cc, const tf_link_rtt *rtt, tf_time now, size_t bytes)
{
    cc->pace_at = tf_time_max(cc->pace_at, tf_link_policer_sent(&cc->policer, now, bytes));
    if (cc->in_flight >= cc->window / 4 * 3 + cc->flow_flight) {
        cc->filled_at = now; /* test: congestion_window_grows_for_every_packet_of_a_large_ack */
    }
    cc->full_queue = tf_time_max(cc->full_queue, queue_delay(rtt));
    if (tf_link_congestion_is_noisy(cc, now) && queue_delay(rtt) < SHORT_QUEUE_MAX &&
        cc->policer.loss < NOISE_LOSS_MAX) {
        cc->growth = (size_t)tf_time_max(cc->growth, cc->window / 8); /* scenario loss-fast */
    } else if (cc->beside > cc->window / 4 && rtt->smoothed < GROWTH_TIME) {
        cc->growth /= 8; /* as in RFC 6356, two routes take little more than one TCP flow (sim_narrow neighbor) */
    }
}

static void note_loss(tf_link_congestion *cc, tf_time now, bool congested)
{
    cc->full_queue -= cc->full_queue / 128;
    if (congested) {
        cc->noise_until -= tf_time_min(cc->noise_until, NOISE_STEP);
    } else {
        cc->noise_until =
            tf_time_min(tf_time_max(cc->noise_until, now) + NOISE_STEP, now + NOISE_STEPS_MAX * NOISE_STEP);
    }
}

void tf_link_congestion_gone(tf_link_congestion *cc, size_t bytes)
{
    TF_ASSERT(bytes <= cc->in_flight);
    cc->in_flight -= bytes;
}

void tf_link_congestion_missed(tf_link_congestion *cc, size_t bytes)
{
    tf_link_congestion_gone(cc, bytes);
    cc->round_lost += bytes;
    cc->missed++;
}

void tf_link_congestion_acked(tf_link_congestion *cc, tf_time sent_at, size_t bytes)
{
    tf_link_congestion_gone(cc, bytes);
    cc->round_acked += bytes;
    if ((!cc->limited && sent_at > cc->filled_at) || sent_at <= cc->recovery) {
        return;
    }
    if (cc->window < cc->threshold) {
        cc->window += bytes;
    } else {
        cc->window += (size_t)tf_time_min(cc->growth * bytes / cc->window, bytes / 2);
    }
    if (cc->window > WINDOW_MAX) {
        cc->window = WINDOW_MAX;
    }
    if (cc->in_flight + 2 * PACKET < cc->window + cc->flow_flight) {
        cc->limited = false;
    }
}

/* Does the loss come from a full queue or a policer, or is it noise?
 * Test: congestion_noise_does_not_close_the_window. */
static bool is_congested(const tf_link_congestion *cc, const tf_link_rtt *rtt)
{
    if (has_queue(cc, rtt)) {
        return true;
    }
    return cc->round_lost >= WINDOW_NOISY / NOISE_PARTS && cc->round_lost * (NOISE_PARTS - 1) > cc->round_acked;
}

void tf_link_congestion_lost(tf_link_congestion *cc, const tf_link_rtt *rtt, tf_time now, tf_time sent_at)
{
    size_t missed = cc->missed;
    cc->missed = 0;
    if (sent_at <= cc->recovery) {
        cc->unproved += cc->unproved > 0 ? missed : 0;
        return;
    }
    cc->recovery = now;
    cc->unproved = missed;
    cc->before_window = cc->window;
    cc->before_threshold = cc->threshold;
    bool congested = is_congested(cc, rtt);
    note_loss(cc, now, congested);
    size_t window = congested ? cc->window * 7 / 10 : cc->window * 9 / 10;
    /* Test: congestion_reordering_does_not_close_the_window. */
    size_t least = congested && now >= cc->reorders_until ? WINDOW_MIN : WINDOW_NOISY;
    if (window < least) {
        window = cc->window < least ? cc->window : least;
    }
    cc->window = window;
    cc->threshold = window > least ? window : least;
    cc->round_acked = 0;
    cc->round_lost = 0;
}

void tf_link_congestion_came(tf_link_congestion *cc, size_t count)
{
    if (cc->unproved > count) {
        cc->unproved -= count;
    } else if (cc->unproved > 0) {
        cc->unproved = 0;
        cc->window = cc->window > cc->before_window ? cc->window : cc->before_window;
        cc->threshold = cc->threshold > cc->before_threshold ? cc->threshold : cc->before_threshold;
    }
}

void tf_link_congestion_collapse(tf_link_congestion *cc)
{
    cc->unproved = 0;
    cc->threshold = cc->window / 2 > WINDOW_NOISY ? cc->window / 2 : WINDOW_NOISY;
    cc->window = WINDOW_MIN;
}
