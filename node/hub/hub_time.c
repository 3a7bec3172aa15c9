/* The hub's time (S12). Ages are measured on a steady clock that follows the monotonic clock and continues across
 * restarts. The wall clock only supplies timestamps and decides `expires`. */
#include "node/hub/hub_time.h"

#include "node/hub/hub_internal.h"

#define STEP_LEAST_MS 2000
#define DOUBT_MS 600000 /* how long a forward step does not count for `expires` */

typedef struct tf_hub_clocks {
    bool started;
    tf_hub_time time;
    int64_t offset_ms;       /* steady minus monotonic */
    int64_t trusted_skew_ms; /* wall minus steady before the recent steps */
    int64_t doubt_until_ms;  /* steady */
} tf_hub_clocks;

bool tf_hub_time_init(tf_hub *hub)
{
    hub->clock = tf_alloc(hub->config.mem, sizeof(*hub->clock));
    return hub->clock != NULL;
}

void tf_hub_time_free(tf_hub *hub)
{
    tf_free(hub->config.mem, hub->clock, sizeof(*hub->clock));
}

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

void tf_hub_resume_time(tf_hub *hub, tf_time now, const tf_hub_time *time)
{
    TF_ASSERT(!hub->clock->started);
    hub->clock->time = *time;
    hub->clock->offset_ms = time->steady_ms - (int64_t)(now / TF_MS);
}

static tf_hub_time time_at(const tf_hub_clocks *clock, tf_time now)
{
    tf_hub_time time = clock->time;
    int64_t passed = time.steady_ms == 0 ? 0 : clock->offset_ms + (int64_t)(now / TF_MS) - time.steady_ms;
    time.steady_ms += passed;
    time.wall_ms += time.wall_ms == 0 ? 0 : passed;
    return time;
}

bool tf_hub_get_time(const tf_hub *hub, tf_time now, tf_hub_time *out)
{
    *out = time_at(hub->clock, now);
    return hub->clock->started;
}

/* The steady clock continues from its saved reading or from the newest message, whichever is later. A store without
 * timelines starts it at the newest timestamp, so that old timestamps can serve as its readings. */
static void start(tf_hub *hub, int64_t now_ms)
{
    tf_hub_time *time = &hub->clock->time;
    tf_store_channel stored;
    int64_t newest = 1;
    for (uint64_t at = 0; hub->has_store && hub->store.table->channel_next(hub->store.ctx, &at, &stored);) {
        tf_mark mark;
        if (tf_timeline_last(stored.timeline, &mark)) {
            int64_t passed = stored.timestamp_ms - mark.timestamp_ms - TF_TIMELINE_SLACK_MS;
            passed = stored.keys_since_ms == TF_STORE_NO_KEYS ? 0 : passed; /* timestamps of another clock */
            time->steady_ms = later(time->steady_ms, mark.steady_ms + later(passed, 0));
        }
        newest = later(newest, earlier(stored.timestamp_ms, hub->wall_ms));
    }
    time->steady_ms = time->steady_ms != 0 ? time->steady_ms : newest;
    time->origin_ms = time->origin_ms != 0 ? time->origin_ms : time->steady_ms;
    time->wall_ms = time->wall_ms != 0 ? time->wall_ms : hub->wall_ms;
    hub->clock->offset_ms = time->steady_ms - now_ms;
    hub->clock->started = true;
}

void tf_hub_time_tick(tf_hub *hub, tf_time now)
{
    tf_hub_clocks *clock = hub->clock;
    int64_t wall_ms = hub->wall_ms;
    clock->time = time_at(clock, now);
    if (!clock->started) {
        start(hub, (int64_t)(now / TF_MS));
    }
    int64_t skew_ms = clock->time.wall_ms - clock->time.steady_ms;
    int64_t steady_ms = clock->time.steady_ms;
    int64_t step_ms = wall_ms - clock->time.wall_ms;
    clock->time.wall_ms = wall_ms;
    if (step_ms >= STEP_LEAST_MS || step_ms <= -STEP_LEAST_MS) {
        clock->trusted_skew_ms = steady_ms < clock->doubt_until_ms ? clock->trusted_skew_ms : skew_ms;
        clock->doubt_until_ms = steady_ms + DOUBT_MS;
        tf_hub_notify_step(hub, step_ms);
    }
}

