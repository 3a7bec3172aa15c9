/* A cursor's unread messages lie from `next` to `last`. The feed raises `last` at each match, and a reader never passes
 * it. So a backlog that has read up to `last` has rejoined the feed, without a miss or a repeat. */
#include "node/mqtt/backlog.h"

#include "node/mqtt/records.h"

#define READERS_MAX 64u    /* hub subscriptions for all backlogs together */
#define SKIP_MAX 64u       /* messages that a reader passes over instead of starting again */
#define WORK_PER_RUN 4096u /* messages read */
#define WORK_PER_TURN 16u  /* what a backlog's turn counts for */
#define SAVES_PER_RUN 1024u
#define PASSED_OVER_MAX 19u /* a lower priority keeps a twentieth of the turns */
#define CHECKPOINT (5 * TF_SECOND)
#define READ_RETRY TF_SECOND
#define SAVE_RETRY (100 * TF_MS)
#define CURSOR_RECORD_MAX 32u
#define FLIGHT_RECORD_MAX 11u

typedef struct reader reader;

typedef struct tf_mqtt_cursor {
    tf_list_node in_backlog;
    tf_list_node in_all;
    tf_mqtt_backlog *backlog;
    tf_mqtt_feed *feed;
    uint64_t next;
    uint64_t last;
    uint64_t online_from; /* QoS 0 is skipped before it */
    tf_list flights;      /* by seq; all are before `next` */
    size_t due;           /* flights to send again */
    reader *reader;
} cursor;

struct reader {
    tf_mqtt_tap tap;
    tf_list_node in_readers;
    cursor *cursor;
    bool is_serving; /* it delivers only in its backlog's turn */
    bool is_blocked; /* the backlog has refused a message in this turn */
    bool is_waiting; /* for the store */
};

struct tf_mqtt_backlogs {
    tf_mqtt_broker *broker;
    tf_mqtt_feeds *feeds;
    tf_list cursors;
    tf_list readers; /* the least recently used first */
    size_t reader_count;
    tf_list ready;
    tf_list starved; /* all readers wait for the store */
    size_t work;     /* since the last run */
    tf_time retry_at;
    tf_list changed;
    tf_list to_save;
    size_t durable_count;
    tf_time checkpoint_at;
    bool is_cut;        /* a checkpoint has begun */
    bool feeds_are_due; /* their positions must be written */
};

/* -- cursors ------------------------------------------------------------------------------------------------------- */

static cursor *next_cursor(const tf_mqtt_backlog *backlog, const cursor *after)
{
    tf_list_node *node = after == NULL ? backlog->cursors.head.next : after->in_backlog.next;
    return node == &backlog->cursors.head ? NULL : TF_CONTAINER(node, cursor, in_backlog);
}

static tf_mqtt_flight *next_flight(const cursor *at, const tf_mqtt_flight *after)
{
    tf_list_node *node = after == NULL ? at->flights.head.next : after->in_cursor.next;
    return node == &at->flights.head ? NULL : TF_CONTAINER(node, tf_mqtt_flight, in_cursor);
}

static bool has_unread(const cursor *at)
{
    return at->next <= at->last;
}

static bool is_behind(const cursor *at)
{
    return has_unread(at) || at->due > 0;
}

static tf_mqtt_flight *first_due(const cursor *at)
{
    tf_mqtt_flight *flight = at->due == 0 ? NULL : next_flight(at, NULL);
    while (flight != NULL && !flight->is_due) {
        flight = next_flight(at, flight);
    }
    return flight;
}

/* The seq that a cursor which is behind needs next. */
static uint64_t wanted(const cursor *at)
{
    const tf_mqtt_flight *flight = first_due(at);
    return flight != NULL ? flight->seq : at->next;
}

static cursor *find_cursor(const tf_mqtt_backlog *backlog, const tf_mqtt_feed *feed)
{
    cursor *at = next_cursor(backlog, NULL);
    while (at != NULL && at->feed != feed) {
        at = next_cursor(backlog, at);
    }
    return at;
}

