#include "node/relay/meter/usage.h"

#include <xxhash.h>

#include "proto/amounts.h"
#include "proto/wire.h"

#define FORMAT 1u
#define HIGH_PERCENT 80u
#define SAVES_PER_LIMIT 500u         /* a power cut forgets at most 0.2% of the limit */
#define SAVE_EVERY (600 * TF_SECOND) /* or a vehicle that uses less than that on each trip would never save */

/* -- counting ------------------------------------------------------------------------------------------------------ */

static uint64_t add(uint64_t total, uint64_t more)
{
    return total + tf_min(more, TF_METER_TOTAL_MAX - total);
}

/* A counter that has fallen has restarted from zero. Taking that for a wrap would add gigabytes. */
static uint64_t counter_growth(uint64_t before, uint64_t now)
{
    return now >= before ? now - before : now;
}

static const tf_meter_interface *find_interface(const tf_meter_reading *reading, uint32_t index)
{
    for (size_t i = 0; i < reading->count; i++) {
        if (reading->interfaces[i].index == index) {
            return &reading->interfaces[i];
        }
    }
    return NULL;
}

/* A new interface counts from zero. One that has only now been called metered counts from now. */
static uint64_t growth_between(const tf_meter_reading *last, const tf_meter_reading *reading)
{
    const tf_meter_interface unused = {0};
    uint64_t growth = 0;
    for (size_t i = 0; i < reading->count; i++) {
        if (reading->is_repeat[i]) {
            continue;
        }
        const tf_meter_interface *now = &reading->interfaces[i];
        const tf_meter_interface *before = last->boot == reading->boot ? find_interface(last, now->index) : NULL;
        if (before == NULL) {
            before = last->selection == reading->selection ? &unused : now;
        }
        growth = add(growth, counter_growth(before->received, now->received));
        growth = add(growth, counter_growth(before->sent, now->sent));
    }
    return growth;
}

/* An interface that is missing may return with its counters, for example after it was renamed. */
static void keep_reading(tf_meter_reading *last, const tf_meter_reading *reading)
{
    tf_meter_reading kept = *reading;
    const bool may_return = last->boot == reading->boot && last->selection == reading->selection;
    for (size_t i = 0; may_return && i < last->count && kept.count < TF_METER_INTERFACES_MAX; i++) {
        if (find_interface(reading, last->interfaces[i].index) == NULL) {
            kept.interfaces[kept.count++] = last->interfaces[i];
        }
    }
    *last = kept;
}

uint64_t tf_meter_usage_count(tf_meter_usage *usage, const tf_meter_reading *reading, unsigned reset_day)
{
    const uint64_t growth = growth_between(&usage->last, reading);
    keep_reading(&usage->last, reading);
    usage->current.total = add(usage->current.total, growth);
    for (size_t i = 0; i < usage->other_count; i++) {
        tf_meter_period *other = &usage->others[i];
        /* If an earlier period returns, the clock was ahead, and these bytes belong to that period. */
        if (tf_period_of(other->date, reset_day) < tf_period_of(usage->current.date, reset_day)) {
            other->total = add(other->total, growth);
        }
    }
    return growth;
}

/* -- periods ------------------------------------------------------------------------------------------------------- */

/* Removes a period from the others, and returns its total; 0 if it is new. */
static uint64_t take_other(tf_meter_usage *usage, unsigned period, unsigned reset_day)
{
    for (size_t i = 0; i < usage->other_count; i++) {
        const tf_meter_period other = usage->others[i];
        if (tf_period_of(other.date, reset_day) == period) {
            usage->other_count--;
            memmove(usage->others + i, usage->others + i + 1, (usage->other_count - i) * sizeof(other));
            return other.total;
        }
    }
    return 0;
}

static void remember_current(tf_meter_usage *usage)
{
    usage->other_count = tf_size_min(usage->other_count + 1, TF_METER_PERIODS_MAX - 1);
    memmove(usage->others + 1, usage->others, (usage->other_count - 1) * sizeof(usage->current));
    usage->others[0] = usage->current;
}

void tf_meter_usage_set_date(tf_meter_usage *usage, tf_date today, unsigned reset_day)
{
    if (!tf_date_is_known(today)) {
        return;
    }
    const unsigned period = tf_period_of(today, reset_day);
    if (tf_date_is_known(usage->current.date) && period != tf_period_of(usage->current.date, reset_day)) {
        const uint64_t total = take_other(usage, period, reset_day);
        remember_current(usage);
        usage->current.total = total;
    }
    usage->current.date = today;
}

