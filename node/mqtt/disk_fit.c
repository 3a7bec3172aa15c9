/* A round frees what the headroom lacks, and half of it again. It takes what no bridge or cursor waits for, and if that is
 * not enough, the keys of trimmed messages. The largest channels give way, so a quiet one keeps its messages. A backlog
 * stays, and in the end holds publishers back. Only the messages that a bridge has set aside give way before that. */
#include "node/mqtt/disk_fit.h"

#include <stdlib.h>

#include "node/hub/hub_mirror.h"
#include "node/hub/hub_retention.h"
#include "node/mqtt/front.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/local_inbox.h"
#include "node/runtime/loop.h"
#include "node/runtime/storage.h"
#include "node/sys/edge_mem.h"
#include "node/sys/log.h"

/* The free space to keep. With less than 18 default segments, the store writes each message three times. */
#define HEADROOM_SHARE 6u
#define HEADROOM_MAX ((uint64_t)160 << 20)
#define SEGMENTS_KEPT 6u              /* so much may still be in the commit log, where a trim frees nothing, */
#define KEPT_MAX ((uint64_t)32 << 20) /* but no more than the log holds ahead of the index */
#define MESSAGE_OVERHEAD 16u          /* the least on disk beyond tf_store_channel.bytes, so no trim frees too little */
#define ROUND_PAUSE (2 * TF_SECOND)   /* a disk store starts to free space within a quarter of this */
#define LOOKUP_POLL (2 * TF_MS)       /* about one read from a card */

/* A channel in a round. Sizes are estimates of disk space. */
typedef struct candidate {
    char name[TF_CHANNEL_NAME_MAX + 1];
    uint64_t number;
    uint64_t first;
    uint64_t count;
    uint64_t bytes; /* as max_bytes counts */
    uint64_t size;
    uint64_t awaited; /* the first seq that a bridge or cursor waits for; first + count: none does */
    bool may_forget;
    bool is_refused;
    uint64_t shrinks_to; /* bytes, whoever waits for them; 0: it does not */
    uint64_t offered;    /* the size before that seq */
    uint64_t taken;
} candidate;

typedef struct disk_fit {
    tf_local_task task;
    tf_timer timer;
    const tf_front_host *host;
    tf_disk_fit_relay relay;
    tf_node_view view;
    candidate *round; /* NULL: none is running */
    size_t count;
    size_t done;
    bool forgets;
    uint64_t sent;      /* the bytes that when_full = delete_sent can free */
    uint64_t most_free; /* since the last round began */
    tf_time pause_end;
    uint64_t most_held;        /* the size of the round's largest backlog, */
    char obstacle[TF_WHY_MAX]; /* and whose it is */
    bool has_warned;           /* since a round last found enough */
} disk_fit;

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t headroom(const tf_disk_space *space)
{
    return least(space->size / HEADROOM_SHARE, HEADROOM_MAX);
}

/* Of the file system, or of store_bytes. Only a disk has segments. */
static tf_disk_space space_of(const disk_fit *d, bool measures)
{
    const tf_disk_space disk = tf_storage_space(d->host->node, measures);
    const tf_store_space space = tf_store_get_space(d->view.store);
    return (tf_disk_space){space.size, space.free, disk.segment_size};
}

/* -- the survey ---------------------------------------------------------------------------------------------------- */

/* With when_full = delete_sent, a channel that has a reader is left to that setting. */
static void find_offer(disk_fit *d, const tf_awaited_survey *readers, candidate *c, const tf_store_channel *stored)
{
    tf_awaited_from awaited;
    tf_awaited_find(readers, stored, &awaited);
    c->awaited = awaited.seq;
    if (awaited.has_reader && d->host->config->store.deletes_sent && !c->is_refused) {
        return;
    }
    c->offered = c->size / c->count * (c->awaited - c->first);
    if (c->awaited <= stored->head && c->size - c->offered > d->most_held) {
        d->most_held = c->size - c->offered;
        memcpy(d->obstacle, awaited.reason, sizeof(d->obstacle));
    }
}

static uint64_t sent_bytes(const disk_fit *d, const tf_awaited_survey *readers, const tf_store_channel *stored)
{
    if (!d->host->config->store.deletes_sent || !tf_awaited_is_pushed(readers, stored->number) ||
        stored->first > stored->head) {
        return 0;
    }
    tf_awaited_from awaited;
    tf_awaited_find(readers, stored, &awaited);
    tf_awaited_add(&awaited, stored, tf_mqtt_front_first_owed(d->host, stored->name), "an MQTT session");
    return stored->bytes / (stored->head + 1 - stored->first) * (awaited.seq - stored->first);
}