/* A new one has nothing unread. NULL: out of memory. */
static cursor *get_cursor(tf_mqtt_backlog *backlog, tf_mqtt_feed *feed, uint64_t next)
{
    cursor *at = find_cursor(backlog, feed);
    if (at == NULL && (at = tf_alloc(backlog->backlogs->broker->mem, sizeof(*at))) != NULL) {
        *at = (cursor){.backlog = backlog, .feed = feed, .next = next};
        tf_list_init(&at->flights);
        tf_list_append(&backlog->cursors, &at->in_backlog);
        tf_list_append(&backlog->backlogs->cursors, &at->in_all);
    }
    return at;
}

static void close_reader(cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    if (at->reader != NULL) {
        tf_mqtt_tap_close(&at->reader->tap);
        tf_list_remove(&at->reader->in_readers);
        tf_free(backlogs->broker->mem, at->reader, sizeof(*at->reader));
        backlogs->reader_count--;
        at->reader = NULL;
    }
}

static void free_cursor(cursor *at)
{
    close_reader(at);
    tf_list_remove(&at->in_backlog);
    tf_list_remove(&at->in_all);
    tf_free(at->backlog->backlogs->broker->mem, at, sizeof(*at));
}

/* Frees a cursor that says no more than its feed. One with a reader stays until its backlog's turn. */
static void tidy(cursor *at)
{
    if (!has_unread(at) && tf_list_is_empty(&at->flights) && at->reader == NULL && at->next <= at->feed->next) {
        free_cursor(at);
    }
}

static void update_lagging(tf_mqtt_backlog *backlog)
{
    const cursor *at = backlog->is_online ? next_cursor(backlog, NULL) : NULL;
    while (at != NULL && !is_behind(at)) {
        at = next_cursor(backlog, at);
    }
    backlog->backlogs->broker->counters.lagging_sessions += (uint64_t)(at != NULL) - (uint64_t)backlog->is_lagging;
    backlog->is_lagging = at != NULL;
}

const tf_mqtt_feed *tf_mqtt_backlog_next_unread(const tf_mqtt_backlog *backlog, const tf_list_node **place)
{
    const cursor *at = *place == NULL ? NULL : TF_CONST_CONTAINER(*place, cursor, in_backlog);
    do {
        at = next_cursor(backlog, at);
    } while (at != NULL && !has_unread(at));
    *place = at == NULL ? NULL : &at->in_backlog;
    return at == NULL ? NULL : at->feed;
}

/* -- flights ------------------------------------------------------------------------------------------------------- */

tf_mqtt_flight *tf_mqtt_flight_new(const tf_mem *mem, tf_slice topic)
{
    tf_mqtt_flight *flight = tf_alloc(mem, sizeof(*flight) + topic.len);
    if (flight != NULL && topic.len > 0) {
        flight->topic_len = topic.len;
        memcpy(flight->topic, topic.data, topic.len);
    }
    return flight;
}

static void link_flight(tf_mqtt_flight *flight, cursor *at, uint64_t seq)
{
    flight->cursor = at;
    flight->seq = seq;
    tf_list_append(&at->flights, &flight->in_cursor);
}

static void unlink_flight(tf_mqtt_flight *flight)
{
    flight->cursor->due -= flight->is_due;
    flight->is_due = false;
    flight->cursor = NULL;
    tf_list_remove(&flight->in_cursor);
}

bool tf_mqtt_flight_owe(tf_mqtt_flight *flight, tf_mqtt_backlog *backlog, const tf_mqtt_message *message)
{
    cursor *at = get_cursor(backlog, message->feed, message->seq);
    if (at == NULL) {
        return false;
    }
    at->next = message->seq + 1;
    link_flight(flight, at, message->seq);
    tf_mqtt_backlog_touch(backlog);
    return true;
}

void tf_mqtt_flight_set_due(tf_mqtt_flight *flight, bool is_due)
{
    flight->cursor->due += (size_t)is_due - (size_t)flight->is_due;
    flight->is_due = is_due;
    if (is_due) {
        tf_mqtt_backlog_schedule(flight->cursor->backlog);
    }
}

