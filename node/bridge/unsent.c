#include "node/bridge/unsent.h"

#include "node/bridge/peer_note.h"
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

/* The note's `epoch` tells the total from that of a store that it has replaced, and `next` is one above the total. */
void tf_unsent_add(tf_unsent *unsent, uint64_t messages)
{
    const tf_lanes *lanes = unsent->lanes;
    tf_store_cursor note;
    if (!tf_hub_note_find(lanes->view.hub, key_of(lanes), &note)) {
        note = (tf_store_cursor){.epoch = tf_rand_u64(tf_edge_rand()) | 1u, .next = 1};
    }
    tf_hub_note_raise(
        lanes->view.hub, key_of(lanes),
        (tf_store_cursor){.epoch = note.epoch, .next = note.next + messages, .moved_ms = tf_hub_wall(lanes->view.hub)});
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
    unsent->exchange.args.claim = (tf_push_claim){.source = note.epoch, .next = note.next, .lost = note.next - 1};
    if (tf_lease_query(&unsent->query, lanes->client, tf_edge_now(), &unsent->exchange) != TF_OK) {
        tf_log_event(lanes->view.log, TF_LOG_WARN, "bridge_loss_not_reported", NULL);
    }
}
