#include "node/bridge/unsent.h"

#include "node/bridge/peer_note.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_time.h"
#include "node/hub/pattern_cursor.h"
#include "node/sys/edge_mem.h"

#define NOTE_KIND 2u /* pull_start.c has the lower ones */

/* The bridges to one peer share a total. */
static uint64_t key_of(const tf_lanes *lanes)
{
    return tf_peer_note_key(lanes, NOTE_KIND, NULL, NULL);
}

void tf_unsent_init(tf_unsent *unsent, tf_lanes *lanes)
{
    *unsent = (tf_unsent){.lanes = lanes, .exchange.args.channel = tf_slice_str(TF_PUSH_UNSENT)};
    tf_list_init(&unsent->ready);
    tf_inbox_init(&unsent->query.inbox, &unsent->ready, NULL);
}

void tf_unsent_end(tf_unsent *unsent)
{
    tf_lease_end(&unsent->query, tf_edge_now());
}

void tf_unsent_add(tf_unsent *unsent, uint64_t messages)
{
    const tf_lanes *lanes = unsent->lanes;
    tf_store_cursor note;
    tf_unsent_total total = tf_hub_note_find(lanes->view.hub, key_of(lanes), &note)
                                ? tf_unsent_total_decode(&note)
                                : (tf_unsent_total){.store_tag = tf_rand_u64(tf_edge_rand()) | 1u};
    total.messages += messages;
    total.changed_ms = tf_hub_wall(lanes->view.hub);
    tf_hub_note_raise(lanes->view.hub, key_of(lanes), tf_unsent_total_encode(total));
    unsent->is_due = true;
}

void tf_unsent_report(tf_unsent *unsent)
{
    const tf_lanes *lanes = unsent->lanes;
    tf_store_cursor note;
    tf_unsent_end(unsent);
    unsent->is_due = false;
    if (lanes->client == NULL || !tf_hub_note_find(lanes->view.hub, key_of(lanes), &note)) {
        return;
    }
    const tf_unsent_total total = tf_unsent_total_decode(&note);
    unsent->exchange.args.claim =
        (tf_push_claim){.source = total.store_tag, .next = total.messages + 1, .lost = total.messages};
    if (tf_lease_query(&unsent->query, lanes->client, tf_edge_now(), &unsent->exchange) != TF_OK) {
        tf_log_event(lanes->view.log, TF_LOG_WARN, "bridge_loss_not_reported", NULL);
    }
}
