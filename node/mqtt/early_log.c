#include "node/mqtt/early_log.h"

#include "node/base/keep.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/backlog.h"

#define RING_MIN 64u
#define RING_MAX ((size_t)1 << 18) /* more than the publishers' queues hold; only holes can fill it */
#define SLOTS_PER_TURN 4096u       /* as many as the readers of the store get in a run */
#define SKIPS_MIN 4u

typedef struct tf_mqtt_logged {
    tf_mqtt_message message;
    uint64_t before; /* once it is placed: the first stored message that follows it */
    size_t waiters;  /* for the statistics */
    size_t size;
    bool expects_copy;
    uint8_t bytes[];
} logged;

typedef struct range {
    uint64_t first;
    uint64_t last;
} range;

/* A backlog that is behind gets nothing early, so it has only as many skips as there were uncommitted messages when it
 * fell behind. */
typedef struct tf_mqtt_place {
    struct tf_mqtt_place *other; /* of the same backlog */
    tf_list_node in_log;
    tf_mqtt_backlog *backlog;
    tf_mqtt_feed *feed;
    tf_mqtt_early_log *log;
    uint64_t next; /* it is owed the logged messages from `next` to `last` that match */
    uint64_t last;
    range *skips; /* seqs among its unread messages that it must not get, in order */
    size_t skip_count;
    size_t skip_room;
    size_t skips_passed;
    bool may_extend; /* it is owed no message after the last skip */
} place;

/* -- the log ------------------------------------------------------------------------------------------------------- */

static logged **slot_of(const tf_mqtt_early_log *log, uint64_t number)
{
    return &log->ring[number & (log->capacity - 1)];
}

static logged *find_logged(const tf_mqtt_early_log *log, uint64_t number)
{
    return number >= log->first && number < log->end ? *slot_of(log, number) : NULL;
}

static void remove_logged(tf_mqtt_early_log *log, uint64_t number)
{
    logged *gone = *slot_of(log, number);
    if (!gone->expects_copy) {
        log->unstored_bytes -= gone->size;
    }
    tf_free(log->broker->mem, gone, gone->size);
    *slot_of(log, number) = NULL;
    while (log->first < log->end && *slot_of(log, log->first) == NULL) {
        log->first++;
    }
}

static void remove_all(tf_mqtt_early_log *log)
{
    while (log->first < log->end) {
        remove_logged(log, log->first);
    }
    tf_free(log->broker->mem, (void *)log->ring, log->capacity * sizeof(logged *));
    log->ring = NULL;
    log->capacity = 0;
    log->placed = log->end;
}

static void report_discard(const tf_mqtt_early_log *log, tf_slice topic, size_t waiters)
{
    if (waiters > 0) {
        log->broker->counters.discarded += waiters;
        TF_MQTT_LOG(log->broker, TF_MQTT_LOG_WARN, "mqtt_discarded", tf_mqtt_log_bytes("topic", topic),
                    tf_mqtt_log_text("why", "a subscriber is too slow for QoS 0 that is not stored"));
    }
}

static void discard(tf_mqtt_early_log *log, uint64_t number)
{
    const logged *gone = *slot_of(log, number);
    report_discard(log, gone->message.topic, gone->waiters);
    remove_logged(log, number);
}

static bool make_room(tf_mqtt_early_log *log)
{
    if (log->end - log->first == RING_MAX) {
        discard(log, log->first);
    }
    if (log->end - log->first < log->capacity) {
        return true;
    }
    size_t capacity = log->capacity == 0 ? RING_MIN : 2 * log->capacity;
    logged **ring = (logged **)tf_alloc(log->broker->mem, capacity * sizeof(logged *));
    if (ring == NULL) {
        return false;
    }
    for (uint64_t number = log->first; number < log->end; number++) {
        ring[number & (capacity - 1)] = *slot_of(log, number);
    }
    tf_free(log->broker->mem, (void *)log->ring, log->capacity * sizeof(logged *));
    log->ring = ring;
    log->capacity = capacity;
    return true;
}

