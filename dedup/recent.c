#include "dedup/recent.h"

#include "dedup/bloom.h"

static_assert(sizeof(tf_recent_key) == TF_NODE_ID_LEN + 16, "keys are hashed and compared as bytes");

typedef struct entry {
    tf_recent_key key;
    uint64_t hash;
    tf_time expires;
    struct entry *newer;
    struct entry *same_bucket;
} entry;

struct tf_recent {
    tf_recent_config config;
    const tf_mem *mem;
    tf_bloom *filter;
    entry *oldest;
    entry *newest;
    size_t count;
    size_t bucket_count;
    entry *buckets[];
};

tf_err tf_recent_new(tf_recent **out, const tf_recent_config *config, const tf_mem *mem)
{
    size_t buckets = config->capacity / 4 + 1;
    tf_recent *recent = tf_alloc(mem, sizeof(*recent) + buckets * sizeof(entry *));
    if (recent == NULL) {
        return TF_ERR_NOMEM;
    }
    *recent = (tf_recent){.config = *config, .mem = mem, .bucket_count = buckets};
    /* One half takes as many keys as the set, so the filter never forgets a key that the set holds. */
    tf_bloom_config filter = {(buckets / 8 + 1) * TF_BLOOM_BLOCK, config->capacity, config->hash_key};
    tf_err err = tf_bloom_new(&recent->filter, &filter, mem);
    if (err != TF_OK) {
        tf_recent_free(recent);
        return err;
    }
    *out = recent;
    return TF_OK;
}

static void forget_oldest(tf_recent *recent)
{
    entry *oldest = recent->oldest;
    entry **link = &recent->buckets[oldest->hash % recent->bucket_count];
    while (*link != oldest) {
        link = &(*link)->same_bucket;
    }
    *link = oldest->same_bucket;
    recent->oldest = oldest->newer;
    recent->count--;
    tf_free(recent->mem, oldest, sizeof(*oldest));
}

void tf_recent_free(tf_recent *recent)
{
    if (recent == NULL) {
        return;
    }
    while (recent->oldest != NULL) {
        forget_oldest(recent);
    }
    tf_bloom_free(recent->filter);
    tf_free(recent->mem, recent, sizeof(*recent) + recent->bucket_count * sizeof(entry *));
}

bool tf_recent_has(const tf_recent *recent, tf_time now, const tf_recent_key *key)
{
    uint64_t hash = tf_bloom_hash(recent->filter, tf_slice_of(key, sizeof(*key)));
    if (!tf_bloom_may_hold(recent->filter, hash)) {
        return false;
    }
    for (const entry *at = recent->buckets[hash % recent->bucket_count]; at != NULL; at = at->same_bucket) {
        if (memcmp(&at->key, key, sizeof(*key)) == 0) {
            return now < at->expires;
        }
    }
    return false;
}

tf_err tf_recent_add(tf_recent *recent, tf_time now, const tf_recent_key *key)
{
    entry *added = tf_alloc(recent->mem, sizeof(*added));
    if (added == NULL) {
        return TF_ERR_NOMEM;
    }
    while (recent->oldest != NULL && (recent->oldest->expires <= now || recent->count == recent->config.capacity)) {
        forget_oldest(recent);
    }
    uint64_t hash = tf_bloom_hash(recent->filter, tf_slice_of(key, sizeof(*key)));
    entry **bucket = &recent->buckets[hash % recent->bucket_count];
    *added = (entry){*key, hash, tf_time_add(now, recent->config.age), NULL, *bucket};
    *bucket = added;
    *(recent->oldest == NULL ? &recent->oldest : &recent->newest->newer) = added;
    recent->newest = added;
    recent->count++;
    tf_bloom_insert(recent->filter, hash);
    return TF_OK;
}
