#include "paths/link_lateness.h"

#define AGE_STEP (100 * TF_MS)
#define DRIFT_PARTS 1000u       /* each clock may be slewed by 500 ppm */
#define MEMORY (20 * TF_SECOND) /* a cellular link pauses several times in this span */

/* Raises the offset as fast as the clocks can drift apart. The next quick ack lowers it again. */
static void age(tf_link_lateness *lateness, tf_time now)
{
    tf_time span = now - lateness->aged_at;
    if (span >= AGE_STEP) {
        lateness->offset += (uint32_t)(span / DRIFT_PARTS);
        lateness->most -= (uint32_t)(lateness->most * span / MEMORY);
        lateness->aged_at = now;
    }
}

tf_time tf_link_lateness_add(tf_link_lateness *lateness, tf_time now, uint32_t peer_time, tf_time waited)
{
    uint32_t offset = (uint32_t)now - peer_time;
    if (lateness->aged_at == 0 || now - lateness->aged_at >= MEMORY) {
        *lateness = (tf_link_lateness){.aged_at = now, .offset = offset};
    }
    age(lateness, now);
    uint32_t above = offset - lateness->offset;
    tf_time late = above > INT32_MAX ? 0 : tf_time_min(above, waited);
    lateness->offset = offset - (uint32_t)late;
    late = tf_time_min(late, TF_LATENESS_MAX);
    lateness->most = (uint32_t)tf_time_max(lateness->most, late);
    lateness->latest = (uint32_t)late;
    return late;
}
