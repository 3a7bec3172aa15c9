/* What the files of the database share: statements by name, rows, errors. Not for others than node/store/index/db*.c. */
#ifndef TF_NODE_STORE_DB_INTERNAL_H
#define TF_NODE_STORE_DB_INTERNAL_H

#include <sqlite3.h>

#include "node/store/index/db.h"
#include "node/store/index/db_bytes.h"
#include "node/store/index/db_part.h"
#include "node/store/index/db_ref.h"

#define TF_DB_PAGE_BYTES 4096u /* SQLite's default */
#define TF_DB_SPARE_PAGES 256u /* that are free are kept for what comes */
#define TF_DB_VACUUM_PAGES 16  /* are cut off at a time */
#define TF_DB_DELETED ((uint64_t)INT64_MAX) /* as expiries.before_ms: the channel is deleted */
#define TF_DB_TEXT_OF(number) #number
#define TF_DB_TEXT(number) TF_DB_TEXT_OF(number)

/* Every statement, prepared when it is used for the first time. */
#define TF_DB_SQL_MAP(X)                                                                                               \
    X(BEGIN_READ, "BEGIN")                                                                                             \
    X(BEGIN_WRITE, "BEGIN IMMEDIATE")                                                                                  \
    X(COMMIT, "COMMIT")                                                                                                \
    X(ROLLBACK, "ROLLBACK")                                                                                            \
    X(GET_STATE, "SELECT applied_lsn, key_secret, next_part FROM state")                                               \
    X(SET_STATE, "UPDATE state SET applied_lsn = ?1, next_part = ?2")                                                  \
    X(CHANNEL_NEXT, "SELECT number, epoch, first, head, timestamp_ms, keys_since_ms, bytes, closed, name "             \
                    "FROM channels WHERE number > ?1 ORDER BY number LIMIT 1")                                         \
    X(CHANNEL_GET, "SELECT first, head, timestamp_ms, bytes FROM channels WHERE number = ?1")                          \
    X(CHANNEL_PUT, "INSERT INTO channels(number, epoch, name, first, head, timestamp_ms, keys_since_ms, bytes, "       \
                   "closed, collected) VALUES (?1, ?2, ?3, 1, 0, 0, 0, 0, 0, 1)")                                      \
    X(CHANNEL_APPEND, "UPDATE channels SET head = ?2, timestamp_ms = ?3, bytes = ?4 WHERE number = ?1")                \
    X(CHANNEL_CLOSE, "UPDATE channels SET closed = 1 WHERE number = ?1")                                               \
    X(CHANNEL_TRIM, "UPDATE channels SET first = max(first, min(?2, max(head, ?3) + 1)) WHERE number = ?1")            \
    X(CHANNEL_FORGET, "UPDATE channels SET keys_since_ms = max(keys_since_ms, ?2) WHERE number = ?1")                  \
    X(CHANNEL_EPOCH, "UPDATE channels SET epoch = ?2 WHERE number = ?1")                                               \
    X(CHANNEL_SINCE, "SELECT keys_since_ms FROM channels WHERE number = ?1")                                           \
    X(CHANNEL_TRIMMED, "SELECT number, first FROM channels WHERE collected < first ORDER BY number LIMIT 1")           \
    X(CHANNEL_COLLECTED, "UPDATE channels SET collected = ?2 WHERE number = ?1")                                       \
    X(CHANNEL_DROP, "DELETE FROM channels WHERE number = ?1")                                                          \
    X(CHANNEL_CURSORS_DROP, "DELETE FROM cursors WHERE channel = ?1")                                                  \
    X(CHANNEL_ARCHIVE, "UPDATE channels SET name = ?2, closed = 1 WHERE number = ?1")                                  \
    X(CHANNEL_CURSORS_COPY, "REPLACE INTO cursors(channel, epoch, next, moved_ms, owner, name) "                       \
                            "SELECT ?2, ?3, ?4, moved_ms, owner, name FROM cursors WHERE channel = ?1 ORDER BY id")    \
    X(CHANNEL_NAMED, "SELECT number FROM channels WHERE name = ?1")                                                    \
    X(CHANNEL_RENAME, "UPDATE channels SET name = ?2 WHERE number = ?1")                                               \
    X(CHANNEL_SKIP, "UPDATE channels SET first = iif(?3 AND first > head, ?2 + 1, first), head = ?2 "                  \
                    "WHERE number = ?1 AND head < ?2")                                                                 \
    X(GAP_PUT, "REPLACE INTO gaps(channel, first, last, reason) VALUES (?1, ?2, ?3, ?4)")                              \
    X(GAP_NEXT, "SELECT first, last, reason FROM gaps WHERE channel = ?1 AND last > ?2 ORDER BY last LIMIT 1")         \
    X(GAPS_TRIM, "DELETE FROM gaps WHERE channel = ?1 AND last < ?2")                                                  \
    X(HIGHEST_GET, "SELECT number FROM highest")                                                                       \
    X(HIGHEST_RAISE, "UPDATE highest SET number = max(number, ?1)")                                                    \
    X(TIMELINE_GET, "SELECT sum, data FROM timelines WHERE channel = ?1")                                              \
    X(TIMELINE_PUT, "REPLACE INTO timelines(channel, sum, data) VALUES (?1, ?2, ?3)")                                  \
    X(TIMELINE_DROP, "DELETE FROM timelines WHERE channel = ?1")                                                       \
    X(EXPIRY_FROM, "SELECT channel, before_ms FROM expiries WHERE channel >= ?1 ORDER BY channel LIMIT 1")             \
    X(EXPIRY_PUT, "INSERT INTO expiries VALUES (?1, ?2) ON CONFLICT DO UPDATE SET before_ms = max(before_ms, ?2)")     \
    X(EXPIRY_DROP, "DELETE FROM expiries WHERE channel = ?1")                                                          \
    X(SPAN_AT, "SELECT id, data FROM key_spans WHERE series = ?1 AND first <= ?2 ORDER BY first DESC LIMIT 1")         \
    X(SPAN_AFTER, "SELECT first FROM key_spans WHERE series = ?1 AND first > ?2 ORDER BY first LIMIT 1")               \
    X(SPAN_NEXT, "SELECT id, data FROM key_spans WHERE id > ?1 ORDER BY id LIMIT 1")                                   \
    X(SPAN_PUT, "INSERT INTO key_spans(time_last, keys, len, channel, series, first, data) "                           \
                "VALUES (?2, ?3, ?4, ?5, ?6, ?7, ?8)")                                                                 \
    X(SPAN_SET, "UPDATE key_spans SET time_last = ?2, keys = ?3, len = ?4, data = ?8 WHERE id = ?1")                   \
    X(SPAN_DROP, "DELETE FROM key_spans WHERE id IN "                                                                  \
                 "(SELECT id FROM key_spans WHERE channel = ?1 AND time_last < ?2 LIMIT 16)")                          \
    X(SPAN_USAGE, "SELECT sum(keys), sum(len), count(*) FROM key_spans WHERE channel = ?1 AND time_last >= ?2")        \
    X(RUN_USAGE, "SELECT sum(c.keys) FROM key_runs r CROSS JOIN key_counts c ON c.run = r.id "                         \
                 "WHERE r.parts_done = (1 << r.bits) AND c.channel = ?1 AND c.time_last >= ?2")                        \
    X(PART_NEXT, "SELECT id FROM key_parts WHERE id > ?1 ORDER BY id LIMIT 1")                                         \
    X(BLOCK_AT, "SELECT first, count, time_last, bytes_before, data FROM blocks "                                      \
                "WHERE channel = ?1 AND first <= ?2 ORDER BY first DESC LIMIT 1")                                      \
    X(BLOCK_AFTER, "SELECT first, count, time_last, bytes_before, data FROM blocks "                                   \
                   "WHERE channel = ?1 AND first > ?2 ORDER BY first LIMIT 1")                                         \
    X(BLOCK_RANGES, "SELECT first, count FROM blocks WHERE channel = ?1 AND first >= ?2 ORDER BY first")               \
    X(BLOCK_CONTENTS, "SELECT b.first, b.count, d.data FROM blocks b LEFT JOIN block_data d ON d.id = b.data "         \
                      "AND b.len < ?3 WHERE b.channel = ?1 AND b.first >= ?2 ORDER BY b.first")                        \
    X(BLOCK_TAIL, "SELECT first, count, bytes_before, data, len FROM blocks "                                          \
                  "WHERE channel = ?1 ORDER BY first DESC LIMIT 1")                                                    \
    X(BLOCK_PUT, "INSERT INTO blocks(channel, first, count, time_first, time_last, bytes_before, len, data) "          \
                 "VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")                                                            \
    X(BLOCK_DROP, "DELETE FROM blocks WHERE channel = ?1 AND first = ?2")                                              \
    X(DATA_GET, "SELECT data FROM block_data WHERE id = ?1")                                                           \
    X(DATA_PUT, "INSERT INTO block_data(data) VALUES (?1)")                                                            \
    X(DATA_DROP, "DELETE FROM block_data WHERE id = ?1")                                                               \
    X(DATA_NEXT, "SELECT id, data FROM block_data WHERE id > ?1 ORDER BY id LIMIT 1")                                  \
    X(BLOCK_MOVE, "UPDATE blocks SET len = ?4, data = ?5 WHERE channel = ?1 AND first = ?2 AND data = ?3")             \
    X(REF_PUT, "REPLACE INTO refs(data, segment, bytes) VALUES (?1, ?2, ?3)")                                          \
    X(REF_GET, "SELECT segment, bytes FROM refs WHERE data = ?1")                                                      \
    X(REF_NEXT, "SELECT data FROM refs WHERE data > ?1 ORDER BY data LIMIT 1")                                         \
    X(REF_IN, "SELECT data FROM refs WHERE segment = ?1 LIMIT 1")                                                      \
    X(REF_NEWEST, "SELECT segment FROM refs ORDER BY data DESC LIMIT 1")                                               \
    X(REF_DROP, "DELETE FROM refs WHERE data = ?1")                                                                    \
    X(REFS_CLEAR, "DELETE FROM refs")                                                                                  \
    X(SEGMENT_ADD, "INSERT INTO segments VALUES (?1, ?2, ?3, 0) ON CONFLICT DO UPDATE SET live = live + ?3")           \
    X(SEGMENT_SUBTRACT, "UPDATE segments SET live = live - ?2 WHERE number = ?1")                                      \
    X(SEGMENT_GET, "SELECT live FROM segments WHERE number = ?1")                                                      \
    X(SEGMENT_DAMAGED, "UPDATE segments SET damaged = 1 WHERE number = ?1")                                            \
    X(SEGMENT_DROP, "DELETE FROM segments WHERE number = ?1")                                                          \
    X(SEGMENTS_LIVE_MAX, "SELECT max(live) FROM segments")                                                             \
    X(SEGMENTS_SPARSE, "SELECT number, live FROM segments WHERE live * 16 <= size * 15 AND live * 16 <= size * ?1 "    \
                       "AND (NOT damaged OR NOT EXISTS (SELECT 1 FROM refs WHERE segment = number) AND live = 0) "     \
                       "ORDER BY live")                                                                                \
    X(SEGMENTS_CHECK, "SELECT 1 FROM segments WHERE live <> (SELECT total(bytes) FROM refs WHERE segment = number) "   \
                      "UNION ALL SELECT 1 FROM refs WHERE segment NOT IN (SELECT number FROM segments)")               \
    X(SEGMENTS_CLEAR, "DELETE FROM segments")                                                                          \
    X(CHANNEL_RAISE, "UPDATE channels SET head = max(head, ?2), timestamp_ms = max(timestamp_ms, ?3) "                 \
                     "WHERE number = ?1")                                                                              \
    X(STRUCTURE_CHECK, "PRAGMA integrity_check(100)")                                                                  \
    X(CURSOR_NEXT, "SELECT id, channel, owner, name, epoch, next, moved_ms FROM cursors "                              \
                   "WHERE channel = ?1 AND id > ?2 ORDER BY id LIMIT 1")                                               \
    X(CURSOR_PUT, "INSERT INTO cursors(channel, epoch, next, moved_ms, owner, name) VALUES (?1, ?2, ?3, ?4, ?5, ?6) "  \
                  "ON CONFLICT(channel, owner, name) DO UPDATE SET epoch = ?2, next = ?3, moved_ms = ?4")              \
    X(CURSOR_DROP, "DELETE FROM cursors WHERE channel = ?1 AND owner = ?2 AND name = ?3")                              \
    X(GET_VERSION, "PRAGMA user_version")                                                                              \
    X(POSITION_GET, "SELECT sum, data FROM positions WHERE key = ?1")                                                  \
    X(POSITION_NEXT, "SELECT sum, data, id FROM positions WHERE id > ?1 ORDER BY id LIMIT 1")                          \
    X(POSITION_PUT, "INSERT INTO positions(sum, key, data) VALUES (?1, ?2, ?3) "                                       \
                    "ON CONFLICT(key) DO UPDATE SET sum = ?1, data = ?3")                                              \
    X(POSITION_DROP, "DELETE FROM positions WHERE key = ?1")                                                           \
    X(RUN_LIST, "SELECT id, level, bits, keys, first_part, parts_done, merged_into, damaged, "                         \
                "(SELECT next_part FROM state) FROM key_runs ORDER BY id DESC")                                        \
    X(RUN_PUT, "INSERT INTO key_runs(level, bits, first_part, keys, parts_done, merged_into, damaged) "                \
               "VALUES (?1, ?2, ?3, 0, 0, 0, 0)")                                                                      \
    X(RUN_PROGRESS, "UPDATE key_runs SET parts_done = ?2, keys = ?3 WHERE id = ?1")                                    \
    X(RUN_MERGED_INTO, "UPDATE key_runs SET merged_into = ?2 WHERE id = ?1")                                           \
    X(RUN_DAMAGED, "UPDATE key_runs SET damaged = 1 WHERE id = ?1")                                                    \
    X(RUN_DEAD, "SELECT r.id FROM key_runs r WHERE r.merged_into = 0 AND r.damaged = 0 AND "                           \
                "r.parts_done = (1 << r.bits) AND 2 * (SELECT total(c.keys) FROM key_counts c "                        \
                "LEFT JOIN channels h ON h.number = c.channel "                                                        \
                "WHERE c.run = r.id AND ifnull(c.time_last < h.keys_since_ms, 1)) >= r.keys LIMIT 1")                  \
    X(RUN_DROP, "DELETE FROM key_runs WHERE id = ?1")                                                                  \
    X(COUNT_ADD, "INSERT INTO key_counts(run, channel, keys, time_last) VALUES (?1, ?2, ?3, ?4) "                      \
                 "ON CONFLICT(run, channel) DO UPDATE SET keys = keys + ?3, time_last = max(time_last, ?4)")           \
    X(COUNT_DROP, "DELETE FROM key_counts WHERE run = ?1")                                                             \
    X(PART_GET, "SELECT data FROM key_parts WHERE id = ?1")                                                            \
    X(PART_PUT, "INSERT INTO key_parts(id, data) VALUES (?1, ?2)")                                                     \
    X(PART_DROP, "DELETE FROM key_parts WHERE id >= ?1 AND id < ?2")                                                   \
    X(GARBAGE_GET, "SELECT id, first_part, parts FROM key_garbage LIMIT 1")                                            \
    X(GARBAGE_PUT, "INSERT INTO key_garbage(first_part, parts) VALUES (?1, ?2)")                                       \
    X(GARBAGE_CUT, "UPDATE key_garbage SET first_part = ?2, parts = ?3 WHERE id = ?1")                                 \
    X(GARBAGE_DROP, "DELETE FROM key_garbage WHERE id = ?1")                                                           \
    X(VACUUM, "PRAGMA incremental_vacuum(" TF_DB_TEXT(TF_DB_VACUUM_PAGES) ")")                                         \
    X(FREE_PAGES, "SELECT freelist_count FROM pragma_freelist_count")