static void survey(disk_fit *d, size_t capacity, bool is_on_disk)
{
    const tf_store *store = d->view.store;
    tf_store_channel stored;
    tf_awaited_survey *readers = tf_awaited_survey_new(&d->relay.readers);
    d->most_held = 0;
    d->sent = 0;
    for (uint64_t at = 0;
         readers != NULL && d->count < capacity && store->table->channel_next(store->ctx, &at, &stored);) {
        candidate *c = &d->round[d->count];
        const tf_retention *keeps = tf_hub_retention_of(d->view.hub, stored.name);
        *c = (candidate){.number = stored.number,
                         .first = stored.first,
                         .count = stored.head + 1 - stored.first,
                         .bytes = stored.bytes};
        memcpy(c->name, stored.name.data, stored.name.len);
        stored.name = tf_slice_str(c->name);
        d->sent += sent_bytes(d, readers, &stored);
        if (keeps == NULL || tf_store_is_mirror(&stored)) {
            continue;
        }
        const tf_mqtt_defaults defaults = d->relay.defaults_of(d->host->config, c->name);
        const bool gives_way = defaults.is_refused || (is_on_disk && keeps->max_bytes != 0);
        if (defaults.max_bytes && gives_way && c->count > 0) {
            c->is_refused = defaults.is_refused;
            c->size = c->bytes + c->count * MESSAGE_OVERHEAD;
            c->may_forget = defaults.dedup_age;
            find_offer(d, readers, c, &stored);
            d->count++;
        }
    }
    tf_awaited_survey_free(readers);
}

/* -- the plan ------------------------------------------------------------------------------------------------------ */

static uint64_t offered_above(const disk_fit *d, uint64_t level)
{
    uint64_t sum = 0;
    for (const candidate *c = d->round; c < d->round + d->count; c++) {
        sum += c->offered - least(c->offered, level);
    }
    return sum;
}

/* Cuts the largest offers down to one level, which frees about `wanted` and leaves `kept`. Returns what is missing. */
static uint64_t take(disk_fit *d, uint64_t wanted, uint64_t kept)
{
    const uint64_t total = offered_above(d, 0);
    const uint64_t amount = least(wanted, total - least(total, kept));
    uint64_t level = 0;
    for (uint64_t high = total; level < high;) {
        uint64_t middle = level + (high - level) / 2;
        if (offered_above(d, middle) > amount) {
            level = middle + 1;
        } else {
            high = middle;
        }
    }
    for (candidate *c = d->round; c < d->round + d->count; c++) {
        c->taken = c->offered - least(c->offered, level);
    }
    return wanted - amount;
}

/* The bridge counts what it loses by this. */
static void shrink_refused(disk_fit *d, uint64_t missing)
{
    for (candidate *c = d->round; c < d->round + d->count; c++) {
        const uint64_t excess = c->is_refused ? c->bytes - least(c->bytes, TF_MQTT_REFUSED_LEAST_BYTES) : 0;
        const uint64_t cut = least(excess, missing + c->taken);
        if (cut > c->taken) {
            c->shrinks_to = c->bytes - cut;
            missing -= cut - c->taken;
        }
    }
}

/* Keys also go when rounds have not kept half the headroom free: those of tiny messages outgrow what a trim frees. */
static void plan(disk_fit *d, const tf_disk_space *space)
{
    const uint64_t wanted = headroom(space) - space->free + headroom(space) / 2;
    const uint64_t kept = least(least(SEGMENTS_KEPT * space->segment_size, KEPT_MAX), space->size / 8 * 3);
    const uint64_t missing = take(d, wanted, kept);
    const bool is_exhausted = missing > wanted / 2;
    if (missing > wanted / 2 + d->sent) {
        shrink_refused(d, missing - d->sent);
    }
    d->forgets = is_exhausted || space->free < headroom(space) / 2;
    if (!is_exhausted) {
        d->has_warned = false;
    } else if (d->most_held > headroom(space) / 2 && !d->has_warned) {
        d->has_warned = true;
        TF_LOG(d->view.log, TF_LOG_WARN, "nothing_to_delete", NULL, tf_log_str("why", d->obstacle));
    }
}

/* -- the trims ----------------------------------------------------------------------------------------------------- */

/* False: the store has to look something up first. */
static bool forget_trimmed(const disk_fit *d, const candidate *c, const tf_store_channel *stored)
{
    const tf_store *store = d->view.store;
    tf_stored oldest;
    if (stored->first == 1 || stored->first > stored->head) {
        return true;
    }
    tf_store_presence presence = store->table->read(store->ctx, c->number, stored->first, &oldest);
    if (presence == TF_STORE_HERE && oldest.timestamp_ms > stored->keys_since_ms) {
        tf_hub_forget_before(d->view.hub, tf_slice_str(c->name), oldest.timestamp_ms);
        TF_LOG(d->view.log, TF_LOG_INFO, "keys_forgotten", NULL, tf_log_str("channel", c->name));
    }
    return presence != TF_STORE_LATER;
}

static void trim_before(const disk_fit *d, const candidate *c, const tf_store_channel *stored, uint64_t before)
{
    if (before > stored->first) {
        tf_hub_resume_trim(d->view.hub, tf_slice_str(c->name), before);
        TF_LOG(d->view.log, TF_LOG_INFO, "trimmed_for_space", NULL, tf_log_str("channel", c->name),
               tf_log_uint("before", before));
    }
}

