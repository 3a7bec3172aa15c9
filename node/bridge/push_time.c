#include "node/bridge/push_time.h"

#include "node/hub/hub_cursor.h"
#include "node/hub/hub_time.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"
#include "paths/system.h"

#define AWAITED_ATTEMPTS 4u /* they take 10 s, which is longer than a commit on a slow card */

/* Returns the note that applies to `seq`. *end is the first seq of the next note. */
static tf_time_note find_note(const tf_store *store, uint64_t channel, uint64_t seq, uint64_t *end)
{
    tf_time_note found = {0};
    size_t at = tf_store_seek_cursors(store, channel, &tf_hidden_owner);
    *end = UINT64_MAX;
    for (tf_store_cursor cursor; tf_store_next_cursor_of(store, channel, &tf_hidden_owner, &at, &cursor);) {
        const tf_time_note note = tf_time_note_decode(&cursor);
        if (note.first > seq && note.first < *end) {
            *end = note.first;
        } else if (note.first <= seq && note.first > found.first) {
            found = note;
        }
    }
    return found;
}

static void put_note(tf_hub *hub, const tf_store_channel *source, tf_time_note note)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    const tf_store_cursor cursor = tf_time_note_encode(note, name);
    (void)tf_hub_cursor_put(hub, NULL, source, &cursor);
}

/* Keeps the note that applies to the channel's first message. */
static void delete_trimmed_notes(tf_hub *hub, const tf_store *store, const tf_store_channel *source)
{
    uint64_t end = 0;
    uint64_t first = find_note(store, source->number, source->first, &end).first;
    while (first != 0) {
        first = find_note(store, source->number, first - 1, &end).first;
        if (first != 0) {
            put_note(hub, source, (tf_time_note){.first = first});
        }
    }
}

/* Returns true if the note is worth waiting for. The messages on a failing card may soon be unreadable. */
static bool save(tf_push_time *time, const tf_lanes *lanes, const char *source, tf_time_note note)
{
    const tf_store *store = lanes->view.store;
    tf_store_channel stored;
    tf_store_stats stats;
    const tf_err err = store->table->channel_find(store->ctx, tf_slice_str(source), &stored);
    if (err != TF_OK || stored.number != time->channel) {
        return false; /* it is deleted, so nothing is sent again */
    }
    if (tf_edge_now() >= time->retry_at) {
        tf_hub *hub = tf_local_hub_enter(lanes->node);
        time->attempts++;
        time->retry_at = tf_edge_now() + time->attempts * TF_SECOND;
        put_note(hub, &stored, note);
        delete_trimmed_notes(hub, store, &stored);
    }
    tf_node_get_store_stats(lanes->node, &stats);
    return stats.state != TF_STORE_UNAVAILABLE && time->attempts <= AWAITED_ATTEMPTS;
}

void tf_push_time_check_clock(tf_node *node)
{
    if (tf_os->is_clock_confirmed()) {
        tf_hub_confirm_clock(tf_local_hub_enter(node));
    }
}

/* Returns the lag, once it is decided for this reading. */
static const tf_clock_lag *measure(const tf_lanes *lanes, uint64_t time_ms)
{
    const tf_clock_lag *lag = tf_hub_lag(lanes->view.hub);
    const bool needs_extension = lag->ms != 0 && !lag->has_ended && time_ms >= (uint64_t)lag->below_ms;
    if (lag->is_unknown || needs_extension) {
        tf_push_time_check_clock(lanes->node);
        tf_hub *hub = tf_local_hub_enter(lanes->node);
        tf_hub_measure_lag(hub, tf_client_peer_wall(lanes->client));
    }
    return lag;
}

static uint64_t correction(tf_time_note note, uint64_t time_ms)
{
    return time_ms < note.below_ms ? note.lag_ms : 0;
}

/* True if a later process would give the message another time. */
static bool lacks_note(const tf_push_time *time, tf_time_note own, tf_bridge_source message)
{
    const bool is_own = message.seq >= own.first && time->note.first <= own.first;
    return is_own && correction(time->note, message.time_ms) != correction(own, message.time_ms);
}

bool tf_push_time_correct(tf_push_time *time, tf_lanes *lanes, const char *source, uint64_t channel,
                          tf_bridge_source *message)
{
    const tf_clock_lag *lag = measure(lanes, message->time_ms);
    if (time->channel != channel || time->first_own == 0) {
        const uint64_t first_own = lag->ms != 0 ? tf_clock_lag_first_seq(lag, channel) : UINT64_MAX;
        *time = (tf_push_time){.channel = channel, .first_own = first_own};
    }
    const tf_time_note own = {
        .first = time->first_own, .below_ms = (uint64_t)lag->below_ms, .lag_ms = (uint64_t)lag->ms};
    const bool has_left_note = message->seq < time->note.first || message->seq >= time->note_end;
    if (has_left_note || lacks_note(time, own, *message)) {
        time->note = find_note(lanes->view.store, channel, message->seq, &time->note_end);
    }
    if (!lacks_note(time, own, *message)) {
        time->attempts = 0;
        time->retry_at = 0;
        message->time_ms += correction(time->note, message->time_ms);
        return true;
    }
    if (save(time, lanes, source, own)) {
        return false;
    }
    message->time_ms += correction(own, message->time_ms);
    return true;
}
