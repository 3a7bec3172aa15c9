#include "node/bridge/leap.h"

#include "proto/amounts.h"

#define LARGE_MESSAGE 4096u     /* above chat lines and commands */
#define MESSAGE_OVERHEAD 100u   /* its client id, sender and framing */
#define ASK_EVERY (500 * TF_MS) /* a resting source is not told of new messages */

static bool is_large_backlog(uint64_t count, uint64_t size)
{
    return tf_min(count, TF_LEAP_BYTES) * (size + MESSAGE_OVERHEAD) >= TF_LEAP_BYTES;
}

/* Where the source should have the target's last message. A keeper has its own seqs, so only a landing proves it. */
static uint64_t aim(const tf_leap *leap, const tf_leap_outlook *outlook)
{
    return leap->from.seq + tf_excess(outlook->merge->stored.seq, leap->from.place.seq);
}

static void reopen(tf_leap *leap, tf_leap_step step)
{
    leap->step = step;
    leap->must_reopen = true;
}

static void note_head(tf_leap *leap, uint64_t head, tf_time now)
{
    if (head > leap->head) {
        leap->grown_at = now;
    }
    leap->head = head;
}

/* -- rests --------------------------------------------------------------------------------------------------------- */

static bool is_overdue(const tf_leap *leap, const tf_leap_outlook *outlook)
{
    return leap->rest_began != 0 && outlook->now >= leap->rest_began + TF_LEAP_REST_MAX;
}

/* A keeper has nothing new, and is itself still receiving a large backlog that reaches the target first. */
static bool is_trailing(const tf_leap *leap, const tf_leap_outlook *outlook)
{
    const uint64_t position = aim(leap, outlook);
    if (outlook->is_writer || leap->head > position || outlook->now >= leap->grown_at + TF_LEAP_STILL) {
        return false;
    }
    const bool is_in_file = leap->from.size >= LARGE_MESSAGE && outlook->taken_size >= TF_LEAP_BYTES;
    const bool expects_more = is_in_file && outlook->now < outlook->taken_at + TF_LEAP_STILL;
    const bool is_far_behind = is_large_backlog(position - leap->head, leap->from.size);
    return is_far_behind ? outlook->is_relieved || outlook->has_writer : outlook->is_relieved && expects_more;
}

/* The source has a large backlog, which another one is delivering sooner. */
static bool is_outrun(const tf_leap *leap, const tf_leap_outlook *outlook)
{
    const uint64_t ahead = tf_excess(leap->head, aim(leap, outlook));
    const bool may_be_one_line = leap->rest_began == 0 ? ahead == 1 : !leap->was_ahead;
    const uint64_t smaller = tf_min(leap->from.size, outlook->taken_size);
    const bool are_large = smaller >= LARGE_MESSAGE;
    const tf_time patience = are_large ? TF_LEAP_STILL : TF_LEAP_STILL_SMALL;
    const bool is_recent = outlook->taken_at >= leap->subscribed_at && outlook->now < outlook->taken_at + patience;
    const bool has_backlog = is_large_backlog(ahead, are_large ? leap->from.size : smaller);
    return outlook->is_relieved && has_backlog && !may_be_one_line && is_recent;
}

static bool should_rest(const tf_leap *leap, const tf_leap_outlook *outlook)
{
    return !is_overdue(leap, outlook) && (is_trailing(leap, outlook) || is_outrun(leap, outlook));
}

tf_time tf_leap_deadline(const tf_leap *leap, const tf_leap_outlook *outlook)
{
    return should_rest(leap, outlook) ? leap->asked_at + ASK_EVERY : outlook->now;
}

bool tf_leap_is_level(const tf_leap *leap, const tf_leap_outlook *outlook, const tf_leap_message *known)
{
    const bool is_last = known->place.seq == outlook->merge->stored.seq;
    const bool had_it_first = leap->step == TF_LEAP_NONE && known->seq <= leap->lead;
    return !outlook->is_writer && is_last && had_it_first && known->size >= TF_LEAP_BYTES;
}

/* -- steps --------------------------------------------------------------------------------------------------------- */

void tf_leap_known(tf_leap *leap, const tf_leap_outlook *outlook, const tf_leap_message *message, bool may_start)
{
    leap->step = TF_LEAP_NONE;
    leap->rest_began = 0;
    leap->from = *message;
    leap->is_barred = message->seq < leap->to_seq || !tf_merge_may_leap(outlook->merge, message->place);
    note_head(leap, tf_max(leap->head, message->seq), outlook->now);
    if (!may_start || leap->is_barred || message->seq == leap->to_seq) {
        return;
    }
    const uint64_t behind = aim(leap, outlook) - message->seq;
    const bool can_save = behind > 1 || outlook->is_relieved; /* a landing costs one message */
    const bool repeats_much = can_save && is_large_backlog(behind + 1, message->size);
    /* Sources that share a slow link advance together, so neither falls far behind. */
    const bool will_repeat_much = is_outrun(leap, outlook);
    if (repeats_much || will_repeat_much) {
        reopen(leap, TF_LEAP_ASK);
    }
}

void tf_leap_missed(tf_leap *leap)
{
    reopen(leap, TF_LEAP_NONE);
}

static void take_answer(tf_leap *leap, const tf_leap_outlook *outlook, uint64_t next)
{
    leap->asked_at = outlook->now;
    if (should_rest(leap, outlook)) {
        if (leap->rest_began == 0) {
            leap->rest_began = outlook->now;
            leap->was_ahead = leap->head > aim(leap, outlook);
        }
        reopen(leap, TF_LEAP_REST);
        return;
    }
    const uint64_t seq = tf_min(aim(leap, outlook), leap->head);
    leap->rest_began = 0;
    leap->step = TF_LEAP_NONE;
    leap->to_seq = seq;
    if (seq > next && tf_merge_may_leap(outlook->merge, leap->from.place)) {
        reopen(leap, TF_LEAP_LAND);
    }
}

void tf_leap_subscribed(tf_leap *leap, const tf_leap_outlook *outlook, uint64_t epoch, uint64_t next, uint64_t head)
{
    if (epoch != leap->epoch) {
        *leap = (tf_leap){.epoch = epoch, .must_reopen = leap->step == TF_LEAP_LAND};
    }
    note_head(leap, head, outlook->now);
    leap->lead = head > aim(leap, outlook) ? head : 0;
    if (leap->step == TF_LEAP_NONE) {
        leap->subscribed_at = outlook->now;
    } else if (leap->step == TF_LEAP_ASK) {
        take_answer(leap, outlook, next);
    }
}

void tf_leap_opened(tf_leap *leap)
{
    leap->must_reopen = false;
    if (leap->step == TF_LEAP_REST) {
        leap->step = TF_LEAP_ASK;
    }
}
