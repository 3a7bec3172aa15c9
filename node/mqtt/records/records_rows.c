#include "node/mqtt/records/records_rows.h"

#define ROW_PART 14u
#define ROW_RELAY TF_MQTT_ROW_RELAY
#define PARTS_MAX 4096u
#define ID_MAX (2u + TF_MQTT_SHORT_KEY_MAX)

static_assert(TF_MQTT_RECORD_KINDS <= ROW_PART && ROW_RELAY < TF_ROW_KINDS, "each kind of record is a kind of row");
static_assert(TF_MQTT_RECORD_KEY_MAX + TF_MQTT_RECORD_VALUE_MAX + 4 <= (size_t)PARTS_MAX * TF_MQTT_PIECE_MAX,
              "the parts hold any record");
static_assert(TF_MQTT_PIECE_MAX + 10u <= TF_ROW_VALUE_MAX, "a row holds a piece");
static_assert(TF_MQTT_REQUEST_HEADER_LEN + TF_MQTT_CHANGE_OVERHEAD + ID_MAX + TF_MQTT_PIECE_MAX <= TF_TABLE_REQUEST_MAX,
              "a request holds any change");

enum { PUT = 1, REMOVE, PART };
enum { SHORT_KEY, LONG_KEY };

typedef struct row_key {
    size_t len;
    uint8_t bytes[8 + ID_MAX];
} row_key;

/* The pieces of one record before its last. They are named by the number of the request that had the first. */
typedef struct parts {
    uint64_t name;
    size_t count;
} parts;

typedef struct relay_row {
    uint64_t last;
    parts staged; /* they wait for their put */
} relay_row;

typedef struct change {
    unsigned verb;
    tf_slice id;
    size_t index; /* PUT: the number of parts */
    tf_slice piece;
} change;

/* -- requests ------------------------------------------------------------------------------------------------------ */

tf_mqtt_record_id tf_mqtt_record_id_of(const tf_mqtt_records_table *table, tf_mqtt_record_kind kind, tf_slice key)
{
    bool is_long = key.len > TF_MQTT_SHORT_KEY_MAX;
    tf_mqtt_record_id id = {2 + (is_long ? TF_MQTT_DIGEST_LEN : key.len),
                            {(uint8_t)kind, (uint8_t)(is_long ? LONG_KEY : SHORT_KEY)}};
    if (is_long) {
        table->digest(key, id.bytes + 2);
    } else if (key.len > 0) {
        memcpy(id.bytes + 2, key.data, key.len);
    }
    return id;
}

void tf_mqtt_request_write_header(tf_writer *w, const tf_mqtt_request_header *header)
{
    tf_wr_u64(w, header->relay);
    tf_wr_u64(w, header->number);
    tf_wr_u64(w, header->committed);
}

static void write_id(tf_writer *w, uint8_t verb, const tf_mqtt_record_id *id)
{
    tf_wr_u8(w, verb);
    tf_wr_u8(w, (uint8_t)id->len);
    tf_wr_bytes(w, tf_slice_of(id->bytes, id->len));
}

void tf_mqtt_request_write_part(tf_writer *w, size_t index, size_t len)
{
    tf_wr_u8(w, PART);
    tf_wr_var(w, index);
    tf_wr_var(w, len);
}

void tf_mqtt_request_write_put(tf_writer *w, const tf_mqtt_record_id *id, size_t count, size_t len)
{
    write_id(w, PUT, id);
    tf_wr_var(w, count);
    tf_wr_var(w, len);
}

void tf_mqtt_request_write_remove(tf_writer *w, const tf_mqtt_record_id *id)
{
    write_id(w, REMOVE, id);
}

