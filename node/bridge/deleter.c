#include "node/bridge/deleter.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/hub/hub_mirror.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_room.h"
#include "node/hub/oldest.h"
#include "node/hub/pattern_cursor.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/local_inbox.h"
#include "node/runtime/loop.h"
#include "node/runtime/storage.h"
#include "node/sys/edge_mem.h"
#include "node/sys/log.h"

/* A round trims an eighth of the pushed channels. The rest stays, because it refills a depot that is restored. */
#define ROUND_SHARE 8u
#define ROUND_BYTES_MAX ((uint64_t)32 << 20)          /* what the commit log can hold ahead of the index */
#define ROUND_PAUSE TF_SECOND                         /* a disk store starts to free space within half of this */
#define HURRY_WITHIN (4 * ROUND_PAUSE)                /* a round that follows so soon trims twice as much */
#define LOOKUP_POLL (2 * TF_MS)                       /* about one read from a card */
#define KEYS_KEPT_MS ((uint64_t)7 * 24 * 3600 * 1000) /* the default dedup_age of a channel with other limits */

/* The pushes of one channel. */
typedef struct pushes {
    uint64_t bridges; /* a bit for each */
    uint64_t backlog; /* the largest */
} pushes;

/* The pushed channels, and how far each may be trimmed. */
typedef struct survey {
    tf_oldest_range *ranges;
    pushes *pushes; /* one for each range */
    size_t count;
    tf_map index; /* channel number -> index of its range */
    uint64_t bytes;
    uint64_t most_held;        /* the bytes that `obstacle` keeps */
    char obstacle[TF_WHY_MAX]; /* what keeps the most bytes from being trimmed */
} survey;

typedef enum phase { IDLE, SEARCHING, PAUSED } phase;

struct tf_deleter {
    tf_local_task task;
    tf_timer timer;
    tf_deleter_config config;
    tf_node_view view;
    survey searched;
    tf_oldest search;
    uint64_t shortages; /* the hub's count when the last pause ended */
    uint64_t deleted;
    tf_time hurries_until;
    phase phase;
    char obstacle[TF_WHY_MAX]; /* empty unless the last round could trim nothing */
};

/* -- what may be trimmed ------------------------------------------------------------------------------------------- */

static void add_pushes(const tf_deleter *d, survey *s, const tf_bridge_view *bridge, size_t bit)
{
    tf_bridge_channel lane;
    tf_store_channel stored;
    for (const void *position = NULL; bridge->next_channel(bridge->bridge, &position, &lane);) {
        uint64_t at = 0;
        if (lane.direction != TF_BRIDGE_PUSH ||
            tf_hub_find_stored(d->view.hub, tf_slice_str(lane.source), &stored) != TF_OK ||
            !tf_map_get(&s->index, stored.number, &at)) {
            continue;
        }
        (void)snprintf(s->ranges[at].name, sizeof(s->ranges[at].name), "%s", lane.source);
        s->pushes[at].bridges |= (uint64_t)1 << bit;
        if (lane.backlog > s->pushes[at].backlog) {
            s->pushes[at].backlog = lane.backlog;
        }
    }
}

/* A running push knows its progress better than its cursor, which a full store may have refused to move. */
static bool is_cursor_of_push(const tf_deleter *d, const pushes *p, const tf_store_cursor *cursor)
{
    char prefix[TF_CURSOR_NAME_MAX + 1];
    tf_bridge_view bridge;
    if (!tf_node_id_eq(&cursor->owner, &d->view.id) && !tf_node_id_eq(&cursor->owner, d->config.broker_owner)) {
        return false;
    }
    for (size_t i = 0; d->config.bridge_at(d->config.ctx, i, &bridge); i++) {
        size_t len = (size_t)snprintf(prefix, sizeof(prefix), "bridge:%s", bridge.name);
        if ((p->bridges >> i & 1) != 0 && cursor->name.len >= len && memcmp(cursor->name.data, prefix, len) == 0 &&
            (cursor->name.len == len || cursor->name.data[len] == ':')) {
            return true;
        }
    }
    return false;
}

