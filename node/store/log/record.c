#include "node/store/log/record.h"

#include <xxhash.h>

#include "proto/wire.h"

/* checksum(8) size(4) version(1) kind(1) lsn(8), then what the kind has (L20). */
#define CHECKED_FROM 8u
#define VERSION_AT 12u
#define VERSION 5u
#define FLAG_EXPIRES 1u
#define FLAG_META 2u
#define FLAG_TIMELINE 4u
#define FLAG_POSITION 8u

/* Numbers of kinds on the disk (L22): they never change their meaning. */
_Static_assert(TF_STORE_CREATE == 0 && TF_STORE_APPEND == 1 && TF_STORE_CLOSE == 2 && TF_STORE_TRIM == 3 &&
                   TF_STORE_FORGET == 4 && TF_STORE_EPOCH == 5 && TF_STORE_CURSOR == 6 && TF_STORE_DELETE == 7,
               "the kind of a record is that of its op plus 1");
#define KIND_GAP 9u
#define KIND_POSITION 10u

static uint64_t checksum(const uint8_t *record, size_t size, uint64_t key)
{
    return XXH3_64bits_withSeed(record + CHECKED_FROM, size - CHECKED_FROM, key);
}

/* -- writing ------------------------------------------------------------------------------------------------------- */

size_t tf_record_bound(const tf_store_op *op)
{
    const tf_stored *m = &op->message;
    return TF_RECORD_HEADER + 128u + op->name.len + op->archive.len + op->cursor.name.len + m->client_id.len +
           m->meta.len + op->timeline.len + m->body.len + (tf_store_op_has_position(op) ? TF_POSITION_KEY_MAX : 0);
}

/* The lowest version that can express the op (L21). */
static uint8_t version_of(const tf_store_op *op)
{
    if (tf_store_op_has_position(op)) {
        return 5;
    }
    if (tf_store_op_creates_table(op)) {
        return 4;
    }
    if (op->skip != TF_SKIP_NONE || op->is_mirror || op->replaces != 0) {
        return 3;
    }
    return op->kind == TF_STORE_DELETE || (op->kind == TF_STORE_APPEND && op->timeline.len > 0) ? 2 : 1;
}

static uint8_t kind_of(const tf_store_op *op)
{
    if (op->kind == TF_STORE_POSITION) {
        return KIND_POSITION;
    }
    return (uint8_t)(op->skip != TF_SKIP_NONE ? KIND_GAP : (unsigned)op->kind + 1);
}

static void write_name(tf_writer *w, tf_slice name, size_t max)
{
    TF_ASSERT(name.len >= 1 && name.len <= max);
    tf_wr_u8(w, (uint8_t)name.len);
    tf_wr_bytes(w, name);
}

static void write_message(tf_writer *w, const tf_stored *m, tf_slice timeline, const tf_position_key *key)
{
    TF_ASSERT(m->meta.len <= TF_META_MAX && m->body.len <= TF_BODY_MAX && timeline.len <= TF_STORE_TIMELINE_MAX);
    tf_wr_u8(w, (uint8_t)((m->expires_ms != 0 ? FLAG_EXPIRES : 0) | (m->meta.len != 0 ? FLAG_META : 0) |
                          (timeline.len != 0 ? FLAG_TIMELINE : 0) | (key->lane != 0 ? FLAG_POSITION : 0)));
    tf_wr_var(w, m->seq);
    tf_wr_u64(w, m->epoch);
    tf_wr_u64(w, (uint64_t)m->timestamp_ms);
    if (m->expires_ms != 0) {
        tf_wr_u64(w, (uint64_t)m->expires_ms);
    }
    tf_wr_bytes(w, tf_slice_of(m->origin.bytes, TF_NODE_ID_LEN));
    tf_wr_u64(w, m->instance);
    write_name(w, m->client_id, TF_CLIENT_ID_MAX);
    if (m->meta.len != 0) {
        tf_wr_var(w, m->meta.len);
        tf_wr_bytes(w, m->meta);
    }
    if (timeline.len != 0) {
        tf_wr_var(w, timeline.len);
        tf_wr_bytes(w, timeline);
    }
    if (key->lane != 0) {
        tf_position_key_write(w, key);
    }
    tf_wr_bytes(w, m->body);
}

