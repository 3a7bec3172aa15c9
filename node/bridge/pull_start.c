#include "node/bridge/pull_start.h"

#include "node/bridge/peer_note.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/pattern_cursor.h"
#include "node/runtime/local_hub.h"

/* Part of the stored keys. */
typedef enum note_kind { FIRST_CONTACT, FIRST_POSITION, REFETCH, SKIPPED, OWN_POSITION } note_kind;

int64_t tf_first_contact_find(const tf_lanes *lanes, const tf_bridge_rule *rule)
{
    tf_store_cursor note;
    const uint64_t key = tf_peer_note_key(lanes, FIRST_CONTACT, rule->source, rule->target);
    return tf_hub_note_find(lanes->view.hub, key, &note) ? tf_first_contact_decode(&note) : 0;
}

void tf_first_contact_record(const tf_lanes *lanes, const tf_bridge_rule *rule, int64_t time_ms)
{
    tf_hub_note_add(tf_local_hub_enter(lanes->node), tf_peer_note_key(lanes, FIRST_CONTACT, rule->source, rule->target),
                    tf_first_contact_encode(time_ms));
}

static bool find_position(tf_hub *hub, uint64_t key, tf_noted_position *out)
{
    tf_store_cursor note;
    if (!tf_hub_note_find(hub, key, &note)) {
        return false;
    }
    *out = tf_noted_position_decode(&note);
    return true;
}

static void set_position(const tf_lanes *lanes, uint64_t key, tf_noted_position position)
{
    tf_hub_note_replace(tf_local_hub_enter(lanes->node), key, tf_noted_position_encode(position));
}

void tf_pull_start_init(tf_pull_start *start, const tf_lanes *lanes, const char *source, const char *target)
{
    const tf_store *store = lanes->view.store;
    tf_store_channel local;
    const bool is_empty =
        store->table->channel_find(store->ctx, tf_slice_str(target), &local) != TF_OK || local.head == 0;
    *start = (tf_pull_start){.key = tf_peer_note_key(lanes, FIRST_POSITION, source, target),
                             .refetch_key = tf_peer_note_key(lanes, REFETCH, source, target),
                             .position_key = tf_peer_note_key(lanes, OWN_POSITION, source, target),
                             .skipped_key = tf_peer_note_key(lanes, SKIPPED, source, target),
                             .is_target_empty = is_empty,
                             .is_wanted = is_empty || lanes->config->start == TF_BRIDGE_START_NEW};
    /* Local messages may come and be trimmed before the first contact. The target would then look like a fetched one. */
    tf_noted_position own;
    if (is_empty && lanes->config->start == TF_BRIDGE_START_ALL &&
        !find_position(lanes->view.hub, start->position_key, &own)) {
        set_position(lanes, start->position_key, (tf_noted_position){.seq = 1});
    }
}

/* The first seq that this store has not fetched. The note is outdated if the pull has run without start = all. */
static uint64_t first_unfetched(const tf_pull_start *start, const tf_node_event *subscribed, tf_noted_position own)
{
    const uint64_t newest = start->search.newest.seq;
    if (newest != 0 && newest >= own.seq) {
        return newest + 1;
    }
    const bool has_note = own.seq != 0;
    if (!has_note && start->search.is_incomplete) {
        return subscribed->seq; /* only the peer's cursor is left to tell */
    }
    return has_note && own.epoch == subscribed->epoch ? own.seq : subscribed->first;
}

bool tf_pull_start_find_skipped(tf_pull_start *start, const tf_lanes *lanes, const char *target,
                                const tf_node_event *subscribed, uint64_t *seq)
{
    *seq = 0;
    const bool skips_stored = subscribed->resumed && subscribed->seq > subscribed->first;
    if (lanes->config->start != TF_BRIDGE_START_ALL || !skips_stored) {
        return true;
    }
    tf_noted_position own = {0};
    (void)find_position(lanes->view.hub, start->position_key, &own);
    if (subscribed->seq <= own.seq) { /* also in another epoch, because a restore keeps the seqs */
        return true;
    }
    /* A message in a merged target does not tell its source. */
    if (!lanes->is_merged(lanes->node, target) && !tf_pull_search_run(&start->search, lanes, target)) {
        return false;
    }
    const uint64_t first = first_unfetched(start, subscribed, own);
    *seq = first < subscribed->seq ? first : 0;
    start->search = (tf_pull_search){0};
    return true;
}

