#include "node/hub/rest.h"

#include "proto/amounts.h"

#define FEW_CHANNELS 200u /* trimming so many at every walk takes less than 1% of a core */
#define EACH_MS 250u      /* for each further channel, so that about four rests end in a second */
#define LENGTH_MAX_MS ((uint64_t)3600 * 1000)
#define EXCESS_SHARE 16u

uint64_t tf_rest_length_ms(const tf_retention *keeps, uint64_t channels)
{
    const uint64_t length_ms = tf_min(tf_excess(channels, FEW_CHANNELS) * EACH_MS, LENGTH_MAX_MS);
    return keeps->max_age_ms != 0 ? tf_min(length_ms, keeps->max_age_ms / EXCESS_SHARE) : length_ms;
}

static bool is_tolerated(uint64_t excess, uint64_t limit)
{
    return limit == 0 || excess * EXCESS_SHARE < limit;
}

bool tf_rest_is_allowed(const tf_rest *rest, const tf_retention *keeps, const tf_store_channel *channel)
{
    const bool was_trimmed = rest->before != 0 && channel->first >= rest->before;
    const uint64_t extra_count = tf_excess(channel->head + 1 - channel->first, keeps->max_count);
    /* `bytes` may still count a trimmed block, but the excess cannot be more than the growth since the trim. */
    const uint64_t growth = channel->appended - rest->appended;
    const uint64_t extra_bytes = tf_min(tf_excess(channel->bytes, keeps->max_bytes), growth);
    return was_trimmed && is_tolerated(extra_count, keeps->max_count) && is_tolerated(extra_bytes, keeps->max_bytes);
}
