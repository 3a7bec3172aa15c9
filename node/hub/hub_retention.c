/* What is kept how long (S12): trims and forgets by the policies of the config. Two ways lead to it: appends to a channel
 * that has grown an eighth beyond its bounds, and a walk over all channels, a page at a time, when something falls due.
 * The walk is in memory, and asks the store only about the channels whose bounds (bounds.h) do not settle it.
 * Nothing falls due where nothing is kept, so without messages, or policies, nobody is woken (P9). */
#include "node/hub/hub_retention.h"

#include "node/base/keep.h"
#include "node/base/pattern.h"
#include "node/hub/bounds.h"
#include "node/hub/copy_run.h"
#include "node/hub/hub_commit.h"
#include "node/hub/hub_expiry.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_quota.h"
#include "node/hub/hub_time.h"
#include "proto/amounts.h"

#define PAGE 64u                              /* channels of a walk in one run */
#define OPS_MAX ((size_t)2 * TF_HUB_GROUP_OPS) /* that wait for the store: more are not added by the walk */
#define SOON (10 * TF_SECOND)                 /* between walks, at least */
#define AGE_LATE (60 * TF_SECOND)             /* something is kept beyond its age so long, at most, */
#define KEYS_LATE (3600 * TF_SECOND)          /* and a key; and at least SOON or a sixteenth of its age */
#define SLACK_COUNT 64u
#define SLACK_BYTES 65536u
#define REACH_MAX_MS ((uint64_t)24 * 3600 * 1000) /* a lookup that fails on a bad disk delays a trim by at most this */

typedef struct tf_policy {
    tf_retention keeps;
    uint8_t pattern[TF_CHANNEL_NAME_MAX];
} tf_policy;

/* When and where the next walk over the channels is (S12). */
typedef struct tf_hub_retention {
    tf_policy *policies;
    size_t count;
    uint32_t version; /* of the policies, from 1 */
    tf_time next; /* TF_NEVER: nothing falls due */
    bool walking;
    uint64_t position; /* of the walk */
    tf_time soonest;   /* found by it: when the one after it is due */
    /* While the walk waits for the store, its questions about that channel must stay the same. */
    uint64_t waits_for; /* the channel's number; 0: it does not wait */
    int64_t floor_ms;
    int64_t ahead_ms; /* a later floor, which is tried first; 0: none */
    uint64_t by_bytes;
    tf_age_search by_age;
    tf_copy_run copies;
    tf_rest next_rest;
    uint64_t limited;       /* channels with a policy, when the walk began */
    uint64_t generation;    /* of the rests; raising it ends them all */
    bool has_skipped;       /* a resting channel of this generation */
    uint64_t shortages;     /* tf_hub_room.shortages at the last tick */
    tf_numbered bounds; /* tf_bounds, by the channel's number */
    tf_hub_quota quota;
} tf_hub_retention;

static void free_policies(const tf_hub *hub)
{
    tf_free(hub->config.mem, hub->retention->policies, hub->retention->count * sizeof(tf_policy));
}