typedef enum tf_db_sql {
#define X(name, text) TF_DB_##name,
    TF_DB_SQL_MAP(X)
#undef X
        TF_DB_SQL_COUNT
} tf_db_sql;

/* An append of the batch, to be sorted. */
typedef struct tf_db_append {
    uint64_t channel;
    tf_stored message;
    tf_log_place place;
    bool is_keyless;
} tf_db_append;

typedef struct tf_db_run {
    uint64_t id;
    uint64_t level;
    uint64_t bits; /* it has 1 << bits parts, by the upper bits of the hash */
    uint64_t keys;
    uint64_t first_part;
    uint64_t parts_done; /* fewer than it has: it is being made */
    uint64_t merged_into; /* the run that is made of it; 0: none */
    bool damaged;         /* it cannot be merged */
} tf_db_run;

struct tf_db {
    const tf_mem *mem;
    sqlite3 *sqlite;
    sqlite3_stmt *stmts[TF_DB_SQL_COUNT];
    bool read_only;
    bool has_stand_ins; /* the file has an older version, and empty temporary tables stand in for the newer ones */
    bool has_old_wal;   /* the disk was too full to checkpoint the previous process's write-ahead log */
    bool is_tight;      /* see tf_db_set_tight */
    uint64_t swept;     /* parts up to this id hold no forgotten keys; UINT64_MAX: none do */
    const char *vfs;
    const tf_files *files;
    tf_file *segment; /* the log segment that was read last, while keeps_segment is set; or NULL */
    uint64_t segment_number;
    bool keeps_segment;
    unsigned depth; /* transactions for reading within the open one */
    bool is_writing; /* the open one */
    uint64_t checkpoint_bytes;
    uint64_t key_secret;
    char error[TF_WHY_MAX];

