#include "node/hub/reader_scope.h"

#include <xxhash.h>

#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_access.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_watch.h"
#include "node/hub/readers.h"
#include "node/hub/worker_shares.h"

static uint64_t mix(uint64_t hash, tf_slice text)
{
    return XXH3_64bits_withSeed(text.data, text.len, hash);
}

/* Iterates over the reader's patterns that match the channel. *position starts at 0. */
static bool next_pattern(tf_hub *hub, const tf_store_cursor *reader, tf_slice channel, size_t *position,
                         tf_store_cursor *out)
{
    while (tf_pattern_cursors_next_of(hub, &reader->owner, position, out)) {
        if (tf_pattern_cursor_covers(out, tf_cursor_name_in_patterns(reader->name), channel)) {
            return true;
        }
    }
    return false;
}

/* -- single channels inside a pattern ------------------------------------------------------------------------------ */

static tf_store_cursor mark_of(const tf_store_cursor *reader, bool is_set, uint8_t name[TF_CURSOR_NAME_MAX])
{
    const tf_reader_mark mark = {.reader_hash = tf_reader_hash(&reader->owner, reader->name), .is_set = is_set};
    return tf_reader_mark_encode(mark, name);
}

static bool is_stored(const tf_hub *hub, uint64_t channel, const tf_store_cursor *cursor)
{
    tf_store_cursor found;
    return hub->store.table->cursor_find(hub->store.ctx, channel, &cursor->owner, cursor->name, &found) == TF_OK;
}

static bool is_marked(const tf_hub *hub, uint64_t channel, const tf_store_cursor *reader)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    const tf_store_cursor mark = mark_of(reader, true, name);
    return is_stored(hub, channel, &mark);
}

/* If that fails, the reader's next run tries again. */
static void set_mark(tf_hub *hub, const tf_store_channel *channel, const tf_store_cursor *reader, bool is_wanted)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    const tf_store_cursor mark = mark_of(reader, is_wanted, name);
    if (is_stored(hub, channel->number, &mark) != is_wanted) {
        (void)tf_hub_cursor_put(hub, NULL, channel, &mark);
    }
}

static tf_store_channel name_and_number(const tf_channel *channel)
{
    return (tf_store_channel){.name = tf_channel_name(channel), .number = channel->number};
}

void tf_reader_scope_note_subscribe(const tf_port_call *call, const tf_args_subscribe *args)
{
    const bool is_reconnect = args->has_epoch; /* its watch may come later */
    if (is_reconnect || tf_readers_kind_at(call->port, args->durable) != TF_READER_PROGRAM) {
        return;
    }
    const tf_store_cursor reader = {.owner = call->port->config.id, .name = args->durable};
    const tf_store_channel channel = name_and_number(call->channel);
    tf_store_cursor pattern;
    bool is_inside = false;
    bool is_watched = false;
    for (size_t at = 0; next_pattern(call->hub, &reader, channel.name, &at, &pattern);) {
        is_inside = true;
        is_watched |= tf_hub_port_has_watched(call->port, &pattern);
    }
    if (is_inside) {
        set_mark(call->hub, &channel, &reader, !is_watched);
    }
}

void tf_reader_scope_note_deletion(tf_hub *hub, const tf_pending *deletion)
{
    const tf_store_cursor reader = {.owner = deletion->origin, .name = tf_hub_pending_client_id(deletion)};
    const tf_store_channel channel = name_and_number(deletion->channel);
    if (!deletion->is_rewind && !deletion->channel->deleted) {
        set_mark(hub, &channel, &reader, false);
    }
}

void tf_reader_scope_hand_over(tf_hub *hub, const tf_store_channel *channel, const tf_store_cursor *cursor,
                               const tf_node_id *to)
{
    if (is_marked(hub, channel->number, cursor)) {
        set_mark(hub, channel, &(tf_store_cursor){.owner = *to, .name = cursor->name}, true);
    }
}

bool tf_reader_scope_find_pattern(tf_hub *hub, const tf_store_channel *channel, const tf_store_cursor *cursor,
                                  tf_store_cursor *out)
{
    tf_store_cursor pattern;
    bool is_found = false;
    for (size_t at = 0; next_pattern(hub, cursor, channel->name, &at, &pattern); is_found = true) {
        if (!is_found || pattern.epoch > out->epoch) {
            *out = pattern;
        }
    }
    return is_found && !is_marked(hub, channel->number, cursor);
}

