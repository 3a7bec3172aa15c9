#include "node/room/lag.h"

#include "node/hub/hub_retention.h"
#include "node/room/claims.h"
#include "node/sys/edge_mem.h"

#define MEASURE_SHARE 16u    /* of max_bytes between two lookups, so a lag is noticed before 9/16 */
#define LOOK_EVERY TF_SECOND /* while nothing is stored, to notice that a push has caught up */

void tf_lags_init(tf_lags *lags, const tf_room_config *config, tf_map *lagging)
{
    const tf_node_view view = tf_node_inspect(config->node);
    *lags = (tf_lags){.config = config, .lagging = lagging};
    tf_map_init(&lags->halfway, view.mem, view.instance);
    tf_map_init(&lags->measured_at, view.mem, view.instance);
}

void tf_lags_clear(tf_lags *lags)
{
    tf_map_clear(lags->lagging);
    tf_map_clear(&lags->halfway);
    tf_map_clear(&lags->measured_at);
    lags->due_at = 0;
}

/* The average size would hide a few large messages behind many small ones, so it asks the store. 0: not known. */
static uint64_t find_halfway(tf_lags *lags, const tf_store *store, const tf_store_channel *stored, uint64_t max_bytes)
{
    uint64_t seq = 0;
    uint64_t appended = 0;
    (void)tf_map_get(&lags->halfway, stored->number, &seq);
    if (tf_map_get(&lags->measured_at, stored->number, &appended) &&
        stored->appended - appended <= max_bytes / MEASURE_SHARE) {
        return seq;
    }
    const uint64_t found = store->table->find_bytes(store->ctx, stored->number, max_bytes / 2);
    if (found == TF_STORE_SEQ_LATER || tf_map_put(&lags->halfway, stored->number, found) != TF_OK ||
        tf_map_put(&lags->measured_at, stored->number, stored->appended) != TF_OK) {
        lags->due_at = 0;
        return seq;
    }
    return found;
}

static bool lags_by_half(tf_lags *lags, const tf_node_view *view, const tf_store_channel *stored, uint64_t backlog)
{
    const tf_retention *keeps = tf_hub_retention_of(view->hub, stored->name);
    if (keeps == NULL) {
        return false;
    }
    if (keeps->max_count != 0 && backlog > keeps->max_count / 2) {
        return true;
    }
    const bool is_half_full = keeps->max_bytes != 0 && stored->bytes > keeps->max_bytes / 2;
    return is_half_full && stored->head + 1 < backlog + find_halfway(lags, view->store, stored, keeps->max_bytes);
}

static void look_at(tf_lags *lags, const tf_node_view *view, const tf_bridge_channel *lane)
{
    tf_store_channel stored;
    if (lane->direction != TF_BRIDGE_PUSH || lane->backlog == 0 ||
        tf_hub_find_stored(view->hub, tf_slice_str(lane->source), &stored) != TF_OK) {
        return;
    }
    stored.name = tf_slice_str(lane->source);
    if (lags_by_half(lags, view, &stored, lane->backlog) && !tf_claims_has_reader(lags->config, &stored) &&
        tf_map_put(lags->lagging, stored.number, 1) != TF_OK) {
        lags->due_at = 0;
    }
}

void tf_lags_update(tf_lags *lags, uint64_t accepted)
{
    const bool may_have_ended = lags->lagging->count > 0 && tf_edge_now() >= lags->looked_at + LOOK_EVERY;
    tf_bridge_view bridge;
    if ((accepted < lags->due_at && !may_have_ended) || !lags->config->broker_at(lags->config->ctx, 0, &bridge)) {
        return;
    }
    const tf_node_view view = tf_node_inspect(lags->config->node);
    tf_bridge_channel lane;
    uint64_t lanes = 0;
    lags->looked_at = tf_edge_now();
    lags->due_at = UINT64_MAX;
    tf_map_clear(lags->lagging);
    for (size_t i = 0; lags->config->broker_at(lags->config->ctx, i, &bridge); i++) {
        for (const void *position = NULL; bridge.next_channel(bridge.bridge, &position, &lane); lanes++) {
            look_at(lags, &view, &lane);
        }
    }
    if (lags->due_at != 0) {
        lags->due_at = accepted + lanes;
    }
}
