#include "node/bridge/window.h"

#include "proto/amounts.h"

/* Periods are counted in bytes that the bridge has taken. The recent bytes of all pulls add up to two periods at most. */
#define PERIOD TF_WINDOW_FULL
#define GROWTH 2u                     /* a window is so many times the recent bytes */
#define OVERSHOOT ((uint64_t)1 << 20) /* a peer may send a whole message for its last byte of credit */
#define PERIODS_REMEMBERED 32u

static uint64_t recent_bytes(const tf_window *window)
{
    const uint64_t periods = window->all->taken / PERIOD - window->period;
    return periods < PERIODS_REMEMBERED ? window->recent >> periods : 0;
}

/* A larger window is no use while the target is slower than the link. */
static uint64_t size_of(const tf_window *window)
{
    const tf_windows *all = window->all;
    const uint64_t busy = all->queued < TF_WINDOWS_BUDGET ? GROWTH * recent_bytes(window) : 0;
    const uint64_t wanted = tf_max(TF_WINDOWS_BUDGET / all->count, busy);
    return tf_min(tf_max(wanted, TF_WINDOW_LEAST), TF_WINDOW_FULL);
}

static void set_queued(tf_window *window, uint64_t queued)
{
    window->all->queued = window->all->queued - window->queued + queued;
    window->queued = queued;
}

void tf_window_join(tf_window *window, tf_windows *all)
{
    *window = (tf_window){.all = all};
    all->count++;
}

void tf_window_leave(tf_window *window)
{
    set_queued(window, 0);
    window->all->count--;
}

void tf_window_reset(tf_window *window)
{
    set_queued(window, 0);
    window->recent = window->largest = 0;
}

void tf_window_took(tf_window *window, uint64_t bytes)
{
    window->recent = recent_bytes(window) + bytes;
    window->period = window->all->taken / PERIOD;
    window->all->taken += bytes;
}

uint64_t tf_window_grant(tf_window *window, uint64_t queued)
{
    set_queued(window, queued);
    const uint64_t size = size_of(window);
    window->largest = tf_max(window->largest, size);
    return size;
}

bool tf_window_is_overrun(const tf_window *window)
{
    const bool is_over_budget = window->all->queued > 2 * TF_WINDOWS_BUDGET;
    return is_over_budget && tf_min(window->queued, window->largest) > size_of(window) + OVERSHOOT;
}
