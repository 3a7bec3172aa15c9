/* Reads lagging backlogs from the store, in turns and by priority, with a bounded number of readers. */
#include "node/hub/hub_retention.h"
#include "node/mqtt/backlog_internal.h"

#define READERS_MAX 64u     /* hub subscriptions for all backlogs together */
#define STEPS_PER_TURN 64u  /* jumps of a reader, or copies */
#define WORK_PER_RUN 4096u  /* messages read */
#define WORK_PER_TURN 16u   /* what a backlog's turn counts for */
#define PASSED_OVER_MAX 19u /* a lower priority keeps a twentieth of the turns */
#define READ_RETRY TF_SECOND

typedef struct tf_mqtt_reader {
    tf_mqtt_tap tap;
    tf_list_node in_readers;
    tf_mqtt_cursor *cursor;
    bool is_serving; /* it delivers only in its backlog's turn */
    bool is_blocked; /* the backlog has refused a message in this turn */
    bool is_waiting; /* for the store */
} reader;

void tf_mqtt_readers_init(tf_mqtt_readers *readers)
{
    *readers = (tf_mqtt_readers){.retry_at = TF_NEVER};
    tf_list_init(&readers->all);
    tf_list_init(&readers->ready);
    tf_list_init(&readers->starved);
}

void tf_mqtt_backlog_schedule(tf_mqtt_backlog *backlog)
{
    if (backlog->is_online && !tf_list_has(&backlog->in_turn)) {
        tf_list_append(&backlog->backlogs->readers.ready, &backlog->in_turn);
        tf_mqtt_wake(backlog->backlogs->broker);
    }
}

void tf_mqtt_backlog_wake(tf_mqtt_backlog *backlog)
{
    if (backlog->is_lagging || backlog->places != NULL) {
        tf_mqtt_backlog_schedule(backlog);
    }
}

void tf_mqtt_readers_wake_all(tf_mqtt_backlogs *backlogs)
{
    for (tf_list_node *node = backlogs->cursors.head.next; node != &backlogs->cursors.head; node = node->next) {
        tf_mqtt_backlog_wake(TF_CONTAINER(node, tf_mqtt_cursor, in_all)->backlog);
    }
}

void tf_mqtt_readers_leave(tf_mqtt_backlog *backlog)
{
    tf_list_remove(&backlog->in_turn);
    if (!tf_list_is_empty(&backlog->backlogs->readers.starved)) {
        tf_mqtt_wake(backlog->backlogs->broker);
    }
}

void tf_mqtt_reader_close(tf_mqtt_cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    if (at->reader != NULL) {
        tf_mqtt_tap_close(&at->reader->tap);
        tf_list_remove(&at->reader->in_readers);
        tf_free(backlogs->broker->mem, at->reader, sizeof(*at->reader));
        backlogs->readers.count--;
        at->reader = NULL;
    }
}

static void on_gap(tf_mqtt_tap *tap, uint64_t next, tf_gap_reason reason)
{
    tf_mqtt_cursor_skip(TF_CONTAINER(tap, reader, tap)->cursor, next, reason);
}

static bool on_message(tf_mqtt_tap *tap, const tf_activity *activity)
{
    reader *self = TF_CONTAINER(tap, reader, tap);
    self->cursor->backlog->backlogs->readers.work++;
    self->is_blocked = !tf_mqtt_cursor_offer(self->cursor, activity);
    return !self->is_blocked;
}

static bool can_read(const tf_mqtt_cursor *at)
{
    return tf_mqtt_cursor_is_behind(at) && !tf_mqtt_cursor_awaits_pass(at);
}

static bool needs_store(const tf_mqtt_cursor *at)
{
    return can_read(at) && tf_mqtt_cursor_copy(at, tf_mqtt_cursor_wanted(at)) == NULL;
}

static bool is_in_place(const reader *self)
{
    return needs_store(self->cursor) && self->tap.next == tf_mqtt_cursor_wanted(self->cursor);
}

static bool has_room(const tf_mqtt_tap *tap)
{
    const reader *self = TF_CONST_CONTAINER(tap, reader, tap);
    return self->is_serving && is_in_place(self);
}

static void on_wake(tf_mqtt_tap *tap)
{
    const reader *self = TF_CONTAINER(tap, reader, tap);
    if (!self->is_serving) {
        tf_mqtt_backlog_schedule(self->cursor->backlog);
    }
}

static const tf_mqtt_tap_kind tap_kind = {.wake = on_wake, .has_room = has_room, .message = on_message, .gap = on_gap};