/* -- channels that a pattern has not opened ------------------------------------------------------------------------ */

/* The pattern's durable name, if the key has such a cursor in the channel. Otherwise it is empty. */
static tf_slice name_in(const tf_hub *hub, const tf_node_id *key, const tf_store_cursor *pattern, uint64_t channel)
{
    tf_store_cursor cursor;
    for (size_t at = tf_store_seek_cursors(&hub->store, channel, key);
         tf_store_next_cursor_of(&hub->store, channel, key, &at, &cursor);) {
        if (tf_pattern_cursor_has_name(pattern, tf_cursor_name_in_patterns(cursor.name))) {
            return cursor.name;
        }
    }
    return tf_slice_str("");
}

static bool has_opened(const tf_hub *hub, const tf_node_id *key, const tf_store_cursor *pattern, uint64_t channel)
{
    return name_in(hub, key, pattern, channel).len > 0;
}

/* Iterates over the channels that the pattern has opened. *position starts at 0. */
static bool next_opened(const tf_hub *hub, const tf_store_cursor *pattern, uint64_t *position, tf_store_channel *out)
{
    const tf_slice text = tf_pattern_cursor_pattern(pattern);
    while (tf_store_next_candidate(&hub->store, text, position, out)) {
        if (has_opened(hub, &pattern->owner, pattern, out->number) && tf_pattern_matches(text, out->name)) {
            return true;
        }
    }
    return false;
}

/* Without memory, the search is repeated. */
static bool remember(tf_map *memo, uint64_t key, bool result)
{
    const tf_err err = tf_map_put(memo, key, result);
    (void)err;
    return result;
}

/* The rights of other keys than these are known only while they are connected. */
bool tf_reader_scope_is_barred(const tf_hub *hub, const tf_node_id *owner, tf_slice channel)
{
    const bool is_known = tf_hub_rights_knows_as(hub->rights, owner, TF_KNOWN_ENROLLED) ||
                          tf_hub_rights_knows_as(hub->rights, owner, TF_KNOWN_CONFIGURED);
    return is_known && !tf_hub_key_may(hub, owner, TF_STANDING_PLAIN, channel, TF_RIGHT_READ);
}

/* A cursor that its key may no longer use shows that the rule of that channel once gave it the right. */
static bool has_lost_right(const tf_hub *hub, tf_map *memo, const tf_store_cursor *pattern, tf_slice channel)
{
    const tf_slice rule = tf_hub_rights_pattern(hub->rights, channel);
    const uint64_t key = mix(tf_reader_hash(&pattern->owner, pattern->name), rule);
    uint64_t known = 0;
    if (tf_map_get(memo, key, &known)) {
        return known != 0;
    }
    tf_store_channel opened;
    for (uint64_t at = 0; next_opened(hub, pattern, &at, &opened);) {
        const bool has_same_rule = tf_slice_eq(tf_hub_rights_pattern(hub->rights, opened.name), rule);
        if (has_same_rule && tf_reader_scope_is_barred(hub, &pattern->owner, opened.name)) {
            return remember(memo, key, true);
        }
    }
    return remember(memo, key, false);
}

/* Such a position may be that of a worker of release 0.8, which states no share, or of one that has yet to restart. */
static bool reads_outside_shares(tf_hub *hub, tf_map *memo, const tf_store_cursor *pattern)
{
    const uint64_t key = tf_reader_hash(&pattern->owner, pattern->name);
    uint64_t known = 0;
    if (tf_map_get(memo, key, &known)) {
        return known != 0;
    }
    tf_store_channel opened;
    for (uint64_t at = 0; next_opened(hub, pattern, &at, &opened);) {
        if (!tf_worker_shares_find(hub, &pattern->owner, pattern->name, opened.name).have_channel) {
            return remember(memo, key, true);
        }
    }
    return remember(memo, key, false);
}

/* Another key has stated a share of the same name and pattern that includes the channel, and has opened it. */
static bool is_in_other_share(tf_hub *hub, const tf_store_cursor *pattern, const tf_store_channel *channel)
{
    tf_channel_reader reader;
    for (size_t at = 0; tf_readers_next(hub, channel->number, &at, &reader);) {
        const tf_node_id *other = &reader.cursor.owner;
        if (tf_pattern_cursor_has_name(pattern, reader.cursor.name) && !tf_readers_is_gone(hub, other) &&
            tf_worker_shares_find(hub, other, pattern->name, channel->name).have_channel) {
            return true;
        }
    }
    return false;
}

