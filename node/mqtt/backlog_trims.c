/* Guards the queues against trims that pass them: by a written limit, by keep_for, or where a queue has no claim. Such a
 * trim waits for a round, which copies the first `max_queued` messages of each queue, takes the others out as lost, and
 * commits both. A requested trim deletes the copies too. Rounds also commit the copies of backlog_copies.c. */
#include "node/hub/hub_expiry.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/backlog_internal.h"

#define WORK_PER_RUN 4096u              /* messages looked at */
#define READS_PER_RUN 16u               /* that wait for the store together */
#define POLL (20 * TF_MS)               /* for a feed that is behind the trim */
#define STUCK_POLL (250 * TF_MS)        /* as often as the records try again */
#define SWEEP_INTERVAL (60 * TF_SECOND) /* for expired copies, as for the ages in a channel */
#define SWEEP_PAUSE TF_SECOND           /* between the sweeps of rounds */

typedef enum verdict { COPIED, LOST, UNWANTED, LATER } verdict;

/* One run of a round. */
typedef struct survey {
    tf_mqtt_channel *channel;
    int64_t oldest_ms;
    size_t work;
    size_t reads;
} survey;

/* -- one queue ----------------------------------------------------------------------------------------------------- */

/* The first loss of a queue is logged at once, because its session may be away for long. */
static void warn(const tf_mqtt_cursor *at, const char *reason)
{
    if (at->queue->lost == 0 && !at->feed->is_latest) {
        TF_MQTT_LOG(at->backlog->backlogs->broker, TF_MQTT_LOG_WARN, "mqtt_queue_full",
                    tf_mqtt_log_bytes("client", at->backlog->name),
                    tf_mqtt_log_bytes("channel", tf_mqtt_feed_name(at->feed)), tf_mqtt_log_text("reason", reason));
    }
}

/* A flight without a copy counts as lost only if it has to be sent again. */
static void release_flight(tf_mqtt_flight *flight)
{
    flight->has_copy = false;
    tf_mqtt_cursor_release(flight->cursor, flight->seq);
}

static verdict copy_message(survey *s, tf_mqtt_cursor *at, const tf_stored *stored, bool has_copy)
{
    tf_mqtt_message message;
    if (stored->timestamp_ms < s->oldest_ms) {
        return LOST;
    }
    const bool is_wanted =
        tf_mqtt_backlog_is_kept(at->backlog, at->feed) || tf_mqtt_backlog_lacks_section(at->backlog, at->feed) ||
        (tf_mqtt_channel_decode(s->channel, stored, &message) && at->backlog->kind->wants(at->backlog, &message));
    if (!is_wanted) {
        return UNWANTED;
    }
    if (!has_copy && !tf_mqtt_shelves_have_room(&s->channel->backlogs->shelves, tf_mqtt_shelved_size(stored))) {
        warn(at, "a limit deletes its later messages; raise [mqtt] queued_bytes");
        return LOST;
    }
    if (!has_copy && tf_mqtt_shelf_add(&s->channel->shelf, stored) == NULL) {
        return LOST;
    }
    s->channel->round.needs_commit |= at->backlog->is_durable;
    return tf_mqtt_cursor_hold(at, stored->seq) ? COPIED : LOST;
}

static verdict secure(survey *s, tf_mqtt_cursor *at, uint64_t seq)
{
    if (seq < s->channel->shelf.floor) {
        return LOST;
    }
    if (at->queue->copies >= s->channel->backlogs->broker->limits.max_queued) {
        warn(at, "a limit deletes its later messages; raise [mqtt] max_queued");
        return LOST;
    }
    if (++s->work > WORK_PER_RUN) {
        return LATER;
    }
    const tf_mqtt_shelved *copy = tf_mqtt_shelf_find(&s->channel->shelf, seq);
    if (copy != NULL) {
        return copy_message(s, at, &copy->stored, true);
    }
    const tf_mqtt_tap *tap = &at->feed->tap;
    tf_stored stored;
    const tf_store_presence presence = tf_hub_read_stored(tap->port, tap->channel, tap->epoch, seq, &stored);
    if (presence == TF_STORE_LATER) {
        s->reads++;
        return LATER;
    }
    return presence == TF_STORE_HERE ? copy_message(s, at, &stored, false) : LOST;
}

