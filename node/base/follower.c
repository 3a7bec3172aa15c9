#include "node/base/follower.h"

#include "node/base/backoff.h"
#include "proto/amounts.h"

static void forget_taken(tf_follower *follower, uint64_t before)
{
    follower->earlier = follower->gap = follower->unbroken = before;
}

void tf_follower_subscribed(tf_follower *follower, uint64_t next, uint64_t head)
{
    follower->known = head + 1;
    if (follower->is_subscribed) {
        return;
    }
    bool has_shrunk = follower->counted > follower->known;
    follower->is_subscribed = true;
    follower->counted = has_shrunk ? 0 : tf_max(follower->counted, follower->done); /* the cursor may lag behind */
    follower->read = follower->done = next;
    forget_taken(follower, next);
}

void tf_follower_closed(tf_follower *follower)
{
    follower->is_subscribed = follower->has_failed = false;
    follower->read = follower->done;
}

void tf_follower_offered(tf_follower *follower, uint64_t seq)
{
    follower->known = tf_max(follower->known, seq + 1);
}

void tf_follower_took(tf_follower *follower, uint64_t seq)
{
    follower->read = seq + 1;
}

bool tf_follower_has_taken(const tf_follower *follower, uint64_t seq)
{
    const bool is_before_gap = seq >= follower->earlier && seq < follower->gap;
    const bool is_after_gap = seq >= follower->unbroken && seq < follower->read;
    return seq != 0 && (is_before_gap || is_after_gap);
}

uint64_t tf_follower_skip(tf_follower *follower, uint64_t first, uint64_t end)
{
    follower->read = tf_max(follower->read, end);
    if (first > follower->unbroken) {
        follower->earlier = follower->unbroken;
        follower->gap = first;
    } else if (first < follower->gap) {
        follower->gap = first;
    }
    follower->unbroken = tf_max(follower->unbroken, end);
    first = tf_max(first, follower->counted);
    if (first >= end) {
        return 0;
    }
    follower->counted = end;
    return end - first;
}

void tf_follower_rewind(tf_follower *follower, uint64_t next)
{
    follower->read = follower->done = next;
    forget_taken(follower, next);
    follower->counted = follower->stall_at = 0;
}

bool tf_follower_advance(tf_follower *follower, uint64_t unanswered)
{
    uint64_t done = unanswered != TF_FOLLOWER_NONE ? unanswered : follower->read;
    if (follower->has_failed && follower->limit < done) {
        done = follower->limit;
    }
    if (!follower->is_subscribed || done <= follower->done) {
        return false;
    }
    follower->done = done;
    return true;
}

bool tf_follower_fail(tf_follower *follower, uint64_t seq)
{
    if (follower->has_failed && seq >= follower->limit) {
        return false;
    }
    follower->has_failed = true;
    follower->limit = seq;
    return true;
}

tf_time tf_follower_pause(tf_follower *follower, uint64_t seed)
{
    return tf_backoff_restart(follower->failures++, seed);
}

void tf_follower_stall(tf_follower *follower, uint64_t seq)
{
    follower->stall_at = seq;
}

bool tf_follower_has_passed_stall(const tf_follower *follower)
{
    return follower->is_subscribed && follower->done > follower->stall_at;
}

void tf_follower_recovered(tf_follower *follower)
{
    follower->failures = 0;
}

bool tf_follower_is_idle(const tf_follower *follower)
{
    return follower->is_subscribed && follower->done >= tf_max(follower->known, follower->read);
}

uint64_t tf_follower_backlog(const tf_follower *follower, uint64_t first, uint64_t end)
{
    first = tf_max(first, follower->done);
    return end > first ? end - first : 0;
}
