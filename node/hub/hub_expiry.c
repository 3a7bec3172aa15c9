#include "node/hub/hub_expiry.h"

#include "node/hub/hub_internal.h"
#include "node/hub/hub_table.h"
#include "node/hub/hub_time.h"
#include "node/store/clock_note.h"

#define HELD_LEAST_MS 500 /* relays of one store read its clock with less error */

/* Converts a peer's expiry to the wall clock. False: it is a date by a clock that may be set otherwise. */
static bool convert(const tf_port *port, tf_pending *pending)
{
    const tf_hub *hub = port->hub;
    const tf_conn *conn = port->conn;
    if (tf_hub_is_bridged(port, tf_hub_pending_client_id(pending))) {
        pending->expires_ms = tf_peer_clock_accept(&conn->clock, hub->rpc.clock, pending->expires_ms);
        return conn->clock.is_known;
    }
    if (conn != NULL && conn->session_clock.is_known) {
        pending->expires_ms = tf_session_clock_import(&conn->session_clock, hub->rpc.dating, pending->expires_ms);
        return true;
    }
    return (conn == NULL || conn->config.is_local) && pending->expires_ms >= hub->wall_ms;
}

void tf_hub_expiry_accept(const tf_port *port, tf_pending *pending)
{
    const tf_hub *hub = port->hub;
    if (pending->expires_ms != 0) {
        pending->has_lifetime = convert(port, pending) && !pending->stated;
        pending->stepped_ms = hub->rpc.clock.stepped_ms;
    }
    if (hub->sharing != NULL) { /* there, the timestamps of a table follow the clock */
        pending->timestamp_ms = tf_hub_store_time(hub, hub->wall_ms);
        tf_hub_expiry_stamp(hub, pending, pending->channel->is_table ? 0 : pending->channel->timestamp_ms);
    }
}

void tf_hub_expiry_stamp(const tf_hub *hub, tf_pending *pending, int64_t timestamp_ms)
{
    const int64_t clock_ms = hub->sharing != NULL ? pending->timestamp_ms : hub->wall_ms;
    uint64_t note = 0;
    if (timestamp_ms - clock_ms >= HELD_LEAST_MS && clock_ms <= (int64_t)TF_CLOCK_NOTE_READING) {
        note = clock_ms > 0 ? (uint64_t)clock_ms : 1;
    }
    const int64_t ahead_ms = tf_clock_differs(clock_ms, hub->wall_ms) ? clock_ms - hub->wall_ms : 0;
    if (pending->has_lifetime && !tf_expiry_is_shifted(pending->expires_ms, hub->wall_ms, ahead_ms)) {
        note |= TF_CLOCK_NOTE_LIFETIME;
        pending->expires_ms =
            tf_expiry_shift(pending->expires_ms, ahead_ms + hub->rpc.clock.stepped_ms - pending->stepped_ms);
    }
    if (note != 0 || tf_clock_note_of(pending->instance) != 0) { /* a sender must not choose a note */
        pending->clock_note = TF_CLOCK_NOTE_TAG | note;
    }
}

static int64_t expiry(const tf_hub *hub, tf_slice channel, const tf_stored *message, bool is_strict)
{
    if (message->expires_ms == 0) {
        return 0;
    }
    if ((tf_clock_note_of(message->instance) & TF_CLOCK_NOTE_LIFETIME) == 0) {
        const bool is_resumed = is_strict && tf_hub_precedes_suspect_boot(hub, channel, message->timestamp_ms);
        return is_resumed ? tf_hub_resumed_date(hub, message->expires_ms) : tf_hub_date(hub, message->expires_ms);
    }
    tf_store_channel stored;
    int64_t latest_ms = INT64_MAX;
    if (hub->store.table->channel_find(hub->store.ctx, channel, &stored) == TF_OK) {
        latest_ms = tf_timeline_stored_by(stored.timeline, message->timestamp_ms);
    }
    const int64_t clock_ms = tf_stored_clock(message);
    const int64_t shift_ms =
        is_strict ? tf_hub_strict_clock_shift(hub, clock_ms, latest_ms) : tf_hub_clock_shift(hub, clock_ms, latest_ms);
    const bool is_shifted = tf_expiry_is_shifted(message->expires_ms, clock_ms, shift_ms);
    return tf_expiry_shift(message->expires_ms, is_shifted ? 0 : shift_ms);
}

int64_t tf_hub_expiry(const tf_hub *hub, tf_slice channel, const tf_stored *message)
{
    return expiry(hub, channel, message, true);
}

int64_t tf_hub_push_expiry(const tf_hub *hub, tf_slice channel, const tf_stored *message)
{
    return expiry(hub, channel, message, false);
}