/* These two return false if they have to go on later. */
static bool secure_flights(survey *s, tf_mqtt_cursor *at, uint64_t end)
{
    for (tf_mqtt_flight *flight = NULL; (flight = tf_mqtt_flight_next(at, flight)) != NULL && flight->seq < end;) {
        if (!flight->has_copy && flight->seq >= at->queue->examined) {
            const verdict result = secure(s, at, flight->seq);
            if (result == LATER) {
                return false;
            }
            flight->has_copy = result == COPIED;
            at->queue->examined = flight->seq + 1;
        }
    }
    return true;
}

static bool secure_entries(survey *s, tf_mqtt_cursor *at, uint64_t end)
{
    tf_mqtt_owed *queue = at->queue;
    verdict result = COPIED;
    size_t index = queue->copied;
    for (; index < queue->count && tf_mqtt_owed_seq(queue, index) < end; index++) {
        result = tf_mqtt_owed_is_acked(queue, index) ? secure(s, at, tf_mqtt_owed_seq(queue, index)) : LOST;
        if (result == LATER) {
            break;
        }
        if (result == COPIED) {
            tf_mqtt_owed_move(queue, index, queue->copied++);
        } else if (result == LOST) {
            tf_mqtt_cursor_lose(at, 1);
        }
    }
    tf_mqtt_owed_cut(queue, queue->copied, index);
    return result != LATER;
}

/* A full queue does not find out which of its unlisted messages are its own. */
static void lose_unlisted(tf_mqtt_cursor *at, uint64_t end)
{
    tf_mqtt_owed *queue = at->queue;
    if (queue->unlisted != 0 && queue->unlisted < end && !tf_list_has(&queue->in_pass)) {
        const uint64_t next = end <= at->last ? end : at->last + 1;
        tf_mqtt_cursor_lose(at, next - queue->unlisted);
        queue->unlisted = next;
    }
}

static bool is_affected(const tf_mqtt_cursor *at, uint64_t end)
{
    const tf_mqtt_flight *flight = tf_mqtt_flight_next(at, NULL);
    return (flight != NULL && flight->seq < end) || (tf_mqtt_cursor_has_unread(at) && at->next < end);
}

/* False: it has to go on later. */
static bool secure_all(survey *s)
{
    tf_mqtt_channel *channel = s->channel;
    const uint64_t end = channel->round.end;
    bool is_done = true;
    for (tf_mqtt_cursor *at = tf_mqtt_cursors_next(channel->backlogs, NULL), *next = NULL; at != NULL; at = next) {
        next = tf_mqtt_cursors_next(channel->backlogs, at);
        if (at->feed != channel->shelf.feed || at->queue == NULL || at->queue->is_loaded || !is_affected(at, end)) {
            continue;
        }
        if (s->work > WORK_PER_RUN || s->reads >= READS_PER_RUN) {
            return false;
        }
        const bool had_loss = at->queue->lost > 0;
        if (secure_flights(s, at, end) && secure_entries(s, at, end)) {
            lose_unlisted(at, end);
        } else {
            is_done = false;
        }
        channel->round.needs_commit |= !had_loss && at->queue->lost > 0 && !at->backlog->is_online;
        tf_mqtt_cursor_refresh(at);
    }
    return is_done;
}

/* How far the queues are listed that may need copies. Those that are listed no further than that join a pass. */
static uint64_t listed_end(tf_mqtt_channel *channel, uint64_t wish)
{
    const tf_mqtt_backlogs *backlogs = channel->backlogs;
    uint64_t end = wish < channel->shelf.feed->next ? wish : channel->shelf.feed->next;
    for (tf_mqtt_cursor *at = NULL; (at = tf_mqtt_cursors_next(backlogs, at)) != NULL;) {
        if (at->feed != channel->shelf.feed || !is_affected(at, wish) || !tf_mqtt_cursor_make_queue(at)) {
            continue;
        }
        const tf_mqtt_owed *queue = at->queue;
        const uint64_t listed = queue->is_loaded ? 1 : tf_mqtt_pass_listed_end(channel, queue);
        if (listed == 0 || listed >= wish ||
            (queue->copies >= backlogs->broker->limits.max_queued && !tf_list_has(&queue->in_pass))) {
            continue;
        }
        if (queue->count == queue->copied) {
            tf_mqtt_pass_join(at);
        }
        if (listed < end) {
            end = listed;
        }
    }
    return end;
}

