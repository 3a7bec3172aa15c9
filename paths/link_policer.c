#include "paths/link_policer.h"

#include "proto/limits.h"

#define INTERVAL_ROUNDS 4u
#define INTERVAL_BYTES (UINT64_C(64) * TF_PACKET_BASE) /* enough to estimate a loss rate, */
#define INTERVAL_LOST (UINT64_C(12) * TF_PACKET_BASE)  /* and so is this */
#define CLEAN_SPAN (1 * TF_SECOND) /* with little loss, a slow path need not wait for INTERVAL_BYTES */
#define SMALL (TF_PACKET_BASE / 2) /* such packets slip through a policer, so they are neither counted nor paced */
#define HEAVY_LOSS 60u             /* of 1000; a random loss of 2% rarely reaches it in an interval */
#define ONSET_LOSS 125u            /* a sender without a limit overruns a policer by more */
#define SEVERE_LOSS 200u           /* a random loss of 10% rarely reaches it */
#define LOSS_COUNTED 180u          /* at most, so that one outage leaves the smoothed loss under 2% */
#define FLOW_NOISE 70u             /* so a flow is limited only above 20% loss (scenario flow-gap) */
#define NOISE_MAX 450u             /* with more, no loss could count as heavy again */
#define TRIALS 4u                  /* lossy intervals, of which at least two had a limit */
#define LIMIT_MIN (4u * (uint64_t)TF_PACKET_BASE)
#define GROWTH_PARTS 64u
#define GROWTH_MIN 500u         /* bytes a second; the intervals of a slow path take seconds (scenario policer-bbr) */
#define BURST_TIME (4 * TF_MS)  /* makes up for late timers */
#define MEMORY (30 * TF_SECOND) /* an interval at LIMIT_MIN takes half of this */
#define OVERDRAFT (500 * TF_MS) /* two packets at LIMIT_MIN */
#define OUTAGE (250 * TF_MS)    /* even a policer at LIMIT_MIN passes a packet in this time */

bool tf_link_policer_is_suspected(const tf_link_policer *policer, tf_time now)
{
    return (policer->lossy > 0 || policer->limit != 0) && now < policer->since + MEMORY;
}

uint64_t tf_link_policer_rate(const tf_link_policer *policer, tf_time now)
{
    return policer->confirmed && tf_link_policer_is_suspected(policer, now) ? policer->limit : 0;
}

bool tf_link_policer_is_overdrawn(const tf_link_policer *policer, tf_time now)
{
    return policer->limit != 0 && policer->pace_at > now + OVERDRAFT;
}

tf_time tf_link_policer_sent(tf_link_policer *policer, tf_time now, size_t bytes)
{
    if (policer->since == 0 || now >= policer->since + MEMORY) {
        *policer = (tf_link_policer){.began = now, .since = now};
    }
    if (policer->pace_at + BURST_TIME < now) {
        policer->pace_at = now - BURST_TIME;
    }
    if (policer->limit == 0 || bytes <= SMALL) {
        return 0;
    }
    /* urgent packets do not wait, so the debt needs a bound */
    policer->pace_at = tf_time_min(policer->pace_at + bytes * TF_SECOND / policer->limit, now + TF_SECOND);
    return policer->pace_at;
}

tf_time tf_link_policer_sent_flow(tf_link_policer *policer, tf_time now, size_t bytes)
{
    tf_time next = tf_link_policer_sent(policer, now, bytes);
    if (policer->limit == 0 && policer->noise < FLOW_NOISE) {
        policer->noise = FLOW_NOISE;
    }
    return next;
}

/* The most loss that an interval may have by chance. Test: moderate_loss_starts_no_limit. */
static unsigned tolerated_loss(const tf_link_policer *policer)
{
    unsigned loss = HEAVY_LOSS + 2u * policer->noise;
    return policer->limit == 0 && loss < ONSET_LOSS ? ONSET_LOSS : loss;
}

/* A new limit is below the rate that was delivered, so the loss of its first interval is random. That interval must
 * not end with a lucky run. After a severe loss, it is more important to find the rate soon (scenario loss-shallow). */
static bool measures_noise(const tf_link_policer *policer)
{
    bool is_new_limit = policer->limit != 0 && !policer->confirmed && policer->clean == 0;
    return is_new_limit && policer->least_loss < SEVERE_LOSS;
}

