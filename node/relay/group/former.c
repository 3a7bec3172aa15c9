#include "node/relay/group/former.h"

#include "node/config/config_group.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/pull_cursor.h"
#include "node/hub/readers.h"
#include "node/runtime/grants.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"

#define NOTE_SEED 0x6d656d626572u /* part of the stored format */

static bool is_peer(const tf_front_host *host, const tf_node_id *key)
{
    const tf_roster *peers = tf_node_roster(host->node);
    const tf_known_key *known = peers != NULL ? tf_roster_find(peers, key) : NULL;
    return known != NULL && known->kind != TF_KNOWN_CALLER;
}

static void note(tf_hub *hub, const tf_node_id *key)
{
    tf_hub_note_add(hub, tf_pull_hash(NOTE_SEED, key), tf_membership_encode());
}

/* Such a key may have left before this store had notes. */
static void note_pullers(const tf_front_host *host, tf_hub *hub, tf_slice section)
{
    const tf_store *store = tf_node_inspect(host->node).store;
    tf_store_channel channel;
    tf_channel_reader reader;
    for (uint64_t position = 0; store->table->channel_next(store->ctx, &position, &channel);) {
        for (size_t at = 0; tf_readers_next(hub, channel.number, &at, &reader);) {
            if (reader.kind == TF_READER_PULL && tf_cursor_is_of_section(reader.cursor.name, section) &&
                !is_peer(host, &reader.cursor.owner)) {
                note(hub, &reader.cursor.owner);
            }
        }
    }
}

void tf_former_note_members(const tf_front_host *host, const tf_group_list *others)
{
    const tf_config_bridge *bridge = tf_config_group_bridge(host->config);
    tf_hub *hub = tf_local_hub_enter(host->node);
    for (size_t i = 0; i < others->count; i++) {
        note(hub, &others->members[i].key);
    }
    if (bridge != NULL) {
        note_pullers(host, hub, tf_slice_str(bridge->name));
    }
}

bool tf_former_was_member(const tf_front_host *host, const tf_node_id *key)
{
    tf_store_cursor found;
    return !is_peer(host, key) &&
           tf_hub_note_find(tf_node_inspect(host->node).hub, tf_pull_hash(NOTE_SEED, key), &found);
}
