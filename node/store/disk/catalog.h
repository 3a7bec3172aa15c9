/* What the store on disk has in memory of its channels: their state, their cursors, known damage, and the tail: the
 * newest messages, all those that are not in the index yet among them (S11). Pure. One thread.
 *
 * A tail block is one group of records as the log has it. Blocks are added in the order of their LSNs and leave in it;
 * a channel's part of the tail is a row of pointers to its records, the newest last. */
#ifndef TF_NODE_STORE_CATALOG_H
#define TF_NODE_STORE_CATALOG_H

#include "node/base/chain.h"
#include "node/base/numbered.h"
#include "node/store/log/log_segment.h"
#include "node/store/log/record.h"

struct tf_catalog_channel;

/* A message in the tail. */
typedef struct tf_tail_entry {
    const uint8_t *record;
    uint32_t size;
    bool is_message;
    bool is_void;  /* it changes nothing: what it names was lost, or is newer */
    bool is_delete; /* it owns its channel, to which older entries still point */
    bool is_followed;
    uint8_t id_end; /* the last byte of its client id */
    bool follows;   /* its key follows that of the previous entry (tf_key_follows), which is in the map for both */
    uint64_t hash;  /* of its key's group, unless it follows */
    tf_chain same_hash;
    struct tf_catalog_channel *channel;
} tf_tail_entry;

typedef struct tf_tail_block {
    struct tf_tail_block *next; /* the newer one */
    struct tf_tail_block *next_to_apply;
    uint64_t first_lsn;
    uint64_t last_lsn;
    tf_log_place place; /* of its records; unknown after a recovery */
    size_t size; /* of this block, in all */
    uint8_t *bytes; /* the records, one after the other; in this block */
    size_t len;
    size_t count;
    tf_tail_entry entries[]; /* one a record */
} tf_tail_block;

typedef struct tf_catalog_cursor {
    struct tf_catalog_cursor *next;
    tf_store_cursor position;
    uint8_t name[TF_CURSOR_NAME_MAX];
} tf_catalog_cursor;

typedef struct tf_catalog_channel {
    tf_chain same_hash;
    tf_store_channel state; /* its name is below; `bytes` and `timeline` are not kept up to date */
    _Atomic uint64_t trimmed; /* bytes of state.appended that are gone; set by the applier thread */
    tf_store_timeline timeline;
    uint64_t refused_in;    /* the last group in which an append was refused */
    bool is_suspect;        /* the end of its numbering may be lost (disk.c, at the start) */
    tf_catalog_cursor *cursors;
    size_t cursor_count;
    tf_tail_entry **tail; /* a ring; NULL in it: lost */
    size_t tail_capacity; /* a power of two, or 0 */
    size_t tail_start;
    size_t reserved;   /* appends that are to come */
    size_t tail_count; /* the newest seqs that are not in a gap */
    size_t recent;     /* the place of the last block that was read from the index (disk_read.c) */
    uint8_t name[TF_CHANNEL_NAME_MAX];
} tf_catalog_channel;

typedef struct tf_catalog {
    const tf_mem *mem;
    uint64_t hash_key;
    tf_map names; /* hash -> tf_catalog_channel, chained */
    tf_map keys;  /* hash -> tf_tail_entry, chained: of the tail */
    tf_numbered channels;
    uint64_t last_number; /* including deleted channels */
    tf_tail_block *oldest;
    tf_tail_block *newest;
    size_t tail_bytes;
    size_t tail_blocks;
    size_t reserved;   /* of all channels */
    uint64_t messages; /* that are kept */
    uint64_t trimmed_bytes; /* an estimate of what trims have removed since the owner reset it */
    tf_store_damage *damage; /* sorted by nothing */
    size_t damage_count;
    size_t damage_capacity;
} tf_catalog;

#define TF_CATALOG_DAMAGE_MAX 65536u /* ranges; what is found beyond is answered, but not remembered */

void tf_catalog_init(tf_catalog *catalog, const tf_mem *mem, uint64_t hash_key);
void tf_catalog_clear(tf_catalog *catalog);

