/* Dates in UTC, and the monthly periods that begin on one day of the month. Pure. */
#ifndef TF_NODE_RELAY_METER_PERIOD_H
#define TF_NODE_RELAY_METER_PERIOD_H

#include "proto/types.h"

/* Zeroed: unknown. */
typedef struct tf_date {
    uint16_t year;
    uint8_t month; /* this and the day count from 1 */
    uint8_t day;
} tf_date;

/* Unknown for a clock that was never set, which shows 2020 or earlier, and for one beyond the year 9998. */
tf_date tf_date_of(int64_t wall_ms);
/* True for the known dates that tf_date_of returns. */
bool tf_date_is_known(tf_date date);

/* The number of the period that has the date. Later periods have higher numbers, and an unknown date gives 0. */
unsigned tf_period_of(tf_date date, unsigned reset_day);
/* The first day of the period after that of a known date. */
tf_date tf_period_next_reset(tf_date date, unsigned reset_day);

#endif