tf_err tf_hub_retention_init(tf_hub *hub)
{
    hub->retention = tf_alloc(hub->config.mem, sizeof(*hub->retention));
    if (hub->retention == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_hub_quota_init(&hub->retention->quota, hub);
    return tf_hub_set_retention(hub, 0, hub->config.retention, hub->config.retention_count);
}

void tf_hub_retention_free(tf_hub *hub)
{
    if (hub->retention != NULL) {
        free_policies(hub);
        tf_hub_quota_clear(&hub->retention->quota, hub);
        tf_bounds_clear(&hub->retention->bounds, hub->config.mem);
        tf_free(hub->config.mem, hub->retention, sizeof(*hub->retention));
    }
}

const tf_retention *tf_hub_retention_of(const tf_hub *hub, tf_slice name)
{
    name = tf_archive_original(name);
    for (size_t i = 0; i < hub->retention->count; i++) {
        if (tf_rule_pattern_matches(hub->retention->policies[i].keeps.pattern, name, NULL)) {
            return &hub->retention->policies[i].keeps;
        }
    }
    return NULL;
}

bool tf_hub_is_latest(const tf_hub *hub, tf_slice name)
{
    const tf_retention *keeps = tf_hub_retention_of(hub, name);
    return keeps != NULL && keeps->latest;
}

bool tf_hub_may_keep_unread(const tf_hub *hub)
{
    bool has_any = false;
    for (size_t i = 0; i < hub->retention->count; i++) {
        has_any = has_any || hub->retention->policies[i].keeps.keep_unread;
    }
    return has_any;
}

const tf_retention *tf_hub_keeps(const tf_hub *hub, tf_channel *channel)
{
    if (channel->deleted || channel->is_table) {
        return NULL;
    }
    if (channel->keeps_version != hub->retention->version) {
        channel->keeps_version = hub->retention->version;
        channel->keeps = tf_hub_retention_of(hub, tf_channel_name(channel));
    }
    return channel->keeps;
}

/* A name that is admitted but not created leaves the count again when the limit is reached. */
bool tf_hub_exceeds_max_channels(tf_hub *hub, tf_slice name)
{
    return tf_hub_quota_admit(&hub->retention->quota, hub, name) == TF_ERR_LIMIT_ITEMS;
}

bool tf_hub_retention_admits(const tf_port_call *call, tf_slice name, tf_err *err)
{
    tf_err verdict = tf_hub_quota_admit(&call->hub->retention->quota, call->hub, name);
    const tf_retention *keeps = verdict == TF_ERR_LIMIT_ITEMS ? tf_hub_retention_of(call->hub, name) : NULL;
    if (keeps != NULL) {
        *err = tf_hub_refuse_limit(call, name, TF_REFUSAL_FORBIDDEN, keeps->max_channels,
                                   tf_slice_str("channels for this peer's name; delete one, or raise max_channels"));
    } else if (verdict != TF_OK) {
        *err = tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    return verdict == TF_OK;
}

/* The rules up to the last one with max_channels keep their patterns and that limit, so every channel counts for the
 * same name. */
static bool keeps_counts(const tf_hub_retention *retention, const tf_retention *list, size_t count)
{
    const tf_retention absent = {0};
    bool is_same = true;
    for (size_t i = 0; i < retention->count || i < count; i++) {
        const tf_retention *old = i < retention->count ? &retention->policies[i].keeps : &absent;
        const tf_retention *next = i < count ? &list[i] : &absent;
        const bool is_limited = old->max_channels != 0 || next->max_channels != 0;
        is_same = is_same && tf_slice_eq(old->pattern, next->pattern) && old->max_channels == next->max_channels;
        if (is_limited && !is_same) {
            return false;
        }
    }
    return true;
}

static bool is_valid(const tf_retention *list, size_t count)
{
    bool valid = count <= TF_RETENTIONS_MAX;
    for (size_t i = 0; valid && i < count; i++) {
        valid = tf_rule_pattern_is_valid(list[i].pattern);
    }
    return valid;
}

static bool is_unchanged(const tf_hub_retention *retention, const tf_retention *list, size_t count)
{
    bool is_same = count > 0 && count == retention->count;
    for (size_t i = 0; is_same && i < count; i++) {
        is_same = tf_retention_eq(&retention->policies[i].keeps, &list[i]);
    }
    return is_same;
}

/* The walk comes then, or earlier. */
static void due(tf_hub_retention *retention, tf_time at)
{
    tf_time *next = retention->walking ? &retention->soonest : &retention->next;
    *next = tf_time_min(*next, at);
}

tf_err tf_hub_set_retention(tf_hub *hub, tf_time now, const tf_retention *list, size_t count)
{
    tf_policy *policies = NULL;
    tf_hub_clock(&hub->rpc, now);
    if (!is_valid(list, count)) {
        return TF_ERR_USAGE;
    }
    if (is_unchanged(hub->retention, list, count)) {
        tf_hub_retention_hurry(hub);
        return TF_OK;
    }
    if (count > 0) {
        policies = tf_alloc(hub->config.mem, count * sizeof(*policies));
        if (policies == NULL) {
            return TF_ERR_NOMEM;
        }
    }
    if (!keeps_counts(hub->retention, list, count)) {
        tf_hub_quota_clear(&hub->retention->quota, hub);
    }
    for (size_t i = 0; i < count; i++) {
        policies[i].keeps = list[i];
        memcpy(policies[i].pattern, list[i].pattern.data, list[i].pattern.len);
        policies[i].keeps.pattern.data = policies[i].pattern;
    }
    free_policies(hub);
    *hub->retention = (tf_hub_retention){.policies = policies,
                                         .count = count,
                                         .next = count == 0 ? TF_NEVER : 0,
                                         .version = hub->retention->version + 1,
                                         .generation = hub->retention->generation + 1,
                                         .shortages = hub->retention->shortages,
                                         .bounds = hub->retention->bounds,
                                         .quota = hub->retention->quota};
    return TF_OK;
}

static tf_time interval(uint64_t age_ms, tf_time most)
{
    tf_time part = age_ms / 16u < most / TF_MS ? age_ms / 16u * TF_MS : most;
    return tf_time_max(part, SOON);
}

/* How long a channel with a limit on age may wait for the walk. */
static tf_time age_patience(const tf_retention *keeps)
{
    return tf_time_min(keeps->max_age_ms != 0 ? interval(keeps->max_age_ms, AGE_LATE) : AGE_LATE,
                       keeps->dedup_age_ms != 0 ? interval(keeps->dedup_age_ms, AGE_LATE) : AGE_LATE);
}

static tf_time patience(const tf_retention *keeps)
{
    return keeps->max_count != 0 || keeps->max_bytes != 0 ? SOON : age_patience(keeps);
}

static bool exceeds_size(const tf_store_channel *state, const tf_retention *keeps)
{
    return (keeps->max_count != 0 && state->head + 1 - state->first > keeps->max_count) ||
           (keeps->max_bytes != 0 && state->bytes > keeps->max_bytes);
}

/* The channel has changed. While it has one message, that tells how old its oldest is. */
static void note_change(tf_hub *hub, const tf_store_channel *state, const tf_retention *keeps)
{
    if (exceeds_size(state, keeps)) {
        due(hub->retention, hub->rpc.now + SOON);
    }
    if (keeps->max_age_ms == 0 && keeps->dedup_age_ms == 0) {
        return;
    }
    due(hub->retention, hub->rpc.now + age_patience(keeps));
    if (state->first == state->head) {
        (void)tf_bounds_of(&hub->retention->bounds, hub->config.mem, state);
    }
}

/* -- one channel --------------------------------------------------------------------------------------------------- */

/* Chooses the lookups that the channel needs. */
static void plan_lookups(tf_hub *hub, const tf_store_channel *stored, const tf_retention *keeps, tf_bounds *bounds)
{
    tf_hub_retention *walk = hub->retention;
    const bool is_sized = bounds->sized_head == stored->head && bounds->sized_bytes == keeps->max_bytes;
    const bool is_large = keeps->max_bytes != 0 && stored->bytes > keeps->max_bytes && !is_sized;
    walk->by_bytes = is_large ? TF_STORE_SEQ_LATER : stored->first;
    walk->by_age = tf_hub_age_search(hub, stored, keeps->max_age_ms);
    walk->copies = (tf_copy_run){0};
    walk->next_rest =
        (tf_rest){.appended = stored->appended, .since_ms = tf_hub_ago(hub, 0), .generation = walk->generation};
    walk->floor_ms = walk->ahead_ms = 0;
    if (keeps->max_age_ms == 0 || stored->first > stored->head) {
        return;
    }
    const int64_t floor_ms = tf_hub_messages_floor(hub, stored, tf_hub_ago(hub, keeps->max_age_ms));
    if (floor_ms <= bounds->messages_ms) {
        return;
    }
    walk->floor_ms = floor_ms;
    const uint64_t reach_max_ms = keeps->max_age_ms / 2 < REACH_MAX_MS ? keeps->max_age_ms / 2 : REACH_MAX_MS;
    if (bounds->reach_ms > reach_max_ms) {
        bounds->reach_ms = reach_max_ms;
    }
    if (bounds->reach_ms >= interval(keeps->max_age_ms, AGE_LATE) / TF_MS) {
        walk->ahead_ms = tf_hub_messages_floor(hub, stored, tf_hub_ago(hub, keeps->max_age_ms - bounds->reach_ms));
    }
}

/* The first seq that is young enough, or TF_STORE_SEQ_LATER. The reach grows while lookups find nothing, and shrinks as
 * the oldest message comes near its end. */
static uint64_t first_by_age(tf_hub *hub, const tf_store_channel *stored, const tf_retention *keeps, tf_bounds *bounds)
{
    const tf_store *store = &hub->store;
    tf_hub_retention *walk = hub->retention;
    if (walk->ahead_ms > walk->floor_ms) {
        const uint64_t seq = store->table->find_time(store->ctx, stored->number, walk->ahead_ms);
        if (seq == TF_STORE_SEQ_LATER) {
            return seq;
        }
        if (seq <= stored->first && seq <= stored->head) {
            tf_bounds_raise(bounds, walk->ahead_ms);
            bounds->reach_ms *= 2;
            return seq;
        }
        bounds->reach_ms = bounds->reach_ms / 4 + 1;
        walk->ahead_ms = 0;
    }
    const uint64_t seq = store->table->find_time(store->ctx, stored->number, walk->floor_ms);
    if (seq > stored->first) {
        bounds->reach_ms = 0;
    } else if (seq != TF_STORE_SEQ_LATER && bounds->reach_ms == 0) {
        bounds->reach_ms = 4 * interval(keeps->max_age_ms, AGE_LATE) / TF_MS;
    }
    return seq;
}

/* Where what is kept has to begin, or TF_STORE_SEQ_LATER. */
static uint64_t first_wanted(tf_hub *hub, const tf_store_channel *stored, const tf_retention *keeps, tf_bounds *bounds)
{
    const tf_store *store = &hub->store;
    tf_hub_retention *walk = hub->retention;
    uint64_t first = stored->first;
    if (walk->waits_for != stored->number) {
        plan_lookups(hub, stored, keeps, bounds);
    }
    const uint64_t younger = tf_hub_find_younger(hub, stored, &walk->by_age);
    if (younger == TF_STORE_SEQ_LATER) {
        return TF_STORE_SEQ_LATER;
    }
    if (walk->by_bytes == TF_STORE_SEQ_LATER) {
        walk->by_bytes = store->table->find_bytes(store->ctx, stored->number, keeps->max_bytes);
        bounds->sized_head = walk->by_bytes == first ? stored->head : 0;
        bounds->sized_bytes = keeps->max_bytes;
    }
    if (walk->by_bytes != TF_STORE_SEQ_LATER && walk->floor_ms > 0) {
        first = first_by_age(hub, stored, keeps, bounds);
    }
    if (walk->by_bytes == TF_STORE_SEQ_LATER || first == TF_STORE_SEQ_LATER) {
        return TF_STORE_SEQ_LATER;
    }
    if (younger > first && younger <= stored->head + 1) {
        first = younger;
    }
    if (keeps->max_count != 0 && stored->head + 1 - first > keeps->max_count) {
        first = stored->head + 1 - keeps->max_count;
    }
    return walk->by_bytes > first ? tf_max(first, tf_hub_limit_trim_by_size(hub, stored->name, keeps, walk->by_bytes))
                                  : first;
}

/* Keys from then on are to be kept; 0: there is nothing to forget yet. */
static int64_t keys_wanted(const tf_hub *hub, const tf_store_channel *stored, const tf_retention *keeps)
{
    int64_t step = (int64_t)(interval(keeps->dedup_age_ms, KEYS_LATE) / TF_MS);
    int64_t limit = tf_hub_ago(hub, keeps->dedup_age_ms) / step * step; /* one record per step, not per walk */
    int64_t since = keeps->dedup_age_ms == 0 ? 0 : tf_hub_keys_floor(hub, stored, limit);
    return since > stored->keys_since_ms ? since : 0;
}

bool tf_hub_forget_keys(tf_hub *hub, tf_channel *channel, int64_t since)
{
    if (channel->forgetting) {
        return true;
    }
    tf_pending *pending = tf_hub_pending_new(hub, NULL, TF_STORE_FORGET, channel, 0);
    if (pending == NULL) {
        return false;
    }
    pending->timestamp_ms = since;
    channel->forgetting = true;
    tf_hub_gather(hub, pending);
    return true;
}

/* Brings the channel into memory if it is not there: it stays until its changes are done. */
static void apply_to(tf_hub *hub, const tf_store_channel *stored, uint64_t first, int64_t since)
{
    tf_channel *channel = tf_hub_channel_use(hub, stored);
    if (channel == NULL) {
        return;
    }
    if (first > stored->first) {
        tf_hub_trim_as_allowed(hub, channel, first, TF_TRIM_POLICY);
    }
    if (since != 0) {
        (void)tf_hub_forget_keys(hub, channel, since);
    }
    tf_hub_channel_release(hub, channel);
}

/* True if the walk leaves the channel's messages alone. Another walk is then due when the rest ends. */
static bool let_rest(tf_hub *hub, const tf_store_channel *stored, const tf_retention *keeps, const tf_rest *rest)
{
    tf_hub_retention *retention = hub->retention;
    if (rest->generation != retention->generation || !tf_rest_is_allowed(rest, keeps, stored)) {
        return false;
    }
    const uint64_t rested_ms = (uint64_t)(tf_hub_ago(hub, 0) - rest->since_ms);
    const tf_time left = tf_excess(tf_rest_length_ms(keeps, retention->limited), rested_ms) * TF_MS;
    if (left < SOON) { /* the next walk would be too late */
        return false;
    }
    retention->has_skipped = true;
    due(retention, hub->rpc.now + left);
    return true;
}

/* No lookup could lead to a trim. Sessions are told of the trim all the same, since they may make way for it. */
static bool is_held_at(const tf_hub *hub, tf_slice name, const tf_retention *keeps, uint64_t first)
{
    return !keeps->has_queues && tf_hub_limit_trim(hub, name, keeps, first + 1) <= first;
}

/* Where the channel begins after this walk, or TF_STORE_SEQ_LATER. */
static uint64_t prepare_trim(tf_hub *hub, const tf_store_channel *stored, const tf_retention *keeps, tf_bounds *bounds)
{
    tf_hub_retention *walk = hub->retention;
    if (walk->waits_for != stored->number && let_rest(hub, stored, keeps, &bounds->rest)) {
        return stored->first;
    }
    if (tf_retention_spares_unread(keeps) && exceeds_size(stored, keeps)) { /* its readers may move on */
        due(walk, hub->rpc.now + SOON);
    }
    if (is_held_at(hub, stored->name, keeps, stored->first)) {
        return stored->first;
    }
    const uint64_t first = first_wanted(hub, stored, keeps, bounds);
    tf_channel *copy = tf_store_is_mirror(stored) ? tf_channels_find(&hub->channels, stored->name) : NULL;
    const bool may_lose_head = copy != NULL && (first == TF_STORE_SEQ_LATER || first > stored->head);
    if (may_lose_head && !tf_hub_copy_seen(hub, copy, &(tf_seen){0})) {
        return TF_STORE_SEQ_LATER;
    }
    if (first == TF_STORE_SEQ_LATER || !tf_copy_run_pass(&walk->copies, hub, stored, first)) {
        return TF_STORE_SEQ_LATER;
    }
    if (first > stored->first) {
        bounds->rest = walk->next_rest;
        bounds->rest.before = first;
    }
    return first;
}

/* False: the store has to look something up first. */
static bool look_at(tf_hub *hub, const tf_store_channel *found, const tf_retention *keeps)
{
    uint8_t name[TF_CHANNEL_NAME_MAX];
    uint8_t timeline[TF_STORE_TIMELINE_MAX];
    tf_store_channel stored = *found;
    stored.timeline = tf_keep(&(uint8_t *){timeline}, found->timeline);
    memcpy(name, found->name.data, found->name.len); /* what follows asks the store */
    stored.name = tf_slice_of(name, found->name.len);
    tf_bounds unkept = {0};
    tf_bounds *bounds = tf_bounds_of(&hub->retention->bounds, hub->config.mem, &stored);
    if (bounds == NULL) {
        bounds = &unkept;
    }
    const uint64_t first = prepare_trim(hub, &stored, keeps, bounds);
    if (first == TF_STORE_SEQ_LATER) {
        return false;
    }
    int64_t since = keys_wanted(hub, &stored, keeps);
    if (hub->sharing != NULL && since <= bounds->keys_ms) { /* elsewhere the timeline tells that no key is so old */
        since = 0;
    }
    if (first > stored.first || since != 0) {
        apply_to(hub, &stored, first, since);
        due(hub->retention, hub->rpc.now + patience(keeps)); /* to see that it was done */
    }
    if (keeps->max_age_ms != 0 && first <= stored.head) {
        due(hub->retention, hub->rpc.now + interval(keeps->max_age_ms, AGE_LATE));
    }
    if (keeps->dedup_age_ms != 0 && stored.head > 0 && stored.timestamp_ms >= stored.keys_since_ms) {
        due(hub->retention, hub->rpc.now + interval(keeps->dedup_age_ms, KEYS_LATE));
    }
    return true;
}

/* -- stored messages and keys -------------------------------------------------------------------------------------- */

tf_store_presence tf_hub_read_stored(tf_port *port, const tf_channel *channel, uint64_t epoch, uint64_t seq,
                                     tf_stored *out)
{
    const tf_store *store = &port->hub->store;
    const bool exists = !channel->deleted && channel->epoch == epoch && seq <= channel->head;
    const tf_store_presence presence = exists ? store->table->read(store->ctx, channel->number, seq, out) : TF_STORE_LATER;
    if (presence == TF_STORE_LATER) {
        tf_port_await_store(port);
    }
    return presence;
}

void tf_hub_stored_activity(const tf_hub *hub, const tf_channel *channel, const tf_stored *stored, tf_activity *out)
{
    tf_hub_activity(channel, stored, NULL, out);
    out->expires_ms = stored->expires_ms == 0 ? 0 : (uint64_t)tf_hub_expiry(hub, tf_channel_name(channel), stored);
}

tf_err tf_hub_find_stored(const tf_hub *hub, tf_slice name, tf_store_channel *out)
{
    return hub->has_store ? hub->store.table->channel_find(hub->store.ctx, name, out) : TF_ERR_CLOSED;
}

bool tf_hub_forget_older(tf_hub *hub, tf_slice name, uint64_t age_ms)
{
    tf_store_channel stored;
    if (tf_hub_find_stored(hub, name, &stored) != TF_OK || stored.timestamp_ms < stored.keys_since_ms) {
        return false;
    }
    int64_t since = keys_wanted(hub, &stored, &(tf_retention){.dedup_age_ms = age_ms});
    if (since != 0) {
        apply_to(hub, &stored, stored.first, since);
    }
    return since != 0;
}

void tf_hub_forget_before(tf_hub *hub, tf_slice name, int64_t timestamp_ms)
{
    tf_store_channel stored;
    if (tf_hub_find_stored(hub, name, &stored) == TF_OK) {
        apply_to(hub, &stored, stored.first, timestamp_ms);
    }
}

/* -- when ---------------------------------------------------------------------------------------------------------- */

static void begin_walk(tf_hub *hub)
{
    tf_hub_retention *retention = hub->retention;
    tf_store_stats stats;
    hub->store.table->get_stats(hub->store.ctx, &stats);
    if (retention->bounds.count > 2 * stats.channels) { /* most are of deleted channels */
        tf_bounds_clear(&retention->bounds, hub->config.mem);
    }
    retention->limited = tf_min(retention->bounds.count, stats.channels);
    retention->walking = true;
    retention->position = 0;
    retention->soonest = TF_NEVER;
}

static void end_rests(tf_hub *hub)
{
    tf_hub_retention *retention = hub->retention;
    if (retention->has_skipped) {
        due(retention, hub->rpc.now);
    }
    retention->has_skipped = false;
    retention->generation++;
}

/* Not every store has its space watched, so a refusal counts as a shortage too. */
static void watch_room(tf_hub *hub)
{
    const bool was_refused = hub->retention->shortages != hub->room.shortages;
    if (was_refused || tf_hub_is_short_of_room(hub)) {
        hub->retention->shortages = hub->room.shortages;
        end_rests(hub);
    }
}

void tf_hub_retention_tick(tf_hub *hub)
{
    tf_hub_retention *retention = hub->retention;
    tf_store_channel stored;
    watch_room(hub);
    if (!hub->has_store || hub->rpc.now < retention->next) {
        return;
    }
    if (!retention->walking) {
        begin_walk(hub);
    }
    retention->next = hub->rpc.now;
    for (size_t i = 0; i < PAGE; i++) {
        if (tf_hub_committing(hub) >= OPS_MAX) {
            retention->next = hub->rpc.now + 50 * TF_MS;
            return;
        }
        if (!hub->store.table->channel_next(hub->store.ctx, &retention->position, &stored)) {
            retention->walking = false;
            retention->waits_for = 0;
            retention->next = retention->soonest;
            return;
        }
        const tf_retention *keeps = tf_hub_retention_of(hub, stored.name);
        retention->waits_for = keeps == NULL || look_at(hub, &stored, keeps) ? 0 : stored.number;
        if (retention->waits_for != 0) {
            retention->position = stored.number - 1;
            retention->next = TF_NEVER; /* until TF_STORE_READ_READY */
            return;
        }
    }
}

void tf_hub_retention_resume(tf_hub *hub)
{
    hub->retention->next = hub->retention->waits_for != 0 ? hub->rpc.now : hub->retention->next;
}

tf_time tf_hub_retention_deadline(const tf_hub *hub)
{
    return hub->has_store ? hub->retention->next : TF_NEVER;
}

void tf_hub_retention_changed(tf_hub *hub, tf_slice name)
{
    const tf_retention *keeps = tf_hub_retention_of(hub, name);
    tf_store_channel stored;
    if (keeps != NULL && tf_hub_find_stored(hub, name, &stored) == TF_OK) {
        note_change(hub, &stored, keeps);
    }
}

void tf_hub_retention_hurry(tf_hub *hub)
{
    end_rests(hub);
    due(hub->retention, hub->rpc.now);
}

/* Unread messages can keep a channel above max_count for long, so its readers are not asked at every append. */
static bool is_count_check_due(tf_channel *channel, const tf_retention *keeps)
{
    return !keeps->keep_unread || channel->excess_appends++ % SLACK_COUNT == 0;
}

void tf_hub_retention_appended(tf_hub *hub, tf_channel *channel, uint64_t bytes)
{
    const tf_retention *keeps = tf_hub_keeps(hub, channel);
    if (keeps == NULL) {
        return;
    }
    channel->grown += bytes;
    const tf_store_channel state = {.number = channel->number,
                                    .epoch = channel->epoch,
                                    .first = channel->first,
                                    .head = channel->head,
                                    .timestamp_ms = channel->timestamp_ms,
                                    .bytes = channel->bytes + channel->grown};
    note_change(hub, &state, keeps);
    uint64_t planned = channel->trim_to > channel->first ? channel->trim_to : channel->first;
    uint64_t count = planned <= channel->head ? channel->head + 1 - planned : 0;
    const bool has_too_many = keeps->max_count != 0 && count > keeps->max_count + keeps->max_count / 8 + SLACK_COUNT;
    if (has_too_many && is_count_check_due(channel, keeps)) {
        tf_hub_trim_as_allowed(hub, channel, channel->head + 1 - keeps->max_count, TF_TRIM_POLICY);
    }
    if (keeps->max_bytes != 0 && channel->grown > keeps->max_bytes / 8 + SLACK_BYTES) {
        uint64_t grown = channel->grown;
        tf_hub_channel_look(hub, channel);
        if (channel->bytes <= keeps->max_bytes || is_held_at(hub, tf_channel_name(channel), keeps, planned)) {
            return;
        }
        uint64_t first = hub->store.table->find_bytes(hub->store.ctx, channel->number, keeps->max_bytes);
        if (first == TF_STORE_SEQ_LATER) {
            channel->grown = grown; /* the next append asks again */
        } else if (first > planned) {
            first = tf_hub_limit_trim_by_size(hub, tf_channel_name(channel), keeps, first);
            tf_hub_trim_as_allowed(hub, channel, first, TF_TRIM_POLICY);
        }
    }
}