/* False: likewise. */
static bool shrink(const disk_fit *d, const candidate *c, const tf_store_channel *stored)
{
    const uint64_t before = d->view.store->table->find_bytes(d->view.store->ctx, c->number, c->shrinks_to);
    if (before != TF_STORE_SEQ_LATER) {
        trim_before(d, c, stored, before);
    }
    return before != TF_STORE_SEQ_LATER;
}

/* False: likewise. */
static bool trim(disk_fit *d, const candidate *c, const tf_store_channel *stored)
{
    const tf_store *store = d->view.store;
    const double share = (double)c->taken / (double)c->size;
    uint64_t before = store->table->find_bytes(store->ctx, c->number, (uint64_t)((double)c->bytes * (1 - share)));
    if (before == TF_STORE_SEQ_LATER) {
        return false;
    }
    /* `bytes` includes trimmed messages until the index has the trim, so that answer can be too low. */
    const uint64_t by_count = c->first + (uint64_t)((double)c->count * share);
    if (by_count > before) {
        before = by_count;
    }
    trim_before(d, c, stored, least(before, c->awaited));
    return true;
}

static bool finish(disk_fit *d, candidate *c)
{
    tf_store_channel stored;
    if (tf_hub_find_stored(d->view.hub, tf_slice_str(c->name), &stored) != TF_OK || stored.number != c->number) {
        return true;
    }
    if (d->forgets && c->may_forget && !forget_trimmed(d, c, &stored)) {
        return false;
    }
    c->may_forget = false;
    if (c->shrinks_to != 0) {
        return shrink(d, c, &stored);
    }
    return c->taken == 0 || trim(d, c, &stored);
}

static void end_round(disk_fit *d)
{
    free(d->round);
    d->round = NULL;
    d->count = 0;
    d->done = 0;
}

/* The timer also ends a pause, since the turn that follows runs the task. */
static void on_timer(void *ctx)
{
    disk_fit *d = ctx;
    (void)tf_local_hub_enter(d->host->node);
    if (d->round == NULL) {
        return;
    }
    bool has_changed = false;
    for (const candidate *c = d->round; c < d->round + d->count; c++) {
        has_changed = has_changed || c->taken > 0 || c->shrinks_to != 0;
    }
    while (d->done < d->count) {
        if (!finish(d, &d->round[d->done])) {
            tf_timer_set(&d->timer, tf_edge_now() + LOOKUP_POLL);
            return;
        }
        d->done++;
    }
    end_round(d);
    if (has_changed) {
        tf_timer_set(&d->timer, d->pause_end);
    }
}

/* Freed space appears late. So a round follows after a pause, or as soon as half its gain has been used again. */
static bool run(tf_local_task *task)
{
    disk_fit *d = TF_CONTAINER(task, disk_fit, task);
    tf_disk_space space = space_of(d, false);
    if (space.free > d->most_free) {
        d->most_free = space.free;
    }
    if (space.free >= headroom(&space) || d->round != NULL ||
        (space.free + headroom(&space) / 4 > d->most_free && tf_edge_now() < d->pause_end)) {
        return false;
    }
    space = space_of(d, true); /* another program may have made room */
    if (space.free >= headroom(&space)) {
        return false;
    }
    tf_store_stats stats;
    d->view.store->table->get_stats(d->view.store->ctx, &stats);
    d->most_free = space.free;
    d->pause_end = tf_edge_now() + ROUND_PAUSE;
    d->round = calloc((size_t)stats.channels + 1, sizeof(*d->round));
    if (d->round != NULL) {
        survey(d, (size_t)stats.channels, space.segment_size != 0);
        plan(d, &space);
        tf_timer_set(&d->timer, tf_edge_now());
    }
    return false;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
}

tf_err tf_disk_fit_start(void **front, const tf_front_host *host, tf_disk_fit_relay relay, char why[TF_WHY_MAX])
{
    if (tf_store_get_space(tf_node_inspect(host->node).store).size == 0) {
        *front = NULL;
        return TF_OK;
    }
    disk_fit *d = *front = malloc(sizeof(*d));
    if (d == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "retention", why);
    }
    *d = (disk_fit){
        .task = {.run = run, .free = stop_task}, .host = host, .relay = relay, .view = tf_node_inspect(host->node)};
    tf_timer_init(&d->timer, host->node, on_timer, d);
    tf_local_task_start(host->node, &d->task);
    return TF_OK;
}

/* The new configuration may give a channel a limit of its own. */
tf_err tf_disk_fit_reload(void *front, bool is_accepted)
{
    if (is_accepted) {
        end_round(front);
    }
    return TF_OK;
}

void tf_disk_fit_free(void *front)
{
    disk_fit *d = front;
    stop_task(&d->task);
    tf_timer_stop(&d->timer);
    end_round(d);
    free(d);
}
