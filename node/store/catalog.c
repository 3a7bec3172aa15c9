#include "node/store/catalog.h"

#include <stdatomic.h>
#include <xxhash.h>

#include "node/base/name.h"

void tf_catalog_init(tf_catalog *catalog, const tf_mem *mem, uint64_t hash_key, size_t extra_size)
{
    *catalog =
        (tf_catalog){.mem = mem, .hash_key = hash_key, .extra_size = extra_size, .cursors_max = TF_CURSORS_PER_CHANNEL};
    tf_stems_init(&catalog->stems, mem, hash_key);
    tf_map_init(&catalog->names, mem, hash_key);
    tf_positions_init(&catalog->positions, mem, hash_key);
}

void tf_catalog_free_channel(const tf_catalog *catalog, tf_catalog_channel *channel)
{
    for (size_t i = 0; i < channel->cursor_count; i++) {
        tf_free(catalog->mem, channel->cursors[i], sizeof(tf_catalog_cursor));
    }
    tf_free(catalog->mem, (void *)channel->cursors, channel->cursor_capacity * sizeof(tf_catalog_cursor *));
    tf_free(catalog->mem, channel->timeline, channel->timeline_capacity);
    tf_gaps_clear(&channel->state.gaps, catalog->mem);
    tf_free(catalog->mem, channel, sizeof(*channel) + catalog->extra_size);
}

void tf_catalog_clear(tf_catalog *catalog)
{
    for (size_t i = 0; i < catalog->channels.count; i++) {
        tf_catalog_free_channel(catalog, catalog->channels.items[i].value);
    }
    tf_numbered_clear(&catalog->channels, catalog->mem);
    tf_free(catalog->mem, catalog->damage, catalog->damage_capacity * sizeof(*catalog->damage));
    tf_map_clear(&catalog->names);
    tf_positions_clear(&catalog->positions);
    tf_stems_clear(&catalog->stems);
    const size_t cursors_max = catalog->cursors_max;
    tf_catalog_init(catalog, catalog->mem, catalog->hash_key, catalog->extra_size);
    catalog->cursors_max = cursors_max;
}