/* Whether an operator has removed the peer's cursor to fetch the messages again. A restore of PostgreSQL or of a
 * snapshot also keeps the epoch, but usually leaves an older cursor or an older last message. A start before the first
 * stored message counts as resumed even without a cursor. */
static bool is_refetch(const tf_pull_start *start, const tf_pull_beginning *began, const tf_node_event *subscribed)
{
    const bool has_cursor = subscribed->resumed && (subscribed->seq > 1 || subscribed->first == 1);
    return start->is_target_empty && subscribed->epoch == began->epoch && subscribed->seq < began->seq && !has_cursor &&
           subscribed->head + 1 >= began->seq && subscribed->timestamp_ms >= began->head_time_ms;
}

void tf_pull_start_subscribed(tf_pull_start *start, const tf_lanes *lanes, const tf_node_event *subscribed)
{
    tf_hub *hub = tf_local_hub_enter(lanes->node);
    tf_pull_beginning began = {
        .epoch = subscribed->epoch, .seq = subscribed->seq, .head_time_ms = subscribed->timestamp_ms};
    tf_store_cursor note;
    if (start->is_wanted && began.seq > 1 && began.seq < TF_STORE_SEQ_END) {
        tf_hub_note_add(hub, start->key, tf_pull_beginning_encode(began));
    }
    const bool has_begun = tf_hub_note_find(hub, start->key, &note);
    if (has_begun) {
        began = tf_pull_beginning_decode(&note);
    }
    if (has_begun && is_refetch(start, &began, subscribed)) {
        tf_hub_note_add(hub, start->refetch_key, tf_pull_beginning_encode(began));
    }
    *start = (tf_pull_start){.key = start->key,
                             .refetch_key = start->refetch_key,
                             .position_key = start->position_key,
                             .skipped_key = start->skipped_key,
                             .epoch = subscribed->epoch};
    tf_noted_position skipped;
    if (find_position(hub, start->skipped_key, &skipped) && skipped.epoch != subscribed->epoch) {
        start->passed_epoch = skipped.epoch;
        start->passed_end = skipped.seq;
    }
    if (has_begun && !tf_hub_note_find(hub, start->refetch_key, &note)) {
        start->seq = began.seq;
        start->time_ms = began.head_time_ms;
        if (subscribed->epoch != began.epoch) {
            start->later_epoch = subscribed->epoch;
        }
    }
}

void tf_pull_start_confirmed(tf_pull_start *start, const tf_lanes *lanes, uint64_t done)
{
    const tf_noted_position position = {start->epoch, done};
    if (done >= TF_STORE_SEQ_END) {
        return;
    }
    if (lanes->config->start == TF_BRIDGE_START_ALL) {
        set_position(lanes, start->position_key, position);
    }
    /* A backup has a superseded message, or one that a wrong clock made expire. It must not follow newer ones. */
    if (start->skipped_end != 0 && done >= start->skipped_end) {
        set_position(lanes, start->skipped_key, position);
        start->skipped_end = 0;
    }
}

static bool is_of_epoch(const tf_node_event *message, uint64_t epoch)
{
    uint8_t id[TF_ACTIVITY_ID_MAX];
    return tf_slice_eq(message->id, tf_slice_of(id, tf_stored_id(epoch, message->seq, id)));
}

/* A restored source uses its seqs again. In a later epoch, the id shows such a message even if the clock is wrong. */
bool tf_pull_start_excludes(const tf_pull_start *start, const tf_node_event *message)
{
    return message->seq < start->seq && message->timestamp_ms <= start->time_ms &&
           !is_of_epoch(message, start->later_epoch);
}

bool tf_pull_start_has_passed(const tf_pull_start *start, const tf_node_event *message)
{
    return message->seq < start->passed_end && is_of_epoch(message, start->passed_epoch);
}