/* -- copies that are over ------------------------------------------------------------------------------------------ */

static verdict judge(const survey *s, const tf_stored *stored)
{
    const tf_hub *hub = s->channel->backlogs->broker->hub;
    const tf_mqtt_shelf *shelf = &s->channel->shelf;
    if (stored->expires_ms != 0 &&
        tf_hub_has_expired(hub, tf_hub_expiry(hub, tf_mqtt_feed_name(shelf->feed), stored))) {
        return UNWANTED;
    }
    return stored->seq < shelf->floor || stored->timestamp_ms < s->oldest_ms ? LOST : COPIED;
}

static void sweep_cursor(const survey *s, tf_mqtt_cursor *at)
{
    const tf_mqtt_shelf *shelf = &s->channel->shelf;
    tf_mqtt_owed *queue = at->queue;
    for (tf_mqtt_flight *flight = NULL; (flight = tf_mqtt_flight_next(at, flight)) != NULL;) {
        if (flight->has_copy && judge(s, &tf_mqtt_shelf_find(shelf, flight->seq)->stored) != COPIED) {
            release_flight(flight);
        }
    }
    size_t kept = 0;
    for (size_t i = 0; i < queue->copied; i++) {
        const uint64_t seq = tf_mqtt_owed_seq(queue, i);
        const verdict result = judge(s, &tf_mqtt_shelf_find(shelf, seq)->stored);
        if (result == COPIED) {
            tf_mqtt_owed_move(queue, i, kept++);
        } else {
            tf_mqtt_cursor_release(at, seq);
            tf_mqtt_cursor_lose(at, result == LOST);
        }
    }
    tf_mqtt_owed_cut(queue, kept, queue->copied);
    queue->copied = kept;
    tf_mqtt_cursor_refresh(at);
}

static void sweep(tf_mqtt_channel *channel)
{
    const survey s = {.channel = channel, .oldest_ms = tf_mqtt_channel_oldest(channel)};
    const tf_mqtt_shelved *copy = NULL;
    size_t position = 0;
    do {
        copy = tf_mqtt_shelf_next(&channel->shelf, &position);
    } while (copy != NULL && judge(&s, &copy->stored) == COPIED);
    channel->round.swept_at = channel->backlogs->broker->now;
    if (copy == NULL) {
        return;
    }
    for (tf_mqtt_cursor *at = tf_mqtt_cursors_next(channel->backlogs, NULL), *next = NULL; at != NULL; at = next) {
        next = tf_mqtt_cursors_next(channel->backlogs, at);
        if (at->feed == channel->shelf.feed && at->queue != NULL && at->queue->copies > 0) {
            sweep_cursor(&s, at);
        }
    }
    tf_mqtt_shelf_keep_only(&channel->shelf, channel->shelf.floor, UINT64_MAX);
}

/* -- rounds -------------------------------------------------------------------------------------------------------- */

/* After a crash the feed and the sessions continue at their stored positions, and would report a trim beyond those as a
 * loss. */
static uint64_t replay_start(const tf_mqtt_backlogs *backlogs, const tf_mqtt_feed *feed)
{
    return backlogs->saves.durable_count > 0 ? tf_mqtt_feed_replay_start(feed) : feed->next;
}

static void end_round(tf_mqtt_channel *channel)
{
    tf_mqtt_round *round = &channel->round;
    tf_mqtt_waiter_cancel(&round->commit);
    if (round->stage == TF_MQTT_ROUND_COMMITTED) {
        tf_mqtt_copies_saved(channel);
    }
    round->stage = TF_MQTT_ROUND_IDLE;
    round->needs_commit = false;
    if (round->end <= round->cleared && round->floor == channel->shelf.floor) {
        return;
    }
    round->floor = channel->shelf.floor;
    if (round->end > round->cleared) {
        round->cleared = round->end;
    }
    tf_hub_resume_trim(channel->backlogs->broker->hub, tf_mqtt_feed_name(channel->shelf.feed),
                       round->cleared < round->wish ? round->cleared : round->wish);
}

