#include "node/base/backoff.h"

#include <xxhash.h>

#define RESEND_PROMPT_FOR (600 * TF_SECOND)   /* covers a restart or a quick repair */
#define HANDSHAKE_PROMPT_FOR (60 * TF_SECOND) /* an operator may be adding the key just now */
#define RESTART_LEAST (500 * TF_MS)
#define RESTART_MOST (15 * TF_SECOND)

/* min(cap, TF_BACKOFF_MIN * 2^tries), without overflow. */
static tf_time ceiling_of(uint32_t tries, tf_time cap)
{
    tf_time ceiling = TF_BACKOFF_MIN;
    for (uint32_t i = 0; i < tries && ceiling < cap; i++) {
        ceiling *= 2;
    }
    return tf_time_min(ceiling, cap);
}

tf_time tf_backoff_next(tf_backoff *backoff, const tf_rand *rand, tf_time now, tf_time cap)
{
    TF_ASSERT(cap <= TF_NEVER / 4); /* so that doubling cannot overflow */
    tf_time ceiling = ceiling_of(backoff->tries, cap);
    if (ceiling < cap) {
        backoff->tries++; /* beyond the cap there is nothing to count */
    }
    tf_time wait = tf_rand_u64(rand) % (ceiling + 1); /* the bias is below 2^-39 */
    return tf_time_max(wait, tf_backoff_until_allowed(backoff, now));
}

tf_time tf_backoff_until_allowed(const tf_backoff *backoff, tf_time now)
{
    tf_time allowed_at = backoff->full_at + TF_DIAL_SPACING;
    tf_time burst_end = tf_time_add(now, TF_DIAL_BURST * TF_DIAL_SPACING);
    return allowed_at > burst_end ? allowed_at - burst_end : 0;
}

void tf_backoff_dial(tf_backoff *backoff, tf_time now)
{
    backoff->full_at = tf_time_add(tf_time_max(backoff->full_at, now), TF_DIAL_SPACING);
}

void tf_backoff_up(tf_backoff *backoff, tf_time now)
{
    backoff->refused_at = 0;
    if (!backoff->up) {
        backoff->up = true;
        backoff->up_at = now;
    }
}

void tf_backoff_down(tf_backoff *backoff, tf_time now)
{
    if (!backoff->up) {
        return;
    }
    backoff->up = false;
    if (now - backoff->up_at >= TF_PROGRESS_SPAN) {
        backoff->tries = 0;
        return;
    }
    while (backoff->tries > 0 && ceiling_of(backoff->tries, TF_BACKOFF_MAX) > TF_BACKOFF_FLAPPING) {
        backoff->tries--;
    }
}

/* Takes off up to a quarter. Full jitter would double the traffic under the same cap. */
static tf_time jittered(tf_time pause, uint64_t seed)
{
    return pause - XXH3_64bits(&seed, sizeof(seed)) % (pause / 4 + 1);
}

tf_time tf_backoff_resend(tf_time age, uint64_t size, uint64_t seed)
{
    bool is_costly = size > TF_RESEND_SMALL && age >= RESEND_PROMPT_FOR;
    return jittered(is_costly ? TF_COSTLY_PAUSE_MAX : tf_time_min(age / 8, TF_RESEND_PAUSE_MAX), seed);
}

tf_time tf_backoff_handshake(tf_time age, tf_time cap, uint64_t seed)
{
    return age < HANDSHAKE_PROMPT_FOR ? 0 : jittered(tf_time_min((age - HANDSHAKE_PROMPT_FOR) / 2, cap), seed);
}

tf_time tf_backoff_refused(tf_backoff *backoff, tf_time now, tf_time cap, uint64_t seed)
{
    bool is_another = backoff->last_cap != 0 &&
                      (cap > backoff->last_cap || now - backoff->last_refused_at > 2 * cap + TF_BACKOFF_MAX);
    if (backoff->refused_at == 0 || is_another) {
        backoff->refused_at = now;
    }
    backoff->last_refused_at = now;
    backoff->last_cap = cap;
    return tf_backoff_handshake(now - backoff->refused_at, cap, seed);
}

tf_time tf_backoff_restart(unsigned failures, uint64_t seed)
{
    return jittered(tf_time_min(RESTART_LEAST << (failures < 8 ? failures : 8), RESTART_MOST), seed);
}