void tf_mqtt_flight_settle(tf_mqtt_flight *flight)
{
    cursor *at = flight->cursor;
    if (at != NULL) {
        unlink_flight(flight);
        tf_mqtt_backlog_touch(at->backlog);
        tidy(at);
    }
}

void tf_mqtt_flight_free(const tf_mem *mem, tf_mqtt_flight *flight)
{
    tf_mqtt_flight_settle(flight);
    tf_list_remove(&flight->in_outbox);
    tf_free(mem, flight, sizeof(*flight) + flight->topic_len);
}

static void abandon(tf_mqtt_flight *flight)
{
    tf_mqtt_backlog *backlog = flight->cursor->backlog;
    unlink_flight(flight);
    tf_mqtt_backlog_touch(backlog);
    backlog->kind->abandon(backlog, flight);
}

/* -- live messages ------------------------------------------------------------------------------------------------- */

bool tf_mqtt_backlog_take(tf_mqtt_backlog *backlog, const tf_mqtt_message *message, uint8_t qos)
{
    cursor *at = find_cursor(backlog, message->feed);
    if ((at != NULL && message->seq < at->next) || (qos == 0 && !backlog->is_online)) {
        return true;
    }
    if (backlog->is_online && (at == NULL || !is_behind(at)) &&
        backlog->kind->offer(backlog, message, NULL) != TF_MQTT_NOT_NOW) {
        return true;
    }
    at = get_cursor(backlog, message->feed, message->seq);
    if (at == NULL) {
        return false;
    }
    bool was_unread = has_unread(at);
    at->last = message->seq;
    if (!was_unread) {
        at->next = message->seq;
        tf_mqtt_backlog_touch(backlog);
        update_lagging(backlog);
    }
    return true;
}

/* -- reading from the store ---------------------------------------------------------------------------------------- */

void tf_mqtt_backlog_schedule(tf_mqtt_backlog *backlog)
{
    if (backlog->is_online && !tf_list_has(&backlog->in_turn)) {
        tf_list_append(&backlog->backlogs->ready, &backlog->in_turn);
        tf_mqtt_wake(backlog->backlogs->broker);
    }
}

void tf_mqtt_backlog_wake(tf_mqtt_backlog *backlog)
{
    if (backlog->is_lagging) {
        tf_mqtt_backlog_schedule(backlog);
    }
}

static void wake_all(tf_mqtt_backlogs *backlogs)
{
    for (tf_list_node *node = backlogs->cursors.head.next; node != &backlogs->cursors.head; node = node->next) {
        tf_mqtt_backlog_wake(TF_CONTAINER(node, cursor, in_all)->backlog);
    }
}

static void report_gap(const cursor *at, uint64_t count, tf_slice reason)
{
    tf_mqtt_broker *broker = at->backlog->backlogs->broker;
    if (count > 0 && !tf_slice_eq(reason, tf_slice_str("expired"))) {
        broker->counters.missed += count;
        TF_MQTT_LOG(broker, TF_LOG_WARN, "mqtt_gap", tf_log_bytes("client", at->backlog->name),
                    tf_log_bytes("channel", tf_mqtt_feed_name(at->feed)), tf_log_uint("messages", count),
                    tf_log_bytes("reason", reason));
    }
}

static void on_gap(tf_mqtt_tap *tap, uint64_t next, tf_slice reason)
{
    cursor *at = TF_CONTAINER(tap, reader, tap)->cursor;
    uint64_t count = 0;
    for (tf_mqtt_flight *flight; (flight = first_due(at)) != NULL && flight->seq < next; count++) {
        abandon(flight);
    }
    if (at->due == 0 && has_unread(at) && at->next < next) {
        uint64_t end = next <= at->last ? next : at->last + 1;
        count += end - at->next;
        at->next = end;
        tf_mqtt_backlog_touch(at->backlog);
    }
    report_gap(at, count, reason);
}