/* A message without a copy follows the copies of all messages before it. */
static void place_unstored(tf_mqtt_early_log *log, uint64_t next)
{
    for (; log->placed < log->end; log->placed++) {
        logged *at = find_logged(log, log->placed);
        if (at != NULL && at->expects_copy) {
            return;
        }
        if (at != NULL) {
            at->before = next;
        }
    }
}

uint64_t tf_mqtt_early_log_add(const tf_mqtt_message *message, bool expects_copy)
{
    tf_mqtt_early_log *log = message->early;
    const size_t waiters = log->misses;
    if (waiters == 0) {
        return 0;
    }
    log->misses = 0;
    size_t size =
        sizeof(logged) + message->topic.len + message->body.len + message->properties.len + message->client.len;
    logged *added = make_room(log) ? tf_alloc(log->broker->mem, size) : NULL;
    if (added == NULL) {
        report_discard(log, message->topic, waiters);
        return 0;
    }
    *added = (logged){.message = *message, .waiters = waiters, .size = size, .expects_copy = true};
    uint8_t *at = added->bytes;
    added->message.channel = tf_mqtt_feed_name(message->feed);
    added->message.topic = tf_keep(&at, message->topic);
    added->message.body = tf_keep(&at, message->body);
    added->message.properties = tf_keep(&at, message->properties);
    added->message.client = tf_keep(&at, message->client);
    const uint64_t number = log->end++;
    *slot_of(log, number) = added;
    if (!expects_copy) {
        tf_mqtt_early_log_settle(log, number, false, message->feed->next);
    }
    return number;
}

void tf_mqtt_early_log_settle(tf_mqtt_early_log *log, uint64_t number, bool has_copy, uint64_t next)
{
    logged *settled = find_logged(log, number);
    if (settled != NULL && has_copy) {
        remove_logged(log, number);
    } else if (settled != NULL) {
        settled->expects_copy = false;
        log->unstored_bytes += settled->size;
        if (number < log->unstored_from) {
            log->unstored_from = number;
        }
    }
    place_unstored(log, next);
}

void tf_mqtt_early_log_evict(tf_mqtt_early_log *log)
{
    TF_ASSERT(log->unstored_bytes > 0);
    if (log->unstored_from < log->first) {
        log->unstored_from = log->first;
    }
    for (const logged *at; (at = *slot_of(log, log->unstored_from)) == NULL || at->expects_copy;) {
        log->unstored_from++;
    }
    discard(log, log->unstored_from);
}

/* -- places -------------------------------------------------------------------------------------------------------- */

static bool is_waiting(const place *at)
{
    return at != NULL && at->next <= at->last;
}

static place *find_place(const tf_mqtt_backlog *backlog, const tf_mqtt_early_log *log)
{
    place *at = backlog->places;
    while (at != NULL && at->log != log) {
        at = at->other;
    }
    return at;
}

/* NULL: out of memory. */
static place *get_place(tf_mqtt_backlog *backlog, tf_mqtt_feed *feed, tf_mqtt_early_log *log)
{
    place *at = find_place(backlog, log);
    if (at == NULL && (at = tf_alloc(log->broker->mem, sizeof(*at))) != NULL) {
        *at = (place){.other = backlog->places, .backlog = backlog, .feed = feed, .log = log, .next = 1};
        backlog->places = at;
        tf_list_append(&log->places, &at->in_log);
    }
    return at;
}

static void stop_waiting(place *at)
{
    tf_mqtt_early_log *log = at->log;
    at->next = at->last + 1;
    if (--log->waiting == 0) {
        remove_all(log);
    }
}

