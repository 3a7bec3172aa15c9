#include "node/store/disk/tail.h"

#include "node/base/name.h"

#define GROUPED_ID_LEAST 19u /* instance, hyphen and two digits */

/* The last message with a generated id in the block that is being applied. */
typedef struct run {
    tf_tail_entry *entry;
    tf_node_id origin;
    tf_slice client_id;
} run;

/* -- keys and entries ---------------------------------------------------------------------------------------------- */

tf_key_group tf_key_group_of(const tf_catalog *catalog, uint64_t channel, const tf_node_id *origin, tf_slice client_id)
{
    uint64_t name[3] = {0}; /* the zero bytes keep it apart from every client id */
    uint64_t counter = 0;
    if (!tf_client_id_split(client_id, &name[0], &counter)) {
        return (tf_key_group){.hash = tf_catalog_key_hash(catalog, channel, origin, client_id)};
    }
    name[1] = counter / 100;
    return (tf_key_group){tf_catalog_key_hash(catalog, channel, origin, tf_slice_of(name, sizeof(name))), name[0],
                          counter};
}

bool tf_key_follows(tf_slice generated, tf_slice id)
{
    if (id.len != generated.len || id.len < GROUPED_ID_LEAST || memcmp(id.data, generated.data, id.len - 2) != 0) {
        return false;
    }
    const uint8_t *was = generated.data + id.len - 2;
    const uint8_t *is = id.data + id.len - 2;
    return is[0] <= '9' && is[1] >= '0' && is[1] <= '9' && (is[0] > was[0] || (is[0] == was[0] && is[1] > was[1]));
}

void tf_tail_block_add(tf_tail_block *block, size_t size)
{
    block->entries[block->count] = (tf_tail_entry){.record = block->bytes + block->len, .size = (uint32_t)size};
    block->last_lsn = block->first_lsn + block->count++;
    block->len += size;
}

void tf_tail_record(const tf_tail_entry *entry, tf_log_record *out)
{
    tf_err err = tf_record_read_trusted(tf_slice_of(entry->record, entry->size), out);
    TF_ASSERT(err == TF_OK);
}

void tf_tail_read(const tf_tail_entry *entry, tf_stored *out)
{
    tf_log_record record;
    tf_tail_record(entry, &record);
    TF_ASSERT(record.op.kind == TF_STORE_APPEND);
    *out = record.op.message;
}

/* -- a channel's part ---------------------------------------------------------------------------------------------- */

/* The place of the entry with this index; 0 is the oldest. */
static tf_tail_entry **slot(const tf_tail_channel *part, size_t index)
{
    return &part->ring[(part->start + index) & (part->capacity - 1)];
}

uint64_t tf_tail_first(const tf_catalog_channel *channel)
{
    const tf_gaps *gaps = &channel->state.gaps;
    return tf_gaps_seq(gaps, channel->state.head + 1 - gaps->skipped - tf_tail_of(channel)->count);
}

const tf_tail_entry *tf_tail_at(const tf_catalog_channel *channel, uint64_t seq)
{
    uint64_t first = tf_tail_first(channel);
    const tf_gaps *gaps = &channel->state.gaps;
    if (seq < first || seq > channel->state.head || tf_gaps_find(gaps, seq) != NULL) {
        return NULL;
    }
    return *slot(tf_tail_of(channel), (size_t)(tf_gaps_rank(gaps, seq) - tf_gaps_rank(gaps, first)));
}

static void free_ring(const tf_tail *tail, tf_tail_channel *part)
{
    tf_free(tail->catalog->mem, part->ring, part->capacity * sizeof(*part->ring));
    part->ring = NULL;
    part->capacity = 0;
}

static bool grow_ring(const tf_tail *tail, tf_tail_channel *part, size_t extra)
{
    size_t wanted = part->capacity == 0 ? 8 : part->capacity;
    while (wanted < part->count + extra) {
        wanted *= 2;
    }
    if (wanted == part->capacity) {
        return true;
    }
    tf_tail_entry **larger = tf_alloc(tail->catalog->mem, wanted * sizeof(*larger));
    if (larger == NULL) {
        return false;
    }
    for (size_t i = 0; i < part->count; i++) {
        larger[i] = *slot(part, i);
    }
    free_ring(tail, part);
    part->ring = larger;
    part->capacity = wanted;
    part->start = 0;
    return true;
}

