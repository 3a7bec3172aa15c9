/* The newest messages of the disk store, in memory. They include all that are not in the index yet (S11). Pure. One
 * thread.
 *
 * A tail block is one group of records as the log has it. Blocks are added in the order of their LSNs and leave in it;
 * a channel's part of the tail is a row of pointers to its records, the newest last. */
#ifndef TF_NODE_STORE_TAIL_H
#define TF_NODE_STORE_TAIL_H

#include "node/store/catalog.h"
#include "node/store/log/log_segment.h"
#include "node/store/log/record.h"

/* A message in the tail. */
typedef struct tf_tail_entry {
    const uint8_t *record;
    uint32_t size;
    bool is_message;
    bool has_key;
    bool has_chosen_id; /* its key does not have a generated client id */
    bool is_void;       /* it changes nothing: what it names was lost, or is newer */
    bool is_delete;     /* it owns its channel, to which older entries still point */
    bool is_followed;
    uint8_t id_end; /* the last byte of its client id */
    bool follows;   /* its key follows that of the previous entry (tf_key_follows), which is in the map for both */
    uint64_t hash;  /* of its key's group, unless it follows */
    tf_chain same_hash;
    tf_catalog_channel *channel;
} tf_tail_entry;

typedef struct tf_tail_block {
    struct tf_tail_block *next; /* the newer one */
    struct tf_tail_block *next_to_apply;
    uint64_t first_lsn;
    uint64_t last_lsn;
    tf_log_place place; /* of its records; unknown after a recovery */
    size_t size;        /* of this block, in all */
    uint8_t *bytes;     /* the records, one after the other; in this block */
    size_t len;
    size_t count;
    tf_tail_entry entries[]; /* one a record */
} tf_tail_block;

/* The `extra` of a channel. */
typedef struct tf_tail_channel {
    tf_tail_entry **ring; /* NULL in it: lost */
    size_t capacity;      /* a power of two, or 0 */
    size_t start;
    size_t count;         /* the newest seqs that are not in a gap */
    size_t reserved;      /* appends that are to come */
    size_t recent;        /* the place of the last block that was read from the index (disk_read.c) */
    uint64_t labelled;    /* the writer's: the round in which it was last labelled (disk_labels.c) */
    uint64_t counted_lsn; /* see tf_disk_width */
    bool is_suspect;      /* the end of its numbering may be lost (disk_open.c) */
} tf_tail_channel;

typedef struct tf_tail {
    tf_catalog *catalog;
    tf_map keys; /* hash -> tf_tail_entry, chained */
    tf_tail_block *oldest;
    tf_tail_block *newest;
    size_t bytes;
    size_t blocks;
    size_t reserved; /* of all channels */
} tf_tail;

static inline tf_tail_channel *tf_tail_of(const tf_catalog_channel *channel)
{
    return channel->extra;
}

/* Also initializes the catalog. */
void tf_tail_init(tf_tail *tail, tf_catalog *catalog, const tf_mem *mem, uint64_t hash_key);
/* Also clears the catalog. All blocks must have been evicted. */
void tf_tail_clear(tf_tail *tail);

/* The hash of a key for the tail and the filter, in which generated client ids that differ only in the last two digits
 * of their counter form a group with one hash. */
typedef struct tf_key_group {
    uint64_t hash;
    uint64_t instance;
    uint64_t counter; /* 0: the id is not a generated one */
} tf_key_group;
tf_key_group tf_key_group_of(const tf_catalog *catalog, uint64_t channel, const tf_node_id *origin, tf_slice client_id);
/* True only if `id` is a later id in the group of `generated`. Much cheaper than computing the group. */
bool tf_key_follows(tf_slice generated, tf_slice id);

/* Makes room for one more append to that channel, beside those that were reserved and not applied yet, so that applying
 * it cannot fail. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_tail_reserve(tf_tail *tail, const tf_catalog_channel *channel);
/* All reservations of the channel are over: what was reserved was applied or refused. */
void tf_tail_unreserve(tf_tail *tail, const tf_catalog_channel *channel);
/* Applies a block of committed records to the catalog, and keeps it as the newest block of the tail. What a
 * replay must survive: an append beyond head + 1 leaves a damaged range, a record of a channel that is not there is
 * skipped. TF_ERR_NOMEM, LIMIT_ITEMS: part of it was not applied (what was not reserved). */
TF_MUST_CHECK tf_err tf_tail_apply(tf_tail *tail, tf_tail_block *block);
/* The oldest block leaves the tail: it is in the index. Not freed. */
tf_tail_block *tf_tail_evict(tf_tail *tail);

/* The message in the tail, or NULL. */
const tf_tail_entry *tf_tail_at(const tf_catalog_channel *channel, uint64_t seq);
/* The first seq of the tail; head + 1 when it is empty. */
uint64_t tf_tail_first(const tf_catalog_channel *channel);
/* TF_OK; TF_ERR_CLOSED: not in the tail. */
tf_err tf_tail_find(const tf_tail *tail, const tf_catalog_channel *channel, const tf_node_id *origin,
                    tf_slice client_id, tf_store_key *out);

/* Adds an entry for the record of `size` bytes that follows the block's earlier ones in `bytes`. */
void tf_tail_block_add(tf_tail_block *block, size_t size);
/* The decoded record of an entry. */
void tf_tail_record(const tf_tail_entry *entry, tf_log_record *out);
/* The decoded message of an entry. */
void tf_tail_read(const tf_tail_entry *entry, tf_stored *out);

typedef struct tf_tail_keys {
    uint64_t generated;
    uint64_t chosen;
} tf_tail_keys;

/* How many of the channel's messages after `seq` have a key. Those that have left the tail are not counted. */
tf_tail_keys tf_tail_count_keys(const tf_catalog_channel *channel, uint64_t seq);

#endif