static bool on_message(tf_mqtt_tap *tap, const tf_activity *activity)
{
    reader *self = TF_CONTAINER(tap, reader, tap);
    cursor *at = self->cursor;
    tf_mqtt_backlog *backlog = at->backlog;
    backlog->backlogs->work++;
    if (activity->seq < wanted(at)) {
        return true;
    }
    tf_mqtt_flight *again = first_due(at);
    tf_mqtt_offered offered = TF_MQTT_SKIPPED;
    tf_mqtt_message message;
    if (tf_mqtt_feed_decode(at->feed, activity, &message)) {
        message.was_offline = again == NULL && activity->seq < at->online_from;
        offered = backlog->kind->offer(backlog, &message, again);
    }
    self->is_blocked = offered == TF_MQTT_NOT_NOW;
    if (self->is_blocked) {
        return false;
    }
    if (again == NULL) {
        at->next = activity->seq + 1;
        tf_mqtt_backlog_touch(backlog);
    } else if (offered == TF_MQTT_SKIPPED) {
        abandon(again);
    }
    return true;
}

static bool is_in_place(const reader *self)
{
    uint64_t seq = wanted(self->cursor);
    return is_behind(self->cursor) && self->tap.next <= seq && seq - self->tap.next <= SKIP_MAX;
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
    const tf_list_node *end = &backlogs->readers.head;
    for (tf_list_node *node = end->next; backlogs->reader_count >= READERS_MAX && node != end; node = node->next) {
        const reader *other = TF_CONTAINER(node, reader, in_readers);
        if (!other->is_waiting) {
            close_reader(other->cursor);
            return true;
        }
    }
    return backlogs->reader_count < READERS_MAX;
}

static bool open_reader(cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    at->reader = tf_alloc(backlogs->broker->mem, sizeof(*at->reader));
    if (at->reader == NULL) {
        return false;
    }
    *at->reader = (reader){.cursor = at, .is_serving = true};
    backlogs->reader_count++;
    tf_mqtt_tap_open_beside(&at->reader->tap, &tap_kind, backlogs->broker, &at->feed->tap);
    tf_mqtt_tap_read(&at->reader->tap, wanted(at));
    return true;
}

/* The outcome of a cursor's turn. Of several, the last in this list counts. */
typedef enum outcome { IDLE, WAITING, STARVED, MORE } outcome;

static outcome retry_later(cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    close_reader(at);
    backlogs->retry_at = tf_time_min(backlogs->retry_at, backlogs->broker->now + READ_RETRY);
    return IDLE;
}

