#include "node/store/memory/memory.h"

#include "node/base/list.h"
#include "node/base/name.h"
#include "node/store/catalog.h"
#include "node/store/memory/memory_log.h"

#define CHANNEL_COST 256u /* what a channel takes beside its name, index included */
/* Messages that are tidied away: by an op that trims or forgets, by another, by a poll. */
#define TIDY_OWN 65536u
#define TIDY_OP 64u
#define TIDY_POLL 1024u

/* The `extra` of a channel. */
typedef struct channel {
    tf_catalog_channel *listed;
    tf_list_node in_untidy; /* there is more to give back than one op was to */
    bool deleted;           /* freed when it is tidy */
    tf_memlog log;          /* numbered by rank (gaps.h) */
} channel;

struct tf_memory_store {
    tf_catalog catalog; /* first: some functions of the table are the catalog's */
    tf_memory_store_config config;
    tf_memkeys keys;
    tf_list untidy;
    uint64_t bytes;
    uint64_t groups;
    bool full;
    bool group_done; /* submitted, not polled yet */
};

static channel *channel_by_number(const tf_memory_store *memory, uint64_t number)
{
    const tf_catalog_channel *listed = tf_catalog_by_number(&memory->catalog, number);
    TF_ASSERT(listed != NULL);
    return listed->extra;
}

/* The memory of a channel without its messages. NULL is fine. */
static uint64_t cost_of(const tf_catalog_channel *listed)
{
    if (listed == NULL) {
        return 0;
    }
    return CHANNEL_COST + listed->state.name.len + listed->cursor_count * (sizeof(tf_catalog_cursor) + sizeof(void *));
}

/* -- what is given back -------------------------------------------------------------------------------------------- */

static void tidy(tf_memory_store *memory, channel *c, size_t budget)
{
    uint64_t before = c->log.used;
    bool more = tf_memlog_tidy(&c->log, &memory->keys, budget);
    memory->bytes -= before - c->log.used;
    if (!more) {
        tf_list_remove(&c->in_untidy);
    } else if (!tf_list_has(&c->in_untidy)) {
        tf_list_append(&memory->untidy, &c->in_untidy);
    }
    if (!more && c->deleted) {
        memory->bytes -= c->log.used + cost_of(c->listed);
        tf_memlog_clear(&c->log);
        tf_catalog_free_channel(&memory->catalog, c->listed);
    }
}

static void tidy_some(tf_memory_store *memory, size_t budget)
{
    tf_list_node *node = tf_list_first(&memory->untidy);
    if (node != NULL) {
        tidy(memory, TF_CONTAINER(node, channel, in_untidy), budget);
    }
}

/* -- writing ------------------------------------------------------------------------------------------------------- */

static bool create(tf_memory_store *memory, tf_store_op *op)
{
    tf_catalog *catalog = &memory->catalog;
    tf_catalog_channel *listed = NULL;
    const tf_catalog_channel *old = tf_catalog_by_name(catalog, op->name);
    uint64_t before = cost_of(old);
    TF_ASSERT(op->replaces == (old != NULL ? old->state.number : 0));
    op->channel = catalog->last_number + 1;
    if ((tf_catalog_count(catalog) >= memory->config.channels_max && !tf_name_is_internal(op->name)) ||
        memory->bytes + CHANNEL_COST + op->name.len > memory->config.bytes_max ||
        tf_catalog_create(catalog, op, &listed) != TF_OK) {
        return false;
    }
    channel *c = listed->extra;
    c->listed = listed;
    tf_memlog_init(&c->log, memory->config.mem);
    c->log.keys_since_ms = listed->state.keys_since_ms;
    memory->bytes += cost_of(listed) + cost_of(old) - before;
    return true;
}

static bool append_message(tf_memory_store *memory, channel *c, const tf_store_op *op)
{
    const tf_stored *m = &op->message;
    uint64_t before = c->log.used;
    uint64_t hash = tf_catalog_key_hash(&memory->catalog, op->channel, &m->origin, m->client_id);
    TF_ASSERT(m->seq == c->listed->state.head + 1);
    if (memory->bytes + tf_memlog_cost(m) > memory->config.bytes_max ||
        !tf_catalog_reserve_timeline(&memory->catalog, c->listed, op->timeline.len) ||
        !tf_memlog_append(&c->log, tf_store_op_has_position(op) ? NULL : &memory->keys, hash, op->channel, m)) {
        return false;
    }
    tf_err err = tf_catalog_apply(&memory->catalog, c->listed, op);
    TF_ASSERT(err == TF_OK);
    memory->bytes += c->log.used - before;
    if (c->log.keys_since_ms == TF_STORE_NO_KEYS) {
        tidy(memory, c, TIDY_OP);
    }
    return true;
}

