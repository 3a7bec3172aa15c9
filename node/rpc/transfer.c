#include "node/rpc/transfer.h"

#include "node/rpc/service.h"

#define IDS_PER_POOL (TF_PARTS_IDS / TF_TRANSFER_POOLS)
#define OFFSET_MAX 384u /* of the offered bytes in a session message: its envelope, and 256 bytes of its arguments */

struct tf_transfer {
    unsigned id;
    uint64_t stream;
    size_t len;
    size_t sent;     /* what the peer holds: 0 before the first part and after the last */
    uint8_t bytes[]; /* TF_PART_HEADER_MAX spare bytes, then the copy */
};

static uint64_t bit(unsigned id)
{
    return UINT64_C(1) << id;
}

static size_t block_size(size_t len)
{
    return sizeof(tf_transfer) + TF_PART_HEADER_MAX + len;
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

bool tf_transfers_have_room(const tf_transfers *all, unsigned pool, size_t len)
{
    return len <= all->pool_size - all->reserved[pool] && free_id(all, pool) < TF_PARTS_IDS;
}

tf_err tf_transfer_new(tf_transfer **out, tf_transfers *all, unsigned pool, uint64_t stream, tf_slice bytes)
{
    if (!tf_transfers_have_room(all, pool, bytes.len)) {
        return TF_ERR_AGAIN;
    }
    unsigned id = free_id(all, pool);
    tf_transfer *transfer = tf_alloc(all->mem, block_size(bytes.len));
    if (transfer == NULL) {
        return TF_ERR_NOMEM;
    }
    *transfer = (tf_transfer){.id = id, .stream = stream, .len = bytes.len};
    memset(transfer->bytes, 0, TF_PART_HEADER_MAX);
    memcpy(transfer->bytes + TF_PART_HEADER_MAX, bytes.data, bytes.len);
    all->used_ids |= bit(id);
    all->reserved[pool] += bytes.len;
    *out = transfer;
    return TF_OK;
}

void tf_transfer_free(tf_transfers *all, tf_transfer *transfer)
{
    all->cancelled_ids |= transfer->sent > 0 ? bit(transfer->id) : 0;
    all->used_ids &= ~bit(transfer->id);
    all->reserved[transfer->id / IDS_PER_POOL] -= transfer->len;
    tf_free(all->mem, transfer, block_size(transfer->len));
}

size_t tf_transfer_left(const tf_transfer *transfer)
{
    return transfer->len - transfer->sent;
}

tf_slice tf_transfer_bytes(const tf_transfer *transfer)
{
    return tf_slice_of(transfer->bytes + TF_PART_HEADER_MAX, transfer->len);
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

/* A part of `size` bytes that is larger than `max` goes only if compression makes it fit. */
static tf_err send_part(tf_transfers *all, tf_transfer *transfer, size_t size, size_t max)
{
    uint8_t room[TF_PART_HEADER_MAX];
    uint8_t saved[TF_PART_HEADER_MAX];
    tf_part_type type = transfer->sent == 0 ? TF_PART_FIRST : TF_PART_NEXT;
    tf_slice header = encode(&(tf_part_header){type, transfer->id, (uint32_t)transfer->len}, room);
    tf_batch_values values;
    tf_batch_find_values(tf_transfer_bytes(transfer), &values);
    const tf_excerpt excerpt = {&values, transfer->sent, header.len};
    /* The header briefly replaces the bytes before the part, which saves a copy. */
    uint8_t *start = transfer->bytes + TF_PART_HEADER_MAX + transfer->sent - header.len;
    memcpy(saved, start, header.len);
    memcpy(start, header.data, header.len);
    tf_slice part = tf_slice_of(start, size);
    tf_err err = size > max ? tf_conn_send_compressed(all->conn, part, transfer->stream, max, false)
                            : tf_conn_send(all->conn, part, &excerpt, transfer->stream, false);
    memcpy(start, saved, header.len);
    transfer->sent += err == TF_OK ? size - header.len : 0;
    return err;
}

tf_err tf_transfer_send_next(tf_transfers *all, tf_transfer *transfer, size_t size)
{
    size_t left = tf_transfer_left(transfer);
    TF_ASSERT(all->cancelled_ids == 0 && size > TF_PART_HEADER_MAX && size < left);
    size_t capacity = tf_conn_capacity(all->conn, transfer->stream, size);
    tf_err err = send_part(all, transfer, capacity < left ? capacity : left - 1, size);
    return err == TF_ERR_LIMIT_BYTES ? send_part(all, transfer, size, size) : err;
}

/* SIZE_MAX: the message does not contain the parts that were sent. */
static size_t find_sent(const tf_transfer *transfer, tf_slice message)
{
    for (size_t offset = 0; transfer->sent > 0 && offset <= OFFSET_MAX && offset + transfer->sent < message.len;
         offset++) {
        if (memcmp(message.data + offset, transfer->bytes + TF_PART_HEADER_MAX, transfer->sent) == 0) {
            return offset;
        }
    }
    return SIZE_MAX;
}

tf_err tf_transfer_send_last(tf_transfers *all, tf_transfer *transfer, tf_slice message)
{
    size_t offset = find_sent(transfer, message);
    if (offset == SIZE_MAX) {
        return tf_conn_send(all->conn, message, NULL, transfer->stream, false);
    }
    size_t tail = offset + transfer->sent;
    size_t size = TF_PART_HEADER_MAX + message.len - transfer->sent;
    uint8_t *part = tf_alloc(all->mem, size);
    if (part == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_writer w;
    tf_wr_init(&w, part, size);
    tf_part_write_header(&w, &(tf_part_header){TF_PART_LAST, transfer->id, (uint32_t)offset});
    tf_wr_bytes(&w, tf_slice_of(message.data, offset));
    tf_wr_bytes(&w, tf_slice_of(message.data + tail, message.len - tail));
    tf_batch_values values;
    tf_batch_find_values(tf_transfer_bytes(transfer), &values);
    const tf_excerpt excerpt = {&values, transfer->sent, TF_PART_HEADER_MAX + offset};
    tf_err err = tf_conn_send(all->conn, tf_slice_of(part, tf_wr_len(&w)), &excerpt, transfer->stream, false);
    tf_free(all->mem, part, size);
    transfer->sent = err == TF_OK ? 0 : transfer->sent;
    return err;
}