static void on_commit(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)is_committed;
    tf_mqtt_channel *channel = TF_CONTAINER(waiter, tf_mqtt_channel, round.commit);
    channel->round.stage = TF_MQTT_ROUND_COMMITTED;
    tf_mqtt_wake(channel->backlogs->broker);
}

static bool has_wish(const tf_mqtt_channel *channel)
{
    return channel->round.wish > channel->round.cleared || channel->round.asked > channel->round.floor;
}

/* A requested trim waits for a pass, so that the queues count exactly what they lose. */
static void begin_round(tf_mqtt_channel *channel)
{
    tf_mqtt_round *round = &channel->round;
    const bool is_reading = channel->shelf.feed->source != NULL;
    const bool moves_floor =
        round->asked > channel->shelf.floor && !(tf_mqtt_pass_is_due(&channel->pass) && is_reading);
    if (moves_floor) {
        channel->shelf.floor = round->asked;
        round->needs_commit |= channel->shelf.count > 0 || channel->backlogs->broker->roaming != NULL;
    }
    if (moves_floor || round->swept_at + SWEEP_PAUSE <= channel->backlogs->broker->now) {
        sweep(channel);
    }
    round->end =
        is_reading ? listed_end(channel, round->wish > channel->shelf.floor ? round->wish : channel->shelf.floor) : 0;
    round->stage = TF_MQTT_ROUND_COPYING;
}

static tf_time run_round(tf_mqtt_channel *channel)
{
    tf_mqtt_backlogs *backlogs = channel->backlogs;
    tf_mqtt_broker *broker = backlogs->broker;
    tf_mqtt_round *round = &channel->round;
    if (round->stage == TF_MQTT_ROUND_IDLE) {
        begin_round(channel);
    }
    if (round->stage == TF_MQTT_ROUND_COPYING) {
        survey s = {.channel = channel, .oldest_ms = tf_mqtt_channel_oldest(channel)};
        if (channel->shelf.feed->source == NULL) {
            round->end = 0;
        } else if (!secure_all(&s)) {
            return s.work > WORK_PER_RUN ? broker->now : TF_NEVER;
        } else if (!tf_mqtt_copies_make(channel)) {
            return broker->now + POLL;
        }
        round->stage = TF_MQTT_ROUND_COMMITTED;
        if (round->needs_commit || round->has_unsaved || round->end > replay_start(backlogs, channel->shelf.feed)) {
            round->stage = TF_MQTT_ROUND_SAVING;
            round->checkpoint = tf_mqtt_records_are_stalled(broker->records) ? 0 : tf_mqtt_saves_hurry(backlogs);
        }
    }
    if (round->stage == TF_MQTT_ROUND_SAVING && tf_mqtt_records_are_stalled(broker->records)) {
        round->stage = TF_MQTT_ROUND_IDLE; /* its checkpoint was put off, so a later round asks again */
    }
    if (round->stage == TF_MQTT_ROUND_SAVING && tf_mqtt_saves_have_reached(backlogs, round->checkpoint) &&
        tf_list_is_empty(&backlogs->shelves.unwritten)) {
        round->stage = TF_MQTT_ROUND_COMMITTING;
        tf_mqtt_records_wait(broker->records, &round->commit, TF_MQTT_UNTIL_COMMITTED, on_commit);
    }
    /* A full store takes nothing until the trim has made room. The copies are only in memory meanwhile. */
    if (round->stage == TF_MQTT_ROUND_COMMITTED || tf_mqtt_records_are_full(broker->records)) {
        end_round(channel);
    }
    if (!has_wish(channel) && tf_mqtt_copies_due_at(channel) == TF_NEVER) {
        return TF_NEVER;
    }
    const bool is_stuck = channel->shelf.feed->source == NULL || tf_mqtt_records_are_stalled(broker->records);
    return broker->now + (is_stuck ? STUCK_POLL : POLL);
}

