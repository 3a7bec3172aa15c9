/* Growing arrays, and the frame of blocks, references, parts and spans: version u8 | ... | XXH3-64 u64. Pure. */
#ifndef TF_NODE_STORE_DB_BYTES_H
#define TF_NODE_STORE_DB_BYTES_H

#include <xxhash.h>

#include "node/store/store.h"
#include "proto/wire.h"

#define TF_DB_SUM_LEN 8u

/* Returns an array with room for `wanted` > 0 items: `array` itself, or a larger copy that replaces it. NULL: out of
 * memory, and nothing has changed. */
static inline void *tf_db_grow(const tf_mem *mem, void *array, size_t *capacity, size_t wanted, size_t item_size)
{
    if (wanted <= *capacity) {
        return array;
    }
    size_t count = 64;
    while (count < wanted) {
        count *= 2;
    }
    void *larger = tf_store_grow(mem, array, capacity, count, item_size);
    return *capacity == count ? larger : NULL;
}

/* Appends the checksum of everything written, and returns the total length. */
static inline size_t tf_db_seal(tf_writer *w)
{
    tf_wr_u64(w, XXH3_64bits(w->start, tf_wr_len(w)));
    TF_ASSERT(tf_wr_ok(w));
    return tf_wr_len(w);
}

/* Sets *out to read the bytes between the version and the checksum. False: one of the two is wrong. */
static inline bool tf_db_unseal(tf_slice bytes, uint8_t version, tf_reader *out)
{
    if (bytes.len < 1 + TF_DB_SUM_LEN || bytes.data[0] != version) {
        return false;
    }
    size_t len = bytes.len - TF_DB_SUM_LEN;
    tf_reader sum;
    tf_rd_init(&sum, tf_slice_of(bytes.data + len, TF_DB_SUM_LEN));
    tf_rd_init(out, tf_slice_of(bytes.data + 1, len - 1));
    return tf_rd_u64(&sum) == XXH3_64bits(bytes.data, len);
}

#endif