static outcome read_cursor(cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    if (at->reader != NULL && !is_in_place(at->reader)) {
        close_reader(at);
    }
    if (!is_behind(at) || at->feed->source == NULL) {
        return IDLE;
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
    tf_list_append(&backlogs->readers, &self->in_readers);
    self->is_serving = true;
    self->is_blocked = false;
    bool has_more = tf_mqtt_tap_serve(&self->tap);
    self->is_serving = false;
    if (self->tap.error != TF_OK) {
        return retry_later(at);
    }
    if (!is_behind(at)) {
        close_reader(at);
        return IDLE;
    }
    if (self->is_blocked || has_more || !is_in_place(self)) {
        return self->is_blocked ? IDLE : MORE;
    }
    if (self->tap.next != before && !tf_list_is_empty(&backlogs->starved)) {
        close_reader(at); /* it has had its turn */
        return STARVED;
    }
    self->is_waiting = true;
    return WAITING;
}

/* Adds to *moved the number of cursors that have advanced. */
static outcome read_rank(tf_mqtt_backlog *backlog, size_t rank, size_t *moved)
{
    outcome all = IDLE;
    for (cursor *at = next_cursor(backlog, NULL), *next = NULL; at != NULL; at = next) {
        next = next_cursor(backlog, at);
        if (at->feed->rank == rank) {
            uint64_t before = at->next;
            outcome one = read_cursor(at);
            all = one > all ? one : all;
            *moved += at->next != before;
            tidy(at);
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
    for (const cursor *at = NULL; (at = next_cursor(backlog, at)) != NULL;) {
        size_t rank = at->feed->rank;
        has_passed_over |= is_behind(at) && rank > 0 && moved[rank] == 0 && moved[0] + moved[rank - 1] > 0;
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
    if (backlogs->work >= WORK_PER_RUN) {
        tf_mqtt_backlog_schedule(backlog);
        return;
    }
    tf_list_remove(&backlog->in_turn);
    backlogs->work += WORK_PER_TURN;
    for (cursor *at = NULL; (at = next_cursor(backlog, at)) != NULL;) {
        if (at->reader != NULL) {
            at->reader->is_waiting = false;
        }
    }
    bool has_more = backlog->kind->prepare != NULL && backlog->kind->prepare(backlog);
    backlogs->work += has_more ? WORK_PER_RUN / WORK_PER_TURN : 0;
    outcome result = read_by_priority(backlog);
    update_lagging(backlog);
    if (has_more || result == MORE || result == STARVED) {
        tf_list_remove(&backlog->in_turn);
        tf_list_append(has_more || result == MORE ? &backlogs->ready : &backlogs->starved, &backlog->in_turn);
    }
}

static tf_time run_readers(tf_mqtt_backlogs *backlogs)
{
    tf_time now = backlogs->broker->now;
    if (backlogs->retry_at <= now) {
        backlogs->retry_at = TF_NEVER;
        wake_all(backlogs);
    }
    while (backlogs->work < WORK_PER_RUN) {
        tf_list_node *starved = tf_list_first(&backlogs->starved);
        tf_list_node *node = starved != NULL && find_room_for_reader(backlogs) ? starved : NULL;
        node = node != NULL ? node : tf_list_first(&backlogs->ready);
        if (node == NULL) {
            return backlogs->retry_at;
        }
        tf_mqtt_backlog_serve(TF_CONTAINER(node, tf_mqtt_backlog, in_turn));
    }
    return now;
}

static void restart_cursor(cursor *at, uint64_t end)
{
    tf_mqtt_backlog *backlog = at->backlog;
    uint64_t count = has_unread(at) && at->last >= end ? at->last + 1 - (at->next > end ? at->next : end) : 0;
    close_reader(at);
    for (tf_mqtt_flight *flight = next_flight(at, NULL), *next = NULL; flight != NULL; flight = next) {
        next = next_flight(at, flight);
        if (flight->seq >= end) {
            count += flight->is_due;
            abandon(flight);
        }
    }
    report_gap(at, count, tf_slice_str("the channel was deleted, replaced or removed from the routes"));
    if (end == 0 || at->next > end || at->last >= end) {
        tf_mqtt_backlog_touch(backlog);
    }
    if (end == 0) {
        free_cursor(at);
    } else {
        at->next = at->next < end ? at->next : end;
        at->last = at->last < end ? at->last : end - 1;
        at->online_from = at->online_from < end ? at->online_from : end;
    }
    update_lagging(backlog);
    tf_mqtt_backlog_schedule(backlog);
}

void tf_mqtt_backlogs_restart(tf_mqtt_backlogs *backlogs, tf_mqtt_feed *feed, uint64_t end)
{
    for (tf_list_node *node = backlogs->cursors.head.next; node != &backlogs->cursors.head;) {
        cursor *at = TF_CONTAINER(node, cursor, in_all);
        node = node->next;
        if (at->feed == feed) {
            restart_cursor(at, end);
        }
    }
    backlogs->feeds_are_due = true;
}

/* -- records ---------------------------------------------------------------------------------------------------------
 * A backlog is a list of channels that ends with the id 0. Each has the feed's id, the seq to go on from, whether that
 * is unread, and its flights. Where nothing is unread, a feed's stored position counts if it is higher. */

void tf_mqtt_backlog_touch(tf_mqtt_backlog *backlog)
{
    tf_mqtt_backlogs *backlogs = backlog->backlogs;
    if (backlog->is_durable && !tf_list_has(&backlog->in_saves)) {
        tf_list_append(&backlogs->changed, &backlog->in_saves);
        if (backlogs->checkpoint_at == TF_NEVER) {
            tf_mqtt_wake(backlogs->broker);
        }
    }
}

void tf_mqtt_backlog_save_soon(tf_mqtt_backlog *backlog)
{
    if (backlog->is_durable && !backlog->is_urgent) {
        backlog->is_urgent = true;
        tf_list_remove(&backlog->in_saves);
        tf_list_append(&backlog->backlogs->to_save, &backlog->in_saves);
        tf_mqtt_wake(backlog->backlogs->broker);
    }
}

static size_t flight_count(const cursor *at)
{
    size_t count = 0;
    for (const tf_mqtt_flight *flight = NULL; at != NULL && (flight = next_flight(at, flight)) != NULL;) {
        count++;
    }
    return count;
}

size_t tf_mqtt_backlog_record_size(const tf_mqtt_backlog *backlog)
{
    size_t size = sizeof(uint64_t);
    for (const tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(backlog->backlogs->feeds, feed)) != NULL;) {
        size += CURSOR_RECORD_MAX + FLIGHT_RECORD_MAX * flight_count(find_cursor(backlog, feed));
    }
    return size;
}

void tf_mqtt_backlog_write(const tf_mqtt_backlog *backlog, tf_writer *w)
{
    for (const tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(backlog->backlogs->feeds, feed)) != NULL;) {
        const cursor *at = find_cursor(backlog, feed);
        if (feed->id == 0 || (at == NULL && feed->next == feed->saved)) {
            continue;
        }
        bool is_unread = at != NULL && has_unread(at);
        uint64_t next = at != NULL && (is_unread || at->next > feed->next) ? at->next : feed->next;
        tf_wr_u64(w, feed->id);
        tf_wr_var(w, next);
        tf_wr_u8(w, is_unread);
        tf_wr_var(w, flight_count(at));
        for (const tf_mqtt_flight *flight = NULL; at != NULL && (flight = next_flight(at, flight)) != NULL;) {
            tf_wr_var(w, next - flight->seq);
            tf_wr_u16(w, flight->id);
            tf_wr_u8(w, flight->qos);
        }
    }
    tf_wr_u64(w, 0);
}

static bool has_debt(const tf_mqtt_backlog *backlog)
{
    const cursor *at = next_cursor(backlog, NULL);
    while (at != NULL && !has_unread(at) && tf_list_is_empty(&at->flights)) {
        at = next_cursor(backlog, at);
    }
    return at != NULL;
}

void tf_mqtt_backlog_saved(tf_mqtt_backlog *backlog, bool has_flights)
{
    backlog->has_debt_saved = has_flights || has_debt(backlog);
}

/* Without a cursor, the flights' messages are gone. */
static tf_err read_flights(tf_mqtt_backlog *backlog, cursor *at, tf_reader *r, tf_list *flights)
{
    uint64_t before = 0;
    for (size_t count = tf_rd_len(r, tf_rd_left(r)); count > 0; count--) {
        uint64_t distance = tf_rd_var(r);
        uint16_t id = tf_rd_u16(r);
        uint8_t qos = tf_rd_u8(r);
        if (!tf_rd_ok(r) || (at != NULL && (distance == 0 || distance >= at->next - before))) {
            tf_rd_fail(r);
            return TF_OK;
        }
        if (at == NULL && flights == NULL) {
            continue;
        }
        tf_mqtt_flight *flight = tf_mqtt_flight_new(backlog->backlogs->broker->mem, tf_slice_of(NULL, 0));
        if (flight == NULL) {
            return TF_ERR_NOMEM;
        }
        flight->id = id;
        flight->qos = qos == 2 ? 2 : 1;
        if (flights != NULL) {
            tf_list_append(flights, &flight->in_outbox);
        }
        if (at != NULL) {
            before = at->next - distance;
            link_flight(flight, at, before);
            tf_mqtt_flight_set_due(flight, true);
        }
    }
    return TF_OK;
}

tf_err tf_mqtt_backlog_read(tf_mqtt_backlog *backlog, tf_reader *r, tf_list *flights)
{
    tf_err err = TF_OK;
    for (uint64_t id; err == TF_OK && (id = tf_rd_u64(r)) != 0;) {
        tf_mqtt_feed *feed = tf_mqtt_feeds_find(backlog->backlogs->feeds, id);
        uint64_t next = tf_rd_var(r);
        bool is_unread = tf_rd_u8(r) != 0;
        if (!tf_rd_ok(r) || next == 0 || find_cursor(backlog, feed) != NULL) {
            tf_rd_fail(r);
            break;
        }
        cursor *at = feed == NULL ? NULL : get_cursor(backlog, feed, next);
        if (feed != NULL && at == NULL) {
            return TF_ERR_NOMEM;
        }
        err = read_flights(backlog, at, r, flights);
        if (at != NULL) {
            at->last = is_unread ? feed->next - 1 : 0;
            tidy(at);
        }
        backlog->has_debt_saved |= is_unread;
    }
    backlog->has_debt_saved |= has_debt(backlog);
    return err;
}

static tf_err save_feeds(tf_mqtt_backlogs *backlogs)
{
    tf_err err = backlogs->feeds_are_due ? tf_mqtt_feeds_save(backlogs->feeds, backlogs->durable_count > 0) : TF_OK;
    backlogs->feeds_are_due = err != TF_OK;
    return err;
}

/* The position of a new feed is written before any client can publish to its channel. */
void tf_mqtt_backlogs_reload(tf_mqtt_backlogs *backlogs)
{
    backlogs->feeds_are_due = true;
    (void)save_feeds(backlogs); /* the next run tries again */
    wake_all(backlogs);
}

/* A backlog that is owed nothing, now and in its record, is covered by the positions of the feeds. */
static void begin_checkpoint(tf_mqtt_backlogs *backlogs)
{
    tf_mqtt_feeds_cut(backlogs->feeds);
    backlogs->is_cut = true;
    backlogs->checkpoint_at = TF_NEVER;
    for (tf_list_node *node; (node = tf_list_first(&backlogs->changed)) != NULL;) {
        const tf_mqtt_backlog *backlog = TF_CONTAINER(node, tf_mqtt_backlog, in_saves);
        tf_list_remove(node);
        if (backlog->has_debt_saved || has_debt(backlog)) {
            tf_list_append(&backlogs->to_save, node);
        }
    }
}

static bool has_changes(const tf_mqtt_backlogs *backlogs)
{
    return !tf_list_is_empty(&backlogs->changed) || tf_mqtt_feeds_have_moved(backlogs->feeds);
}

static tf_time run_saves(tf_mqtt_backlogs *backlogs)
{
    const tf_mqtt_broker *broker = backlogs->broker;
    if (!backlogs->is_cut && (backlogs->checkpoint_at <= broker->now || broker->is_draining)) {
        backlogs->checkpoint_at = TF_NEVER;
        if (!tf_mqtt_records_are_stalled(broker->records)) {
            begin_checkpoint(backlogs);
        }
    }
    tf_err err = save_feeds(backlogs);
    tf_list_node *node = NULL;
    for (size_t i = 0; err == TF_OK && (node = tf_list_first(&backlogs->to_save)) != NULL; i++) {
        tf_mqtt_backlog *backlog = TF_CONTAINER(node, tf_mqtt_backlog, in_saves);
        if (i == SAVES_PER_RUN) {
            return broker->now;
        }
        err = backlog->kind->save(backlog);
        if (err == TF_OK) {
            backlog->is_urgent = false;
            tf_list_remove(node);
        }
    }
    if (err == TF_OK && backlogs->is_cut) {
        tf_mqtt_feeds_end_cut(backlogs->feeds);
        backlogs->is_cut = false;
        backlogs->feeds_are_due = true;
        err = save_feeds(backlogs);
    }
    if (backlogs->checkpoint_at == TF_NEVER && has_changes(backlogs)) {
        backlogs->checkpoint_at = broker->now + CHECKPOINT;
    }
    return err == TF_OK ? backlogs->checkpoint_at : broker->now + SAVE_RETRY;
}

bool tf_mqtt_backlogs_are_saved(const tf_mqtt_backlogs *backlogs)
{
    return tf_mqtt_records_are_stalled(backlogs->broker->records) ||
           (tf_list_is_empty(&backlogs->to_save) && !backlogs->feeds_are_due && !has_changes(backlogs));
}

/* -- lifetime ------------------------------------------------------------------------------------------------------ */

void tf_mqtt_backlog_init(tf_mqtt_backlog *backlog, tf_mqtt_backlogs *backlogs, const tf_mqtt_backlog_kind *kind,
                          tf_slice name)
{
    *backlog = (tf_mqtt_backlog){.kind = kind, .backlogs = backlogs, .name = name};
    tf_list_init(&backlog->cursors);
}

void tf_mqtt_backlog_set_online(tf_mqtt_backlog *backlog, bool is_online)
{
    if (backlog->is_online == is_online) {
        return;
    }
    backlog->is_online = is_online;
    tf_list_remove(&backlog->in_turn);
    for (cursor *at = next_cursor(backlog, NULL), *next = NULL; at != NULL; at = next) {
        next = next_cursor(backlog, at);
        at->online_from = at->feed->next;
        close_reader(at);
        tidy(at);
    }
    update_lagging(backlog);
    if (!tf_list_is_empty(&backlog->backlogs->starved)) {
        tf_mqtt_wake(backlog->backlogs->broker);
    }
}

void tf_mqtt_backlog_set_durable(tf_mqtt_backlog *backlog, bool is_durable)
{
    tf_mqtt_backlogs *backlogs = backlog->backlogs;
    bool had_any = backlogs->durable_count > 0;
    backlogs->durable_count += (size_t)is_durable - (size_t)backlog->is_durable;
    backlogs->feeds_are_due |= had_any != (backlogs->durable_count > 0);
    backlog->is_durable = is_durable;
    if (!is_durable) {
        backlog->is_urgent = false;
        tf_list_remove(&backlog->in_saves);
    }
}

void tf_mqtt_backlog_clear(tf_mqtt_backlog *backlog)
{
    tf_mqtt_backlog_set_durable(backlog, false);
    tf_mqtt_backlog_set_online(backlog, false);
    for (cursor *at = next_cursor(backlog, NULL), *next = NULL; at != NULL; at = next) {
        next = next_cursor(backlog, at);
        for (tf_mqtt_flight *flight = next_flight(at, NULL), *after = NULL; flight != NULL; flight = after) {
            after = next_flight(at, flight);
            unlink_flight(flight);
            if (!tf_list_has(&flight->in_outbox)) {
                tf_mqtt_flight_free(backlog->backlogs->broker->mem, flight);
            }
        }
        free_cursor(at);
    }
}

tf_mqtt_backlogs *tf_mqtt_backlogs_new(tf_mqtt_broker *broker, tf_mqtt_feeds *feeds)
{
    tf_mqtt_backlogs *backlogs = tf_alloc(broker->mem, sizeof(*backlogs));
    if (backlogs == NULL) {
        return NULL;
    }
    *backlogs = (tf_mqtt_backlogs){.broker = broker, .feeds = feeds, .retry_at = TF_NEVER, .checkpoint_at = TF_NEVER};
    tf_list_init(&backlogs->cursors);
    tf_list_init(&backlogs->readers);
    tf_list_init(&backlogs->ready);
    tf_list_init(&backlogs->starved);
    tf_list_init(&backlogs->changed);
    tf_list_init(&backlogs->to_save);
    return backlogs;
}

void tf_mqtt_backlogs_free(tf_mqtt_backlogs *backlogs)
{
    if (backlogs != NULL) {
        tf_free(backlogs->broker->mem, backlogs, sizeof(*backlogs));
    }
}

tf_time tf_mqtt_backlogs_run(tf_mqtt_backlogs *backlogs)
{
    tf_time deadline = run_readers(backlogs);
    backlogs->work = 0;
    return tf_time_min(deadline, run_saves(backlogs));
}