static void write_cursor(tf_writer *w, const tf_store_cursor *c)
{
    tf_wr_bytes(w, tf_slice_of(c->owner.bytes, TF_NODE_ID_LEN));
    write_name(w, c->name, TF_CURSOR_NAME_MAX);
    tf_wr_u64(w, c->epoch);
    tf_wr_var(w, c->next);
    tf_wr_u64(w, (uint64_t)c->moved_ms);
}

static void write_create(tf_writer *w, const tf_store_op *op)
{
    tf_wr_u64(w, op->epoch);
    write_name(w, op->name, TF_CHANNEL_NAME_MAX);
    if (version_of(op) == 3) {
        tf_wr_u8(w, op->is_mirror ? 1 : 0);
        tf_wr_var(w, op->replaces);
    }
    if (op->replaces != 0) {
        write_name(w, op->archive, TF_CHANNEL_NAME_MAX);
    }
}

static void write_gap(tf_writer *w, const tf_store_op *op)
{
    tf_wr_var(w, op->seq);
    tf_wr_var(w, op->message.seq);
    tf_wr_u8(w, (uint8_t)op->skip);
}

static void write_fields(tf_writer *w, const tf_store_op *op)
{
    tf_wr_var(w, op->kind == TF_STORE_CURSOR ? op->cursor.channel : op->channel);
    switch (op->kind) {
    case TF_STORE_CREATE:
        write_create(w, op);
        return;
    case TF_STORE_APPEND:
        if (op->skip != TF_SKIP_NONE) {
            write_gap(w, op);
        } else {
            write_message(w, &op->message, op->timeline, &op->position.key);
        }
        return;
    case TF_STORE_CLOSE:
    case TF_STORE_DELETE:
        return;
    case TF_STORE_TRIM:
        tf_wr_var(w, op->seq);
        return;
    case TF_STORE_FORGET:
        tf_wr_u64(w, (uint64_t)op->time_ms);
        return;
    case TF_STORE_EPOCH:
        tf_wr_u64(w, op->epoch);
        return;
    case TF_STORE_CURSOR:
        write_cursor(w, &op->cursor);
        return;
    case TF_STORE_POSITION:
        tf_position_write(w, &op->position);
        return;
    }
    TF_UNREACHABLE();
}

