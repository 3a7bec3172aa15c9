/* A cursor's unread messages lie from `next` to `last`. The feed raises `last` at each match, and a reader never passes
 * it. So a backlog that has read up to `last` has rejoined the feed, without a miss or a repeat. */
#include "node/mqtt/backlog_internal.h"

#define CURSOR_RECORD_MAX 32u
#define FLIGHT_RECORD_MAX 11u

/* -- cursors ------------------------------------------------------------------------------------------------------- */

static tf_mqtt_flight *next_flight(const tf_mqtt_cursor *at, const tf_mqtt_flight *after)
{
    tf_list_node *node = after == NULL ? at->flights.head.next : after->in_cursor.next;
    return node == &at->flights.head ? NULL : TF_CONTAINER(node, tf_mqtt_flight, in_cursor);
}

static tf_mqtt_flight *first_due(const tf_mqtt_cursor *at)
{
    tf_mqtt_flight *flight = at->due == 0 ? NULL : next_flight(at, NULL);
    while (flight != NULL && !flight->is_due) {
        flight = next_flight(at, flight);
    }
    return flight;
}

uint64_t tf_mqtt_cursor_wanted(const tf_mqtt_cursor *at)
{
    const tf_mqtt_flight *flight = first_due(at);
    return flight != NULL ? flight->seq : at->next;
}

static tf_mqtt_cursor *find_cursor(const tf_mqtt_backlog *backlog, const tf_mqtt_feed *feed)
{
    tf_mqtt_cursor *at = tf_mqtt_cursor_next(backlog, NULL);
    while (at != NULL && at->feed != feed) {
        at = tf_mqtt_cursor_next(backlog, at);
    }
    return at;
}

/* A new one has nothing unread. NULL: out of memory. */
static tf_mqtt_cursor *get_cursor(tf_mqtt_backlog *backlog, tf_mqtt_feed *feed, uint64_t next)
{
    tf_mqtt_cursor *at = find_cursor(backlog, feed);
    if (at == NULL && (at = tf_alloc(backlog->backlogs->broker->mem, sizeof(*at))) != NULL) {
        *at = (tf_mqtt_cursor){.backlog = backlog, .feed = feed, .next = next};
        tf_list_init(&at->flights);
        tf_list_append(&backlog->cursors, &at->in_backlog);
        tf_list_append(&backlog->backlogs->cursors, &at->in_all);
    }
    return at;
}

static void free_cursor(tf_mqtt_cursor *at)
{
    tf_mqtt_reader_close(at);
    tf_list_remove(&at->in_backlog);
    tf_list_remove(&at->in_all);
    tf_free(at->backlog->backlogs->broker->mem, at, sizeof(*at));
}

void tf_mqtt_cursor_tidy(tf_mqtt_cursor *at)
{
    if (!tf_mqtt_cursor_has_unread(at) && tf_list_is_empty(&at->flights) && at->reader == NULL &&
        at->next <= at->feed->next) {
        free_cursor(at);
    }
}

void tf_mqtt_backlog_update_lagging(tf_mqtt_backlog *backlog)
{
    const tf_mqtt_cursor *at = backlog->is_online ? tf_mqtt_cursor_next(backlog, NULL) : NULL;
    while (at != NULL && !tf_mqtt_cursor_is_behind(at)) {
        at = tf_mqtt_cursor_next(backlog, at);
    }
    backlog->backlogs->broker->counters.lagging_sessions += (uint64_t)(at != NULL) - (uint64_t)backlog->is_lagging;
    backlog->is_lagging = at != NULL;
}

bool tf_mqtt_backlog_is_behind(const tf_mqtt_backlog *backlog, const tf_mqtt_feed *feed)
{
    const tf_mqtt_cursor *at = find_cursor(backlog, feed);
    return at != NULL && tf_mqtt_cursor_is_behind(at);
}

const tf_mqtt_feed *tf_mqtt_backlog_next_unread(const tf_mqtt_backlog *backlog, const tf_list_node **place)
{
    const tf_mqtt_cursor *at = *place == NULL ? NULL : TF_CONST_CONTAINER(*place, tf_mqtt_cursor, in_backlog);
    do {
        at = tf_mqtt_cursor_next(backlog, at);
    } while (at != NULL && !tf_mqtt_cursor_has_unread(at));
    *place = at == NULL ? NULL : &at->in_backlog;
    return at == NULL ? NULL : at->feed;
}