/* Makes room for one more reader, by closing one that does not wait for the store. */
static bool find_room_for_reader(tf_mqtt_backlogs *backlogs)
{
    const tf_list_node *end = &backlogs->readers.all.head;
    for (tf_list_node *node = end->next; backlogs->readers.count >= READERS_MAX && node != end; node = node->next) {
        const reader *other = TF_CONTAINER(node, reader, in_readers);
        if (!other->is_waiting) {
            tf_mqtt_reader_close(other->cursor);
            return true;
        }
    }
    return backlogs->readers.count < READERS_MAX;
}

static bool open_reader(tf_mqtt_cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    at->reader = tf_alloc(backlogs->broker->mem, sizeof(*at->reader));
    if (at->reader == NULL) {
        return false;
    }
    *at->reader = (reader){.cursor = at, .is_serving = true};
    backlogs->readers.count++;
    tf_mqtt_tap_open_beside(&at->reader->tap, &tap_kind, backlogs->broker, &at->feed->tap);
    tf_mqtt_tap_read(&at->reader->tap, tf_mqtt_cursor_wanted(at));
    return true;
}

/* The outcome of a cursor's turn. Of several, the last in this list counts. */
typedef enum outcome { IDLE, WAITING, STARVED, MORE } outcome;

static outcome retry_later(tf_mqtt_cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    tf_mqtt_reader_close(at);
    backlogs->readers.retry_at = tf_time_min(backlogs->readers.retry_at, backlogs->broker->now + READ_RETRY);
    return IDLE;
}

/* Moves it to its cursor's next message. False: it cannot, or that message is not in the store. */
static bool place(reader *self)
{
    return is_in_place(self) ||
           (needs_store(self->cursor) && tf_mqtt_tap_seek(&self->tap, tf_mqtt_cursor_wanted(self->cursor)));
}

/* The cursor's next message has a copy. */
static outcome read_copies(tf_mqtt_cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    const tf_mqtt_tap *tap = &at->feed->tap;
    tf_mqtt_channel *channel = tf_mqtt_channel_find(backlogs, at->feed);
    const int64_t oldest_ms = tf_mqtt_channel_oldest(channel);
    tf_mqtt_relays_hear(channel);
    bool has_room = tap->error == TF_OK && !tap->channel->deleted; /* else the feed is about to restart */
    backlogs->readers.serving = at;
    for (size_t i = 0; i < STEPS_PER_TURN && has_room && can_read(at) && !needs_store(at); i++) {
        const tf_stored *stored = &tf_mqtt_cursor_copy(at, tf_mqtt_cursor_wanted(at))->stored;
        tf_activity activity;
        tf_hub_stored_activity(tap->hub, tap->channel, stored, &activity);
        if (stored->timestamp_ms < oldest_ms || stored->seq < channel->round.asked) {
            tf_mqtt_cursor_pass_over(at);
        } else {
            has_room = tf_mqtt_cursor_offer(at, &activity);
        }
        backlogs->readers.work++;
    }
    backlogs->readers.serving = NULL;
    return has_room && tf_mqtt_cursor_is_behind(at) ? MORE : IDLE;
}

static void report_loss(tf_mqtt_cursor *at)
{
    const tf_mqtt_owed *queue = at->queue;
    if (queue != NULL && queue->lost > 0 && !queue->is_loaded) { /* in one line with the flights of the same trim */
        tf_mqtt_cursor_skip(at, queue->lost_reason == TF_GAP_TRIMMED ? at->feed->tap.channel->first : 0,
                            queue->lost_reason);
    }
}

static outcome read_cursor(tf_mqtt_cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    if (at->feed->source != NULL) {
        report_loss(at);
    }
    if (at->reader != NULL && !place(at->reader)) {
        tf_mqtt_reader_close(at);
    }
    if (!tf_mqtt_cursor_is_behind(at) || at->feed->source == NULL) {
        return IDLE;
    }
    if (!needs_store(at)) {
        return can_read(at) ? read_copies(at) : WAITING;
    }
    if (at->reader == NULL && !find_room_for_reader(backlogs)) {
        return STARVED;
    }
    if (at->reader == NULL && !open_reader(at)) {
        return retry_later(at);
    }
    reader *self = at->reader;
    uint64_t before = self->tap.next;
    tf_list_remove(&self->in_readers);
    tf_list_append(&backlogs->readers.all, &self->in_readers);
    self->is_serving = true;
    self->is_blocked = false;
    bool has_more = tf_mqtt_tap_serve(&self->tap);
    for (size_t i = 0; i < STEPS_PER_TURN && !has_more && !self->is_blocked && !is_in_place(self) && place(self); i++) {
        has_more = tf_mqtt_tap_serve(&self->tap);
    }
    self->is_serving = false;
    if (self->tap.error != TF_OK) {
        return retry_later(at);
    }
    if (!tf_mqtt_cursor_is_behind(at)) {
        tf_mqtt_reader_close(at);
        return IDLE;
    }
    if (self->is_blocked || has_more || !is_in_place(self)) {
        return self->is_blocked ? IDLE : MORE;
    }
    if (self->tap.next != before && !tf_list_is_empty(&backlogs->readers.starved)) {
        tf_mqtt_reader_close(at); /* it has had its turn */
        return STARVED;
    }
    self->is_waiting = true;
    return WAITING;
}

