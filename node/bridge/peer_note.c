#include "node/bridge/peer_note.h"

#include <xxhash.h>

#include "node/hub/pattern_cursor.h"
#include "node/runtime/enrollment.h"

static uint64_t key_for(const tf_node_id *peer, unsigned kind, const char *source, const char *target)
{
    uint64_t key = XXH3_64bits_withSeed(peer, sizeof(*peer), kind);
    if (source == NULL) {
        return key;
    }
    key = XXH3_64bits_withSeed(source, strlen(source), key);
    return XXH3_64bits_withSeed(target, strlen(target), key);
}

uint64_t tf_peer_note_key(const tf_lanes *lanes, unsigned kind, const char *source, const char *target)
{
    const tf_relay_keys peer = tf_node_relay_keys(lanes->node, &lanes->config->peer);
    tf_store_cursor note;
    for (size_t i = 0; i < peer.count; i++) {
        const uint64_t key = key_for(&peer.ids[i], kind, source, target);
        if (tf_hub_note_find(lanes->view.hub, key, &note)) {
            return key;
        }
    }
    return key_for(&lanes->config->peer, kind, source, target);
}