bool tf_hub_has_expired(const tf_hub *hub, int64_t expires_ms)
{
    const tf_hub_clocks *clock = hub->clock;
    int64_t steady_ms = clock->time.steady_ms;
    return expires_ms != 0 && expires_ms <= hub->wall_ms &&
           (steady_ms >= clock->doubt_until_ms || expires_ms <= steady_ms + clock->trusted_skew_ms);
}

static size_t add_mark(const tf_hub *hub, tf_channel *channel, tf_mark now, uint8_t timeline[TF_STORE_TIMELINE_MAX])
{
    tf_store_channel stored;
    channel->mark = now;
    channel->has_mark = true;
    tf_err err = hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored);
    return tf_timeline_add(err == TF_OK ? stored.timeline : (tf_slice){NULL, 0}, now, timeline);
}

size_t tf_hub_stamp(const tf_hub *hub, tf_channel *channel, uint8_t timeline[TF_STORE_TIMELINE_MAX])
{
    tf_mark now = {later(hub->wall_ms, channel->given_ms), hub->clock->time.steady_ms};
    if (channel->has_mark && tf_timeline_continues(channel->mark, now)) {
        channel->given_ms = now.timestamp_ms;
        return 0;
    }
    now.timestamp_ms = later(now.timestamp_ms, channel->timestamp_ms + 1);
    channel->given_ms = now.timestamp_ms;
    return add_mark(hub, channel, now, timeline);
}

/* While a mirror catches up, timestamps outrun the clock. One mark a second, and one at the end, is enough. */
size_t tf_hub_stamp_copy(const tf_hub *hub, const tf_pending *pending, uint8_t timeline[TF_STORE_TIMELINE_MAX])
{
    tf_channel *channel = pending->channel;
    int64_t least_ms = later(channel->given_ms, channel->timestamp_ms);
    tf_mark now = {later(pending->timestamp_ms, least_ms), hub->clock->time.steady_ms};
    channel->given_ms = now.timestamp_ms;
    bool can_wait = pending->seq < channel->copied && now.steady_ms < channel->mark.steady_ms + TF_TIMELINE_SLACK_MS;
    if (pending->skip != TF_SKIP_NONE ||
        (channel->has_mark && (can_wait || tf_timeline_continues(channel->mark, now)))) {
        return 0;
    }
    return add_mark(hub, channel, now, timeline);
}

int64_t tf_hub_ago(const tf_hub *hub, uint64_t age_ms)
{
    return hub->clock->time.steady_ms - (int64_t)(age_ms < INT64_MAX / 2 ? age_ms : INT64_MAX / 2);
}

int64_t tf_hub_keys_floor(const tf_hub *hub, const tf_store_channel *stored, int64_t steady_ms)
{
    int64_t all = stored->timestamp_ms + 1;
    if (hub->sharing != NULL) { /* timestamps are readings of the store's clock */
        int64_t age_ms = hub->clock->time.steady_ms - steady_ms;
        int64_t floor_ms = hub->sharing->now_ms(hub->store.ctx) - age_ms - TF_TIMELINE_SLACK_MS;
        return stored->head > 0 ? later(earlier(floor_ms, all), 0) : 0;
    }
    if (stored->timeline.len == 0) {
        return stored->head > 0 && steady_ms >= hub->clock->time.origin_ms ? all : 0;
    }
    return earlier(tf_timeline_floor(stored->timeline, steady_ms), all);
}

int64_t tf_hub_messages_floor(const tf_hub *hub, const tf_store_channel *stored, int64_t steady_ms)
{
    if (hub->sharing != NULL) {
        return tf_hub_keys_floor(hub, stored, steady_ms);
    }
    tf_mark first = {.timestamp_ms = stored->timestamp_ms + 1};
    (void)tf_timeline_first(stored->timeline, &first);
    return later(tf_hub_keys_floor(hub, stored, steady_ms), earlier(steady_ms, first.timestamp_ms));
}