tf_time tf_mqtt_trims_run(tf_mqtt_channel *channel)
{
    tf_mqtt_round *round = &channel->round;
    const tf_time copies_at = tf_mqtt_copies_due_at(channel);
    const bool is_due = has_wish(channel) || copies_at <= channel->backlogs->broker->now;
    const tf_time deadline = is_due || round->stage != TF_MQTT_ROUND_IDLE ? run_round(channel) : copies_at;
    if (channel->shelf.count == 0) {
        return deadline;
    }
    if (round->swept_at + SWEEP_INTERVAL <= channel->backlogs->broker->now) {
        sweep(channel);
    }
    return tf_time_min(deadline, round->swept_at + SWEEP_INTERVAL);
}

void tf_mqtt_trims_review(tf_mqtt_channel *channel, const tf_mqtt_cursor *at)
{
    tf_mqtt_round *round = &channel->round;
    const uint64_t first = tf_mqtt_backlog_first_owed(at->backlog, at->feed);
    if (at->queue->is_loaded && first < round->cleared) {
        round->cleared = first;
    }
    if (at->queue->is_loaded && first < round->end) {
        round->end = first;
    }
}

void tf_mqtt_trims_restart(tf_mqtt_channel *channel, uint64_t end)
{
    tf_mqtt_round *round = &channel->round;
    uint64_t *const seqs[] = {&round->wish,    &round->asked,         &round->cleared,
                              &round->floor,   &channel->shelf.floor, &channel->relays.allowed,
                              &round->foreseen};
    for (size_t i = 0; i < sizeof(seqs) / sizeof(seqs[0]); i++) {
        if (*seqs[i] > end) {
            *seqs[i] = end;
        }
    }
    tf_mqtt_waiter_cancel(&round->commit);
    round->stage = TF_MQTT_ROUND_IDLE;
}

/* -- the hub's questions ------------------------------------------------------------------------------------------- */

static bool is_routed(const tf_mqtt_broker *broker, tf_slice name)
{
    size_t index = 0;
    return tf_mqtt_routes_find_channel(broker->routes, name, &index);
}

/* NULL: the sessions are not loaded yet, or memory is short. */
static tf_mqtt_channel *channel_of(const tf_mqtt_broker *broker, tf_slice name)
{
    tf_mqtt_backlogs *backlogs = broker->backlogs;
    for (tf_mqtt_feed *feed = NULL;
         backlogs != NULL && backlogs->has_copies && (feed = tf_mqtt_feeds_next(backlogs->feeds, feed)) != NULL;) {
        if (tf_slice_eq(tf_mqtt_feed_name(feed), name)) {
            return tf_mqtt_channel_get(backlogs, feed);
        }
    }
    return NULL;
}

static uint64_t limit_retention(tf_mqtt_broker *broker, tf_mqtt_channel *channel, uint64_t before)
{
    if (channel == NULL) {
        return 1; /* retention comes again by itself */
    }
    tf_mqtt_round *round = &channel->round;
    if (before > round->cleared && tf_list_is_empty(&channel->backlogs->cursors) &&
        before <= replay_start(channel->backlogs, channel->shelf.feed)) {
        round->cleared = before;
    }
    const bool waits_for_others = broker->roaming != NULL && channel->relays.allowed < round->cleared;
    const uint64_t limit = waits_for_others ? channel->relays.allowed : round->cleared;
    if (before > limit && before > round->wish) {
        round->wish = before;
        tf_mqtt_wake(broker);
    }
    return limit;
}

static bool allows_request(tf_mqtt_broker *broker, tf_mqtt_channel *channel, uint64_t before)
{
    if (channel != NULL && before > channel->round.asked) {
        channel->round.asked = before;
        tf_mqtt_wake(broker);
    }
    return channel != NULL && before <= channel->round.floor;
}

static uint64_t limit_trim(void *ctx, tf_slice name, uint64_t before, tf_trim_cause cause)
{
    tf_mqtt_broker *broker = ctx;
    if (!is_routed(broker, name)) {
        return UINT64_MAX;
    }
    tf_mqtt_channel *channel = channel_of(broker, name);
    if (cause == TF_TRIM_REQUEST) {
        return allows_request(broker, channel, before) ? UINT64_MAX : 0;
    }
    return limit_retention(broker, channel, before);
}

tf_trim_hold tf_mqtt_backlogs_hold(tf_mqtt_broker *broker)
{
    return (tf_trim_hold){.limit = limit_trim, .ctx = broker, .leads[TF_TRIM_REQUEST] = true};
}