    /* The open batch. */
    bool in_batch;
    uint64_t applied; /* the newest LSN in the batch, or the committed one */
    uint64_t next_part;
    tf_db_append *appends;
    size_t append_count;
    size_t append_capacity;
    tf_position moving; /* db_positions.c: of the latest pushed message, and not written yet */

    tf_db_run *runs; /* see tf_db_runs_load */
    size_t run_count;
    size_t run_capacity;
    tf_db_block_writer writer;
    tf_db_entries entries; /* of the part of a run that is made */
    uint8_t *buffer;       /* for the records of a reference, or for a part that is being written */
    size_t buffer_capacity;
    uint8_t name[TF_CHANNEL_NAME_MAX]; /* of the channel or cursor given last */
    uint8_t timeline[TF_STORE_TIMELINE_MAX];
};

/* -- statements ---------------------------------------------------------------------------------------------------- */

/* The error for a result code of SQLite, with its text kept. */
tf_err tf_db_fail(tf_db *db, int code);

/* The parameters of a statement: numbers, then up to two blobs, which stay valid until the statement has ended. */
typedef struct tf_db_args {
    uint64_t numbers[8];
    const tf_slice *blobs[2];
} tf_db_args;

#define TF_DB_ARGS(...) ((tf_db_args){.numbers = {__VA_ARGS__}})