/* A reader needs the messages from `seq` on. */
static void hold(survey *s, tf_oldest_range *range, uint64_t head, uint64_t seq, const char *reader)
{
    if (seq >= range->high) {
        return;
    }
    range->high = seq > range->low ? seq : range->low;
    uint64_t held = (head + 1 - range->high) * range->bytes_each;
    if (held > s->most_held) {
        s->most_held = held;
        (void)tf_why(s->obstacle, "%s waits for %s", range->name, reader);
    }
}

static void limit_range(const tf_deleter *d, survey *s, size_t at)
{
    const tf_store *store = d->view.store;
    tf_oldest_range *range = &s->ranges[at];
    const pushes *p = &s->pushes[at];
    tf_slice name = tf_slice_str(range->name);
    tf_store_channel stored;
    tf_store_cursor cursor;
    char reader[TF_WHY_MAX];
    if (p->bridges == 0 || tf_hub_find_stored(d->view.hub, name, &stored) != TF_OK || stored.first > stored.head) {
        return;
    }
    uint64_t head = stored.head;
    s->bytes += stored.bytes;
    range->bytes_each = stored.bytes / (head + 1 - stored.first) + 1;
    range->low = stored.first;
    range->high = tf_store_is_mirror(&stored) ? head : head + 1;
    hold(s, range, head, p->backlog <= head ? head + 1 - p->backlog : 1, "its bridge");
    hold(s, range, head, d->config.first_owed(d->config.ctx, name), "an MQTT session");
    for (size_t position = 0; store->table->cursor_next(store->ctx, range->number, &position, &cursor);) {
        if (!tf_hub_is_head_cursor(&cursor.owner) && !is_cursor_of_push(d, p, &cursor)) {
            (void)tf_why(reader, "the cursor %s", tf_quote(cursor.name).text);
            hold(s, range, head, cursor.epoch == stored.epoch ? cursor.next : 1, reader);
        }
    }
    if (range->high > range->low && tf_pattern_cursors_await(d->view.hub, range->number, name)) {
        hold(s, range, head, 1, "a durable pattern subscription");
    }
}

static void survey_clear(survey *s)
{
    tf_map_clear(&s->index);
    free(s->ranges);
    free(s->pushes);
    *s = (survey){.count = 0};
}

/* Every channel gets a range, which is empty unless it is pushed. Those without memory are left out. */
static void survey_take(const tf_deleter *d, survey *s)
{
    const tf_store *store = d->view.store;
    tf_store_stats stats;
    tf_store_channel stored;
    tf_bridge_view bridge;
    store->table->get_stats(store->ctx, &stats);
    *s = (survey){.ranges = calloc((size_t)stats.channels + 1, sizeof(*s->ranges)),
                  .pushes = calloc((size_t)stats.channels + 1, sizeof(*s->pushes)),
                  .obstacle = "the space is taken by channels without a push, deduplication keys or other files"};
    tf_map_init(&s->index, d->view.mem, d->view.instance);
    if (s->ranges == NULL || s->pushes == NULL) {
        return;
    }
    for (uint64_t at = 0; s->count < stats.channels && store->table->channel_next(store->ctx, &at, &stored);) {
        if (tf_map_put(&s->index, stored.number, s->count) == TF_OK) {
            s->ranges[s->count++] = (tf_oldest_range){.number = stored.number, .bytes_each = 1, .low = 1, .high = 1};
        }
    }
    for (size_t i = 0; d->config.bridge_at(d->config.ctx, i, &bridge); i++) {
        add_pushes(d, s, &bridge, i);
    }
    for (size_t i = 0; i < s->count; i++) {
        limit_range(d, s, i);
    }
}

/* -- rounds -------------------------------------------------------------------------------------------------------- */

/* Without a dedup_age, keys would outlive their messages for ever, and fill the store in their place. */
static void forget_keys(const tf_deleter *d, const survey *current)
{
    for (size_t i = 0; i < current->count; i++) {
        tf_slice name = tf_slice_str(current->ranges[i].name);
        const tf_retention *keeps = tf_hub_retention_of(d->view.hub, name);
        if (current->pushes[i].bridges != 0 && (keeps == NULL || keeps->dedup_age_ms == 0) &&
            tf_hub_forget_older(d->view.hub, name, KEYS_KEPT_MS)) {
            TF_LOG(d->view.log, TF_LOG_INFO, "keys_forgotten", NULL, tf_log_bytes("channel", name));
        }
    }
}

