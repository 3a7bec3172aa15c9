#include "node/room/keeper.h"

#include "node/hub/archive.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_table.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define CLAIMS_LAST TF_SECOND   /* about one walk of retention, */
#define PER_ENTRY (TF_MS / 10u) /* and so much longer that collecting them takes under 1% of the time */

void tf_keeper_reset(tf_keeper *keeper)
{
    if (keeper->stale_at != 0) {
        tf_claims_clear(&keeper->claims);
        tf_map_clear(&keeper->of_sessions);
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
    tf_map_init(&keeper->of_sessions, claims->view.mem, claims->view.instance);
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

/* Asking for other relays' sessions reads all their records, so the answer is reused. It includes this relay's sessions,
 * which may move there meanwhile. */
static uint64_t first_unread_by_all_relays(tf_keeper *keeper, const tf_store_channel *stored)
{
    uint64_t seq = 0;
    if (tf_map_get(&keeper->of_sessions, stored->number, &seq)) {
        return tf_min(seq, tf_claims_oldest_of(&keeper->claims, stored, TF_CLAIMS_OF_BRIDGES).seq);
    }
    seq = tf_claims_oldest(&keeper->claims, stored).seq;
    return tf_map_put(&keeper->of_sessions, stored->number, seq) == TF_OK ? seq : 1;
}

static uint64_t first_unread(tf_keeper *keeper, const tf_store_channel *stored)
{
    const tf_room_config *config = keeper->config;
    const uint64_t owed = tf_hub_is_shared(keeper->hub) ? config->first_owed(config->ctx, stored->name) : UINT64_MAX;
    if (owed == UINT64_MAX) {
        return tf_claims_oldest(&keeper->claims, stored).seq;
    }
    return tf_min(owed, first_unread_by_all_relays(keeper, stored));
}

static uint64_t spare(void *ctx, tf_slice name, uint64_t before, bool awaits_reader)
{
    tf_keeper *keeper = ctx;
    tf_store_channel stored;
    if (!look_up(keeper, name, &stored)) {
        return 1;
    }
    const uint64_t unread = first_unread(keeper, &stored);
    if (unread < before) {
        keeper->config->foresee_trim(keeper->config->ctx, name, before);
    }
    const bool is_unpassed = awaits_reader && unread > stored.first && !tf_claims_have_passed(&keeper->claims, &stored);
    return is_unpassed ? 1 : tf_min(before, unread);
}

/* Bridges and MQTT sessions count their own losses. */
static void note_trim(void *ctx, tf_slice name, uint64_t first, uint64_t end)
{
    tf_keeper *keeper = ctx;
    tf_store_channel stored;
    if (!tf_name_is_archive(name) && !tf_hub_is_latest(keeper->hub, name) && look_up(keeper, name, &stored)) {
        const uint64_t unread = tf_claims_oldest_of(&keeper->claims, &stored, TF_CLAIMS_OF_PROGRAMS).seq;
        keeper->deleted += tf_excess(end, tf_max(first, unread));
    }
}

void tf_keeper_start(tf_keeper *keeper, const tf_room_config *config)
{
    *keeper =
        (tf_keeper){.config = config, .hub = tf_node_inspect(config->node).hub, .readers = {spare, note_trim, keeper}};
    tf_hub_set_trim_readers(keeper->hub, &keeper->readers);
}

void tf_keeper_stop(tf_keeper *keeper)
{
    tf_hub_set_trim_readers(keeper->hub, NULL);
    tf_keeper_reset(keeper);
}
