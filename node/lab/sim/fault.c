#include "node/lab/sim/fault.h"

#define NS_PER_SECOND 1e9
#define UDP_HEADERS 28u

bool tf_fault_burst(bool *in_burst, tf_test_random *random, uint64_t odds, uint64_t of, uint64_t length)
{
    if (odds == 0 || odds >= of || length <= 1) {
        *in_burst = false;
        return tf_test_random_chance(random, odds, of);
    }
    /* At least one packet passes between two bursts, so a very large share of loss needs longer bursts. */
    uint64_t passed = of - odds;
    if (!*in_burst) {
        *in_burst = tf_test_random_chance(random, odds, passed * length);
    } else if (odds > passed * length) {
        *in_burst = !tf_test_random_chance(random, passed, odds);
    } else {
        *in_burst = !tf_test_random_chance(random, 1, length);
    }
    return *in_burst;
}

void tf_fault_set(tf_fault_way *way, tf_scenario_fault fault, uint64_t value)
{
    way->value[fault] = value;
    if (way->value[TF_FAULT_RATE] == 0) {
        way->free_at = 0;
    }
}

bool tf_fault_set_trace(tf_fault_way *way, const tf_trace *trace, uint64_t now)
{
    const bool had_trace = tf_trace_is_set(&way->replay.trace);
    const bool has_changed = tf_trace_play(&way->replay, trace, now);
    if (!had_trace || !has_changed) {
        return false;
    }
    way->free_at = 0;
    way->bloat = (tf_bloat){0};
    return true;
}

tf_fate tf_fault_judge(tf_fault_way *way, tf_test_random *random, size_t len)
{
    const uint64_t *value = way->value;
    if ((value[TF_FAULT_BLACKHOLE] | value[TF_FAULT_STALL] | value[TF_FAULT_CUT]) != 0) {
        return TF_FATE_HOLE;
    }
    if (value[TF_FAULT_MTU] != 0 && len > value[TF_FAULT_MTU]) {
        return TF_FATE_TOO_LONG;
    }
    bool lost = tf_fault_burst(&way->in_burst, random, value[TF_FAULT_LOSS], TF_FAULT_MILLION, value[TF_FAULT_BURST]);
    return lost ? TF_FATE_LOST : TF_FATE_PASSES;
}

bool tf_fault_repeats(const tf_fault_way *way, tf_test_random *random)
{
    return tf_test_random_chance(random, way->value[TF_FAULT_REPEAT], TF_FAULT_MILLION);
}

uint64_t tf_fault_send_bytes(tf_fault_way *way, uint64_t now, size_t len)
{
    uint64_t rate = way->value[TF_FAULT_RATE];
    uint64_t bloat = way->value[TF_FAULT_BLOAT] * TF_FAULT_NS_PER_US;
    uint64_t takes = (uint64_t)((double)len * 8 * NS_PER_SECOND / (double)(rate != 0 ? rate : TF_BLOAT_RATE));
    uint64_t leaves = tf_bloat_leaves(&way->bloat, now, bloat, takes);
    if (rate == 0 || bloat != 0) {
        return leaves;
    }
    way->free_at = tf_time_max(way->free_at, now) + takes;
    return tf_time_max(way->free_at, leaves);
}

static uint64_t pass_rate(tf_fault_way *way, uint64_t now, size_t len)
{
    uint64_t rate = way->value[TF_FAULT_RATE];
    double waiting = (double)(tf_time_max(way->free_at, now) - now) * (double)rate / 8 / NS_PER_SECOND;
    if (rate != 0 && way->value[TF_FAULT_BLOAT] == 0 && waiting + (double)len > (double)tf_fault_queue(way->value)) {
        return TF_FAULT_FULL;
    }
    return tf_fault_send_bytes(way, now, len);
}

uint64_t tf_fault_send_packet(tf_fault_way *way, uint64_t now, size_t len)
{
    uint64_t leaves = tf_trace_send(&way->replay, now, len, tf_fault_queue(way->value));
    return leaves == TF_TRACE_FULL ? TF_FAULT_FULL : pass_rate(way, leaves, len);
}

uint64_t tf_fault_delay(const tf_fault_way *way, tf_test_random *random)
{
    uint64_t jitter = way->value[TF_FAULT_JITTER] * TF_FAULT_NS_PER_US;
    return way->value[TF_FAULT_DELAY] * TF_FAULT_NS_PER_US +
           (jitter != 0 ? tf_test_random_below(random, jitter + 1) : 0);
}

void tf_fault_set_profile(uint64_t value[TF_FAULT_COUNT], const tf_profile *profile, unsigned way)
{
    value[TF_FAULT_DELAY] = profile->delay;
    value[TF_FAULT_QUEUE] = profile->queue;
    value[TF_FAULT_LOSS] = profile->loss[way];
}

size_t tf_fault_queue(const uint64_t value[TF_FAULT_COUNT])
{
    return value[TF_FAULT_QUEUE] != 0 ? (size_t)value[TF_FAULT_QUEUE] : TF_FAULT_QUEUE_BYTES;
}

size_t tf_fault_udp_mtu(const uint64_t value[TF_FAULT_COUNT])
{
    size_t mtu = (size_t)value[TF_FAULT_MTU];
    return mtu == 0 ? 0 : mtu > UDP_HEADERS ? mtu - UDP_HEADERS : 1;
}