static void begin_round(tf_deleter *d)
{
    survey_take(d, &d->searched);
    uint64_t bytes = d->searched.bytes / ROUND_SHARE + 1;
    if (bytes > ROUND_BYTES_MAX) {
        bytes = ROUND_BYTES_MAX;
    }
    if (tf_edge_now() < d->hurries_until) {
        bytes *= 2;
    }
    forget_keys(d, &d->searched);
    tf_oldest_begin(&d->search, d->view.hub, d->searched.ranges, d->searched.count, bytes);
    d->phase = SEARCHING;
}

/* `current` is a new survey, because a reader or a push may have gone back during the search. */
static uint64_t trim(const tf_deleter *d, const survey *current)
{
    uint64_t messages = 0;
    for (size_t i = 0; i < current->count; i++) {
        const tf_oldest_range *range = &current->ranges[i];
        uint64_t at = 0;
        uint64_t before = tf_map_get(&d->searched.index, range->number, &at) ? d->searched.ranges[at].low : 0;
        if (before > range->high) {
            before = range->high;
        }
        if (before > range->low) {
            tf_hub_resume_trim(d->view.hub, tf_slice_str(range->name), before);
            messages += before - range->low;
        }
    }
    return messages;
}

static void end_round(tf_deleter *d)
{
    survey current;
    survey_take(d, &current);
    uint64_t messages = trim(d, &current);
    if (messages > 0) {
        TF_LOG(d->view.log, TF_LOG_INFO, "sent_deleted", NULL, tf_log_uint("messages", messages));
        d->deleted += messages;
        d->hurries_until = tf_edge_now() + HURRY_WITHIN;
        d->obstacle[0] = '\0';
    } else if (strcmp(d->obstacle, current.obstacle) != 0) {
        TF_LOG(d->view.log, TF_LOG_WARN, "nothing_to_delete", NULL, tf_log_str("why", current.obstacle));
        memcpy(d->obstacle, current.obstacle, sizeof(d->obstacle));
    }
    survey_clear(&current);
    survey_clear(&d->searched);
    d->phase = PAUSED;
}

/* Refusals during a pause do not count, because the space was still being freed. */
static void on_timer(void *ctx)
{
    tf_deleter *d = ctx;
    const tf_hub *hub = tf_local_hub_enter(d->config.node);
    if (d->phase == PAUSED) {
        d->phase = IDLE;
        d->shortages = tf_hub_shortages(hub);
    } else if (tf_oldest_run(&d->search, hub)) {
        end_round(d);
        tf_timer_set(&d->timer, tf_edge_now() + ROUND_PAUSE);
    } else {
        tf_timer_set(&d->timer, tf_edge_now() + LOOKUP_POLL);
    }
}

static bool run(tf_local_task *task)
{
    tf_deleter *d = TF_CONTAINER(task, tf_deleter, task);
    if (d->phase == IDLE &&
        (d->shortages != tf_hub_shortages(d->view.hub) || tf_storage_is_nearly_full(d->config.node))) {
        begin_round(d);
        tf_timer_set(&d->timer, tf_edge_now());
    }
    return false;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
}

tf_deleter *tf_deleter_new(const tf_deleter_config *config)
{
    tf_deleter *d = malloc(sizeof(*d));
    if (d != NULL) {
        *d = (tf_deleter){
            .task = {.run = run, .free = stop_task}, .config = *config, .view = tf_node_inspect(config->node)};
        d->shortages = tf_hub_shortages(d->view.hub);
        tf_timer_init(&d->timer, config->node, on_timer, d);
        tf_local_task_start(config->node, &d->task);
    }
    return d;
}

void tf_deleter_free(tf_deleter *d)
{
    if (d != NULL) {
        stop_task(&d->task);
        tf_timer_stop(&d->timer);
        survey_clear(&d->searched);
        free(d);
    }
}

tf_deleter_status tf_deleter_get_status(const tf_deleter *d)
{
    tf_store_stats stats;
    tf_node_get_store_stats(d->config.node, &stats);
    return (tf_deleter_status){d->deleted, stats.state == TF_STORE_FULL ? d->obstacle : ""};
}
