/* Copies an embedded store into the database. */
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "node/base/name.h"
#include "node/base/slice.h"
#include "node/store/disk/disk.h"
#include "node/store/index/db.h"
#include "node/store/postgres/connect.h"
#include "node/store/postgres/group.h"
#include "node/sys/edge_mem.h"
#include "node/sys/keyfile.h"
#include "proto/map.h"

#define INDEX_POLL_MS 20
#define INDEX_POLLS 1500u
#define KEY_TYPES "IIIIIBB"
#define BATCH_BYTES 131072u /* of messages in one statement; a block of a fleet's history has only a few */

typedef struct work {
    tf_postgres_copy *copy;
    char *why;
    tf_disk_store *store; /* open for its lock and its catalog */
    tf_disk_files *directory;
    tf_files files;
    tf_db *db;
    PGconn *conn;
    tf_pg_args args;
    tf_pg_args keys; /* for insert_keys */
    tf_map ids;      /* number in the embedded store -> id in the database */
    bool is_unreplicated;
} work;

/* -- the source ---------------------------------------------------------------------------------------------------- */

/* Waits until the index has all that the log holds. False: it has stopped making progress. */
static bool await_index(tf_store source)
{
    tf_store_stats stats;
    uint64_t before = UINT64_MAX;
    for (unsigned idle = 0; idle < INDEX_POLLS; idle++) {
        source.table->get_stats(source.ctx, &stats);
        if (stats.unapplied == 0) {
            return true;
        }
        idle = stats.unapplied < before ? 0 : idle;
        before = stats.unapplied;
        (void)poll(NULL, 0, INDEX_POLL_MS);
    }
    return false;
}

static tf_err open_source(work *w)
{
    char path[TF_PATH_MAX + 32];
    const tf_disk_store_config config = {.directory = w->copy->directory,
                                         .mem = tf_edge_mem(),
                                         .rand = tf_edge_rand(),
                                         .segment_size = w->copy->segment_size};
    (void)snprintf(path, sizeof(path), "%s/index.db", config.directory);
    if (access(path, F_OK) != 0) {
        return tf_why(w->why, "there is no store in %s", config.directory);
    }
    tf_err err = tf_disk_store_open(&w->store, &config, w->why);
    if (err != TF_OK) {
        return err;
    }
    if (tf_disk_store_report(w->store)->damaged > 0) {
        (void)tf_why(w->why, "the commit log is damaged, so nothing was copied; run `twofold store check`");
        return TF_ERR_DAMAGED;
    }
    if (!await_index(tf_disk_store_get(w->store))) {
        return tf_why(w->why, "the index of %s cannot be brought up to date; is the disk full?", config.directory);
    }
    err = tf_disk_files_new(&w->directory, config.directory, config.mem);
    if (err != TF_OK) {
        return tf_why_failed(err, config.directory, w->why);
    }
    w->files = tf_disk_files_get(w->directory);
    return tf_db_open(&w->db, &(tf_db_config){.path = path, .files = &w->files, .read_only = true, .mem = config.mem},
                      w->why);
}

static tf_err unreadable(const work *w, tf_err err)
{
    (void)tf_why(w->why, "the store cannot be read (%s); run `twofold store check`", tf_err_text(err));
    return err;
}

/* -- rows ---------------------------------------------------------------------------------------------------------- */

static tf_err insert(work *w, const char *sql)
{
    return tf_pg_run(w->conn, sql, &w->args, NULL, w->why);
}

static void put_node(work *w, const tf_node_id *id)
{
    tf_pg_put_bytes(&w->args, tf_slice_of(id->bytes, sizeof(id->bytes)));
}

/* Moves *seq past the block, and adds its size to *bytes. */
static void put_block(work *w, const tf_db_block *block, uint64_t *seq, uint64_t *bytes)
{
    tf_stored m;
    for (; tf_db_block_message(block, *seq, &m); ++*seq) {
        tf_pg_seek(&w->args, 1);
        tf_pg_put(&w->args, m.seq);
        tf_pg_put(&w->args, m.epoch);
        tf_pg_put(&w->args, (uint64_t)m.timestamp_ms);
        tf_pg_put(&w->args, (uint64_t)m.expires_ms);
        tf_pg_put(&w->args, m.instance);
        tf_pg_put(&w->args, *bytes);
        put_node(w, &m.origin);
        tf_pg_put_bytes(&w->args, m.client_id);
        tf_pg_put_bytes(&w->args, m.meta);
        tf_pg_put_bytes(&w->args, m.body);
        *bytes += tf_stored_bytes(&m);
        w->copy->messages++;
    }
}