/* Applies an op that stores no message, and frees what the op has removed. */
static bool change(tf_memory_store *memory, channel *c, const tf_store_op *op)
{
    const tf_store_channel *state = &c->listed->state;
    uint64_t before = cost_of(c->listed);
    TF_ASSERT(op->kind != TF_STORE_TRIM || (op->seq >= 1 && op->seq <= state->head + 1));
    TF_ASSERT(op->kind != TF_STORE_APPEND || op->seq == state->head + 1);
    if (tf_catalog_apply(&memory->catalog, c->listed, op) != TF_OK) {
        return false;
    }
    memory->bytes += cost_of(c->listed) - before;
    if (tf_store_op_deletes(op->kind) || op->skip == TF_SKIP_TRIMMED) {
        c->deleted = op->kind == TF_STORE_DELETE;
        c->log.first = tf_gaps_rank(&state->gaps, state->first);
        c->log.keys_since_ms = c->deleted ? INT64_MAX : state->keys_since_ms;
        tf_catalog_set_trimmed(&memory->catalog, c->listed, state->appended - tf_memlog_bytes(&c->log));
        tidy(memory, c, TIDY_OWN);
    }
    return true;
}

static bool set_position(tf_memory_store *memory, const tf_position *position)
{
    tf_positions *positions = &memory->catalog.positions;
    uint64_t before = positions->totals.positions;
    tf_err err = tf_positions_put(positions, position);
    memory->bytes += (positions->totals.positions - before) * TF_POSITION_COST;
    return err == TF_OK;
}

/* False: there is no room, and nothing changed. */
static bool apply(tf_memory_store *memory, tf_store_op *op)
{
    if (op->kind == TF_STORE_CREATE) {
        return create(memory, op);
    }
    if (op->kind == TF_STORE_POSITION) {
        return set_position(memory, &op->position);
    }
    channel *c = channel_by_number(memory, op->channel);
    if (op->kind != TF_STORE_APPEND) {
        return change(memory, c, op);
    }
    bool is_message = op->skip == TF_SKIP_NONE;
    bool done = c->listed->refused_in != memory->groups &&
                (is_message ? append_message(memory, c, op) : change(memory, c, op));
    if (!done) {
        c->listed->refused_in = memory->groups;
    }
    memory->full = is_message ? !done : memory->full;
    return done;
}

static void memory_submit(void *ctx, tf_store_group *group)
{
    tf_memory_store *memory = ctx;
    TF_ASSERT(!memory->group_done);
    memory->groups++;
    for (size_t i = 0; i < group->count; i++) {
        tidy_some(memory, TIDY_OP);
        group->ops[i].outcome = apply(memory, &group->ops[i]) ? TF_REFUSAL_NONE : TF_REFUSAL_STORE_FULL;
    }
    memory->group_done = true;
}