/* One lossy interval may be an outage or a handover, and so does not start a limit.
 * Test: random_loss_hardly_slows_the_sender. */
static void slow_down(tf_link_policer *policer, uint64_t delivered, uint16_t loss)
{
    if (policer->lossy > 1 && loss < policer->least_loss / 2) {
        policer->lossy = 1; /* the limit works, so the trials start again (scenario policer-slow) */
    }
    if (policer->lossy++ == 0 || loss < policer->least_loss) {
        policer->least_loss = loss;
    }
    policer->clean = 0;
    policer->confirmed = policer->limit != 0;
    if (policer->least_loss >= NOISE_MAX && policer->lossy >= TRIALS) {
        policer->lossy = TRIALS - 1; /* the trials go on (scenario policer-spent) */
    }
    if (policer->lossy >= TRIALS) {
        *policer = (tf_link_policer){.began = policer->began, .noise = policer->least_loss};
    } else if (policer->lossy > 1 || policer->confirmed) { /* by half at most (scenario policer-dips) */
        policer->limit = tf_time_max(delivered - delivered / 16, tf_time_max(policer->limit / 2, LIMIT_MIN));
    }
}

/* The limit grows ever faster, and ends when it is far above the rate. */
static void speed_up(tf_link_policer *policer, uint64_t delivered, uint16_t loss)
{
    policer->noise = (uint16_t)((7u * policer->noise + loss) / 8); /* it may also rise (scenario loss-heavy) */
    policer->lossy = 0;
    policer->clean++;
    uint64_t step = tf_time_max(policer->limit / GROWTH_PARTS, GROWTH_MIN);
    uint64_t raised = policer->limit + (policer->confirmed ? step * policer->clean : policer->limit / 4);
    policer->limit = policer->limit == 0 || raised > 2 * delivered ? 0 : raised;
}

static void end_interval(tf_link_policer *policer, tf_time now, uint64_t delivered, uint16_t loss)
{
    if (measures_noise(policer) && loss < SEVERE_LOSS) {
        policer->noise = loss;
    }
    if (loss > tolerated_loss(policer)) {
        slow_down(policer, delivered, loss);
    } else {
        speed_up(policer, delivered, loss);
    }
    policer->loss = (uint16_t)((UINT64_C(15) * policer->loss + tf_time_min(loss, LOSS_COUNTED) + 8) / 16);
    policer->since = now;
    policer->bytes = policer->lost = 0;
}

/* Repeated outages would otherwise halve the limit faster than it grows (scenario policer-gaps). */
void tf_link_policer_heard(tf_link_policer *policer, tf_time now, tf_time silence)
{
    if (silence > OUTAGE) {
        policer->outage_ended = now;
    }
}

void tf_link_policer_count(tf_link_policer *policer, tf_time now, tf_time sent_at, size_t bytes, bool lost)
{
    bool lost_in_outage = lost && sent_at < policer->outage_ended;
    if (sent_at <= policer->since || bytes <= SMALL || lost_in_outage) {
        return;
    }
    if (policer->bytes == 0) {
        policer->since = sent_at - 1; /* the route may have been idle */
    }
    policer->bytes += bytes;
    policer->lost += lost ? bytes : 0;
    policer->run = lost ? 0 : policer->run + bytes;
    bool may_shorten = !measures_noise(policer);
    if (may_shorten && policer->limit != 0 && policer->run > policer->limit * CLEAN_SPAN / TF_SECOND) {
        policer->lost = 0; /* the losses ended without a lower limit (scenario policer-slow) */
    }
    tf_time span = sent_at - policer->since;
    uint16_t loss = (uint16_t)(policer->lost * UINT64_C(1000) / policer->bytes);
    bool is_searching = policer->limit != 0 && !policer->confirmed; /* scenario policer-dips */
    /* Scenario policer-slow needs both of the shorter intervals. */
    bool is_clean = loss <= (policer->confirmed ? tolerated_loss(policer) : 0);
    bool ends_early = may_shorten && is_clean && (is_searching || span > CLEAN_SPAN);
    bool has_samples =
        policer->bytes >= (ends_early ? INTERVAL_LOST : INTERVAL_BYTES) || policer->lost >= INTERVAL_LOST;
    if (span < INTERVAL_ROUNDS * (now - sent_at) || !has_samples) {
        return;
    }
    end_interval(policer, now, (policer->bytes - policer->lost) * TF_SECOND / span, loss);
}