static tf_err insert_keys(work *w)
{
    PGresult *added = NULL;
    tf_err err =
        tf_pg_run(w->conn,
                  "WITH added AS (INSERT INTO twofold.key (batch, channel, seq, epoch, stored_ms, digest, origin, "
                  "client_id) SELECT 0, * FROM unnest($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING "
                  "RETURNING 1) SELECT count(*) FROM added",
                  &w->keys, &added, w->why);
    w->copy->keys += tf_pg_scalar(added);
    tf_libpq.clear(added);
    return err;
}

static void put_key(work *w, uint64_t id, const tf_store_key *key, const tf_node_id *origin, tf_slice client_id)
{
    tf_pg_seek(&w->keys, 0);
    tf_pg_put(&w->keys, id);
    tf_pg_put(&w->keys, key->seq);
    tf_pg_put(&w->keys, key->epoch);
    tf_pg_put(&w->keys, (uint64_t)key->timestamp_ms);
    tf_pg_put(&w->keys, key->digest);
    tf_pg_put_bytes(&w->keys, tf_slice_of(origin->bytes, sizeof(origin->bytes)));
    tf_pg_put_bytes(&w->keys, client_id);
}

/* A mirror has no keys. As an ordinary channel it needs them to recognize a resend. */
static void derive_keys(work *w, const tf_db_block *block, uint64_t id, uint64_t seq)
{
    tf_stored m;
    for (; tf_db_block_message(block, seq, &m); seq++) {
        put_key(w, id, &(tf_store_key){m.seq, m.epoch, m.timestamp_ms, tf_store_digest(m.body)}, &m.origin,
                m.client_id);
    }
}

/* A gap of a mirror, or a range that a repair has given up, stays a hole, and readers get a gap for it. */
static tf_err put_batch(work *w, const tf_store_channel *channel, uint64_t id, uint64_t *seq, uint64_t *bytes)
{
    const uint64_t enough = *bytes + BATCH_BYTES;
    while (*seq <= channel->head && *bytes < enough) {
        tf_db_block *block = NULL;
        tf_db_gap gap;
        const tf_err err = tf_db_load(w->db, channel->number, *seq, &block, &gap);
        if (err == TF_ERR_CLOSED) {
            uint64_t next = (gap.last < channel->head ? gap.last : channel->head) + 1;
            w->copy->missing += next - *seq;
            *seq = next;
            continue;
        }
        if (err != TF_OK) {
            return unreadable(w, err);
        }
        if (tf_store_is_mirror(channel)) {
            derive_keys(w, block, id, *seq);
        }
        put_block(w, block, seq, bytes);
        tf_db_block_free(block);
    }
    return TF_OK;
}

static tf_err copy_messages(work *w, const tf_store_channel *channel, uint64_t id, uint64_t *bytes)
{
    static const char sql[] =
        "INSERT INTO twofold.message SELECT $1, * FROM unnest($2, $3, $4, $5, $6, $7, $8, $9, $10, $11)";
    tf_err err = TF_OK;
    for (uint64_t seq = channel->first; err == TF_OK && seq <= channel->head;) {
        tf_pg_args_begin(&w->keys, KEY_TYPES);
        tf_pg_args_begin(&w->args, "iIIIIIIBBBB");
        tf_pg_put(&w->args, id);
        err = put_batch(w, channel, id, &seq, bytes);
        err = err == TF_OK ? insert(w, sql) : err;
        if (err == TF_OK && tf_store_is_mirror(channel)) {
            err = insert_keys(w);
        }
    }
    return err;
}

static tf_err copy_cursors(work *w, const tf_store_channel *channel, uint64_t id)
{
    tf_store source = tf_disk_store_get(w->store);
    tf_store_cursor cursor;
    size_t count = 0;
    tf_pg_args_begin(&w->args, "iIIIBB");
    tf_pg_put(&w->args, id);
    while (source.table->cursor_next(source.ctx, channel->number, &count, &cursor)) {
        if (tf_node_id_eq(&cursor.owner, &(tf_node_id){{0}})) { /* a mirror's or a push's own record */
            continue;
        }
        w->copy->cursors++;
        tf_pg_seek(&w->args, 1);
        tf_pg_put(&w->args, cursor.epoch == 0 && tf_store_is_mirror(channel) ? channel->epoch : cursor.epoch);
        tf_pg_put(&w->args, cursor.next);
        tf_pg_put(&w->args, (uint64_t)cursor.moved_ms);
        put_node(w, &cursor.owner);
        tf_pg_put_bytes(&w->args, cursor.name);
    }
    if (tf_name_is_pattern_shard(channel->name)) { /* it may have cursors already */
        return insert(w, "SELECT twofold.set_cursor($1, owner, name, epoch, next, ms) "
                         "FROM unnest($2, $3, $4, $5, $6) AS c (epoch, next, ms, owner, name)");
    }
    return insert(w, "INSERT INTO twofold.cursor (channel, epoch, next, moved_ms, owner, name) "
                     "SELECT $1, * FROM unnest($2, $3, $4, $5, $6)");
}

