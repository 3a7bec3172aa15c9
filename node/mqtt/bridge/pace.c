#include "node/mqtt/bridge/pace.h"

/* A broker counts arrivals, which jitter brings closer together. So the bridge stays 5 % under the rate, of which late
 * timers may use 20 ms a second to catch up. */
#define SECOND_WITH_MARGIN (1050 * TF_MS)
#define CATCH_UP (20 * TF_MS)
#define SLOW_FOR (60 * TF_SECOND) /* quotas are counted by the second or by the minute */
#define GAP_MOST TF_SECOND        /* a lower quota is met by the pauses between retries */
#define GAP_DECAY 256u            /* the gap regains its last increase in about 60 messages */
#define RAMP_FIRST 4u             /* in flight at once; one more for each millisecond without an ack, */
#define RAMP_STEP 64u             /* and for so many accepted messages */

void tf_mqtt_pace_set_rate(tf_mqtt_pace *pace, uint32_t rate)
{
    pace->configured_gap = rate == 0 ? 0 : (SECOND_WITH_MARGIN + rate - 1) / rate;
}

void tf_mqtt_pace_sent(tf_mqtt_pace *pace, tf_time now)
{
    tf_time gap = tf_time_max(pace->configured_gap, tf_mqtt_pace_is_slowed(pace, now) ? pace->learned_gap : 0);
    if (now > pace->next_at + CATCH_UP) {
        pace->next_at = now - CATCH_UP;
    }
    pace->next_at += gap;
}

void tf_mqtt_pace_accepted(tf_mqtt_pace *pace)
{
    pace->accepted++;
    pace->learned_gap -= (pace->learned_gap + GAP_DECAY - 1) / GAP_DECAY;
}

/* The refusals of one burst widen the gap once. */
void tf_mqtt_pace_throttled(tf_mqtt_pace *pace, tf_time now)
{
    if (!tf_mqtt_pace_is_slowed(pace, now)) {
        pace->learned_gap = TF_MS;
    } else if (pace->accepted != pace->accepted_before) {
        pace->learned_gap = tf_time_min(pace->learned_gap + pace->learned_gap / 4 + TF_MS, GAP_MOST);
    }
    pace->accepted_before = pace->accepted;
    pace->slow_until = now + SLOW_FOR;
    pace->next_at = tf_time_max(pace->next_at, now + TF_MQTT_THROTTLE_PAUSE);
}

bool tf_mqtt_pace_is_slowed(const tf_mqtt_pace *pace, tf_time now)
{
    return now < pace->slow_until;
}

tf_time tf_mqtt_pace_ramp(const tf_mqtt_pace *pace, size_t in_flight, tf_time since)
{
    uint64_t allowed = RAMP_FIRST + pace->accepted / RAMP_STEP;
    return in_flight < allowed ? 0 : since + (in_flight - allowed + 1) * TF_MS;
}