const tf_positions *tf_catalog_positions(void *ctx)
{
    const tf_catalog *catalog = ctx;
    return &catalog->positions;
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

static uint64_t hash_name(const tf_catalog *catalog, tf_slice name)
{
    return XXH3_64bits_withSeed(name.data, name.len, catalog->hash_key);
}

tf_catalog_channel *tf_catalog_by_name(const tf_catalog *catalog, tf_slice name)
{
    for (tf_chain *at = tf_chain_first(&catalog->names, hash_name(catalog, name)); at != NULL; at = at->next) {
        tf_catalog_channel *channel = TF_CONTAINER(at, tf_catalog_channel, same_hash);
        if (tf_slice_eq(channel->state.name, name)) {
            return channel;
        }
    }
    return NULL;
}

tf_catalog_channel *tf_catalog_by_number(const tf_catalog *catalog, uint64_t number)
{
    return tf_numbered_find(&catalog->channels, number);
}

size_t tf_catalog_count(const tf_catalog *catalog)
{
    return catalog->channels.count - catalog->tables;
}

static uint64_t counted(const tf_catalog_channel *channel, uint64_t messages)
{
    return channel->is_table ? 0 : messages;
}

tf_store_totals tf_catalog_get_totals(void *ctx)
{
    tf_catalog *catalog = ctx;
    return (tf_store_totals){tf_catalog_count(catalog), catalog->messages, catalog->bytes};
}

/* A disk store may report a trim after the channel was removed, which has counted all of its bytes as trimmed. */
void tf_catalog_set_trimmed(tf_catalog *catalog, tf_catalog_channel *channel, uint64_t bytes)
{
    for (uint64_t before = channel->trimmed; before < bytes;) {
        if (atomic_compare_exchange_weak(&channel->trimmed, &before, bytes)) {
            catalog->bytes -= counted(channel, bytes - before);
            return;
        }
    }
}

void tf_catalog_replace_state(tf_catalog *catalog, tf_catalog_channel *channel, const tf_store_channel *state)
{
    const tf_store_channel old = channel->state;
    catalog->messages += counted(channel, (state->head - state->first) - (old.head - old.first));
    catalog->bytes += counted(channel, state->bytes - (old.appended - channel->trimmed));
    channel->trimmed = state->appended - state->bytes;
    channel->state = *state;
    channel->state.name = old.name;
}

/* A place in `names` is reserved. */
static void set_name(tf_catalog *catalog, tf_catalog_channel *channel, tf_slice name)
{
    channel->state.name = tf_slice_of(memcpy(channel->name, name.data, name.len), name.len);
    tf_err err = tf_chain_add(&catalog->names, hash_name(catalog, name), &channel->same_hash);
    TF_ASSERT(err == TF_OK);
}

bool tf_catalog_reserve_timeline(const tf_catalog *catalog, tf_catalog_channel *channel, size_t len)
{
    if (len > channel->timeline_capacity) {
        channel->timeline = tf_store_grow(catalog->mem, channel->timeline, &channel->timeline_capacity, len, 1);
        channel->state.timeline.data = channel->timeline;
    }
    return len <= channel->timeline_capacity;
}

/* An empty timeline changes nothing. */
static void set_timeline(tf_catalog_channel *channel, tf_slice timeline)
{
    TF_ASSERT(timeline.len <= channel->timeline_capacity);
    if (timeline.len > 0) {
        channel->state.timeline = tf_slice_of(memcpy(channel->timeline, timeline.data, timeline.len), timeline.len);
    }
}

tf_err tf_catalog_add(tf_catalog *catalog, const tf_store_channel *state, tf_catalog_channel **out)
{
    TF_ASSERT(state->number >= 1 && state->name.len <= TF_CHANNEL_NAME_MAX);
    tf_catalog_channel *channel = tf_alloc(catalog->mem, sizeof(*channel) + catalog->extra_size);
    if (channel == NULL) {
        return TF_ERR_NOMEM;
    }
    *channel = (tf_catalog_channel){.state = *state, .trimmed = state->appended - state->bytes, .extra = channel + 1};
    channel->state.timeline = tf_slice_of(NULL, 0);
    channel->is_table = tf_name_is_internal(state->name);
    if (!tf_catalog_reserve_timeline(catalog, channel, state->timeline.len) ||
        tf_map_reserve(&catalog->names, 1) != TF_OK ||
        (!channel->is_table && !tf_stems_add(&catalog->stems, state->name, state->number, channel)) ||
        !tf_numbered_add(&catalog->channels, catalog->mem, state->number, channel)) {
        tf_stems_remove(&catalog->stems, state->name, state->number);
        tf_catalog_free_channel(catalog, channel);
        return TF_ERR_NOMEM;
    }
    set_timeline(channel, state->timeline);
    set_name(catalog, channel, state->name);
    catalog->last_number = state->number > catalog->last_number ? state->number : catalog->last_number;
    catalog->tables += channel->is_table;
    catalog->messages += counted(channel, state->head + 1 - state->first);
    catalog->bytes += counted(channel, state->bytes);
    *out = channel;
    return TF_OK;
}

void tf_catalog_remove(tf_catalog *catalog, tf_catalog_channel *channel)
{
    catalog->tables -= channel->is_table;
    tf_catalog_set_trimmed(catalog, channel, channel->state.appended);
    catalog->messages -= counted(channel, channel->state.head + 1 - channel->state.first);
    tf_chain_remove(&catalog->names, hash_name(catalog, channel->state.name), &channel->same_hash);
    tf_numbered_remove(&catalog->channels, channel->state.number);
    tf_stems_remove(&catalog->stems, channel->state.name, channel->state.number);
}

static bool describe(const tf_catalog_channel *channel, tf_store_channel *out)
{
    if (channel != NULL) {
        *out = channel->state;
        out->bytes = out->first > out->head ? 0 : out->appended - channel->trimmed;
    }
    return channel != NULL;
}

tf_err tf_catalog_channel_find(void *ctx, tf_slice name, tf_store_channel *out)
{
    return describe(tf_catalog_by_name(ctx, name), out) ? TF_OK : TF_ERR_CLOSED;
}

bool tf_catalog_channel_next(void *ctx, uint64_t *position, tf_store_channel *out)
{
    const tf_catalog *catalog = ctx;
    const tf_catalog_channel *channel = NULL;
    do {
        channel = tf_numbered_next(&catalog->channels, position);
    } while (channel != NULL && channel->is_table);
    return describe(channel, out);
}

const tf_catalog_channel *tf_catalog_next_under(const tf_catalog *catalog, tf_slice stem, uint64_t *position)
{
    const tf_numbered *all = &catalog->channels;
    const tf_catalog_channel *channel = tf_stems_next(&catalog->stems, stem, position);
    if (channel == NULL && all->count > 0 && *position < all->items[all->count - 1].number) {
        *position = all->items[all->count - 1].number;
    }
    return channel;
}

bool tf_catalog_channel_next_under(void *ctx, tf_slice stem, uint64_t *position, tf_store_channel *out)
{
    return describe(tf_catalog_next_under(ctx, stem, position), out);
}

uint64_t tf_catalog_key_hash(const tf_catalog *catalog, uint64_t channel, const tf_node_id *origin, tf_slice client_id)
{
    /* A tuple, each part of a fixed length or at the end, so that no two tuples have the same bytes. */
    uint8_t bytes[sizeof(channel) + TF_NODE_ID_LEN + TF_CLIENT_ID_MAX];
    TF_ASSERT(client_id.len <= TF_CLIENT_ID_MAX);
    memcpy(bytes, &channel, sizeof(channel));
    memcpy(bytes + sizeof(channel), origin->bytes, TF_NODE_ID_LEN);
    memcpy(bytes + sizeof(channel) + TF_NODE_ID_LEN, client_id.data, client_id.len);
    return XXH3_64bits_withSeed(bytes, sizeof(channel) + TF_NODE_ID_LEN + client_id.len, catalog->hash_key);
}

/* -- cursors ------------------------------------------------------------------------------------------------------- */

static int compare_cursor(const tf_store_cursor *cursor, const tf_node_id *owner, tf_slice name)
{
    int order = memcmp(cursor->owner.bytes, owner->bytes, TF_NODE_ID_LEN);
    const size_t shared = cursor->name.len < name.len ? cursor->name.len : name.len;
    if (order == 0 && shared > 0) {
        order = memcmp(cursor->name.data, name.data, shared);
    }
    return order != 0 ? order : (cursor->name.len > name.len) - (cursor->name.len < name.len);
}

/* Sets *index to where the cursor is, or would be. */
static tf_catalog_cursor *locate(const tf_catalog_channel *channel, const tf_node_id *owner, tf_slice name,
                                 size_t *index)
{
    size_t high = channel->cursor_count;
    *index = 0;
    while (*index < high) {
        const size_t middle = *index + (high - *index) / 2;
        const int order = compare_cursor(&channel->cursors[middle]->position, owner, name);
        if (order == 0) {
            *index = middle;
            return channel->cursors[middle];
        }
        if (order < 0) {
            *index = middle + 1;
        } else {
            high = middle;
        }
    }
    return NULL;
}

tf_catalog_cursor *tf_catalog_cursor_of(const tf_catalog_channel *channel, const tf_node_id *owner, tf_slice name)
{
    return locate(channel, owner, name, &(size_t){0});
}

size_t tf_catalog_cursor_limit(void *ctx)
{
    const tf_catalog *catalog = ctx;
    return catalog->cursors_max;
}

tf_err tf_catalog_cursor_find(void *ctx, uint64_t number, const tf_node_id *owner, tf_slice name, tf_store_cursor *out)
{
    const tf_catalog_channel *channel = tf_catalog_by_number(ctx, number);
    const tf_catalog_cursor *found = channel == NULL ? NULL : tf_catalog_cursor_of(channel, owner, name);
    if (found == NULL) {
        return TF_ERR_CLOSED;
    }
    *out = found->position;
    return TF_OK;
}

bool tf_catalog_cursor_next(void *ctx, uint64_t number, size_t *position, tf_store_cursor *out)
{
    const tf_catalog_channel *channel = tf_catalog_by_number(ctx, number);
    if (channel == NULL || *position >= channel->cursor_count) {
        return false;
    }
    *out = channel->cursors[(*position)++]->position;
    return true;
}

/* NULL: out of memory. */
static tf_catalog_cursor *insert_cursor(const tf_catalog *catalog, tf_catalog_channel *channel, size_t index)
{
    const size_t each = sizeof(tf_catalog_cursor *);
    if (channel->cursor_count == channel->cursor_capacity) {
        channel->cursors = (tf_catalog_cursor **)tf_store_grow(
            catalog->mem, (void *)channel->cursors, &channel->cursor_capacity, 2 * channel->cursor_count + 1, each);
    }
    tf_catalog_cursor *made =
        channel->cursor_count < channel->cursor_capacity ? tf_alloc(catalog->mem, sizeof(*made)) : NULL;
    if (made != NULL) {
        memmove((void *)(channel->cursors + index + 1), (void *)(channel->cursors + index),
                (channel->cursor_count++ - index) * each);
        channel->cursors[index] = made;
    }
    return made;
}

tf_err tf_catalog_set_cursor(tf_catalog *catalog, const tf_store_cursor *cursor)
{
    tf_catalog_channel *channel = tf_catalog_by_number(catalog, cursor->channel);
    if (channel == NULL || cursor->name.len > TF_CURSOR_NAME_MAX) {
        return TF_OK; /* of a channel that was lost */
    }
    size_t index = 0;
    tf_catalog_cursor *found = locate(channel, &cursor->owner, cursor->name, &index);
    if (cursor->next == 0) {
        if (found != NULL) {
            memmove((void *)(channel->cursors + index), (void *)(channel->cursors + index + 1),
                    (--channel->cursor_count - index) * sizeof(tf_catalog_cursor *));
            tf_free(catalog->mem, found, sizeof(*found));
        }
        return TF_OK;
    }
    if (found == NULL) {
        if (channel->cursor_count >= catalog->cursors_max) {
            return TF_ERR_LIMIT_ITEMS;
        }
        found = insert_cursor(catalog, channel, index);
        if (found == NULL) {
            return TF_ERR_NOMEM;
        }
        memcpy(found->name, cursor->name.data, cursor->name.len);
    }
    found->position = *cursor;
    found->position.name = tf_slice_of(found->name, cursor->name.len);
    return TF_OK;
}

/* -- damage -------------------------------------------------------------------------------------------------------- */

const tf_store_damage *tf_catalog_damage_at(const tf_catalog *catalog, uint64_t channel, uint64_t seq)
{
    for (size_t i = 0; i < catalog->damage_count; i++) {
        const tf_store_damage *damage = &catalog->damage[i];
        if (damage->channel == channel && damage->first <= seq && seq <= damage->last) {
            return damage;
        }
    }
    return NULL;
}

bool tf_catalog_damage_next(void *ctx, size_t *position, tf_store_damage *out)
{
    const tf_catalog *catalog = ctx;
    if (*position >= catalog->damage_count) {
        return false;
    }
    *out = catalog->damage[(*position)++];
    return true;
}

uint64_t tf_catalog_add_damage(tf_catalog *catalog, const tf_store_damage *damage)
{
    for (size_t i = 0; i < catalog->damage_count; i++) {
        tf_store_damage *known = &catalog->damage[i];
        if (known->channel == damage->channel && known->first <= damage->last + 1 && damage->first <= known->last + 1) {
            const uint64_t before = known->last - known->first;
            known->first = damage->first < known->first ? damage->first : known->first;
            known->last = damage->last > known->last ? damage->last : known->last;
            return known->last - known->first - before;
        }
    }
    if (catalog->damage_count == catalog->damage_capacity && catalog->damage_count < TF_CATALOG_DAMAGE_MAX) {
        size_t wanted = catalog->damage_count == 0 ? 16 : catalog->damage_count * 2;
        catalog->damage =
            tf_store_grow(catalog->mem, catalog->damage, &catalog->damage_capacity, wanted, sizeof(*damage));
    }
    if (catalog->damage_count == catalog->damage_capacity) {
        return 0;
    }
    catalog->damage[catalog->damage_count++] = *damage;
    return damage->last - damage->first + 1;
}

/* -- ops ----------------------------------------------------------------------------------------------------------- */

/* After TF_ERR_NOMEM the old channel is unchanged. */
static tf_err archive(tf_catalog *catalog, tf_catalog_channel *old, const tf_store_op *op)
{
    for (size_t i = 0; i < old->cursor_count; i++) {
        tf_store_cursor copy = old->cursors[i]->position;
        tf_store_cursor_restart(&copy, op);
        tf_err err = tf_catalog_set_cursor(catalog, &copy);
        if (err != TF_OK) {
            return err;
        }
    }
    tf_chain_remove(&catalog->names, hash_name(catalog, old->state.name), &old->same_hash);
    tf_stems_remove(&catalog->stems, old->state.name, old->state.number);
    set_name(catalog, old, op->archive); /* the new channel did not need its reserved place */
    old->state.closed = true;
    return TF_OK;
}

tf_err tf_catalog_create(tf_catalog *catalog, const tf_store_op *op, tf_catalog_channel **out)
{
    tf_catalog_channel *old = tf_catalog_by_name(catalog, op->name);
    tf_store_channel state = {.number = op->channel, .epoch = op->epoch, .first = 1, .name = op->name};
    state.keys_since_ms = op->is_mirror ? TF_STORE_NO_KEYS : 0;
    tf_err err = tf_catalog_add(catalog, &state, out);
    if (err == TF_OK && old != NULL && (err = archive(catalog, old, op)) != TF_OK) {
        tf_catalog_remove(catalog, *out);
        tf_catalog_free_channel(catalog, *out);
        *out = NULL;
    }
    return err;
}

static void apply_trim(tf_catalog *catalog, tf_catalog_channel *channel, uint64_t seq)
{
    tf_gaps *gaps = &channel->state.gaps;
    uint64_t end = channel->state.head + 1;
    uint64_t to = seq < end ? seq : end;
    if (to > channel->state.first) {
        uint64_t count = tf_gaps_rank(gaps, to) - tf_gaps_rank(gaps, channel->state.first);
        catalog->messages -= counted(channel, count);
        catalog->trimmed_bytes += count * (channel->state.appended / channel->state.head);
        channel->state.first = to;
        tf_gaps_trim(gaps, to);
    }
}

tf_err tf_catalog_add_gap(tf_catalog *catalog, tf_catalog_channel *channel, tf_store_gap gap)
{
    if (!tf_gaps_reserve(&channel->state.gaps, catalog->mem, 1)) {
        return TF_ERR_NOMEM;
    }
    tf_gaps_add(&channel->state.gaps, gap);
    catalog->messages -= counted(channel, gap.last + 1 - gap.first);
    return TF_OK;
}

/* The gap also covers messages just before it that the log has lost. */
static tf_err apply_gap(tf_catalog *catalog, tf_catalog_channel *channel, const tf_store_op *op)
{
    tf_store_gap gap = {.first = channel->state.head + 1, .last = op->message.seq};
    gap.reason = op->seq > gap.first ? TF_SKIP_DAMAGED : op->skip;
    tf_err err = tf_catalog_add_gap(catalog, channel, gap);
    if (err != TF_OK) {
        return err;
    }
    catalog->messages += counted(channel, gap.last - channel->state.head);
    channel->state.head = gap.last;
    if (op->skip == TF_SKIP_TRIMMED && channel->state.first == gap.first) {
        apply_trim(catalog, channel, gap.last + 1);
    }
    return TF_OK;
}

static void apply_message(tf_catalog *catalog, tf_catalog_channel *channel, const tf_store_op *op)
{
    catalog->messages += counted(channel, op->message.seq - channel->state.head);
    channel->state.head = op->message.seq;
    channel->state.timestamp_ms = op->message.timestamp_ms;
    channel->state.appended += tf_stored_bytes(&op->message);
    catalog->bytes += counted(channel, tf_stored_bytes(&op->message));
    set_timeline(channel, op->timeline);
    if (tf_store_op_has_position(op)) {
        tf_positions_advance(&catalog->positions, &op->position.key, tf_bridge_id_mark(op->message.client_id),
                             op->message.timestamp_ms);
    }
}

tf_err tf_catalog_apply(tf_catalog *catalog, tf_catalog_channel *channel, const tf_store_op *op)
{
    tf_store_channel *state = &channel->state;
    switch (op->kind) {
    case TF_STORE_APPEND:
        if (op->skip != TF_SKIP_NONE) {
            return apply_gap(catalog, channel, op);
        }
        apply_message(catalog, channel, op);
        return TF_OK;
    case TF_STORE_CLOSE:
        state->closed = true;
        return TF_OK;
    case TF_STORE_TRIM:
        apply_trim(catalog, channel, op->seq);
        return TF_OK;
    case TF_STORE_FORGET:
        state->keys_since_ms = op->time_ms > state->keys_since_ms ? op->time_ms : state->keys_since_ms;
        return TF_OK;
    case TF_STORE_EPOCH:
        state->epoch = op->epoch;
        return TF_OK;
    case TF_STORE_CURSOR:
        return tf_catalog_set_cursor(catalog, &op->cursor);
    case TF_STORE_DELETE:
        apply_trim(catalog, channel, UINT64_MAX);
        tf_catalog_remove(catalog, channel);
        return TF_OK;
    case TF_STORE_CREATE:
    case TF_STORE_POSITION:
        break;
    }
    TF_UNREACHABLE();
}