/* Adds to *moved the number of cursors that have advanced. */
static outcome read_rank(tf_mqtt_backlog *backlog, size_t rank, size_t *moved)
{
    outcome all = IDLE;
    for (tf_mqtt_cursor *at = tf_mqtt_cursor_next(backlog, NULL), *next = NULL; at != NULL; at = next) {
        next = tf_mqtt_cursor_next(backlog, at);
        if (at->feed->rank == rank) {
            uint64_t before = at->next;
            outcome one = read_cursor(at);
            all = one > all ? one : all;
            *moved += at->next != before;
            tf_mqtt_cursor_tidy(at);
        }
    }
    return all;
}

/* A lower priority gets what room a higher one leaves. Channels of one priority go first in turn. */
static outcome read_by_priority(tf_mqtt_backlog *backlog)
{
    bool is_reversed = backlog->passed_over >= PASSED_OVER_MAX;
    outcome result = IDLE;
    size_t moved[TF_PRIORITY_COUNT] = {0};
    for (size_t i = 0; i < TF_PRIORITY_COUNT && result == IDLE; i++) {
        size_t rank = is_reversed ? TF_PRIORITY_COUNT - 1 - i : i;
        result = read_rank(backlog, rank, &moved[rank]);
    }
    bool has_passed_over = false;
    for (const tf_mqtt_cursor *at = NULL; (at = tf_mqtt_cursor_next(backlog, at)) != NULL;) {
        size_t rank = at->feed->rank;
        has_passed_over |=
            tf_mqtt_cursor_is_behind(at) && rank > 0 && moved[rank] == 0 && moved[0] + moved[rank - 1] > 0;
    }
    if (moved[0] + moved[1] + moved[2] > 0) {
        backlog->passed_over = has_passed_over && !is_reversed ? (uint8_t)(backlog->passed_over + 1) : 0;
        tf_list_node *first = tf_list_first(&backlog->cursors);
        if (first != NULL) {
            tf_list_remove(first);
            tf_list_append(&backlog->cursors, first);
        }
    }
    return result;
}

void tf_mqtt_backlog_serve(tf_mqtt_backlog *backlog)
{
    tf_mqtt_backlogs *backlogs = backlog->backlogs;
    if (backlogs->readers.work >= WORK_PER_RUN) {
        tf_mqtt_backlog_schedule(backlog);
        return;
    }
    tf_list_remove(&backlog->in_turn);
    backlogs->readers.work += WORK_PER_TURN;
    for (tf_mqtt_cursor *at = NULL; (at = tf_mqtt_cursor_next(backlog, at)) != NULL;) {
        if (at->reader != NULL) {
            at->reader->is_waiting = false;
        }
    }
    bool has_more = backlog->kind->prepare != NULL && backlog->kind->prepare(backlog);
    backlogs->readers.work += has_more ? WORK_PER_RUN / WORK_PER_TURN : 0;
    has_more |= tf_mqtt_early_serve(backlog, true);
    outcome result = read_by_priority(backlog);
    if (!has_more && backlog->kind->prepare != NULL) {
        has_more = backlog->kind->prepare(backlog); /* some of that output may have waited for these messages */
    }
    if (tf_mqtt_early_serve(backlog, false)) {
        backlogs->readers.work = WORK_PER_RUN;
        has_more = true;
    }
    tf_mqtt_backlog_update_lagging(backlog);
    if (has_more || result == MORE || result == STARVED) {
        tf_list_remove(&backlog->in_turn);
        tf_list_append(has_more || result == MORE ? &backlogs->readers.ready : &backlogs->readers.starved,
                       &backlog->in_turn);
    }
}

tf_time tf_mqtt_readers_run(tf_mqtt_backlogs *backlogs)
{
    tf_time now = backlogs->broker->now;
    if (backlogs->readers.retry_at <= now) {
        backlogs->readers.retry_at = TF_NEVER;
        tf_mqtt_readers_wake_all(backlogs);
    }
    while (backlogs->readers.work < WORK_PER_RUN) {
        tf_list_node *starved = tf_list_first(&backlogs->readers.starved);
        tf_list_node *node = starved != NULL && find_room_for_reader(backlogs) ? starved : NULL;
        node = node != NULL ? node : tf_list_first(&backlogs->readers.ready);
        if (node == NULL) {
            backlogs->readers.work = 0;
            return backlogs->readers.retry_at;
        }
        tf_mqtt_backlog_serve(TF_CONTAINER(node, tf_mqtt_backlog, in_turn));
    }
    backlogs->readers.work = 0;
    return now;
}
