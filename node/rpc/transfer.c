#include "node/rpc/transfer.h"

#include "node/rpc/service.h"
#include "paths/link_receipt.h"
#include "proto/mp.h"

#define IDS_PER_POOL (TF_PARTS_IDS / TF_TRANSFER_POOLS)
#define FIELDS_MAX 512u                /* bytes of a lone message's other fields that may stay in its join */
#define OFFSET_MAX (384u + FIELDS_MAX) /* of the bytes sent ahead: also an envelope, and 256 bytes of arguments */
#define HEADER_MAX TF_BODY_HEADER_MAX

static_assert(HEADER_MAX >= TF_PART_HEADER_MAX && TF_JOIN_HEADER_MAX >= TF_PART_HEADER_MAX, "room for either header");

struct tf_transfer {
    tf_transfer *next; /* among the discarded */
    uint64_t id;       /* a body gets it with its first bytes */
    uint64_t receipt;
    tf_sending how;
    size_t len;
    tf_slice ahead; /* the bytes of the copy that may go ahead */
    size_t sent;    /* of those, what the peer holds: 0 before the first part and after the last */
    unsigned pool;
    bool is_finished;
    uint8_t bytes[]; /* HEADER_MAX spare bytes, then the copy */
};

static uint64_t bit(uint64_t id)
{
    return UINT64_C(1) << id;
}

static size_t block_size(size_t len)
{
    return sizeof(tf_transfer) + HEADER_MAX + len;
}

/* TF_PARTS_IDS: there is none. */
static unsigned free_id(const tf_transfers *all, unsigned pool)
{
    for (unsigned id = pool * IDS_PER_POOL; id < (pool + 1) * IDS_PER_POOL; id++) {
        if ((all->used_ids & bit(id)) == 0) {
            return id;
        }
    }
    return TF_PARTS_IDS;
}

static bool is_bulk(unsigned pool)
{
    return pool >= TF_TRANSFER_POOLS;
}

static size_t reservation(unsigned pool, size_t len)
{
    return is_bulk(pool) ? len + TF_BODY_OVERHEAD : len;
}

/* Bodies have ids enough, but hundreds that take turns would all arrive late. */
bool tf_transfers_have_room(const tf_transfers *all, unsigned pool, size_t len)
{
    return reservation(pool, len) <= all->pool_size - all->reserved[pool] &&
           (is_bulk(pool) ? all->unfinished[pool] < IDS_PER_POOL : free_id(all, pool) < TF_PARTS_IDS);
}

/* Of a lone send or activity only the field `body` goes ahead, so that the others can take their compact form. */
static tf_slice choose_ahead(const tf_conn *conn, tf_slice args)
{
    tf_reader r;
    if (args.len >= TF_COMPACT_MAX || conn->config.session.remote.max_message < TF_COMPACT_ROOM) {
        return args;
    }
    tf_rd_init(&r, args);
    for (size_t pairs = tf_mp_rd_map(&r, args.len); pairs > 0 && tf_rd_ok(&r); pairs--) {
        if (tf_slice_eq(tf_mp_rd_str(&r, args.len), tf_slice_str("body"))) {
            tf_slice body = tf_mp_rd_bin(&r, args.len);
            return body.len > 0 && args.len - body.len <= FIELDS_MAX ? body : args;
        }
        tf_mp_skip(&r);
    }
    return args;
}

tf_err tf_transfer_new(tf_transfer **out, tf_transfers *all, unsigned pool, uint64_t stream, tf_slice bytes)
{
    if (!tf_transfers_have_room(all, pool, bytes.len)) {
        return TF_ERR_AGAIN;
    }
    tf_transfer *transfer = tf_alloc(all->mem, block_size(bytes.len));
    if (transfer == NULL) {
        return TF_ERR_NOMEM;
    }
    *transfer = (tf_transfer){.how = {.stream = stream, .is_bulk = is_bulk(pool)}, .len = bytes.len, .pool = pool};
    memset(transfer->bytes, 0, HEADER_MAX);
    memcpy(transfer->bytes + HEADER_MAX, bytes.data, bytes.len);
    transfer->ahead = tf_transfer_bytes(transfer);
    if (is_bulk(pool)) {
        transfer->ahead = choose_ahead(all->conn, transfer->ahead);
    } else {
        transfer->id = free_id(all, pool);
        all->used_ids |= bit(transfer->id);
    }
    all->reserved[pool] += reservation(pool, bytes.len);
    all->unfinished[pool]++;
    *out = transfer;
    return TF_OK;
}

static void release(tf_transfers *all, tf_transfer *transfer)
{
    all->reserved[transfer->pool] -= reservation(transfer->pool, transfer->len);
    tf_free(all->mem, transfer, block_size(transfer->len));
}