/* A channel with that state (state->number says which). TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_catalog_add(tf_catalog *catalog, const tf_store_channel *state, tf_catalog_channel **out);
/* Frees a channel that has no tail. */
void tf_catalog_remove(tf_catalog *catalog, tf_catalog_channel *channel);
/* NULL: there is none. */
tf_catalog_channel *tf_catalog_by_name(const tf_catalog *catalog, tf_slice name);
tf_catalog_channel *tf_catalog_by_number(const tf_catalog *catalog, uint64_t number);

/* The hash of a key of S2, for lookups. */
uint64_t tf_catalog_key_hash(const tf_catalog *catalog, uint64_t channel, const tf_node_id *origin, tf_slice client_id);
/* The same for the tail and the filter, in which generated client ids that differ only in the last two digits of their
 * counter form a group with one hash. */
typedef struct tf_key_group {
    uint64_t hash;
    uint64_t instance;
    uint64_t counter; /* 0: the id is not a generated one */
} tf_key_group;
tf_key_group tf_catalog_key_group(const tf_catalog *catalog, uint64_t channel, const tf_node_id *origin, tf_slice client_id);
/* True only if `id` is a later id in the group of `generated`. Much cheaper than computing the group. */
bool tf_key_follows(tf_slice generated, tf_slice id);

/* Makes room for one more append to that channel, beside those that were reserved and not applied yet, so that applying
 * it cannot fail. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_catalog_reserve(tf_catalog *catalog, tf_catalog_channel *channel);
/* All reservations of the channel are over: what was reserved was applied or refused. */
void tf_catalog_unreserve(tf_catalog *catalog, tf_catalog_channel *channel);
/* Applies a block of committed records, which becomes the newest of the tail; it is the catalog's from now on. What a
 * replay must survive: an append beyond head + 1 leaves a damaged range, a record of a channel that is not there is
 * skipped. TF_ERR_NOMEM, LIMIT_ITEMS: part of it was not applied (what was not reserved). */
TF_MUST_CHECK tf_err tf_catalog_apply(tf_catalog *catalog, tf_tail_block *block);
/* The oldest block leaves the tail: it is in the index. Not freed. */
tf_tail_block *tf_catalog_evict(tf_catalog *catalog);

/* The message in the tail, or NULL. */
const tf_tail_entry *tf_catalog_tail(const tf_catalog_channel *channel, uint64_t seq);
/* The first seq of the tail; head + 1 when it is empty. */
uint64_t tf_catalog_tail_first(const tf_catalog_channel *channel);
/* TF_OK; TF_ERR_CLOSED: not in the tail. */
tf_err tf_catalog_find(const tf_catalog *catalog, const tf_catalog_channel *channel, const tf_node_id *origin,
                       tf_slice client_id, tf_store_key *out);

/* Where the pointer to that cursor is, or would be. */
tf_catalog_cursor **tf_catalog_cursor_place(tf_catalog_channel *channel, const tf_node_id *owner, tf_slice name);
/* As in tf_store_table. */
tf_err tf_catalog_cursor_find(const tf_catalog *catalog, uint64_t number, const tf_node_id *owner, tf_slice name,
                              tf_store_cursor *out);
bool tf_catalog_cursor_next(const tf_catalog *catalog, uint64_t number, size_t *position, tf_store_cursor *out);
/* Sets it, or deletes it (next 0). TF_ERR_NOMEM, LIMIT_ITEMS. */
TF_MUST_CHECK tf_err tf_catalog_set_cursor(tf_catalog *catalog, const tf_store_cursor *cursor);

/* Records a gap above the others and not above the head. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_catalog_add_gap(tf_catalog *catalog, tf_catalog_channel *channel, tf_store_gap gap);

/* Remembers that a range is lost; what is known already is not doubled. */
void tf_catalog_add_damage(tf_catalog *catalog, const tf_store_damage *damage);
/* The known damaged range that holds the seq; NULL: none. */
const tf_store_damage *tf_catalog_damage_at(const tf_catalog *catalog, uint64_t channel, uint64_t seq);

/* The decoded message of an entry. */
void tf_tail_read(const tf_tail_entry *entry, tf_stored *out);

#endif