/* The variables that receive the integer columns of a row. NULL skips a column. */
typedef struct tf_db_into {
    uint64_t *columns[6];
} tf_db_into;

#define TF_DB_INTO(...) ((tf_db_into){{__VA_ARGS__}})

/* One row: TF_OK, and the statement is to be ended with tf_db_end; TF_ERR_CLOSED: there is none (more), it has ended. */
TF_MUST_CHECK tf_err tf_db_row(tf_db *db, sqlite3_stmt *stmt);
void tf_db_end(sqlite3_stmt *stmt);
/* Binds and runs a statement up to its first row, with the results of tf_db_row. */
TF_MUST_CHECK tf_err tf_db_query(tf_db *db, tf_db_sql which, tf_db_args args, sqlite3_stmt **out);
/* Reads the first row and ends the statement. TF_ERR_CLOSED: there is no row, and the variables are unchanged. */
TF_MUST_CHECK tf_err tf_db_get(tf_db *db, tf_db_sql which, tf_db_args args, tf_db_into into);
/* The same for the first column only. */
TF_MUST_CHECK tf_err tf_db_value(tf_db *db, tf_db_sql which, tf_db_args args, uint64_t *out);
/* Binds a statement and runs it to its end. */
TF_MUST_CHECK tf_err tf_db_change(tf_db *db, tf_db_sql which, tf_db_args args);