void tf_transfer_free(tf_transfers *all, tf_transfer *transfer)
{
    if (!transfer->is_finished) {
        all->unfinished[transfer->pool]--;
    }
    if (!transfer->how.is_bulk) {
        all->cancelled_ids |= transfer->sent > 0 ? bit(transfer->id) : 0;
        all->used_ids &= ~bit(transfer->id);
    } else if (transfer->sent > 0) {
        transfer->next = all->discarded;
        all->discarded = transfer;
        return;
    }
    release(all, transfer);
}

static void release_discarded(tf_transfers *all)
{
    tf_transfer *transfer = all->discarded;
    all->discarded = transfer->next;
    release(all, transfer);
}

void tf_transfers_clear(tf_transfers *all)
{
    while (all->discarded != NULL) {
        release_discarded(all);
    }
}

void tf_transfer_finish(tf_transfers *all, tf_transfer *transfer, bool once)
{
    all->unfinished[transfer->pool]--;
    transfer->is_finished = true;
    transfer->how.once = once;
}

void tf_transfer_set_receipt(tf_transfer *transfer, uint64_t receipt)
{
    transfer->receipt = receipt;
}

unsigned tf_transfer_pool(const tf_transfer *transfer)
{
    return transfer->pool;
}

bool tf_transfer_is_bulk(const tf_transfer *transfer)
{
    return transfer->how.is_bulk;
}

size_t tf_transfer_left(const tf_transfer *transfer)
{
    return transfer->ahead.len - transfer->sent;
}

tf_slice tf_transfer_bytes(const tf_transfer *transfer)
{
    return tf_slice_of(transfer->bytes + HEADER_MAX, transfer->len);
}

static tf_slice encode(const tf_part_header *header, uint8_t out[TF_PART_HEADER_MAX])
{
    tf_writer w;
    tf_wr_init(&w, out, TF_PART_HEADER_MAX);
    tf_part_write_header(&w, header);
    return tf_slice_of(out, tf_wr_len(&w));
}

tf_err tf_transfers_send_cancels(tf_transfers *all, tf_time now)
{
    uint8_t bytes[TF_PART_HEADER_MAX];
    for (unsigned id = 0; all->cancelled_ids != 0; id++) {
        if ((all->cancelled_ids & bit(id)) == 0) {
            continue;
        }
        tf_err err = tf_link_send(all->conn->link, now, encode(&(tf_part_header){TF_PART_CANCEL, id, 0}, bytes));
        if (err != TF_OK) {
            return err;
        }
        all->cancelled_ids &= ~bit(id);
    }
    return TF_OK;
}

static tf_slice encode_body(tf_body_type type, uint64_t id, uint8_t out[HEADER_MAX])
{
    tf_writer w;
    tf_wr_init(&w, out, HEADER_MAX);
    tf_body_write_header(&w, &(tf_body_header){.type = type, .id = id});
    return tf_slice_of(out, tf_wr_len(&w));
}

tf_err tf_transfers_send_discards(tf_transfers *all, tf_time now)
{
    uint8_t bytes[HEADER_MAX];
    while (all->discarded != NULL) {
        tf_err err = tf_link_send_bulk(all->conn->link, now, encode_body(TF_BODY_DISCARD, all->discarded->id, bytes));
        if (err != TF_OK) {
            return err;
        }
        release_discarded(all);
    }
    return TF_OK;
}

static tf_slice next_header(const tf_transfers *all, const tf_transfer *transfer, uint8_t out[HEADER_MAX])
{
    if (transfer->how.is_bulk) {
        return encode_body(TF_BODY_DATA, transfer->sent == 0 ? all->next_body : transfer->id, out);
    }
    tf_part_type type = transfer->sent == 0 ? TF_PART_FIRST : TF_PART_NEXT;
    return encode(&(tf_part_header){type, (unsigned)transfer->id, (uint32_t)transfer->len}, out);
}