/* False: it is malformed. */
static bool read_change(tf_reader *r, change *out)
{
    *out = (change){.verb = tf_rd_u8(r)};
    if (out->verb != PART) {
        out->id = tf_rd_bytes(r, tf_rd_u8(r));
    }
    if (out->verb != REMOVE) {
        out->index = tf_rd_len(r, PARTS_MAX - 1);
        out->piece = tf_rd_bytes(r, tf_rd_len(r, TF_MQTT_PIECE_MAX));
    }
    bool has_id = out->id.len >= 2 && out->id.len <= ID_MAX && out->id.data[0] < ROW_PART;
    return tf_rd_ok(r) && (out->verb == PART || (has_id && (out->verb == PUT || out->verb == REMOVE)));
}

/* -- rows ---------------------------------------------------------------------------------------------------------- */

static tf_slice slice_of(const row_key *key)
{
    return tf_slice_of(key->bytes, key->len);
}

static row_key key_of(uint8_t kind, uint64_t relay, tf_slice rest)
{
    row_key key;
    tf_writer w;
    tf_wr_init(&w, key.bytes, sizeof(key.bytes));
    tf_wr_u8(&w, kind);
    tf_wr_u64(&w, relay);
    tf_wr_bytes(&w, rest);
    key.len = tf_wr_len(&w);
    return key;
}

static row_key record_key(uint64_t relay, tf_slice id)
{
    TF_ASSERT(id.data != NULL && id.len >= 2);
    return key_of(id.data[0], relay, tf_slice_of(id.data + 1, id.len - 1));
}

static row_key part_key(uint64_t relay, uint64_t name, size_t index)
{
    uint8_t rest[10];
    tf_writer w;
    tf_wr_init(&w, rest, sizeof(rest));
    tf_wr_u64(&w, name);
    tf_wr_u16(&w, (uint16_t)index);
    return key_of(ROW_PART, relay, tf_slice_of(rest, sizeof(rest)));
}

static void write_parts(tf_writer *w, parts p)
{
    tf_wr_var(w, p.count);
    if (p.count > 0) {
        tf_wr_u64(w, p.name);
    }
}

static parts read_parts(tf_reader *r)
{
    parts p = {.count = tf_rd_len(r, PARTS_MAX)};
    p.name = p.count > 0 ? tf_rd_u64(r) : 0;
    return tf_rd_ok(r) ? p : (parts){0};
}

/* A row that is missing reads as empty. */
static tf_reader read_row(const tf_rows *rows, const row_key *key)
{
    const tf_row *row = tf_rows_find(rows, slice_of(key));
    tf_reader r;
    tf_rd_init(&r, row != NULL ? tf_row_value(row) : tf_slice_of(key->bytes, 0));
    return r;
}

static relay_row read_relay(const tf_rows *rows, uint64_t relay)
{
    row_key key = key_of(ROW_RELAY, relay, tf_slice_of(NULL, 0));
    tf_reader r = read_row(rows, &key);
    relay_row found = {.last = tf_rd_u64(&r)};
    found.staged = read_parts(&r);
    return found;
}

static void put_relay(tf_rows *rows, uint64_t relay, const relay_row *state)
{
    uint8_t value[24];
    tf_writer w;
    row_key key = key_of(ROW_RELAY, relay, tf_slice_of(NULL, 0));
    tf_wr_init(&w, value, sizeof(value));
    tf_wr_u64(&w, state->last);
    write_parts(&w, state->staged);
    tf_rows_put(rows, slice_of(&key), tf_slice_of(value, tf_wr_len(&w)));
}

static void remove_parts(tf_rows *rows, uint64_t relay, parts p)
{
    for (size_t i = 0; i < p.count; i++) {
        row_key key = part_key(relay, p.name, i);
        tf_rows_remove(rows, slice_of(&key));
    }
}

static void replace_record(tf_rows *rows, uint64_t relay, const change *c, parts staged)
{
    uint8_t value[TF_ROW_VALUE_MAX];
    tf_writer w;
    row_key key = record_key(relay, c->id);
    tf_reader old = read_row(rows, &key);
    remove_parts(rows, relay, read_parts(&old));
    if (c->verb == REMOVE) {
        tf_rows_remove(rows, slice_of(&key));
        return;
    }
    tf_wr_init(&w, value, sizeof(value));
    write_parts(&w, staged);
    tf_wr_bytes(&w, c->piece);
    tf_rows_put(rows, slice_of(&key), tf_slice_of(value, tf_wr_len(&w)));
}