TF_MUST_CHECK tf_err tf_db_gap_put(tf_db *db, uint64_t channel, const tf_store_gap *gap);
/* Moves *seq past the gaps at it. An unreadable gap counts as missing messages. */
TF_MUST_CHECK tf_err tf_db_gaps_skip(tf_db *db, uint64_t channel, uint64_t *seq);

uint64_t tf_db_u64(sqlite3_stmt *stmt, int column);
tf_slice tf_db_bytes(sqlite3_stmt *stmt, int column); /* valid until the statement goes on */

/* A transaction for reading (several statements see one state), or for writing. One for reading may be opened within
 * another: the outermost counts. */
TF_MUST_CHECK tf_err tf_db_begin(tf_db *db, bool write);
/* Commits if err is TF_OK, else rolls back; gives err, or what went wrong at the commit. */
TF_MUST_CHECK tf_err tf_db_finish(tf_db *db, tf_err err);

/* Grows db->buffer to at least `size` > 0 bytes, which may move it. */
TF_MUST_CHECK tf_err tf_db_buffer_room(tf_db *db, size_t size);
/* qsort, for arrays that are usually in order already. */
void tf_db_sort(void *array, size_t count, size_t size, int (*compare)(const void *, const void *));

struct tf_db_keys {
    tf_db_entries entries;
};

