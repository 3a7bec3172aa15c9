#include "node/bridge/push_time.h"

#include "node/hub/hub_cursor.h"
#include "node/hub/hub_time.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"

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

/* Makes the note of each span. False: the store is reading. */
static bool make_notes(const tf_lanes *lanes, const tf_store_channel *source, tf_time_note out[TF_LAG_SPANS])
{
    const tf_clock_lag *lag = tf_hub_lag(lanes->view.hub);
    uint64_t end = UINT64_MAX;
    memset(out, 0, TF_LAG_SPANS * sizeof(*out));
    for (size_t i = lag->count; i-- > 0;) {
        const tf_lag_span *span = &lag->spans[i];
        const uint64_t first = tf_lag_span_first_seq(span, lanes->view.store, source);
        if (first == TF_STORE_SEQ_LATER) {
            return false;
        }
        if (first < end) {
            const int64_t below_ms = span->ms != 0 ? span->below_ms : TF_CLOCK_SET_MS;
            out[i] = (tf_time_note){.first = first, .below_ms = (uint64_t)below_ms, .lag_ms = (uint64_t)span->ms};
            end = first;
        }
    }
    return true;
}

/* A span without a lag needs a note only if an earlier one reaches into it. Idle channels get no extensions. */
static bool is_outdated(tf_time_note stored, tf_time_note own, const tf_lag_span *span, const tf_store_channel *source)
{
    if (own.lag_ms == 0) {
        return stored.lag_ms != 0 && (int64_t)stored.below_ms > span->from_ms + span->skew_ms;
    }
    const bool is_too_short = stored.below_ms < own.below_ms && stored.below_ms <= (uint64_t)source->timestamp_ms;
    return stored.first != own.first || stored.lag_ms != own.lag_ms || is_too_short;
}

bool tf_push_time_save(const tf_lanes *lanes, const tf_store_channel *source)
{
    const tf_store *store = lanes->view.store;
    const tf_clock_lag *lag = tf_hub_lag(lanes->view.hub);
    tf_time_note own[TF_LAG_SPANS];
    tf_time_note written = {0};
    if (!make_notes(lanes, source, own)) {
        return false;
    }
    for (size_t i = 0; i < lag->count; i++) {
        uint64_t end = 0;
        const tf_time_note stored = find_note(store, source->number, own[i].first, &end);
        if (own[i].first != 0 &&
            is_outdated(stored.first > written.first ? stored : written, own[i], &lag->spans[i], source)) {
            written = own[i];
            put_note(lanes->view.hub, source, written);
        }
    }
    if (written.first != 0) {
        delete_trimmed_notes(lanes->view.hub, store, source);
    }
    return true;
}

/* False: it is deleted, so nothing is sent again. */
static bool find_source(const tf_lanes *lanes, const char *name, uint64_t channel, tf_store_channel *out)
{
    const tf_store *store = lanes->view.store;
    return store->table->channel_find(store->ctx, tf_slice_str(name), out) == TF_OK && out->number == channel;
}

/* Returns true if the note is worth waiting for. The messages on a failing card may soon be unreadable. */
static bool save(tf_push_time *time, const tf_lanes *lanes, const char *source, tf_time_note note)
{
    tf_store_channel stored;
    tf_store_stats stats;
    if (!find_source(lanes, source, time->channel, &stored)) {
        return false;
    }
    if (tf_edge_now() >= time->retry_at) {
        tf_hub *hub = tf_local_hub_enter(lanes->node);
        time->attempts++;
        time->retry_at = tf_edge_now() + time->attempts * TF_SECOND;
        put_note(hub, &stored, note);
        delete_trimmed_notes(hub, lanes->view.store, &stored);
    }
    tf_node_get_store_stats(lanes->node, &stats);
    return stats.state != TF_STORE_UNAVAILABLE && time->attempts <= AWAITED_ATTEMPTS;
}

/* Decides the lag, and updates time->own. False: the store is reading. */
static bool follow_lag(tf_push_time *time, const tf_lanes *lanes, const char *source, uint64_t channel)
{
    const tf_clock_lag *lag = tf_hub_lag(lanes->view.hub);
    tf_store_channel stored;
    if (lag->is_due) {
        tf_hub *hub = tf_local_hub_enter(lanes->node);
        tf_hub_decide_lag(hub, tf_client_peer_wall(lanes->client));
    }
    if (time->channel != channel) {
        *time = (tf_push_time){.channel = channel};
    }
    if (time->version != lag->version && find_source(lanes, source, channel, &stored) &&
        !make_notes(lanes, &stored, time->own)) {
        return false;
    }
    time->version = lag->version;
    return true;
}

/* Its `first` is 0 for a message from before the spans. */
static tf_time_note own_note(const tf_push_time *time, uint64_t seq)
{
    for (size_t i = TF_LAG_SPANS; i-- > 0;) {
        if (time->own[i].first != 0 && time->own[i].first <= seq) {
            return time->own[i];
        }
    }
    return (tf_time_note){0};
}

static uint64_t correction(tf_time_note note, uint64_t time_ms)
{
    return time_ms < note.below_ms ? note.lag_ms : 0;
}

/* True if a later process would give the message another time. */
static bool lacks_note(const tf_push_time *time, tf_time_note own, uint64_t time_ms)
{
    const bool is_own = own.first != 0 && time->note.first <= own.first;
    return is_own && correction(time->note, time_ms) != correction(own, time_ms);
}

bool tf_push_time_correct(tf_push_time *time, tf_lanes *lanes, const char *source, uint64_t channel,
                          tf_bridge_source *message)
{
    if (!follow_lag(time, lanes, source, channel)) {
        return false;
    }
    const tf_time_note own = own_note(time, message->seq);
    const bool has_left_note = message->seq < time->note.first || message->seq >= time->note_end;
    if (has_left_note || lacks_note(time, own, message->time_ms)) {
        time->note = find_note(lanes->view.store, channel, message->seq, &time->note_end);
    }
    if (!lacks_note(time, own, message->time_ms)) {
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
