/* A span: the keys (S2) of generated client ids that share a channel, origin and instance, in counter order. Pure.
 *
 *     version u8 (1) | channel u64 | origin 32 | instance u64 | epoch u64 | key... | XXH3-64 of all before u64
 *     key: counter var | seq var | timestamp var | digest u64
 *
 * Each var is the difference from the previous key, or from 0 for the first. */
#ifndef TF_NODE_STORE_DB_SPAN_H
#define TF_NODE_STORE_DB_SPAN_H

#include "node/store/store.h"

#define TF_DB_SPAN_KEYS 80u /* four typical spans fill a database page */
#define TF_DB_SPAN_BYTES (65u + TF_DB_SPAN_KEYS * 32u)

/* What the keys of a span have in common. It has no padding, so memcmp compares it. */
typedef struct tf_db_series {
    uint64_t channel;
    uint64_t instance;
    tf_node_id origin;
} tf_db_series;

typedef struct tf_db_span {
    tf_db_series series;
    size_t count;
    uint64_t counters[TF_DB_SPAN_KEYS];
    tf_store_key keys[TF_DB_SPAN_KEYS];
} tf_db_span;

/* False: the span is full, or the key cannot follow its last one. */
TF_MUST_CHECK bool tf_db_span_add(tf_db_span *span, uint64_t counter, const tf_store_key *key);
/* The span must not be empty. Returns the length. */
size_t tf_db_span_write(const tf_db_span *span, uint8_t out[TF_DB_SPAN_BYTES]);
/* TF_ERR_DAMAGED. */
TF_MUST_CHECK tf_err tf_db_span_read(tf_slice bytes, tf_db_span *out);

#endif