/* Takes applied_lsn and next_part from the database, and puts them back. */
TF_MUST_CHECK tf_err tf_db_state_load(tf_db *db);
TF_MUST_CHECK tf_err tf_db_state_save(tf_db *db);

/* -- db_spans.c ---------------------------------------------------------------------------------------------------- */

/* Stores the entries that fit into spans, and removes them from the list. */
TF_MUST_CHECK tf_err tf_db_spans_store(tf_db *db, tf_db_entries *entries);
/* TF_ERR_CLOSED: the key is in no span. */
TF_MUST_CHECK tf_err tf_db_spans_find(tf_db *db, const tf_db_entry *wanted, tf_store_key *out);
/* Fills an empty chunk from the spans after *position, which becomes UINT64_MAX at the end. */
TF_MUST_CHECK tf_err tf_db_spans_load(tf_db *db, uint64_t *position, tf_db_entries *entries, bool *damaged);

/* -- db_runs.c ----------------------------------------------------------------------------------------------------- */

#define TF_DB_FANOUT 8u /* so many runs of a level are merged into one of the next */

/* Reads the runs into db->runs, newest first. After an error the list is empty. */
TF_MUST_CHECK tf_err tf_db_runs_load(tf_db *db);

static inline bool tf_db_run_is_whole(const tf_db_run *run)
{
    return run->parts_done == (uint64_t)1 << run->bits;
}

/* The part of a run in which a hash is. */
static inline uint64_t tf_db_run_part(const tf_db_run *run, uint64_t hash)
{
    return run->bits == 0 ? 0 : hash >> (64 - run->bits);
}

/* Keys of the channel with an older timestamp are forgotten. TF_ERR_CLOSED: no such channel. */
TF_MUST_CHECK tf_err tf_db_channel_floor(tf_db *db, uint64_t channel, int64_t *out);

/* Stores the keys of the appends of the batch as a new run, and merges what is due for so many keys. */
TF_MUST_CHECK tf_err tf_db_keys_store(tf_db *db);

/* -- db_merge.c ---------------------------------------------------------------------------------------------------- */

/* Stores the entries, of which there is at least one, as a new run. Their order changes. */
TF_MUST_CHECK tf_err tf_db_run_store(tf_db *db, tf_db_entries *entries);
/* Adds the keys of a part to the list. An empty part has no row, and adds none. */
TF_MUST_CHECK tf_err tf_db_part_load(tf_db *db, uint64_t id, tf_db_entries *entries);
/* The bits of a run of so many keys. */
uint64_t tf_db_run_bits(uint64_t keys);
/* The run is no more; its parts are garbage to be collected. */
TF_MUST_CHECK tf_err tf_db_run_drop(tf_db *db, const tf_db_run *run);
/* Drops parts that are garbage and merges, about *budget parts; *budget is what is left: not 0 when nothing is to do.
 * `dead`: also looks for runs half of which was forgotten. */