/* `id` is 0 if the database keeps its own table of brokers. The copied bridges are then found by their ledgers and
 * cursors, as after an upgrade from 0.8. */
static tf_err add_channel(work *w, const tf_store_channel *channel, uint64_t *id)
{
    PGresult *added = NULL;
    tf_pg_args_begin(&w->args, "iiiiiib");
    tf_pg_put(&w->args, channel->epoch);
    tf_pg_put(&w->args, channel->first);
    tf_pg_put(&w->args, channel->head);
    tf_pg_put(&w->args, (uint64_t)channel->timestamp_ms);
    tf_pg_put(&w->args, channel->keys_since_ms == TF_STORE_NO_KEYS ? 0 : (uint64_t)channel->keys_since_ms);
    tf_pg_put(&w->args, channel->closed);
    tf_pg_put_bytes(&w->args, channel->name);
    tf_err err =
        tf_pg_run(w->conn,
                  "INSERT INTO twofold.channel (id, epoch, first_seq, head, head_ms, keys_since_ms, closed, name) "
                  "VALUES (twofold.next_channel(), $1, $2, $3, $4, $5, $6 = 1, encode($7, 'escape')) "
                  "ON CONFLICT DO NOTHING RETURNING id",
                  &w->args, &added, w->why);
    *id = tf_pg_scalar(added);
    tf_libpq.clear(added);
    if (err != TF_OK || *id != 0 || tf_slice_has_prefix(channel->name, tf_slice_str(TF_BROKERS_TABLE))) {
        return err;
    }
    if (tf_table_name_is_valid(channel->name)) {
        return tf_why(w->why,
                      "both stores have invitations or enrolled peers (the table %s), which cannot be merged; "
                      "nothing was copied",
                      tf_quote(channel->name).text);
    }
    return tf_why(w->why, "the channel %s exists in the database already; nothing was copied",
                  tf_quote(channel->name).text);
}

static tf_err copy_channel(work *w, const tf_store_channel *channel)
{
    uint64_t id = 0;
    uint64_t bytes = 0;
    w->copy->channels++;
    tf_err err = add_channel(w, channel, &id);
    if (err != TF_OK || id == 0) {
        return err;
    }
    err = tf_map_put(&w->ids, channel->number, id);
    err = err == TF_OK ? copy_messages(w, channel, id, &bytes) : err;
    err = err == TF_OK ? copy_cursors(w, channel, id) : err;
    if (err != TF_OK) {
        return err;
    }
    tf_pg_args_begin(&w->args, "ii");
    tf_pg_put(&w->args, id);
    tf_pg_put(&w->args, bytes);
    return insert(w, "UPDATE twofold.channel SET appended_bytes = $2 WHERE id = $1");
}

/* The list may hold forgotten keys, and a key twice. */
static tf_err copy_chunk(work *w, const tf_db_keys *keys)
{
    tf_pg_args_begin(&w->keys, KEY_TYPES);
    for (size_t i = 0; i < tf_db_keys_count(keys); i++) {
        tf_db_key name;
        tf_store_key key;
        uint64_t id = 0;
        tf_db_keys_get(keys, i, &name);
        tf_err err = tf_map_get(&w->ids, name.channel, &id)
                         ? tf_db_find_key(w->db, name.channel, &name.origin, name.client_id, &key)
                         : TF_ERR_CLOSED;
        if (err == TF_ERR_CLOSED) {
            continue;
        }
        if (err != TF_OK) {
            return unreadable(w, err);
        }
        put_key(w, id, &key, &name.origin, name.client_id);
    }
    return insert_keys(w);
}

static tf_err copy_keys(work *w)
{
    tf_db_keys_position position = {0};
    tf_err err = TF_OK;
    while (err == TF_OK) {
        tf_db_keys *keys = NULL;
        err = tf_db_keys_load(w->db, &position, &keys);
        if (err == TF_ERR_CLOSED) {
            return TF_OK;
        }
        err = err == TF_OK ? copy_chunk(w, keys) : unreadable(w, err);
        tf_db_keys_free(keys);
    }
    return err;
}

/* The database may have the position of a deleted channel with the same name, which the copy replaces. */
static tf_err copy_positions(work *w)
{
    tf_position position;
    tf_err err = TF_OK;
    for (uint64_t row = 0; err == TF_OK;) {
        err = tf_db_position_next(w->db, &row, &position);
        if (err != TF_OK || position.generation == 0) {
            return err == TF_ERR_CLOSED ? TF_OK : unreadable(w, err != TF_OK ? err : TF_ERR_DAMAGED);
        }
        tf_pg_args_begin(&w->args, "biiI");
        tf_pg_put_position(&w->args, &position, 0);
        err = insert(w, "SELECT twofold.set_position($1, $2, coalesce((SELECT twofold.stamp(generation, hash, next) "
                        "FROM twofold.position WHERE sender = $1 AND lane = $2), $3), $4)");
    }
    return err;
}