/* Staged parts that the change does not continue were left by a crash. */
static void apply_change(tf_rows *rows, const tf_mqtt_request_header *header, parts *staged, const change *c)
{
    if (c->index != staged->count) {
        remove_parts(rows, header->relay, *staged);
        *staged = (parts){0};
    }
    if (c->index != staged->count) {
        return; /* a piece of this record was lost by damage */
    }
    if (c->verb == PART) {
        *staged = (parts){c->index == 0 ? header->number : staged->name, c->index + 1};
        row_key key = part_key(header->relay, staged->name, c->index);
        tf_rows_put(rows, slice_of(&key), c->piece);
    } else {
        replace_record(rows, header->relay, c, *staged);
        *staged = (parts){0};
    }
}

uint32_t tf_mqtt_request_apply(tf_rows *rows, tf_slice request, int64_t time_ms)
{
    (void)time_ms;
    tf_reader r;
    change c;
    tf_rd_init(&r, request);
    tf_mqtt_request_header header = {.relay = tf_rd_u64(&r)};
    header.number = tf_rd_u64(&r);
    header.committed = tf_rd_u64(&r);
    bool is_valid = tf_rd_ok(&r) && header.number <= INT64_MAX;
    for (tf_reader trial = r; is_valid && tf_rd_left(&trial) > 0;) {
        is_valid = read_change(&trial, &c);
    }
    if (!is_valid) {
        return TF_MQTT_REQUEST_MALFORMED;
    }
    relay_row state = read_relay(rows, header.relay);
    if (header.number <= state.last) {
        return TF_MQTT_REQUEST_REPEATED;
    }
    /* A number that the writer takes for committed will never come: the writer has restarted, or the store lost it. */
    if (header.number != state.last + 1 && header.committed <= state.last) {
        return TF_MQTT_REQUEST_EARLY;
    }
    if (header.number != state.last + 1) {
        remove_parts(rows, header.relay, state.staged);
        state.staged = (parts){0};
    }
    while (tf_rd_left(&r) > 0 && read_change(&r, &c)) {
        apply_change(rows, &header, &state.staged, &c);
    }
    state.last = header.number;
    put_relay(rows, header.relay, &state);
    return TF_MQTT_REQUEST_APPLIED;
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

uint64_t tf_mqtt_rows_last_request(const tf_rows *rows, uint64_t relay)
{
    return read_relay(rows, relay).last;
}

/* Returns the relay, and leaves the reader at the rest of the key. */
static uint64_t read_key(const tf_row *row, tf_reader *r)
{
    tf_rd_init(r, tf_row_key(row));
    (void)tf_rd_u8(r);
    return tf_rd_u64(r);
}

bool tf_mqtt_rows_next_relay(const tf_rows *rows, const tf_row **at, uint64_t *relay)
{
    tf_reader r;
    *at = tf_rows_next(rows, ROW_RELAY, *at);
    *relay = *at != NULL ? read_key(*at, &r) : 0;
    return *at != NULL;
}

bool tf_mqtt_row_read_record(const tf_row *row, uint64_t *relay, tf_mqtt_record_id *id)
{
    tf_reader r;
    *relay = read_key(row, &r);
    tf_slice rest = tf_rd_bytes(&r, tf_rd_left(&r));
    if (!tf_rd_ok(&r) || tf_row_key(row).data[0] >= ROW_PART || rest.len == 0 || rest.len >= ID_MAX) {
        return false;
    }
    id->len = 1 + rest.len;
    id->bytes[0] = tf_row_key(row).data[0];
    memcpy(id->bytes + 1, rest.data, rest.len);
    return true;
}

bool tf_mqtt_row_read_relay(const tf_row *row, uint64_t *relay, uint64_t *last)
{
    tf_reader r;
    *relay = read_key(row, &r);
    tf_rd_init(&r, tf_row_value(row));
    *last = tf_rd_u64(&r);
    return tf_row_key(row).data[0] == ROW_RELAY;
}

static tf_err visit_content(const tf_mqtt_rows_reader *reader, tf_reader *key, tf_slice content)
{
    tf_reader r;
    tf_rd_init(&r, content);
    tf_slice name = tf_rd_u8(key) == LONG_KEY ? tf_rd_bytes(&r, tf_rd_len(&r, TF_MQTT_RECORD_KEY_MAX))
                                              : tf_rd_bytes(key, tf_rd_left(key));
    tf_slice value = tf_rd_bytes(&r, tf_rd_left(&r));
    return tf_rd_ok(&r) && tf_rd_ok(key) ? reader->visit(reader->ctx, name, value) : TF_OK;
}

static tf_err visit_row(const tf_mqtt_rows_reader *reader, const tf_row *row)
{
    tf_reader key;
    tf_reader r;
    tf_writer w;
    tf_rd_init(&r, tf_row_value(row));
    parts p = read_parts(&r);
    tf_slice last = tf_rd_bytes(&r, tf_rd_left(&r));
    if (read_key(row, &key) != reader->relay || !tf_rd_ok(&r)) {
        return TF_OK;
    }
    if (p.count == 0) {
        return visit_content(reader, &key, last);
    }
    size_t size = p.count * TF_MQTT_PIECE_MAX + last.len;
    uint8_t *content = tf_alloc(reader->mem, size);
    if (content == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_wr_init(&w, content, size);
    for (size_t i = 0; i < p.count; i++) {
        row_key name = part_key(reader->relay, p.name, i);
        tf_reader part = read_row(reader->rows, &name);
        tf_wr_bytes(&w, tf_rd_bytes(&part, TF_MQTT_PIECE_MAX));
    }
    tf_wr_bytes(&w, last);
    tf_err err = tf_wr_len(&w) == size ? visit_content(reader, &key, tf_slice_of(content, size)) : TF_OK;
    tf_free(reader->mem, content, size);
    return err;
}

tf_err tf_mqtt_rows_each(const tf_mqtt_rows_reader *reader, tf_mqtt_record_kind kind)
{
    tf_err err = TF_OK;
    for (const tf_row *row = NULL; err == TF_OK && (row = tf_rows_next(reader->rows, kind, row)) != NULL;) {
        err = visit_row(reader, row);
    }
    return err;
}

tf_err tf_mqtt_rows_take(tf_rows *rows, const tf_mqtt_rows_reader *reader, tf_mqtt_record_kind kind)
{
    for (const tf_row *row = tf_rows_next(rows, kind, NULL), *next = NULL; row != NULL; row = next) {
        tf_reader r;
        next = tf_rows_next(rows, kind, row);
        if (read_key(row, &r) != reader->relay) {
            continue;
        }
        tf_err err = reader->visit != NULL ? visit_row(reader, row) : TF_OK;
        if (err != TF_OK) {
            return err;
        }
        tf_rd_init(&r, tf_row_value(row));
        remove_parts(rows, reader->relay, read_parts(&r));
        tf_rows_remove(rows, tf_row_key(row));
    }
    return TF_OK;
}

tf_err tf_mqtt_rows_find(const tf_mqtt_rows_reader *reader, const tf_mqtt_record_id *id)
{
    row_key key = record_key(reader->relay, tf_slice_of(id->bytes, id->len));
    const tf_row *row = tf_rows_find(reader->rows, slice_of(&key));
    return row != NULL ? visit_row(reader, row) : TF_OK;
}

bool tf_mqtt_rows_has(const tf_rows *rows, uint64_t relay, const tf_mqtt_record_id *id)
{
    row_key key = record_key(relay, tf_slice_of(id->bytes, id->len));
    return tf_rows_find(rows, slice_of(&key)) != NULL;
}
