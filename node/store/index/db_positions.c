/* The positions of pushes. Each is a row with its stored form and a checksum. */
#include <xxhash.h>

#include "node/store/index/db_internal.h"
#include "node/store/index/db_schema.h"

static tf_slice key_of(const tf_position_key *key, uint8_t room[TF_POSITION_KEY_MAX])
{
    tf_writer w;
    tf_wr_init(&w, room, TF_POSITION_KEY_MAX);
    tf_position_key_write(&w, key);
    return tf_slice_of(room, tf_wr_len(&w));
}

/* Ends the statement. A damaged row reads as no position, from which the sender recovers. */
static void take_row(sqlite3_stmt *stmt, tf_position *out)
{
    tf_reader r;
    tf_slice data = tf_db_bytes(stmt, 1);
    tf_rd_init(&r, data);
    tf_position_read(&r, out);
    if (tf_rd_end(&r) != TF_OK || XXH3_64bits(data.data, data.len) != tf_db_u64(stmt, 0)) {
        *out = (tf_position){0};
    }
    tf_db_end(stmt);
}

static tf_err write_row(tf_db *db, const tf_position *position)
{
    uint8_t key_room[TF_POSITION_KEY_MAX];
    uint8_t room[TF_POSITION_MAX];
    tf_slice key = key_of(&position->key, key_room);
    if (position->generation == 0) {
        return tf_db_change(db, TF_DB_POSITION_DROP, (tf_db_args){.blobs = {&key}});
    }
    tf_writer w;
    tf_wr_init(&w, room, sizeof(room));
    tf_position_write(&w, position);
    tf_slice data = tf_slice_of(room, tf_wr_len(&w));
    return tf_db_change(db, TF_DB_POSITION_PUT, (tf_db_args){{XXH3_64bits(data.data, data.len)}, {&key, &data}});
}

tf_err tf_db_positions_flush(tf_db *db)
{
    tf_err err = db->moving.generation != 0 ? write_row(db, &db->moving) : TF_OK;
    db->moving = (tf_position){0};
    return err;
}

/* Call it before another position than db->moving is used. */
static tf_err prepare(tf_db *db)
{
    return db->moving.key.lane != 0 ? tf_db_positions_flush(db) : tf_db_schema_raise(db, TF_DB_VERSION_POSITIONS);
}

tf_err tf_db_position_put(tf_db *db, const tf_position *position)
{
    tf_err err = prepare(db);
    return err == TF_OK ? write_row(db, position) : err;
}

tf_err tf_db_position_advance(tf_db *db, const tf_store_op *append)
{
    if (!tf_position_key_eq(&db->moving.key, &append->position.key)) {
        uint8_t room[TF_POSITION_KEY_MAX];
        tf_slice key = key_of(&append->position.key, room);
        sqlite3_stmt *stmt = NULL;
        tf_err err = prepare(db);
        err = err == TF_OK ? tf_db_query(db, TF_DB_POSITION_GET, (tf_db_args){.blobs = {&key}}, &stmt) : err;
        if (err == TF_OK) {
            take_row(stmt, &db->moving);
        } else if (err != TF_ERR_CLOSED) {
            return err;
        }
        db->moving.key = append->position.key;
    }
    tf_position_advance(&db->moving, tf_bridge_id_mark(append->message.client_id), append->message.timestamp_ms);
    return TF_OK;
}

bool tf_db_has_positions(tf_db *db)
{
    uint64_t version = 0;
    return tf_db_value(db, TF_DB_GET_VERSION, TF_DB_ARGS(0), &version) == TF_OK && version >= TF_DB_VERSION_POSITIONS;
}

tf_err tf_db_position_next(tf_db *db, uint64_t *row, tf_position *out)
{
    sqlite3_stmt *stmt = NULL;
    uint64_t version = TF_DB_VERSION_POSITIONS;
    tf_err err = *row == 0 ? tf_db_value(db, TF_DB_GET_VERSION, TF_DB_ARGS(0), &version) : TF_OK;
    if (version < TF_DB_VERSION_POSITIONS) {
        return TF_ERR_CLOSED;
    }
    err = err == TF_OK ? tf_db_query(db, TF_DB_POSITION_NEXT, TF_DB_ARGS(*row), &stmt) : err;
    if (err != TF_OK) {
        return err;
    }
    uint64_t before = *row;
    *row = tf_db_u64(stmt, 2);
    take_row(stmt, out);
    return *row > before ? TF_OK : TF_ERR_DAMAGED;
}