static void free_place(place *gone)
{
    const tf_mem *mem = gone->log->broker->mem;
    if (is_waiting(gone)) {
        stop_waiting(gone);
    }
    place **at = &gone->backlog->places;
    while (*at != gone) {
        at = &(*at)->other;
    }
    *at = gone->other;
    tf_list_remove(&gone->in_log);
    tf_free(mem, gone->skips, gone->skip_room * sizeof(range));
    tf_free(mem, gone, sizeof(*gone));
}

void tf_mqtt_early_leave(tf_mqtt_backlog *backlog)
{
    while (backlog->places != NULL) {
        free_place(backlog->places);
    }
}

void tf_mqtt_early_log_init(tf_mqtt_early_log *log, tf_mqtt_broker *broker)
{
    *log = (tf_mqtt_early_log){.broker = broker, .first = 1, .end = 1, .placed = 1};
    tf_list_init(&log->places);
}

void tf_mqtt_early_log_clear(tf_mqtt_early_log *log)
{
    for (tf_list_node *node; (node = tf_list_first(&log->places)) != NULL;) {
        free_place(TF_CONTAINER(node, place, in_log));
    }
}

void tf_mqtt_early_log_rewind(tf_mqtt_early_log *log, uint64_t end)
{
    for (tf_list_node *node = log->places.head.next; node != &log->places.head; node = node->next) {
        place *at = TF_CONTAINER(node, place, in_log);
        while (at->skip_count > at->skips_passed && at->skips[at->skip_count - 1].first >= end) {
            at->skip_count--;
        }
        if (at->skip_count > at->skips_passed && at->skips[at->skip_count - 1].last >= end) {
            at->skips[at->skip_count - 1].last = end - 1;
        }
        at->may_extend = false;
    }
}

static bool add_skip(place *at, uint64_t seq)
{
    const tf_mem *mem = at->log->broker->mem;
    if (at->may_extend && at->skip_count > at->skips_passed) {
        at->skips[at->skip_count - 1].last = seq;
        return true;
    }
    if (at->skip_count == at->skip_room) {
        const size_t count = at->skip_count - at->skips_passed;
        const size_t room = 2 * count + SKIPS_MIN;
        range *skips = tf_alloc(mem, room * sizeof(range));
        if (skips == NULL) {
            return false;
        }
        for (size_t i = 0; i < count; i++) {
            skips[i] = at->skips[at->skips_passed + i];
        }
        tf_free(mem, at->skips, at->skip_room * sizeof(range));
        at->skips = skips;
        at->skip_room = room;
        at->skip_count = count;
        at->skips_passed = 0;
    }
    at->skips[at->skip_count++] = (range){seq, seq};
    at->may_extend = true;
    return true;
}

/* -- delivery ------------------------------------------------------------------------------------------------------ */

static void take_early(tf_mqtt_backlog *backlog, const tf_mqtt_message *message)
{
    tf_mqtt_early_log *log = message->early;
    if (!is_waiting(find_place(backlog, log)) && !tf_mqtt_backlog_is_behind(backlog, message->feed) &&
        backlog->kind->offer(backlog, message, NULL) != TF_MQTT_NOT_NOW) {
        return;
    }
    place *at = get_place(backlog, message->feed, log);
    if (at == NULL) {
        report_discard(log, message->topic, 1);
        return;
    }
    if (!is_waiting(at)) {
        at->next = log->end;
        log->waiting++;
        tf_mqtt_backlog_schedule(backlog);
    }
    at->last = log->end;
    log->misses++;
}

tf_err tf_mqtt_early_take(tf_mqtt_backlog *backlog, const tf_mqtt_message *message)
{
    if (message->early != NULL) {
        if (backlog->is_online) {
            take_early(backlog, message);
        }
        return TF_OK;
    }
    place *at = find_place(backlog, &message->feed->log);
    if (!message->is_copy || (at != NULL && at->next <= message->number && message->number <= at->last)) {
        if (at != NULL) {
            at->may_extend = false;
        }
        return TF_ERR_AGAIN;
    }
    if (!backlog->is_online || !tf_mqtt_backlog_is_behind(backlog, message->feed)) {
        return TF_OK;
    }
    at = get_place(backlog, message->feed, &message->feed->log);
    return at != NULL && add_skip(at, message->seq) ? TF_OK : TF_ERR_NOMEM;
}