static bool memory_poll(void *ctx, tf_store_event_type *out)
{
    tf_memory_store *memory = ctx;
    bool done = memory->group_done;
    tidy_some(memory, TIDY_POLL);
    memory->group_done = false;
    *out = TF_STORE_GROUP_DONE;
    return done;
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

static tf_err memory_find(void *ctx, uint64_t number, const tf_node_id *origin, tf_slice client_id, tf_store_key *out)
{
    tf_memory_store *memory = ctx;
    uint64_t hash = tf_catalog_key_hash(&memory->catalog, number, origin, client_id);
    const tf_memlog_entry *record = tf_memkeys_find(&memory->keys, hash, number, origin, client_id);
    if (record == NULL || record->timestamp_ms < channel_by_number(memory, number)->log.keys_since_ms) {
        return TF_ERR_CLOSED;
    }
    *out = (tf_store_key){record->seq, record->epoch, record->timestamp_ms, record->digest};
    return TF_OK;
}

static tf_store_presence memory_read(void *ctx, uint64_t number, uint64_t seq, tf_stored *out)
{
    const channel *c = channel_by_number(ctx, number);
    const tf_store_channel *state = &c->listed->state;
    TF_ASSERT(seq >= 1 && seq <= state->head);
    if (tf_store_is_gone(&state->gaps, state->first, seq, out)) {
        return TF_STORE_GONE;
    }
    tf_memlog_read(&c->log, tf_gaps_rank(&state->gaps, seq), out);
    return TF_STORE_HERE;
}

static uint64_t memory_find_time(void *ctx, uint64_t number, int64_t timestamp_ms)
{
    const channel *c = channel_by_number(ctx, number);
    return tf_gaps_seq(&c->listed->state.gaps, tf_memlog_find(&c->log, timestamp_ms, UINT64_MAX));
}

static uint64_t memory_find_bytes(void *ctx, uint64_t number, uint64_t bytes)
{
    const channel *c = channel_by_number(ctx, number);
    return tf_gaps_seq(&c->listed->state.gaps, tf_memlog_find(&c->log, INT64_MIN, bytes));
}

static tf_err memory_key_usage(void *ctx, uint64_t number, tf_store_key_usage *out)
{
    const tf_memlog *log = &channel_by_number(ctx, number)->log;
    out->count = log->key_count;
    out->bytes = out->count * tf_memlog_cost(&(tf_stored){.seq = 0});
    return TF_OK;
}

static tf_err memory_test_room(void *ctx, size_t size)
{
    const tf_memory_store *memory = ctx;
    uint64_t cost = tf_memlog_cost(&(tf_stored){.client_id.len = TF_CLIENT_ID_MAX, .body.len = size});
    if (size == 0) { /* it may stand for a new channel */
        cost = CHANNEL_COST + TF_CHANNEL_NAME_MAX;
    }
    bool is_freeing = !tf_list_is_empty(&memory->untidy);
    return is_freeing || memory->bytes + cost <= memory->config.bytes_max ? TF_OK : TF_ERR_FULL;
}

static void memory_get_stats(void *ctx, tf_store_stats *out)
{
    const tf_memory_store *memory = ctx;
    *out = (tf_store_stats){.channels = tf_catalog_count(&memory->catalog),
                            .messages = memory->catalog.messages,
                            .bytes = memory->bytes,
                            .bytes_max = memory->config.bytes_max,
                            .groups = memory->groups,
                            .state = memory->full ? TF_STORE_FULL : TF_STORE_WRITABLE};
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_err tf_memory_store_new(tf_memory_store **out, const tf_memory_store_config *config)
{
    tf_memory_store *memory = tf_alloc(config->mem, sizeof(*memory));
    if (memory == NULL) {
        return TF_ERR_NOMEM;
    }
    *memory = (tf_memory_store){.config = *config};
    if (config->bytes_max == 0) {
        memory->config.bytes_max = TF_STORE_MEMORY_BYTES;
    }
    if (config->channels_max == 0) {
        memory->config.channels_max = TF_CHANNELS_MAX;
    }
    tf_catalog_init(&memory->catalog, config->mem, config->hash_key, sizeof(channel));
    if (config->cursors_max != 0) {
        memory->catalog.cursors_max = config->cursors_max;
    }
    tf_memkeys_init(&memory->keys, config->mem, config->hash_key);
    tf_list_init(&memory->untidy);
    *out = memory;
    return TF_OK;
}

void tf_memory_store_free(tf_memory_store *memory)
{
    if (memory == NULL) {
        return;
    }
    while (!tf_list_is_empty(&memory->untidy)) {
        tidy_some(memory, SIZE_MAX);
    }
    tf_memkeys_clear(&memory->keys);
    for (size_t i = 0; i < memory->catalog.channels.count; i++) {
        tf_memlog_clear(&channel_by_number(memory, memory->catalog.channels.items[i].number)->log);
    }
    tf_catalog_clear(&memory->catalog);
    tf_free(memory->config.mem, memory, sizeof(*memory));
}

tf_store tf_memory_store_get(tf_memory_store *memory)
{
    static const tf_store_table table = {
        .submit = memory_submit,
        .poll = memory_poll,
        .channel_find = tf_catalog_channel_find,
        .channel_next = tf_catalog_channel_next,
        .channel_next_under = tf_catalog_channel_next_under,
        .find = memory_find,
        .read = memory_read,
        .find_time = memory_find_time,
        .find_bytes = memory_find_bytes,
        .key_usage = memory_key_usage,
        .cursor_find = tf_catalog_cursor_find,
        .cursor_next = tf_catalog_cursor_next,
        .cursor_limit = tf_catalog_cursor_limit,
        .positions = tf_catalog_positions,
        .damage_next = tf_catalog_damage_next,
        .get_stats = memory_get_stats,
        .get_totals = tf_catalog_get_totals,
        .test_room = memory_test_room,
    };
    return (tf_store){&table, memory};
}