/* Removes the oldest entry of its channel, and what was lost right before or behind it. */
static void pop(const tf_tail *tail, const tf_tail_entry *entry)
{
    tf_tail_channel *part = tf_tail_of(entry->channel);
    for (bool found = false; part->count > 0; part->start++, part->count--) {
        const tf_tail_entry *first = *slot(part, 0);
        if (first != NULL && found) {
            return;
        }
        TF_ASSERT(first == NULL || first == entry);
        found = found || first == entry;
    }
    if (part->reserved == 0) {
        free_ring(tail, part);
    }
}

static bool is_key(const tf_tail_entry *entry, const tf_catalog_channel *channel, const tf_node_id *origin,
                   tf_slice client_id, tf_stored *out)
{
    if (entry->channel != channel || client_id.len == 0 || entry->id_end != client_id.data[client_id.len - 1]) {
        return false;
    }
    tf_tail_read(entry, out);
    return tf_node_id_eq(&out->origin, origin) && tf_slice_eq(out->client_id, client_id);
}

tf_err tf_tail_find(const tf_tail *tail, const tf_catalog_channel *channel, const tf_node_id *origin,
                    tf_slice client_id, tf_store_key *out)
{
    tf_stored stored;
    uint64_t hash = tf_key_group_of(tail->catalog, channel->state.number, origin, client_id).hash;
    for (tf_chain *at = tf_chain_first(&tail->keys, hash); at != NULL; at = at->next) { /* the newest comes first */
        const tf_tail_entry *entry = TF_CONTAINER(at, tf_tail_entry, same_hash);
        do {
            if (is_key(entry, channel, origin, client_id, &stored)) {
                *out = (tf_store_key){stored.seq, stored.epoch, stored.timestamp_ms, tf_store_digest(stored.body)};
                return TF_OK;
            }
        } while (entry++->is_followed);
    }
    return TF_ERR_CLOSED;
}

tf_tail_keys tf_tail_count_keys(const tf_catalog_channel *channel, uint64_t seq)
{
    const tf_tail_channel *part = tf_tail_of(channel);
    tf_tail_keys keys = {0};
    for (size_t back = 1; back <= part->count && seq + back <= channel->state.head; back++) {
        const tf_tail_entry *entry = *slot(part, part->count - back);
        if (entry == NULL || !entry->has_key) {
            continue;
        }
        if (entry->has_chosen_id) {
            keys.chosen++;
        } else {
            keys.generated++;
        }
    }
    return keys;
}

static void index_key(tf_tail *tail, tf_tail_entry *entry, const tf_stored *m, run *last)
{
    entry->id_end = m->client_id.data[m->client_id.len - 1];
    if (last->entry != NULL && last->entry + 1 == entry && last->entry->channel == entry->channel &&
        tf_key_follows(last->client_id, m->client_id) && tf_node_id_eq(&last->origin, &m->origin)) {
        last->entry->is_followed = entry->follows = true;
        last->entry = entry;
        last->client_id = m->client_id;
        return;
    }
    tf_key_group group = tf_key_group_of(tail->catalog, entry->channel->state.number, &m->origin, m->client_id);
    entry->hash = group.hash;
    entry->has_chosen_id = group.counter == 0;
    tf_err err = tf_chain_add(&tail->keys, entry->hash, &entry->same_hash);
    TF_ASSERT(err == TF_OK); /* reserved */
    *last = (run){group.counter != 0 ? entry : NULL, m->origin, m->client_id};
}

/* -- a committed block --------------------------------------------------------------------------------------------- */

/* What no log can have lost in a row: such a number is no message's, and the room for what would lie before it is not
 * taken. */
#define LOST_MAX ((uint64_t)1 << 24)

static tf_err apply_message(tf_tail *tail, tf_tail_entry *entry, const tf_store_op *op)
{
    tf_catalog_channel *channel = entry->channel;
    tf_tail_channel *part = tf_tail_of(channel);
    uint64_t lost = op->message.seq - channel->state.head - 1;
    if (!grow_ring(tail, part, (size_t)lost + 1) || tf_map_reserve(&tail->keys, 1) != TF_OK ||
        !tf_catalog_reserve_timeline(tail->catalog, channel, op->timeline.len)) {
        return TF_ERR_NOMEM;
    }
    if (lost > 0) {
        tf_catalog_add_damage(tail->catalog,
                              &(tf_store_damage){op->channel, channel->state.head + 1, op->message.seq - 1});
    }
    for (uint64_t i = 0; i <= lost; i++) {
        *slot(part, part->count++) = i < lost ? NULL : entry;
    }
    entry->is_message = true;
    entry->has_key = !tf_store_op_has_position(op);
    part->is_suspect = false;
    return tf_catalog_apply(tail->catalog, channel, op);
}