bool tf_mqtt_early_precedes(tf_mqtt_backlog *backlog, const tf_mqtt_feed *feed)
{
    for (const place *at = backlog->places; at != NULL; at = at->other) {
        const tf_mqtt_early_log *log = at->log;
        if (at->feed == feed && is_waiting(at) && at->next < log->placed && log->first < log->placed &&
            log->first <= at->last) {
            tf_mqtt_backlog_schedule(backlog);
            return true;
        }
    }
    return false;
}

/* Offers the place's next message, if it has one. False: the backlog has no room. */
static bool step(place *at)
{
    const tf_mqtt_early_log *log = at->log;
    const tf_hub *hub = log->broker->hub;
    logged *next = find_logged(log, at->next);
    if (next != NULL && !tf_hub_has_expired(hub, next->message.expires_ms)) {
        next->message.wall_ms = tf_hub_wall(hub);
        tf_mqtt_offered offered = at->backlog->kind->offer(at->backlog, &next->message, NULL);
        if (offered == TF_MQTT_NOT_NOW) {
            return false;
        }
        next->waiters -= offered == TF_MQTT_SENT && next->waiters > 0;
    }
    at->next = at->next < log->first ? log->first : at->next + 1;
    if (at->next > at->last) {
        stop_waiting(at);
    }
    return true;
}

static bool skips(place *at, uint64_t seq)
{
    while (at->skips_passed < at->skip_count && at->skips[at->skips_passed].last < seq) {
        at->skips_passed++;
    }
    return at->skips_passed < at->skip_count && at->skips[at->skips_passed].first <= seq;
}

/* False: the backlog has no room. */
static bool send_before(place *at, uint64_t seq)
{
    while (is_waiting(at) && at->next < at->log->placed) {
        const logged *next = find_logged(at->log, at->next);
        if (next != NULL && next->before > seq) {
            return true;
        }
        if (!step(at)) {
            return false;
        }
    }
    return true;
}

tf_err tf_mqtt_early_admit(tf_mqtt_backlog *backlog, const tf_mqtt_message *message)
{
    for (place *at = backlog->places; at != NULL; at = at->other) {
        if (at->feed == message->feed && skips(at, message->seq)) {
            return TF_ERR_CLOSED;
        }
        if (at->feed == message->feed && !send_before(at, message->seq)) {
            return TF_ERR_AGAIN;
        }
    }
    return TF_OK;
}

static size_t first_unread_rank(const tf_mqtt_backlog *backlog)
{
    size_t rank = TF_PRIORITY_COUNT;
    const tf_list_node *position = NULL;
    for (const tf_mqtt_feed *feed; (feed = tf_mqtt_backlog_next_unread(backlog, &position)) != NULL;) {
        if (feed->rank < rank) {
            rank = feed->rank;
        }
    }
    return rank;
}

bool tf_mqtt_early_serve(tf_mqtt_backlog *backlog, bool is_first)
{
    if (backlog->places == NULL) {
        return false;
    }
    const size_t ranks = is_first ? first_unread_rank(backlog) : TF_PRIORITY_COUNT;
    size_t budget = SLOTS_PER_TURN;
    for (size_t rank = 0; rank < ranks; rank++) {
        for (place *at = backlog->places, *other = NULL; at != NULL; at = other) {
            other = at->other;
            if (at->feed->rank != rank || tf_mqtt_backlog_is_behind(backlog, at->feed)) {
                continue;
            }
            while (is_waiting(at) && budget > 0 && step(at)) {
                budget--;
            }
            if (!is_waiting(at)) {
                free_place(at);
            }
        }
    }
    return budget == 0;
}
