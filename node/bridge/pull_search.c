#include "node/bridge/pull_search.h"

#include "node/hub/hub_origin.h"
#include "proto/amounts.h"

#define READS_PER_RUN 1024u /* under a millisecond, so that many local messages do not stall the event loop */

/* A push from another node has the same kind of client id, and a local program can choose one. */
static tf_bridge_source pulled_source(const tf_lanes *lanes, const tf_stored *message)
{
    const tf_bridge_source source = tf_bridge_id_read(message->client_id);
    const bool is_pulled = tf_hub_is_own_key(lanes->view.hub, &message->origin) && source.seq < TF_BRIDGE_SEQ_END;
    return is_pulled ? source : (tf_bridge_source){0};
}

bool tf_pull_search_run(tf_pull_search *search, const tf_lanes *lanes, const char *target)
{
    const tf_store *store = lanes->view.store;
    tf_store_channel channel;
    const tf_err err = store->table->channel_find(store->ctx, tf_slice_str(target), &channel);
    if (err != TF_OK) {
        return err == TF_ERR_CLOSED;
    }
    if (search->searched_from == 0 || search->searched_from > channel.head) {
        search->searched_from = channel.head + 1;
    }
    search->is_incomplete = search->is_incomplete || channel.first > 1;
    const uint64_t oldest = tf_max(channel.first, search->known_to + 1);
    for (unsigned reads = 0; search->newest.seq == 0 && search->searched_from > oldest; reads++) {
        tf_stored message;
        const uint64_t seq = search->searched_from - 1;
        const tf_store_presence presence = store->table->read(store->ctx, channel.number, seq, &message);
        if (presence == TF_STORE_LATER || reads == READS_PER_RUN) {
            return false;
        }
        if (presence == TF_STORE_HERE) {
            search->newest = pulled_source(lanes, &message);
        } else {
            search->is_incomplete = true;
        }
        search->searched_from = seq;
    }
    return true;
}