uint64_t tf_mqtt_backlogs_first_owed(const tf_mqtt_backlogs *backlogs, const tf_mqtt_feed *feed)
{
    uint64_t first = feed->next;
    for (const tf_list_node *node = backlogs->cursors.head.next; node != &backlogs->cursors.head; node = node->next) {
        const tf_mqtt_cursor *at = TF_CONST_CONTAINER(node, tf_mqtt_cursor, in_all);
        const tf_mqtt_flight *flight = next_flight(at, NULL);
        uint64_t seq = flight != NULL ? flight->seq : at->next;
        if (at->feed == feed && (flight != NULL || tf_mqtt_cursor_has_unread(at)) && seq < first) {
            first = seq;
        }
    }
    return first;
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

static void link_flight(tf_mqtt_flight *flight, tf_mqtt_cursor *at, uint64_t seq)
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
    tf_mqtt_cursor *at = get_cursor(backlog, message->feed, message->seq);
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
    tf_mqtt_cursor *at = flight->cursor;
    if (at != NULL) {
        unlink_flight(flight);
        tf_mqtt_backlog_touch(at->backlog);
        tf_mqtt_cursor_tidy(at);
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
    tf_err early = tf_mqtt_early_take(backlog, message);
    if (early != TF_ERR_AGAIN) {
        return early == TF_OK;
    }
    tf_mqtt_cursor *at = find_cursor(backlog, message->feed);
    if ((at != NULL && message->seq < at->next) || (qos == 0 && !backlog->is_online)) {
        return true;
    }
    if (backlog->is_online && (at == NULL || !tf_mqtt_cursor_is_behind(at)) &&
        !tf_mqtt_early_precedes(backlog, message->feed) &&
        backlog->kind->offer(backlog, message, NULL) != TF_MQTT_NOT_NOW) {
        return true;
    }
    at = get_cursor(backlog, message->feed, message->seq);
    if (at == NULL) {
        return false;
    }
    bool was_unread = tf_mqtt_cursor_has_unread(at);
    at->last = message->seq;
    if (!was_unread) {
        at->next = message->seq;
        tf_mqtt_backlog_touch(backlog);
        tf_mqtt_backlog_update_lagging(backlog);
    }
    return true;
}

/* -- stored messages ----------------------------------------------------------------------------------------------- */

static void report_gap(const tf_mqtt_cursor *at, uint64_t count, tf_slice reason)
{
    tf_mqtt_broker *broker = at->backlog->backlogs->broker;
    if (count > 0) {
        broker->counters.missed += count;
        TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_gap", tf_mqtt_log_bytes("client", at->backlog->name),
                    tf_mqtt_log_bytes("channel", tf_mqtt_feed_name(at->feed)), tf_mqtt_log_uint("messages", count),
                    tf_mqtt_log_bytes("reason", reason));
    }
}

void tf_mqtt_cursor_skip(tf_mqtt_cursor *at, uint64_t next, tf_gap_reason reason)
{
    uint64_t count = 0;
    for (tf_mqtt_flight *flight; (flight = first_due(at)) != NULL && flight->seq < next; count++) {
        abandon(flight);
    }
    if (at->due == 0 && tf_mqtt_cursor_has_unread(at) && at->next < next) {
        uint64_t end = next <= at->last ? next : at->last + 1;
        count += end - at->next;
        at->next = end;
        tf_mqtt_backlog_touch(at->backlog);
    }
    if (reason != TF_GAP_EXPIRED) {
        report_gap(at, count, tf_gap_reason_name(reason));
    }
}

