#include "node/store/postgres/replica.h"

#include "node/base/name.h"
#include "node/sys/edge_mem.h"

#define EMPTY_SNAPSHOT "1:1:"
#define STEP_LEAST_MS 2000                   /* a timestamp that is ahead by less is soon reached */
#define STALE_MS ((int64_t)12 * 3600 * 1000) /* half the time for which deleted rows are kept */

enum { PART_HEAD, PART_CHANNEL, PART_CURSOR, PART_POSITION };
enum { FLAG_CLOSED = 1, FLAG_DELETED = 2 };

/* A row of twofold.changes. */
typedef struct change {
    uint64_t part;
    uint64_t flags;
    bool has_owner;
    tf_node_id owner;
    tf_store_channel state; /* a cursor's position is in `head` */
} change;

static change change_at(const PGresult *result, int index)
{
    tf_pg_row row = {.result = result, .index = index};
    change c = {.part = tf_pg_get(&row)};
    c.state.number = tf_pg_get(&row);
    c.state.name = tf_pg_get_bytes(&row);
    c.has_owner = tf_pg_get_node(&row, &c.owner);
    c.state.epoch = tf_pg_get(&row);
    c.state.head = tf_pg_get(&row);
    c.state.timestamp_ms = (int64_t)tf_pg_get(&row);
    c.flags = tf_pg_get(&row);
    c.state.closed = (c.flags & FLAG_CLOSED) != 0;
    c.state.first = tf_pg_get(&row);
    c.state.keys_since_ms = (int64_t)tf_pg_get(&row);
    c.state.appended = tf_pg_get(&row);
    c.state.bytes = c.state.appended - tf_pg_get(&row);
    return c;
}

void tf_pg_replica_init(tf_pg_replica *replica)
{
    *replica = (tf_pg_replica){0};
    tf_catalog_init(&replica->catalog, tf_edge_mem(), tf_rand_u64(tf_edge_rand()), 0);
    replica->catalog.cursors_max = SIZE_MAX; /* it must hold what other relays have written */
    replica->replaced = replica->catalog;
}

void tf_pg_replica_clear(tf_pg_replica *replica)
{
    tf_catalog_clear(&replica->catalog);
    tf_catalog_clear(&replica->replaced);
    tf_libpq.clear(replica->changes);
}

void tf_pg_replica_ask(const tf_pg_replica *replica, bool all, bool notify, tf_pg_args *args)
{
    tf_pg_args_begin(args, "bi");
    tf_pg_put_bytes(args, all ? tf_slice_str(EMPTY_SNAPSHOT) : change_at(replica->changes, 0).state.name);
    tf_pg_put(args, notify);
}

void tf_pg_replica_put_heads(const tf_pg_replica *replica, tf_pg_args *args)
{
    tf_pg_put(args, (uint64_t)replica->clock_ms);
    size_t first = args->next;
    uint64_t number = 0;
    for (const tf_catalog_channel *c; (c = tf_numbered_next(&replica->catalog.channels, &number)) != NULL;) {
        tf_pg_seek(args, first);
        tf_pg_put(args, number);
        tf_pg_put(args, c->state.epoch);
        tf_pg_put(args, c->state.head);
        tf_pg_put(args, (uint64_t)c->state.timestamp_ms);
        tf_pg_put_bytes(args, c->state.name);
    }
}

static bool is_valid(const change *c)
{
    const tf_store_channel *state = &c->state;
    if (c->part == PART_POSITION) {
        return true;
    }
    if (c->part == PART_CURSOR) {
        return c->has_owner && state->name.len >= 1 && state->name.len <= TF_CURSOR_NAME_MAX;
    }
    bool has_name = tf_channel_name_is_valid(state->name) || tf_table_name_is_valid(state->name);
    return c->part == PART_CHANNEL && has_name && state->number >= 1 && state->head < INT64_MAX && state->first >= 1 &&
           state->first <= state->head + 1;
}

static tf_err apply_channel(tf_pg_replica *replica, const change *c)
{
    tf_catalog *catalog = &replica->catalog;
    tf_catalog_channel *known = tf_catalog_by_number(catalog, c->state.number);
    bool is_deleted = (c->flags & FLAG_DELETED) != 0;
    replica->bytes += (is_deleted ? 0 : c->state.bytes) - (known != NULL ? known->state.bytes : 0);
    if (tf_name_is_internal(c->state.name) && c->state.timestamp_ms > replica->latest_ms) {
        replica->latest_ms = c->state.timestamp_ms;
    }
    if (known == NULL) {
        return is_deleted ? TF_OK : tf_catalog_add(catalog, &c->state, &known);
    }
    if (is_deleted) {
        tf_catalog_remove(catalog, known);
        tf_catalog_free_channel(catalog, known);
        return TF_OK;
    }
    tf_catalog_replace_state(catalog, known, &c->state);
    return TF_OK;
}

