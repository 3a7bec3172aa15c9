/* A reference: a block (db_block.h) whose messages are records in one log segment. Pure.
 *
 *     version u8 (2) | channel u64 | first seq u64 | messages u32 | segment u64 | the log's key u64 | extent... |
 *     XXH3-64 of all before u64
 *     extent: distance from the end of the previous extent, or from the start of the file var | length var
 *
 * Joined in order, the extents are exactly the append records of the messages. */
#ifndef TF_NODE_STORE_DB_REF_H
#define TF_NODE_STORE_DB_REF_H

#include "node/store/index/db_block.h"
#include "node/store/log/log_segment.h"

#define TF_DB_REF_VERSION 2u
#define TF_DB_REF_BYTES (45u + TF_DB_BLOCK_MESSAGES * 8u)

typedef struct tf_db_extent {
    uint32_t start;
    uint32_t end;
} tf_db_extent;

typedef struct tf_db_ref {
    uint64_t channel;
    uint64_t first;
    uint64_t segment;
    uint64_t key;
    uint32_t count;
    uint32_t bytes; /* of all extents */
    size_t extent_count;
    tf_db_extent extents[TF_DB_BLOCK_MESSAGES];
} tf_db_ref;

/* Adds the next message to a reference that began as zeros. False: it is full, or the record cannot follow. The messages
 * of a reference always fit into one ordinary block. */
TF_MUST_CHECK bool tf_db_ref_add(tf_db_ref *ref, const tf_log_place *record);
/* Returns the length. */
size_t tf_db_ref_write(const tf_db_ref *ref, uint8_t out[TF_DB_REF_BYTES]);
/* False: the bytes are not a valid reference. */
TF_MUST_CHECK bool tf_db_ref_read(tf_slice bytes, tf_db_ref *out);

#endif
