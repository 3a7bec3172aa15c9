/* Keeps the hub's steady clock across restarts, in the store's file `clock`.
 *
 * The file holds six big-endian u64: steady, origin and wall time, the system's uptime, a hash of its boot id, and the
 * XXH3-64 of those five. Downtime counts only within one boot, where the uptime measures it. */
#include <stdlib.h>
#include <xxhash.h>

#include "node/runtime/node_internal.h"
#include "node/store/disk/disk.h"
#include "proto/wire.h"

#define SAVE_INTERVAL_MS 60000
#define CHECKED_BYTES 40u

typedef struct boot {
    uint64_t id; /* 0: unknown */
    uint64_t uptime_ms;
} boot;

static boot this_boot(void)
{
    char id[64];
    char uptime[64];
    char *fraction = NULL;
    if (!tf_os->read_line("/proc/sys/kernel/random/boot_id", id, sizeof(id)) ||
        !tf_os->read_line("/proc/uptime", uptime, sizeof(uptime))) {
        return (boot){0};
    }
    uint64_t ms = strtoull(uptime, &fraction, 10) * 1000;
    return (boot){XXH3_64bits(id, strlen(id)), ms + (*fraction == '.' ? strtoull(fraction + 1, NULL, 10) * 10 : 0)};
}

void tf_node_clock_resume(tf_node *node)
{
    tf_hub_time time;
    tf_reader r;
    if (node->disk == NULL) {
        return;
    }
    const tf_disk_clock *saved = &tf_disk_store_report(node->disk)->clock;
    tf_rd_init(&r, tf_slice_of(saved, sizeof(*saved)));
    time.steady_ms = (int64_t)tf_rd_u64(&r);
    time.origin_ms = (int64_t)tf_rd_u64(&r);
    time.wall_ms = (int64_t)tf_rd_u64(&r);
    uint64_t uptime_ms = tf_rd_u64(&r);
    boot now = this_boot();
    bool same_boot = tf_rd_u64(&r) == now.id && now.id != 0 && now.uptime_ms >= uptime_ms;
    if (tf_rd_u64(&r) != XXH3_64bits(saved, CHECKED_BYTES)) {
        return;
    }
    int64_t down_ms = same_boot ? (int64_t)(now.uptime_ms - uptime_ms) : 0;
    time.steady_ms += down_ms;
    time.wall_ms = same_boot ? time.wall_ms + down_ms : 0;
    tf_hub_resume_time(node->hub, tf_edge_now(), &time);
}

void tf_node_clock_save(tf_node *node, tf_time now, bool is_final)
{
    tf_disk_clock clock;
    tf_hub_time time;
    tf_writer w;
    if (node->disk == NULL || node->hub == NULL || !tf_hub_get_time(node->hub, now, &time) ||
        (!is_final && time.steady_ms < node->clock_save_ms)) {
        return;
    }
    boot current = this_boot();
    node->clock_save_ms = time.steady_ms + SAVE_INTERVAL_MS;
    tf_wr_init(&w, clock.bytes, sizeof(clock));
    tf_wr_u64(&w, (uint64_t)time.steady_ms);
    tf_wr_u64(&w, (uint64_t)time.origin_ms);
    tf_wr_u64(&w, (uint64_t)time.wall_ms);
    tf_wr_u64(&w, current.uptime_ms);
    tf_wr_u64(&w, current.id);
    tf_wr_u64(&w, XXH3_64bits(&clock, CHECKED_BYTES));
    tf_disk_store_save_clock(node->disk, &clock);
}
