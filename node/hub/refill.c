#include "node/hub/refill.h"

/* With a faster sync, two groups that overlap with the senders' work do as well as one. */
#define SLOW_SYNC TF_MS
#define WAIT_MAX (50 * TF_MS) /* a disk that has stalled may be fast again */
/* A fast disk takes up to this long for a large group. Waiting would not save that time. */
#define CHANGES_PER_MS 500u
#define BYTES_PER_MS 500000u

#define SCORE_PROMPT 4u
#define SCORE_MAX (2 * SCORE_PROMPT) /* a miss halves the score, so a single one is tolerated */

static tf_time longest_wait(const tf_refill *refill)
{
    return tf_time_min(refill->gain / 2, WAIT_MAX);
}

void tf_refill_commit_ended(tf_refill *refill, tf_time now, tf_time duration, size_t changes, size_t bytes)
{
    const tf_time allowance = TF_MS * changes / CHANGES_PER_MS + TF_MS * bytes / BYTES_PER_MS;
    const tf_time sync_time = duration >= allowance + SLOW_SYNC ? duration - allowance : 0;
    *refill = (tf_refill){.commit = refill->commit + 1,
                          .ended_at = now,
                          .sync_time = sync_time,
                          .gain = tf_time_min(sync_time, refill->sync_time)}; /* one slow commit may be an outlier */
}

static bool is_prompt(const tf_refill_sender *sender)
{
    return sender->score >= SCORE_PROMPT;
}

static unsigned next_score(const tf_refill_sender *sender)
{
    const size_t tolerance = sender->acked / 4;
    if (sender->acked == 0 || sender->early + tolerance < sender->acked || sender->late > tolerance) {
        return sender->score / 2;
    }
    return sender->score < SCORE_MAX ? sender->score + 1 : SCORE_MAX;
}

void tf_refill_acked(tf_refill *refill, tf_refill_sender *sender)
{
    if (refill->gain == 0) {
        return;
    }
    if (sender->commit != refill->commit) {
        *sender = (tf_refill_sender){.commit = refill->commit, .score = next_score(sender)};
    }
    sender->acked++;
    refill->expected += is_prompt(sender) ? 1u : 0u;
}

static bool is_awaited(const tf_refill *refill, const tf_refill_sender *sender)
{
    return sender->commit == refill->commit && is_prompt(sender) && sender->early < sender->acked;
}

void tf_refill_sent(tf_refill *refill, tf_refill_sender *sender, tf_time now)
{
    if (sender->commit != refill->commit || now > refill->ended_at + longest_wait(refill)) {
        sender->late++;
        return;
    }
    refill->replaced += is_awaited(refill, sender) ? 1u : 0u;
    sender->early++;
}

void tf_refill_release(tf_refill *refill, tf_refill_sender *sender)
{
    if (is_awaited(refill, sender)) {
        refill->expected -= sender->acked - sender->early;
        sender->score = 0;
    }
}

/* The wait ends before it costs the other changes more time in total than it saves the expected messages. */
tf_time tf_refill_wait_until(const tf_refill *refill, size_t changes)
{
    if (refill->replaced == refill->expected) {
        return 0;
    }
    const size_t others = changes > refill->replaced ? changes - refill->replaced : 0;
    const tf_time break_even = refill->gain * refill->expected / (refill->expected + others);
    return refill->ended_at + tf_time_min(break_even, longest_wait(refill));
}