/* The workers of one key start one after another, so the first must not give up what the key was waiting for. */
static bool is_left_to_others(tf_hub *hub, tf_map *memo, const tf_store_cursor *pattern,
                              const tf_store_channel *channel)
{
    const tf_worker_shares shares = tf_worker_shares_find(hub, &pattern->owner, pattern->name, channel->name);
    if (!shares.are_stated || shares.have_channel) {
        return false;
    }
    return (channel->number >= shares.since && !reads_outside_shares(hub, memo, pattern)) ||
           is_in_other_share(hub, pattern, channel);
}

static bool is_unopened(const tf_hub *hub, const tf_store_cursor *pattern, const tf_store_channel *channel)
{
    if (pattern->next > channel->number || !tf_pattern_matches(tf_pattern_cursor_pattern(pattern), channel->name)) {
        return false;
    }
    return !has_opened(hub, &pattern->owner, pattern, channel->number) && !tf_readers_is_gone(hub, &pattern->owner);
}

bool tf_reader_scope_awaits(tf_hub *hub, tf_map *memo, const tf_store_cursor *pattern, const tf_store_channel *channel)
{
    if (!is_unopened(hub, pattern, channel)) {
        return false;
    }
    if (tf_reader_scope_is_barred(hub, &pattern->owner, channel->name) &&
        !has_lost_right(hub, memo, pattern, channel->name)) {
        return false; /* a pattern needs no right, so it may match channels that it will never open */
    }
    return !is_left_to_others(hub, memo, pattern, channel);
}

bool tf_reader_scope_is_expected(tf_hub *hub, const tf_store_channel *channel)
{
    tf_store_cursor pattern;
    for (tf_pattern_walk at = {0}; tf_pattern_cursors_next(hub, &at, &pattern);) {
        if (!is_unopened(hub, &pattern, channel) || tf_reader_scope_is_barred(hub, &pattern.owner, channel->name)) {
            continue;
        }
        const tf_worker_shares shares = tf_worker_shares_find(hub, &pattern.owner, pattern.name, channel->name);
        if (!shares.are_stated || shares.have_channel) {
            return true;
        }
    }
    return false;
}

/* -- reports ------------------------------------------------------------------------------------------------------- */

tf_slice tf_reader_scope_find_name(const tf_hub *hub, const tf_store_cursor *pattern)
{
    tf_store_channel opened;
    uint64_t at = 0;
    const bool has_cursor = !tf_pattern_cursor_is_of_pull(pattern) && next_opened(hub, pattern, &at, &opened);
    return has_cursor ? name_in(hub, &pattern->owner, pattern, opened.number) : tf_slice_str("");
}

bool tf_reader_scope_has_successor(tf_hub *hub, const tf_store_cursor *pattern)
{
    tf_store_cursor other;
    for (size_t at = 0; tf_pattern_cursors_next_of(hub, &pattern->owner, &at, &other);) {
        const bool has_same_name = tf_slice_eq(tf_pattern_cursor_hash(&other), tf_pattern_cursor_hash(pattern));
        if (has_same_name && other.epoch > pattern->epoch) {
            return !tf_pattern_cursor_is_of_pull(pattern);
        }
    }
    return false;
}

/* -- releasing ----------------------------------------------------------------------------------------------------- */

/* One pass over the channels. */
typedef struct releasing {
    tf_hub *hub;
    const tf_release *release;
    tf_store_cursor pattern; /* without a name: the reader has no such pattern */
    bool is_watched;         /* the pattern is running, and so must stay */
    bool has_running;
    bool has_deletions;
} releasing;

/* Returns the number of the patterns that an operator may mean, and notes one of them. */
static size_t find_meant(releasing *r)
{
    uint8_t bytes[TF_CURSOR_NAME_MAX];
    const tf_store_cursor as_stored = {.name = tf_pattern_cursor_name(&r->release->reader, bytes)};
    const tf_slice name = tf_cursor_name_in_patterns(r->release->reader.durable);
    tf_store_cursor cursor;
    size_t count = 0;
    for (size_t at = 0; tf_pattern_cursors_next_of(r->hub, &r->release->owner, &at, &cursor);) {
        const bool is_named = name.len == 0 || tf_pattern_cursor_has_name(&cursor, name) ||
                              tf_slice_eq(tf_pattern_cursor_hash(&cursor), name);
        if (is_named && tf_slice_eq(tf_pattern_cursor_pattern(&cursor), tf_pattern_cursor_pattern(&as_stored))) {
            r->pattern = cursor;
            count++;
        }
    }
    return count;
}