tf_meter_level tf_meter_usage_level(const tf_meter_usage *usage, uint64_t limit)
{
    if (limit == 0) {
        return TF_METER_LOW;
    }
    if (usage->current.total >= limit) {
        return TF_METER_AT_LIMIT;
    }
    return usage->current.total * 100 >= limit * HIGH_PERCENT ? TF_METER_HIGH : TF_METER_LOW;
}

/* -- the file ------------------------------------------------------------------------------------------------------ */

bool tf_meter_usage_needs_save(const tf_meter_usage *usage, const tf_meter_usage *saved, tf_time age, uint64_t limit)
{
    const bool has_new_date = memcmp(&usage->current.date, &saved->current.date, sizeof(tf_date)) != 0;
    const bool has_new_level = tf_meter_usage_level(usage, limit) != tf_meter_usage_level(saved, limit);
    if (has_new_date || has_new_level || usage->last.selection != saved->last.selection) {
        return true;
    }
    const uint64_t unsaved = tf_excess(usage->current.total, saved->current.total);
    return unsaved > limit / SAVES_PER_LIMIT || (unsaved > 0 && age >= SAVE_EVERY);
}

static void write_period(tf_writer *w, const tf_meter_period *period)
{
    tf_wr_u16(w, period->date.year);
    tf_wr_u8(w, period->date.month);
    tf_wr_u8(w, period->date.day);
    tf_wr_u64(w, period->total);
}

static void read_period(tf_reader *r, tf_meter_period *out)
{
    out->date.year = tf_rd_u16(r);
    out->date.month = tf_rd_u8(r);
    out->date.day = tf_rd_u8(r);
    out->total = tf_min(tf_rd_u64(r), TF_METER_TOTAL_MAX);
}

tf_slice tf_meter_usage_write(const tf_meter_usage *usage, uint8_t out[TF_METER_FILE_MAX])
{
    tf_writer w;
    tf_wr_init(&w, out, TF_METER_FILE_MAX);
    tf_wr_u8(&w, FORMAT);
    write_period(&w, &usage->current);
    tf_wr_var(&w, usage->other_count);
    for (size_t i = 0; i < usage->other_count; i++) {
        write_period(&w, &usage->others[i]);
    }
    tf_wr_u64(&w, usage->last.boot);
    tf_wr_u64(&w, usage->last.selection);
    tf_wr_var(&w, usage->last.count);
    for (size_t i = 0; i < usage->last.count; i++) {
        tf_wr_u32(&w, usage->last.interfaces[i].index);
        tf_wr_u64(&w, usage->last.interfaces[i].received);
        tf_wr_u64(&w, usage->last.interfaces[i].sent);
    }
    tf_wr_u64(&w, XXH3_64bits(out, tf_wr_len(&w)));
    TF_ASSERT(tf_wr_ok(&w));
    return tf_slice_of(out, tf_wr_len(&w));
}

bool tf_meter_usage_read(tf_meter_usage *out, tf_slice bytes)
{
    tf_meter_usage usage = {0};
    tf_reader r;
    tf_rd_init(&r, bytes);
    const unsigned format = tf_rd_u8(&r);
    read_period(&r, &usage.current);
    usage.other_count = tf_rd_len(&r, TF_METER_PERIODS_MAX - 1);
    for (size_t i = 0; i < usage.other_count; i++) {
        read_period(&r, &usage.others[i]);
    }
    usage.last.boot = tf_rd_u64(&r);
    usage.last.selection = tf_rd_u64(&r);
    usage.last.count = tf_rd_len(&r, TF_METER_INTERFACES_MAX);
    for (size_t i = 0; i < usage.last.count; i++) {
        usage.last.interfaces[i].index = tf_rd_u32(&r);
        usage.last.interfaces[i].received = tf_rd_u64(&r);
        usage.last.interfaces[i].sent = tf_rd_u64(&r);
    }
    const uint64_t hash = tf_rd_u64(&r);
    if (tf_rd_end(&r) != TF_OK || format != FORMAT || hash != XXH3_64bits(bytes.data, bytes.len - sizeof(hash))) {
        return false;
    }
    *out = usage;
    return true;
}
