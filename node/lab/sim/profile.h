/* Generated links whose capacity varies like that of a kind of network. Pure.
 *
 * The capacity is a function of the seed and the time alone. It does not depend on the traffic, and idle time costs
 * nothing. */
#ifndef TF_LAB_SIM_PROFILE_H
#define TF_LAB_SIM_PROFILE_H

#include "proto/types.h"

#define TF_PROFILE_NAMES "lte, 3g, leo, geo or nbiot"
#define TF_PROFILE_WAYS 2u /* 0 is from the vehicle, 1 toward it */

/* At this millisecond, so many bytes may leave a link's queue. */
typedef struct tf_slot {
    uint64_t ms;
    uint64_t bytes;
} tf_slot;

/* One outage in each period. */
typedef struct tf_profile_outage {
    uint32_t period_ms; /* 0: none */
    uint32_t shortest_ms;
    uint32_t longest_ms;
    bool is_regular; /* it begins at the same point of each period */
} tf_profile_outage;

typedef struct tf_profile {
    const char *name;
    tf_time delay;                  /* one way; the carrier applies this and the next two as ordinary faults */
    uint32_t queue;                 /* bytes */
    uint32_t loss[TF_PROFILE_WAYS]; /* millionths */
    uint32_t kbit[TF_PROFILE_WAYS]; /* the rate at a level of 100% */
    uint32_t grant;                 /* capacity comes in units of this many bytes */
    uint32_t drift_ms;              /* the level takes this long to move to its next random value */
    uint32_t levels[5];             /* minimum, quartiles and maximum of these values, in percent */
    uint32_t flutter;               /* percent by which the rate of each 100 ms may differ from the level */
    tf_profile_outage outages[2];
} tf_profile;

/* NULL: there is no profile of that name. */
const tf_profile *tf_profile_find(const char *name);
/* The first slot at or after `ms`. The two ways of a seed have independent rates and the same outages. */
tf_slot tf_profile_next(const tf_profile *profile, uint64_t seed, unsigned way, uint64_t ms);

#endif