/* True if the op's channel was lost, or the op was applied before, or it is impossible. */
static bool is_void(const tf_catalog *catalog, const tf_catalog_channel *channel, const tf_store_op *op)
{
    if (op->kind == TF_STORE_CREATE) {
        return channel != NULL || op->channel == 0 || op->channel >= TF_STORE_NUMBER_END ||
               tf_catalog_by_name(catalog, op->name) != tf_catalog_by_number(catalog, op->replaces) ||
               (op->replaces != 0 && tf_catalog_by_name(catalog, op->archive) != NULL);
    }
    if (channel == NULL || op->kind != TF_STORE_APPEND) {
        return channel == NULL;
    }
    return op->message.seq <= channel->state.head ||
           (op->skip == TF_SKIP_NONE && op->message.seq - channel->state.head > LOST_MAX);
}

static tf_err apply_op(tf_tail *tail, tf_tail_entry *entry, const tf_store_op *op)
{
    if (op->kind == TF_STORE_POSITION) {
        return tf_positions_put(&tail->catalog->positions, &op->position);
    }
    entry->channel = tf_catalog_by_number(tail->catalog, op->channel);
    entry->is_void = is_void(tail->catalog, entry->channel, op);
    if (entry->is_void) {
        return TF_OK;
    }
    if (op->kind == TF_STORE_CREATE) {
        return tf_catalog_create(tail->catalog, op, &entry->channel);
    }
    if (op->kind == TF_STORE_APPEND && op->skip == TF_SKIP_NONE) {
        return apply_message(tail, entry, op);
    }
    if (op->kind == TF_STORE_DELETE) {
        tf_tail_unreserve(tail, entry->channel);
        entry->is_delete = true;
    }
    return tf_catalog_apply(tail->catalog, entry->channel, op);
}

tf_err tf_tail_reserve(tf_tail *tail, const tf_catalog_channel *channel)
{
    tf_tail_channel *part = tf_tail_of(channel);
    if (!grow_ring(tail, part, part->reserved + 1) || tf_map_reserve(&tail->keys, tail->reserved + 1) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    part->reserved++;
    tail->reserved++;
    return TF_OK;
}

void tf_tail_unreserve(tf_tail *tail, const tf_catalog_channel *channel)
{
    tail->reserved -= tf_tail_of(channel)->reserved;
    tf_tail_of(channel)->reserved = 0;
}

tf_err tf_tail_apply(tf_tail *tail, tf_tail_block *block)
{
    tf_err result = TF_OK;
    run last = {0};
    block->next = NULL;
    if (tail->newest == NULL) {
        tail->oldest = block;
    } else {
        tail->newest->next = block;
    }
    tail->newest = block;
    tail->bytes += block->size;
    tail->blocks++;
    for (tf_tail_entry *entry = block->entries; entry < block->entries + block->count; entry++) {
        tf_log_record record;
        tf_tail_record(entry, &record);
        tf_err err = apply_op(tail, entry, &record.op);
        result = err != TF_OK ? err : result;
        if (entry->has_key) {
            index_key(tail, entry, &record.op.message, &last);
        }
    }
    return result;
}

tf_tail_block *tf_tail_evict(tf_tail *tail)
{
    tf_tail_block *block = tail->oldest;
    TF_ASSERT(block != NULL);
    for (tf_tail_entry *entry = block->entries; entry < block->entries + block->count; entry++) {
        if (entry->has_key && !entry->follows) {
            tf_chain_remove(&tail->keys, entry->hash, &entry->same_hash);
        }
        if (entry->is_message) {
            pop(tail, entry);
        } else if (entry->is_delete) {
            free_ring(tail, tf_tail_of(entry->channel));
            tf_catalog_free_channel(tail->catalog, entry->channel);
        }
    }
    tail->oldest = block->next;
    tail->newest = block->next == NULL ? NULL : tail->newest;
    tail->bytes -= block->size;
    tail->blocks--;
    return block;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

void tf_tail_init(tf_tail *tail, tf_catalog *catalog, const tf_mem *mem, uint64_t hash_key)
{
    *tail = (tf_tail){.catalog = catalog};
    tf_catalog_init(catalog, mem, hash_key, sizeof(tf_tail_channel));
    tf_map_init(&tail->keys, mem, hash_key);
}

void tf_tail_clear(tf_tail *tail)
{
    for (size_t i = 0; i < tail->catalog->channels.count; i++) {
        free_ring(tail, tf_tail_of(tail->catalog->channels.items[i].value));
    }
    tf_map_clear(&tail->keys);
    tf_catalog_clear(tail->catalog);
}