static void on_notice(void *ctx, const PGresult *notice)
{
    work *w = ctx;
    w->is_unreplicated = w->is_unreplicated || tf_pg_is_unreplicated(notice);
}

static tf_err commit(work *w)
{
    (void)tf_libpq.setNoticeReceiver(w->conn, on_notice, w);
    tf_err err = tf_pg_run(w->conn, TF_PG_DURABLE_SQL, NULL, NULL, w->why);
    err = err == TF_OK ? tf_pg_run(w->conn, "COMMIT", NULL, NULL, w->why) : err;
    if (w->is_unreplicated) {
        (void)tf_why(w->why, "the copy is committed, but the synchronous standby has not confirmed it; keep the "
                             "embedded store until the standby has caught up");
        return TF_ERR_IO;
    }
    return err;
}

static tf_err merge_pattern_shard(work *w, const tf_store_channel *shard)
{
    PGresult *found = NULL;
    tf_pg_args_begin(&w->args, "ib");
    tf_pg_put(&w->args, shard->epoch);
    tf_pg_put_bytes(&w->args, shard->name);
    tf_err err = tf_pg_run(w->conn, "SELECT seq FROM twofold.create_channel(encode($2, 'escape'), $1)", &w->args,
                           &found, w->why);
    uint64_t id = tf_pg_scalar(found);
    tf_libpq.clear(found);
    return err == TF_OK ? copy_cursors(w, shard, id) : err;
}

/* The store does not list the channels of tables, and the report does not count them. */
static tf_err copy_tables(work *w)
{
    const tf_postgres_copy counts = *w->copy;
    tf_store_channel channel;
    tf_err err = TF_OK;
    for (uint64_t number = 0; err == TF_OK;) {
        err = tf_db_channel_next(w->db, &number, &channel);
        if (err != TF_OK) {
            *w->copy = counts;
            return err == TF_ERR_CLOSED ? TF_OK : unreadable(w, err);
        }
        if (tf_table_name_is_valid(channel.name)) {
            err = tf_pg_run(w->conn, TF_PG_RAISE_SQL, NULL, NULL, w->why);
            err = err == TF_OK ? copy_channel(w, &channel) : err;
            (void)tf_map_remove(&w->ids, channel.number); /* no request is ever resent, so its keys are not needed */
        } else if (tf_name_is_pattern_shard(channel.name)) {
            err = merge_pattern_shard(w, &channel);
        }
    }
    return err;
}

static tf_err copy_all(work *w)
{
    tf_store source = tf_disk_store_get(w->store);
    tf_store_channel channel;
    tf_err err = tf_pg_run(w->conn, "BEGIN", NULL, NULL, w->why);
    for (uint64_t number = 0; err == TF_OK && source.table->channel_next(source.ctx, &number, &channel);) {
        w->copy->mirrors += tf_store_is_mirror(&channel);
        if (tf_store_is_mirror(&channel) && channel.epoch == 0) { /* it has never reached its home */
            channel.epoch = tf_rand_u64(tf_edge_rand());
        }
        err = copy_channel(w, &channel);
    }
    err = err == TF_OK ? copy_tables(w) : err;
    err = err == TF_OK ? copy_keys(w) : err;
    err = err == TF_OK ? copy_positions(w) : err;
    return err == TF_OK ? commit(w) : err;
}

tf_err tf_postgres_copy_store(tf_postgres_copy *copy, char why[TF_WHY_MAX])
{
    if (tf_libpq_load(why) != TF_OK) {
        return TF_ERR_USAGE;
    }
    work w = {.copy = copy, .why = why};
    tf_pg_schema schema = {0};
    tf_map_init(&w.ids, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    tf_err err = open_source(&w);
    err = err == TF_OK ? tf_pg_prepare(&w.conn, copy->url, &schema, why) : err;
    if (err == TF_OK && tf_db_position_next(w.db, &(uint64_t){0}, &(tf_position){0}) == TF_OK) {
        err = tf_pg_prepare_positions(w.conn, why);
    }
    err = err == TF_OK ? copy_all(&w) : err;
    memcpy(copy->store_id, schema.id, sizeof(schema.id));
    tf_libpq.finish(w.conn);
    tf_pg_args_clear(&w.args);
    tf_pg_args_clear(&w.keys);
    tf_map_clear(&w.ids);
    tf_db_free(w.db);
    tf_disk_files_free(w.directory);
    tf_disk_store_close(w.store);
    return err;
}
