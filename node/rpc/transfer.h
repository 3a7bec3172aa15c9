/* The sender of parts (parts.h) and bodies (bodies.h): copies of unfinished messages, and their reservations at the peer. Pure.
 *
 * The peer's limit is divided into equal pools, so that the large messages of one class cannot keep out another's. */
#ifndef TF_NODE_RPC_TRANSFER_H
#define TF_NODE_RPC_TRANSFER_H

#include "node/rpc/conn.h"
#include "node/rpc/parts.h"

#define TF_TRANSFER_POOLS 4u /* for each sequence. Those of the main sequence have the lower numbers */
#define TF_ALL_POOLS ((size_t)2 * TF_TRANSFER_POOLS)

typedef struct tf_transfer tf_transfer;

/* To be embedded, with the first three members set and the others zero. */
typedef struct tf_transfers {
    const tf_mem *mem;
    tf_conn *conn;
    size_t pool_size; /* the largest message that can go in parts */
    size_t reserved[TF_ALL_POOLS];
    unsigned unfinished[TF_ALL_POOLS]; /* transfers before tf_transfer_finish */
    uint64_t used_ids;
    uint64_t cancelled_ids; /* of which the peer has yet to be told */
    uint64_t next_body;
    tf_transfer *discarded; /* bodies that keep their reservation until the peer is told */
} tf_transfers;

void tf_transfers_clear(tf_transfers *all);
bool tf_transfers_have_room(const tf_transfers *all, unsigned pool, size_t len);
/* Copies the bytes and reserves their size. `stream`: see compression.h. TF_ERR_AGAIN: the pool is full. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_transfer_new(tf_transfer **out, tf_transfers *all, unsigned pool, uint64_t stream,
                                     tf_slice bytes);
/* Gives the reservation back, and cancels the message unless its last part was sent. */
void tf_transfer_free(tf_transfers *all, tf_transfer *transfer);
/* Its message is being made, so only a tail is left. once: see tf_link_send_once. */
void tf_transfer_finish(tf_transfers *all, tf_transfer *transfer, bool once);
/* Its parts belong to this receipt of the link. */
void tf_transfer_set_receipt(tf_transfer *transfer, uint64_t receipt);
unsigned tf_transfer_pool(const tf_transfer *transfer);
bool tf_transfer_is_bulk(const tf_transfer *transfer);
size_t tf_transfer_left(const tf_transfer *transfer);
tf_slice tf_transfer_bytes(const tf_transfer *transfer);

/* These return the errors of tf_link_send, after which they may be repeated. Cancels must go before any other part. */
TF_MUST_CHECK tf_err tf_transfers_send_cancels(tf_transfers *all, tf_time now);
TF_MUST_CHECK tf_err tf_transfers_send_discards(tf_transfers *all, tf_time now);
/* Sends a part that takes up to `size` bytes on the link, header included. More than that must be left. */
TF_MUST_CHECK tf_err tf_transfer_send_next(tf_transfers *all, tf_transfer *transfer, size_t size);
/* Sends all that is left of a body. */
TF_MUST_CHECK tf_err tf_transfer_send_tail(tf_transfers *all, tf_transfer *transfer);
/* Sends a session message: as the last part or join if it contains the earlier ones, else whole. */
TF_MUST_CHECK tf_err tf_transfer_send_last(tf_transfers *all, tf_transfer *transfer, tf_slice message);

#endif
