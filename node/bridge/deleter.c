#include "node/bridge/deleter.h"

#include <stdlib.h>

#include "node/hub/hub_mirror.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_room.h"
#include "node/hub/oldest.h"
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

/* The pushed channels, and how far each may be trimmed. */
typedef struct survey {
    tf_oldest_range *ranges;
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

/* Gives a pushed channel its range. One without memory is left out. */
static void add_range(const tf_deleter *d, survey *s, const tf_awaited_survey *readers, const tf_store_channel *stored)
{
    tf_awaited_from awaited;
    if (!tf_awaited_is_pushed(readers, stored->number) || tf_map_put(&s->index, stored->number, s->count) != TF_OK) {
        return;
    }
    tf_oldest_range *range = &s->ranges[s->count++];
    *range = (tf_oldest_range){.number = stored->number, .bytes_each = 1, .low = 1, .high = 1};
    memcpy(range->name, stored->name.data, stored->name.len);
    if (stored->first > stored->head) {
        return;
    }
    tf_store_channel channel = *stored;
    channel.name = tf_slice_str(range->name);
    tf_awaited_find(readers, &channel, &awaited);
    tf_awaited_add(&awaited, &channel, d->config.first_owed(d->config.readers.ctx, channel.name), "an MQTT session");
    s->bytes += channel.bytes;
    range->bytes_each = channel.bytes / (channel.head + 1 - channel.first) + 1;
    range->low = channel.first;
    range->high = tf_store_is_mirror(&channel) ? channel.head : channel.head + 1;
    if (awaited.seq >= range->high) {
        return;
    }
    range->high = awaited.seq;
    const uint64_t held = (channel.head + 1 - awaited.seq) * range->bytes_each;
    if (held > s->most_held) {
        s->most_held = held;
        memcpy(s->obstacle, awaited.reason, sizeof(s->obstacle));
    }
}

static void survey_clear(survey *s)
{
    tf_map_clear(&s->index);
    free(s->ranges);
    *s = (survey){.count = 0};
}

static void survey_take(const tf_deleter *d, survey *s)
{
    const tf_store *store = d->view.store;
    tf_store_stats stats;
    tf_store_channel stored;
    store->table->get_stats(store->ctx, &stats);
    *s = (survey){.ranges = calloc((size_t)stats.channels + 1, sizeof(*s->ranges)),
                  .obstacle = "the space is taken by channels without a push, deduplication keys or other files"};
    tf_map_init(&s->index, d->view.mem, d->view.instance);
    tf_awaited_survey *readers = s->ranges != NULL ? tf_awaited_survey_new(&d->config.readers) : NULL;
    for (uint64_t at = 0;
         readers != NULL && s->count < stats.channels && store->table->channel_next(store->ctx, &at, &stored);) {
        add_range(d, s, readers, &stored);
    }
    tf_awaited_survey_free(readers);
}

/* -- rounds -------------------------------------------------------------------------------------------------------- */

/* Without a dedup_age, keys would outlive their messages for ever, and fill the store in their place. */
static void forget_keys(const tf_deleter *d, const survey *current)
{
    for (size_t i = 0; i < current->count; i++) {
        tf_slice name = tf_slice_str(current->ranges[i].name);
        const tf_retention *keeps = tf_hub_retention_of(d->view.hub, name);
        if ((keeps == NULL || keeps->dedup_age_ms == 0) && tf_hub_forget_older(d->view.hub, name, KEYS_KEPT_MS)) {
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
    const tf_hub *hub = tf_local_hub_enter(d->config.readers.node);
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
        (d->shortages != tf_hub_shortages(d->view.hub) || tf_storage_is_nearly_full(d->config.readers.node))) {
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
        *d = (tf_deleter){.task = {.run = run, .free = stop_task},
                          .config = *config,
                          .view = tf_node_inspect(config->readers.node)};
        d->shortages = tf_hub_shortages(d->view.hub);
        tf_timer_init(&d->timer, config->readers.node, on_timer, d);
        tf_local_task_start(config->readers.node, &d->task);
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
    tf_node_get_store_stats(d->config.readers.node, &stats);
    return (tf_deleter_status){d->deleted, stats.state == TF_STORE_FULL ? d->obstacle : ""};
}
