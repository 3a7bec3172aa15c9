/* Receive times in acks (PROTOCOL.md L23): when they are sent, and which ack one of the peer's belongs to. */
#include "paths/link_private.h"

/* Times are sent while full segments keep a leaky bucket above LOAD_BUSY. Lighter traffic builds no queue. */
#define LOAD_RATE 12000u /* bytes a second; the bucket holds the time that this rate would take */
#define LOAD_BUSY (1 * TF_SECOND)
#define LOAD_MAX (5 * TF_SECOND) /* lasts through the pauses of a cellular link */

static void count_load(tf_link *link, tf_time now)
{
    tf_link_ack_times *times = &link->ack_times;
    uint64_t bytes = link->received[TF_ROUTE_STREAM].total_bytes + link->received[TF_ROUTE_DATAGRAM].total_bytes;
    if (link->bulk_at >= tf_time_max(times->acked_at[0], times->acked_at[1])) {
        tf_time load = (bytes - times->counted) * TF_SECOND / LOAD_RATE;
        times->load_until = tf_time_min(tf_time_max(times->load_until, now) + load, now + LOAD_MAX);
    }
    times->counted = bytes;
}

void tf_link_ack_time_write(tf_link *link, tf_time now, tf_route route, tf_writer *w)
{
    tf_link_ack_times *times = &link->ack_times;
    if (!link->bond->config.ack_times) {
        return;
    }
    count_load(link, now);
    for (tf_route of = 0; of < TF_ROUTE_COUNT && times->load_until > now + LOAD_BUSY; of++) {
        if (link->received[of].last_at >= times->acked_at[route] && (of == route || link->owed[route].full)) {
            tf_frame frame;
            frame.type = TF_FRAME_ACK_TIME;
            frame.u.ack_time = (tf_ack_time){.route = (uint8_t)of, .time = (uint32_t)link->received[of].last_at};
            (void)tf_frame_write(w, &frame); /* an ack is valid without it */
        }
    }
    times->acked_at[route] = now;
}

void tf_link_ack_time_apply(tf_link *link, const tf_ack_time *time)
{
    link->ack_times.heard_at[time->route] = link->bond->now;
    link->ack_times.heard[time->route] = time->time;
}
