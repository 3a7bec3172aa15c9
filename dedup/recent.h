/* The flooded messages that were seen recently: a Bloom filter in front of an exact set whose entries expire.
 * Pure. Not thread-safe. */
#ifndef TF_DEDUP_RECENT_H
#define TF_DEDUP_RECENT_H

#include "proto/types.h"

typedef struct tf_recent tf_recent;

typedef struct tf_recent_key {
    tf_node_id sender;
    uint64_t instance;
    uint64_t seq;
} tf_recent_key;

typedef struct tf_recent_config {
    tf_time age;
    uint64_t hash_key; /* random */
    uint32_t capacity; /* at least 1; a full set forgets its oldest key early */
} tf_recent_config;

/* TF_ERR_NOMEM. Takes 6 bytes for each key of the capacity, and 80 for each key that it holds. */
TF_MUST_CHECK tf_err tf_recent_new(tf_recent **out, const tf_recent_config *config, const tf_mem *mem);
/* NULL is fine. */
void tf_recent_free(tf_recent *recent);
bool tf_recent_has(const tf_recent *recent, tf_time now, const tf_recent_key *key);
/* TF_ERR_NOMEM: nothing changed. */
TF_MUST_CHECK tf_err tf_recent_add(tf_recent *recent, tf_time now, const tf_recent_key *key);

#endif