/* An invalid row belongs to no sender. */
static tf_err apply_position(tf_pg_replica *replica, tf_slice stored)
{
    tf_reader r;
    tf_position position;
    tf_rd_init(&r, stored);
    tf_position_read(&r, &position);
    return tf_rd_end(&r) == TF_OK ? tf_positions_put(&replica->catalog.positions, &position) : TF_OK;
}

static tf_err apply_row(tf_pg_replica *replica, const change *c)
{
    if (c->part == PART_POSITION) {
        return apply_position(replica, c->state.name);
    }
    if (c->part == PART_CHANNEL) {
        return apply_channel(replica, c);
    }
    return tf_catalog_set_cursor(&replica->catalog, &(tf_store_cursor){.channel = c->state.number,
                                                                       .owner = c->owner,
                                                                       .name = c->state.name,
                                                                       .epoch = c->state.epoch,
                                                                       .next = c->state.head,
                                                                       .moved_ms = c->state.timestamp_ms});
}

static void swap_catalogs(tf_pg_replica *replica)
{
    tf_catalog other = replica->replaced;
    replica->replaced = replica->catalog;
    replica->catalog = other;
}

tf_err tf_pg_replica_apply(tf_pg_replica *replica, PGresult **result, bool all)
{
    int rows = tf_libpq.ntuples(*result);
    change head = change_at(*result, 0);
    if (!all && head.state.timestamp_ms - replica->clock_ms > STALE_MS) {
        return TF_ERR_TIMEOUT;
    }
    for (int i = 1; i < rows; i++) {
        change c = change_at(*result, i);
        if (!is_valid(&c)) {
            return TF_ERR_DAMAGED;
        }
    }
    uint64_t bytes = replica->bytes;
    replica->known_number = replica->catalog.last_number;
    tf_catalog_clear(&replica->replaced);
    replica->replaced_number = 0;
    if (all) {
        swap_catalogs(replica);
        replica->bytes = 0;
    }
    tf_err err = TF_OK;
    for (int i = 1; i < rows && err == TF_OK; i++) {
        change c = change_at(*result, i);
        err = apply_row(replica, &c);
    }
    if (err == TF_OK && all) {
        err = tf_positions_count_rewinds(&replica->catalog.positions, &replica->replaced.positions);
    }
    if (err != TF_OK && all) { /* the channels that are missing from a partial load would look deleted */
        swap_catalogs(replica);
        tf_catalog_clear(&replica->replaced);
        replica->bytes = bytes;
    }
    tf_libpq.clear(replica->changes);
    replica->changes = *result;
    *result = NULL;
    replica->reported = 1;
    replica->searched = 1;
    replica->clock_ms = head.state.timestamp_ms;
    replica->clock_at = tf_edge_now();
    replica->has_garbage = head.flags != 0;
    return err;
}

uint64_t tf_pg_replica_changed_number(const tf_pg_replica *replica, int index)
{
    const change c = change_at(replica->changes, 1 + index);
    return c.part == PART_CHANNEL ? c.state.number : 0;
}

bool tf_pg_replica_take_step_back(tf_pg_replica *replica)
{
    const bool has_stepped = replica->latest_ms >= replica->clock_ms + STEP_LEAST_MS;
    replica->latest_ms = replica->clock_ms;
    return has_stepped;
}

bool tf_pg_replica_changed_next(tf_pg_replica *replica, tf_slice *name, bool *is_new)
{
    change c = change_at(replica->changes, replica->reported);
    if (c.part == PART_CHANNEL) {
        replica->reported++;
        *name = c.state.name;
        *is_new = c.state.number > replica->known_number && (c.flags & FLAG_DELETED) == 0;
        return true;
    }
    const tf_catalog_channel *old = tf_numbered_next(&replica->replaced.channels, &replica->replaced_number);
    if (old == NULL) {
        tf_catalog_clear(&replica->replaced);
        return false;
    }
    *name = old->state.name;
    *is_new = false;
    return true;
}

bool tf_pg_replica_changed_hidden_next(tf_pg_replica *replica, tf_slice *name)
{
    while (replica->searched < tf_libpq.ntuples(replica->changes)) {
        const change c = change_at(replica->changes, replica->searched++);
        const bool is_hidden = c.part == PART_CURSOR && tf_node_id_eq(&c.owner, &(tf_node_id){{0}});
        const tf_catalog_channel *channel = is_hidden ? tf_catalog_by_number(&replica->catalog, c.state.number) : NULL;
        if (channel != NULL) {
            *name = channel->state.name;
            return true;
        }
    }
    return false;
}