TF_MUST_CHECK tf_err tf_db_merge(tf_db *db, bool dead, size_t *budget);
/* Drops garbage and removes forgotten keys from parts in place, which unlike a merge needs no free space. The key counts
 * of the runs are not lowered. */
TF_MUST_CHECK tf_err tf_db_sweep(tf_db *db, size_t *budget);

/* -- db_apply.c ---------------------------------------------------------------------------------------------------- */

/* One op into the open batch, whatever its LSN. On an error the batch is still open. */
TF_MUST_CHECK tf_err tf_db_apply_any(tf_db *db, const tf_store_op *op);
/* Writes the messages of the open batch, whose bytes are then no longer needed. */
TF_MUST_CHECK tf_err tf_db_apply_flush(tf_db *db);
/* An empty timeline changes nothing. */
TF_MUST_CHECK tf_err tf_db_timeline_put(tf_db *db, uint64_t channel, tf_slice timeline);

/* -- db_positions.c ------------------------------------------------------------------------------------------------ */

/* These three belong to the open batch. */
TF_MUST_CHECK tf_err tf_db_position_put(tf_db *db, const tf_position *position);
TF_MUST_CHECK tf_err tf_db_position_advance(tf_db *db, const tf_store_op *append);
TF_MUST_CHECK tf_err tf_db_positions_flush(tf_db *db);
/* If so, a message with the client id of a bridge need not have a key. */
bool tf_db_has_positions(tf_db *db);

/* -- db_blocks.c --------------------------------------------------------------------------------------------------- */

/* Stores the messages of the appends of the batch. */
TF_MUST_CHECK tf_err tf_db_blocks_store(tf_db *db);
/* Deletes a block and its row of block_data. */
TF_MUST_CHECK tf_err tf_db_blocks_drop(tf_db *db, uint64_t channel, uint64_t first, uint64_t data);

/* -- db_data.c ----------------------------------------------------------------------------------------------------- */

/* Each adds a row to block_data: the block in db->writer, or a reference. */
TF_MUST_CHECK tf_err tf_db_data_put(tf_db *db, uint64_t *id, size_t *len);
TF_MUST_CHECK tf_err tf_db_data_put_ref(tf_db *db, const tf_db_ref *ref, uint32_t segment_size, uint64_t *id);
/* A row of block_data, and the messages that it should hold. */
typedef struct tf_db_piece {
    uint64_t channel;
    uint64_t first;
    uint64_t count;
    uint64_t id;
} tf_db_piece;

/* The message `seq` of either kind of row, with its readable neighbours. TF_ERR_DAMAGED: also if the row is missing, or
 * holds other messages; *gap is the unreadable range around seq. */
TF_MUST_CHECK tf_err tf_db_data_load(tf_db *db, const tf_db_piece *piece, uint64_t seq, tf_db_block **out,
                                     tf_db_gap *gap);
void tf_db_data_close_segment(tf_db *db);
TF_MUST_CHECK tf_err tf_db_data_drop(tf_db *db, uint64_t id);
/* Replaces a reference by a copy of its messages, and adds their size to *bytes. TF_ERR_CLOSED: they are damaged, and
 * nothing has changed. With `partly`, the readable ones are copied even then, and the others still read as damaged. */
TF_MUST_CHECK tf_err tf_db_data_absorb(tf_db *db, uint64_t id, bool partly, size_t *bytes);

/* -- db_salvage.c -------------------------------------------------------------------------------------------------- */

/* Applies a CREATE. If two channels claim its name, the older one becomes lost-found/NUMBER, as does this one if its name
 * is empty. */
TF_MUST_CHECK tf_err tf_db_channel_recreate(tf_db *db, const tf_store_op *create);
bool tf_db_name_is_lost(const tf_store_channel *channel);

#endif