size_t tf_record_write(uint8_t *out, size_t cap, uint64_t key, uint64_t lsn, const tf_store_op *op)
{
    tf_writer w;
    TF_ASSERT(cap >= tf_record_bound(op));
    tf_wr_init(&w, out + TF_RECORD_HEADER, cap - TF_RECORD_HEADER);
    write_fields(&w, op);
    TF_ASSERT(tf_wr_ok(&w));
    size_t size = TF_RECORD_HEADER + tf_wr_len(&w);
    tf_wr_init(&w, out + CHECKED_FROM, TF_RECORD_HEADER - CHECKED_FROM);
    tf_wr_u32(&w, (uint32_t)size);
    tf_wr_u8(&w, version_of(op));
    tf_wr_u8(&w, kind_of(op));
    tf_wr_u64(&w, lsn);
    tf_wr_init(&w, out, CHECKED_FROM);
    tf_wr_u64(&w, checksum(out, size, key));
    return size;
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

/* A reader of the record's own bytes that stands behind its size; false: they cannot be one. */
static bool begin(tf_reader *r, tf_slice in, size_t *size)
{
    tf_rd_init(r, in);
    (void)tf_rd_bytes(r, CHECKED_FROM);
    *size = tf_rd_u32(r);
    return tf_rd_ok(r) && *size >= TF_RECORD_HEADER && *size <= TF_RECORD_MAX && *size <= in.len;
}

bool tf_record_peek(tf_slice in, size_t *size, uint64_t *lsn)
{
    tf_reader r;
    if (!begin(&r, in, size)) {
        return false;
    }
    (void)tf_rd_u16(&r);
    *lsn = tf_rd_u64(&r);
    return true;
}

static tf_slice read_name(tf_reader *r, size_t max)
{
    tf_slice name = tf_rd_bytes(r, tf_rd_u8(r));
    if (name.len == 0 || name.len > max) {
        tf_rd_fail(r);
    }
    return name;
}

static void read_node_id(tf_reader *r, tf_node_id *out)
{
    tf_slice bytes = tf_rd_bytes(r, TF_NODE_ID_LEN);
    if (bytes.len == TF_NODE_ID_LEN) {
        memcpy(out->bytes, bytes.data, TF_NODE_ID_LEN);
    }
}

/* A time, or a part that is there only if its flag is: 0 would be another record of the same op. */
static int64_t read_expires(tf_reader *r)
{
    int64_t expires_ms = (int64_t)tf_rd_u64(r);
    if (expires_ms == 0) {
        tf_rd_fail(r);
    }
    return expires_ms;
}

static tf_slice read_part(tf_reader *r, size_t max)
{
    tf_slice part = tf_rd_bytes(r, tf_rd_len(r, max));
    if (part.len == 0) {
        tf_rd_fail(r);
    }
    return part;
}

static void read_message(tf_reader *r, tf_stored *m, tf_slice *timeline, tf_position_key *key)
{
    unsigned flags = tf_rd_u8(r);
    if ((flags & ~(FLAG_EXPIRES | FLAG_META | FLAG_TIMELINE | FLAG_POSITION)) != 0) {
        tf_rd_fail(r);
    }
    m->seq = tf_rd_var(r);
    m->epoch = tf_rd_u64(r);
    m->timestamp_ms = (int64_t)tf_rd_u64(r);
    m->expires_ms = (flags & FLAG_EXPIRES) != 0 ? read_expires(r) : 0;
    read_node_id(r, &m->origin);
    m->instance = tf_rd_u64(r);
    m->client_id = read_name(r, TF_CLIENT_ID_MAX);
    m->meta = (flags & FLAG_META) != 0 ? read_part(r, TF_META_MAX) : tf_slice_of(NULL, 0);
    *timeline = (flags & FLAG_TIMELINE) != 0 ? read_part(r, TF_STORE_TIMELINE_MAX) : tf_slice_of(NULL, 0);
    if ((flags & FLAG_POSITION) != 0) {
        tf_position_key_read(r, key);
    }
    m->body = tf_rd_bytes(r, tf_rd_left(r));
    if (m->body.len > TF_BODY_MAX) {
        tf_rd_fail(r);
    }
}

static void read_cursor(tf_reader *r, tf_store_cursor *c)
{
    read_node_id(r, &c->owner);
    c->name = read_name(r, TF_CURSOR_NAME_MAX);
    c->epoch = tf_rd_u64(r);
    c->next = tf_rd_var(r);
    c->moved_ms = (int64_t)tf_rd_u64(r);
}

static void read_create(tf_reader *r, tf_store_op *op)
{
    op->epoch = tf_rd_u64(r);
    op->name = read_name(r, TF_CHANNEL_NAME_MAX);
    if (tf_rd_left(r) == 0) {
        return;
    }
    unsigned flags = tf_rd_u8(r);
    op->is_mirror = flags == 1;
    op->replaces = tf_rd_var(r);
    op->archive = op->replaces != 0 ? read_name(r, TF_CHANNEL_NAME_MAX) : tf_slice_of(NULL, 0);
    if (flags > 1 || version_of(op) != 3 || tf_slice_eq(op->name, op->archive)) {
        tf_rd_fail(r);
    }
}

static void read_gap(tf_reader *r, tf_store_op *op)
{
    op->seq = tf_rd_var(r);
    op->message.seq = tf_rd_var(r);
    op->skip = (tf_skip)tf_rd_u8(r);
    if (!tf_store_gap_is_valid(op->seq, op->message.seq, op->skip)) {
        tf_rd_fail(r);
    }
}

static tf_err read_fields(tf_reader *r, unsigned kind, tf_store_op *op)
{
    if (kind == 0 || kind > KIND_POSITION) {
        return TF_ERR_DAMAGED;
    }
    op->kind = kind == KIND_GAP ? TF_STORE_APPEND : (tf_store_op_kind)(kind - 1);
    if (kind == KIND_POSITION) {
        op->kind = TF_STORE_POSITION;
    }
    op->channel = tf_rd_var(r);
    switch (op->kind) {
    case TF_STORE_CREATE:
        read_create(r, op);
        break;
    case TF_STORE_APPEND:
        if (kind == KIND_GAP) {
            read_gap(r, op);
        } else {
            read_message(r, &op->message, &op->timeline, &op->position.key);
        }
        break;
    case TF_STORE_CLOSE:
    case TF_STORE_DELETE:
        break;
    case TF_STORE_TRIM:
        op->seq = tf_rd_var(r);
        break;
    case TF_STORE_FORGET:
        op->time_ms = (int64_t)tf_rd_u64(r);
        break;
    case TF_STORE_EPOCH:
        op->epoch = tf_rd_u64(r);
        break;
    case TF_STORE_CURSOR:
        op->cursor.channel = op->channel;
        read_cursor(r, &op->cursor);
        break;
    case TF_STORE_POSITION:
        tf_position_read(r, &op->position);
        break;
    }
    return tf_rd_end(r) == TF_OK ? TF_OK : TF_ERR_DAMAGED;
}

tf_err tf_record_read_trusted(tf_slice in, tf_log_record *out)
{
    tf_reader r;
    size_t size = 0;
    if (!begin(&r, in, &size)) {
        return TF_ERR_DAMAGED;
    }
    r.end = in.data + size;
    unsigned version = tf_rd_u8(&r);
    unsigned kind = tf_rd_u8(&r);
    if (version > VERSION) {
        return TF_ERR_USAGE;
    }
    *out = (tf_log_record){.size = size, .lsn = tf_rd_u64(&r)};
    tf_err err = read_fields(&r, kind, &out->op);
    return err == TF_OK && version != version_of(&out->op) ? TF_ERR_DAMAGED : err;
}

tf_err tf_record_read(tf_slice in, uint64_t key, tf_log_record *out)
{
    tf_reader r;
    size_t size = 0;
    if (!begin(&r, in, &size)) {
        return TF_ERR_DAMAGED;
    }
    tf_rd_init(&r, tf_slice_of(in.data, CHECKED_FROM));
    if (tf_rd_u64(&r) != checksum(in.data, size, key)) {
        return TF_ERR_DAMAGED;
    }
    return tf_record_read_trusted(in, out);
}

tf_err tf_record_find(tf_slice *in, uint64_t key, uint64_t low, uint64_t high, tf_log_record *out)
{
    for (; in->len >= TF_RECORD_HEADER; in->data++, in->len--) {
        size_t size = 0;
        uint64_t lsn = 0;
        if (in->data[CHECKED_FROM] != 0 || in->data[VERSION_AT] == 0 || !tf_record_peek(*in, &size, &lsn)) {
            continue; /* the first two tests only make the search faster */
        }
        lsn &= ~TF_RECORD_LABEL;
        tf_err err = lsn >= low && lsn <= high ? tf_record_read(*in, key, out) : TF_ERR_DAMAGED;
        if (err != TF_ERR_DAMAGED) {
            return err;
        }
    }
    in->len = 0;
    return TF_ERR_CLOSED;
}