/* A part of up to `size` bytes. If that is larger than `max`, it goes only if compression makes it fit. */
static tf_err send_part(tf_transfers *all, tf_transfer *transfer, size_t size, size_t max)
{
    uint8_t room[HEADER_MAX];
    uint8_t saved[HEADER_MAX];
    tf_slice header = next_header(all, transfer, room);
    tf_batch_values values;
    tf_batch_find_values(tf_transfer_bytes(transfer), &values);
    const tf_excerpt excerpt = {&values, transfer->sent, header.len};
    /* The header briefly replaces the bytes before the part, which saves a copy. */
    uint8_t *start = transfer->bytes + (transfer->ahead.data - transfer->bytes) + transfer->sent - header.len;
    memcpy(saved, start, header.len);
    memcpy(start, header.data, header.len);
    size_t most = header.len + tf_transfer_left(transfer);
    tf_slice part = tf_slice_of(start, size < most ? size : most);
    tf_link_receipt_select(all->conn->link, transfer->receipt);
    tf_err err = size > max ? tf_conn_send_compressed(all->conn, part, max, transfer->how)
                            : tf_conn_send(all->conn, part, &excerpt, transfer->how);
    tf_link_receipt_select(all->conn->link, 0);
    memcpy(start, saved, header.len);
    if (err != TF_OK) {
        return err;
    }
    if (transfer->how.is_bulk && transfer->sent == 0) {
        transfer->id = all->next_body++;
    }
    transfer->sent += part.len - header.len;
    return TF_OK;
}

tf_err tf_transfer_send_next(tf_transfers *all, tf_transfer *transfer, size_t size)
{
    size_t left = tf_transfer_left(transfer);
    TF_ASSERT(all->cancelled_ids == 0 && size > HEADER_MAX && size < left);
    size_t capacity = tf_conn_capacity(all->conn, transfer->how.stream, size);
    tf_err err = send_part(all, transfer, capacity < left || transfer->how.is_bulk ? capacity : left - 1, size);
    return err == TF_ERR_LIMIT_BYTES ? send_part(all, transfer, size, size) : err;
}

tf_err tf_transfer_send_tail(tf_transfers *all, tf_transfer *transfer)
{
    return tf_transfer_left(transfer) == 0 ? TF_OK : send_part(all, transfer, SIZE_MAX, SIZE_MAX);
}

/* SIZE_MAX: the message does not contain the parts that were sent. */
static size_t find_sent(const tf_transfer *transfer, tf_slice message)
{
    if (transfer->sent == 0 || transfer->sent >= message.len) {
        return SIZE_MAX;
    }
    for (size_t offset = 0; offset <= OFFSET_MAX && offset + transfer->sent <= message.len; offset++) {
        if (memcmp(message.data + offset, transfer->ahead.data, transfer->sent) == 0) {
            return offset;
        }
    }
    return SIZE_MAX;
}

/* Sends the message without the bytes at `offset`, which the peer holds. */
static tf_err send_rest(tf_transfers *all, tf_transfer *transfer, tf_slice message, size_t offset)
{
    size_t tail = offset + transfer->sent;
    size_t size = TF_JOIN_HEADER_MAX + message.len - transfer->sent;
    uint8_t *part = tf_alloc(all->mem, size);
    if (part == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_writer w;
    tf_wr_init(&w, part, size);
    if (transfer->how.is_bulk) {
        tf_body_write_header(&w, &(tf_body_header){TF_BODY_JOIN, transfer->id, transfer->sent, offset});
    } else {
        tf_part_write_header(&w, &(tf_part_header){TF_PART_LAST, (unsigned)transfer->id, (uint32_t)offset});
    }
    tf_wr_bytes(&w, tf_slice_of(message.data, offset));
    tf_wr_bytes(&w, tf_slice_of(message.data + tail, message.len - tail));
    tf_slice rest = tf_slice_of(part, tf_wr_len(&w));
    tf_err err = TF_OK;
    if (transfer->how.is_bulk) { /* a join does not shrink, which must not count against its stream */
        err = tf_conn_send_encoded(all->conn, rest, (tf_sending){.stream = TF_STREAM_OPAQUE, .is_join = true});
    } else {
        tf_batch_values values;
        tf_batch_find_values(tf_transfer_bytes(transfer), &values);
        const tf_excerpt excerpt = {&values, transfer->sent, TF_PART_HEADER_MAX + offset};
        err = tf_conn_send(all->conn, rest, &excerpt, transfer->how);
    }
    tf_free(all->mem, part, size);
    if (err == TF_OK) {
        transfer->sent = 0;
    }
    return err;
}

tf_err tf_transfer_send_last(tf_transfers *all, tf_transfer *transfer, tf_slice message)
{
    uint8_t room[TF_COMPACT_ROOM];
    const tf_sending whole = {.stream = transfer->how.stream};
    size_t offset = find_sent(transfer, message);
    if (offset == SIZE_MAX) {
        return tf_conn_send(all->conn, message, NULL, whole);
    }
    if (transfer->ahead.len < transfer->len) {
        message = tf_conn_encode(all->conn, message, NULL, whole, room);
        offset = find_sent(transfer, message);
    }
    return offset == SIZE_MAX ? tf_conn_send_encoded(all->conn, message, whole)
                              : send_rest(all, transfer, message, offset);
}
