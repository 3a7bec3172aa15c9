/* The bytes that the metered interfaces have carried in each recent period. README.md has the rules and the format of
 * the file. Pure. */
#ifndef TF_NODE_RELAY_METER_USAGE_H
#define TF_NODE_RELAY_METER_USAGE_H

#include "node/relay/meter/period.h"

#define TF_METER_PERIODS_MAX 9u                /* the eight relays of a ticket and this node may all disagree */
#define TF_METER_INTERFACES_MAX 32u            /* some modems have one for each of 16 data contexts */
#define TF_METER_TOTAL_MAX ((uint64_t)1 << 53) /* exact in JavaScript */
#define TF_METER_FILE_MAX 1024u

typedef struct tf_meter_interface {
    uint32_t index; /* the kernel's; a replugged modem gets a new one */
    uint64_t received;
    uint64_t sent;
} tf_meter_interface;

typedef struct tf_meter_reading {
    uint64_t boot;      /* a hash of the system's boot id */
    uint64_t selection; /* a hash of the metered= lists; never 0 */
    size_t count;
    tf_meter_interface interfaces[TF_METER_INTERFACES_MAX];
    bool is_repeat[TF_METER_INTERFACES_MAX]; /* another of them counts the same bytes; not saved */
} tf_meter_reading;

typedef struct tf_meter_period {
    tf_date date; /* the last that was seen in it */
    uint64_t total;
} tf_meter_period;

/* Zeroed: nothing was counted, and the date is unknown. Only usage.c changes it. */
typedef struct tf_meter_usage {
    tf_meter_period current;
    size_t other_count;
    tf_meter_period others[TF_METER_PERIODS_MAX - 1]; /* the one that was left last comes first */
    tf_meter_reading last;
} tf_meter_usage;

typedef enum tf_meter_level { TF_METER_LOW, TF_METER_HIGH, TF_METER_AT_LIMIT } tf_meter_level;

/* Adds the growth since the last reading, and returns it. */
uint64_t tf_meter_usage_count(tf_meter_usage *usage, const tf_meter_reading *reading, unsigned reset_day);
/* Makes the period of this date the current one. An unknown date changes nothing. */
void tf_meter_usage_set_date(tf_meter_usage *usage, tf_date today, unsigned reset_day);
/* High from 80% of the limit on. A limit of 0 is none. */
tf_meter_level tf_meter_usage_level(const tf_meter_usage *usage, uint64_t limit);
/* Whether it is time to replace a copy that was saved `age` ago. */
bool tf_meter_usage_needs_save(const tf_meter_usage *usage, const tf_meter_usage *saved, tf_time age, uint64_t limit);

tf_slice tf_meter_usage_write(const tf_meter_usage *usage, uint8_t out[TF_METER_FILE_MAX]);
/* False: the bytes are damaged, and *out is unchanged. */
bool tf_meter_usage_read(tf_meter_usage *out, tf_slice bytes);

#endif
