#include "node/room/keeper.h"

#include "node/hub/archive.h"
#include "node/hub/hub_retention.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define CLAIMS_LAST TF_SECOND   /* about one walk of retention, */
#define PER_ENTRY (TF_MS / 10u) /* and so much longer that collecting them takes under 1% of the time */

void tf_keeper_reset(tf_keeper *keeper)
{
    if (keeper->stale_at != 0) {
        tf_claims_clear(&keeper->claims);
        keeper->stale_at = 0;
    }
}

/* Older claims are safe: pushes have advanced since, and a newer pattern claims only newer channels. False: out of
 * memory. */
static bool update_claims(tf_keeper *keeper, uint64_t channel)
{
    tf_claims *claims = &keeper->claims;
    const tf_time now = tf_edge_now();
    if (now < keeper->stale_at && channel <= keeper->last_channel) {
        return true;
    }
    tf_keeper_reset(keeper);
    if (!tf_claims_init(claims, keeper->config)) {
        tf_claims_clear(claims);
        return false;
    }
    keeper->last_channel = tf_store_last_number(claims->view.store);
    keeper->stale_at = now + CLAIMS_LAST + (claims->unsent.count + claims->patterns.count) * PER_ENTRY;
    return true;
}

/* False: the channel's claims are unknown. */
static bool look_up(tf_keeper *keeper, tf_slice name, tf_store_channel *out)
{
    if (tf_hub_find_stored(keeper->hub, name, out) != TF_OK) {
        return false;
    }
    out->name = name;
    return update_claims(keeper, out->number);
}

static uint64_t first_unread(void *ctx, tf_slice name)
{
    tf_keeper *keeper = ctx;
    tf_store_channel stored;
    return look_up(keeper, name, &stored) ? tf_claims_oldest(&keeper->claims, &stored).seq : 1;
}

/* Bridges and MQTT sessions count their own losses. */
static void note_trim(void *ctx, tf_slice name, uint64_t first, uint64_t end)
{
    tf_keeper *keeper = ctx;
    tf_store_channel stored;
    if (!tf_name_is_archive(name) && look_up(keeper, name, &stored)) {
        const uint64_t unread = tf_claims_oldest_of(&keeper->claims, &stored, TF_CLAIMS_OF_PROGRAMS).seq;
        keeper->deleted += tf_excess(end, tf_max(first, unread));
    }
}

void tf_keeper_start(tf_keeper *keeper, const tf_room_config *config)
{
    *keeper = (tf_keeper){
        .config = config, .hub = tf_node_inspect(config->node).hub, .readers = {first_unread, note_trim, keeper}};
    tf_hub_set_trim_readers(keeper->hub, &keeper->readers);
}

void tf_keeper_stop(tf_keeper *keeper)
{
    tf_hub_set_trim_readers(keeper->hub, NULL);
    tf_keeper_reset(keeper);
}