bool tf_mqtt_cursor_offer(tf_mqtt_cursor *at, const tf_activity *activity)
{
    tf_mqtt_backlog *backlog = at->backlog;
    if (activity->seq < tf_mqtt_cursor_wanted(at)) {
        return true;
    }
    tf_mqtt_flight *again = first_due(at);
    tf_mqtt_offered offered = TF_MQTT_SKIPPED;
    tf_mqtt_message message;
    if (tf_mqtt_feed_decode(at->feed, activity, &message)) {
        message.was_offline = again == NULL && activity->seq < at->online_from;
        tf_err early = again == NULL ? tf_mqtt_early_admit(backlog, &message) : TF_OK;
        if (early == TF_ERR_AGAIN) {
            return false;
        }
        if (early == TF_OK) {
            offered = backlog->kind->offer(backlog, &message, again);
        }
    }
    if (offered == TF_MQTT_NOT_NOW) {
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

static void restart_cursor(tf_mqtt_cursor *at, uint64_t end)
{
    tf_mqtt_backlog *backlog = at->backlog;
    uint64_t count =
        tf_mqtt_cursor_has_unread(at) && at->last >= end ? at->last + 1 - (at->next > end ? at->next : end) : 0;
    tf_mqtt_reader_close(at);
    for (tf_mqtt_flight *flight = next_flight(at, NULL), *next = NULL; flight != NULL; flight = next) {
        next = next_flight(at, flight);
        if (flight->seq >= end) {
            count += flight->is_due;
            abandon(flight);
        }
    }
    report_gap(at, count, tf_slice_str("the channel was deleted or has lost its end"));
    tf_mqtt_backlog_touch(backlog); /* the feed's id may change */
    if (end == 0) {
        free_cursor(at);
    } else {
        at->next = at->next < end ? at->next : end;
        at->last = at->last < end ? at->last : end - 1;
        at->online_from = at->online_from < end ? at->online_from : end;
    }
    tf_mqtt_backlog_update_lagging(backlog);
    tf_mqtt_backlog_schedule(backlog);
}

void tf_mqtt_backlogs_restart(tf_mqtt_backlogs *backlogs, tf_mqtt_feed *feed, uint64_t end)
{
    for (tf_list_node *node = backlogs->cursors.head.next; node != &backlogs->cursors.head;) {
        tf_mqtt_cursor *at = TF_CONTAINER(node, tf_mqtt_cursor, in_all);
        node = node->next;
        if (at->feed == feed) {
            restart_cursor(at, end);
        }
    }
    tf_mqtt_saves_touch_feeds(backlogs, false);
}

/* The position of a new feed is written before any client can publish to its channel. */
void tf_mqtt_backlogs_reload(tf_mqtt_backlogs *backlogs)
{
    tf_mqtt_saves_touch_feeds(backlogs, true);
    tf_mqtt_readers_wake_all(backlogs);
}

/* -- records ---------------------------------------------------------------------------------------------------------
 * A backlog is a list of channels that ends with the id 0. Each has the feed's id, the seq to go on from, whether that
 * is unread, and its flights. Where nothing is unread, a feed's stored position counts if it is higher. */

static size_t flight_count(const tf_mqtt_cursor *at)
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
        const tf_mqtt_cursor *at = find_cursor(backlog, feed);
        if (feed->id == 0 || (at == NULL && feed->next == feed->saved)) {
            continue;
        }
        bool is_unread = at != NULL && tf_mqtt_cursor_has_unread(at);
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

bool tf_mqtt_backlog_has_debt(const tf_mqtt_backlog *backlog)
{
    const tf_mqtt_cursor *at = tf_mqtt_cursor_next(backlog, NULL);
    while (at != NULL && !tf_mqtt_cursor_has_unread(at) && tf_list_is_empty(&at->flights)) {
        at = tf_mqtt_cursor_next(backlog, at);
    }
    return at != NULL;
}

/* Without a cursor, and from `end` on, the flights' messages are gone. */
static tf_err read_flights(tf_mqtt_backlog *backlog, tf_mqtt_cursor *at, uint64_t end, tf_reader *r, tf_list *flights)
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
        before = at == NULL ? end : at->next - distance;
        if (before >= end && flights == NULL) {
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
        if (at != NULL && before < end) {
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
        tf_mqtt_cursor *at = feed == NULL ? NULL : get_cursor(backlog, feed, next);
        if (feed != NULL && at == NULL) {
            return TF_ERR_NOMEM;
        }
        uint64_t end = feed == NULL ? 0 : tf_mqtt_feed_end_of(feed, id);
        err = read_flights(backlog, at, end, r, flights);
        if (at != NULL) {
            at->next = next < end ? next : end;
            at->last = is_unread ? feed->next - 1 : 0;
            tf_mqtt_cursor_tidy(at);
        }
        backlog->has_debt_saved |= is_unread;
    }
    backlog->has_debt_saved |= tf_mqtt_backlog_has_debt(backlog);
    return err;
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
    tf_mqtt_readers_leave(backlog);
    tf_mqtt_early_leave(backlog);
    for (tf_mqtt_cursor *at = tf_mqtt_cursor_next(backlog, NULL), *next = NULL; at != NULL; at = next) {
        next = tf_mqtt_cursor_next(backlog, at);
        at->online_from = at->feed->next;
        tf_mqtt_reader_close(at);
        tf_mqtt_cursor_tidy(at);
    }
    tf_mqtt_backlog_update_lagging(backlog);
}

void tf_mqtt_backlog_clear(tf_mqtt_backlog *backlog)
{
    tf_mqtt_backlog_set_durable(backlog, false);
    tf_mqtt_backlog_set_online(backlog, false);
    for (tf_mqtt_cursor *at = tf_mqtt_cursor_next(backlog, NULL), *next = NULL; at != NULL; at = next) {
        next = tf_mqtt_cursor_next(backlog, at);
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
    *backlogs = (tf_mqtt_backlogs){.broker = broker, .feeds = feeds};
    tf_list_init(&backlogs->cursors);
    tf_mqtt_readers_init(&backlogs->readers);
    tf_mqtt_saves_init(&backlogs->saves);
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
    tf_time deadline = tf_mqtt_readers_run(backlogs);
    return tf_time_min(deadline, tf_mqtt_saves_run(backlogs));
}