static bool is_meant(const releasing *r, const tf_store_cursor *cursor)
{
    if (tf_slice_eq(cursor->name, r->release->reader.durable)) {
        return true;
    }
    return r->pattern.name.len > 0 && tf_pattern_cursor_has_name(&r->pattern, tf_cursor_name_in_patterns(cursor->name));
}

static bool has_other_pattern(const releasing *r, tf_slice channel, const tf_store_cursor *cursor)
{
    tf_store_cursor pattern;
    for (size_t at = 0; next_pattern(r->hub, cursor, channel, &at, &pattern);) {
        if (!tf_slice_eq(pattern.name, r->pattern.name)) {
            return true;
        }
    }
    return false;
}

typedef enum verdict { SPARE, SPARE_RUNNING, DELETE_MARK, DELETE_CURSOR } verdict;

static verdict judge(const releasing *r, const tf_store_channel *channel, const tf_store_cursor *cursor)
{
    if (!r->release->keeps_used) {
        return DELETE_CURSOR;
    }
    const bool is_single = is_marked(r->hub, channel->number, cursor);
    if (is_single && !tf_slice_eq(channel->name, r->release->reader.pattern)) {
        return SPARE;
    }
    const bool is_shared = has_other_pattern(r, channel->name, cursor);
    if (is_shared && !is_single) {
        return SPARE;
    }
    const bool may_be_opened = r->is_watched && !tf_reader_scope_is_barred(r->hub, &cursor->owner, channel->name);
    if (may_be_opened || tf_hub_cursor_is_running(r->hub, channel->name, cursor)) {
        return SPARE_RUNNING;
    }
    return is_shared ? DELETE_MARK : DELETE_CURSOR;
}

static void release_cursor(releasing *r, const tf_store_channel *channel, const tf_store_cursor *cursor)
{
    const tf_channel *open = tf_channels_find(&r->hub->channels, channel->name);
    const bool is_deleting = open != NULL && open->cursor_deletions > 0;
    const verdict result = judge(r, channel, cursor);
    r->has_running |= result == SPARE_RUNNING;
    r->has_deletions |= result == DELETE_MARK || result == DELETE_CURSOR;
    if (is_deleting || tf_hub_committing(r->hub) >= TF_CURSOR_CHANGES_MAX) {
        return;
    }
    if (result == DELETE_MARK) {
        set_mark(r->hub, channel, cursor, false);
    } else if (result == DELETE_CURSOR) {
        const tf_store_cursor deletion = {.owner = cursor->owner, .name = cursor->name};
        (void)tf_hub_cursor_put(r->hub, NULL, channel, &deletion);
    }
}

static void release_channel(releasing *r, const tf_store_channel *channel)
{
    const tf_store *store = &r->hub->store;
    tf_store_cursor cursor;
    for (size_t at = tf_store_seek_cursors(store, channel->number, &r->release->owner);
         tf_store_next_cursor_of(store, channel->number, &r->release->owner, &at, &cursor);) {
        if (is_meant(r, &cursor)) {
            release_cursor(r, channel, &cursor);
        }
    }
}

/* The pattern goes last, because it identifies the cursors. */
tf_release_result tf_reader_scope_release(tf_hub *hub, const tf_release *release)
{
    releasing r = {.hub = hub, .release = release};
    const size_t patterns = find_meant(&r);
    if (patterns > 1 && (release->reader.durable.len == 0 || release->keeps_used)) {
        return TF_RELEASE_AMBIGUOUS;
    }
    r.is_watched = release->keeps_used && patterns > 0 && tf_hub_is_watched(hub, &r.pattern);
    tf_store_channel channel;
    for (uint64_t at = 0; tf_store_next_candidate(&hub->store, release->reader.pattern, &at, &channel);) {
        if (tf_pattern_matches(release->reader.pattern, channel.name)) {
            release_channel(&r, &channel);
        }
    }
    if (r.has_deletions) {
        return TF_RELEASE_AGAIN;
    }
    if (r.is_watched || r.has_running) {
        return TF_RELEASE_RUNNING;
    }
    if (patterns == 0) {
        return TF_RELEASE_DONE;
    }
    tf_pattern_cursor_delete(hub, &r.pattern);
    return TF_RELEASE_AGAIN;
}
