/* The channels of a store in memory: their state, names, cursors and known damage, and the effect of each op on them.
 * All stores use it. It holds no messages. Pure. One thread. */
#ifndef TF_NODE_STORE_CATALOG_H
#define TF_NODE_STORE_CATALOG_H

#include "node/base/chain.h"
#include "node/base/node_limits.h"
#include "node/base/numbered.h"
#include "node/store/stems.h"
#include "node/store/store.h"

typedef struct tf_catalog_cursor {
    tf_store_cursor position;
    uint8_t name[TF_CURSOR_NAME_MAX];
} tf_catalog_cursor;

typedef struct tf_catalog_channel {
    tf_chain same_hash;
    tf_store_channel state;   /* its name and timeline point to the members below; `bytes` is not kept up to date */
    _Atomic uint64_t trimmed; /* bytes of state.appended that are gone; see tf_catalog_set_trimmed */
    uint8_t *timeline;
    size_t timeline_capacity;
    bool is_table;               /* it is neither listed nor counted */
    uint64_t refused_in;         /* the last group in which an append was refused */
    tf_catalog_cursor **cursors; /* sorted by owner and name */
    size_t cursor_count;
    size_t cursor_capacity;
    void *extra; /* the store's own data: extra_size bytes, zero at first */
    uint8_t name[TF_CHANNEL_NAME_MAX];
} tf_catalog_channel;

typedef struct tf_catalog {
    const tf_mem *mem;
    uint64_t hash_key;
    size_t extra_size;
    tf_map names; /* hash -> tf_catalog_channel, chained */
    tf_numbered channels;
    tf_stems stems;          /* of those that are not tables */
    size_t cursors_max;      /* of a channel; TF_CURSORS_PER_CHANNEL until the store sets it */
    uint64_t last_number;    /* including deleted channels */
    size_t tables;           /* of `channels` */
    uint64_t messages;       /* that are kept, outside tables */
    _Atomic uint64_t bytes;  /* of those messages */
    uint64_t trimmed_bytes;  /* an estimate of what trims have removed since the owner reset it */
    tf_store_damage *damage; /* sorted by nothing */
    size_t damage_count;
    size_t damage_capacity;
    tf_positions positions;
} tf_catalog;

#define TF_CATALOG_DAMAGE_MAX 65536u /* ranges; what is found beyond is answered, but not remembered */

void tf_catalog_init(tf_catalog *catalog, const tf_mem *mem, uint64_t hash_key, size_t extra_size);
void tf_catalog_clear(tf_catalog *catalog);

/* A channel with that state (state->number says which). TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_catalog_add(tf_catalog *catalog, const tf_store_channel *state, tf_catalog_channel **out);
/* Applies a CREATE, whose `channel` is set. TF_ERR_NOMEM: nothing changed. */
TF_MUST_CHECK tf_err tf_catalog_create(tf_catalog *catalog, const tf_store_op *op, tf_catalog_channel **out);
/* Applies another op of a channel. An APPEND is above the head, and a message's timeline is reserved. After a DELETE the caller
 * owns the channel. TF_ERR_NOMEM, LIMIT_ITEMS: nothing changed. */
TF_MUST_CHECK tf_err tf_catalog_apply(tf_catalog *catalog, tf_catalog_channel *channel, const tf_store_op *op);
/* Makes room for a timeline of `len` bytes. False: out of memory. */
TF_MUST_CHECK bool tf_catalog_reserve_timeline(const tf_catalog *catalog, tf_catalog_channel *channel, size_t len);
/* Takes a channel out of the catalog. The caller owns it afterwards. */
void tf_catalog_remove(tf_catalog *catalog, tf_catalog_channel *channel);
void tf_catalog_free_channel(const tf_catalog *catalog, tf_catalog_channel *channel);
/* So many of the channel's appended bytes are gone. The number never falls. Any thread. */
void tf_catalog_set_trimmed(tf_catalog *catalog, tf_catalog_channel *channel, uint64_t bytes);
/* Takes over the state of a channel that another relay has changed. It keeps its name. */
void tf_catalog_replace_state(tf_catalog *catalog, tf_catalog_channel *channel, const tf_store_channel *state);
/* The number of channels that are not tables. */
size_t tf_catalog_count(const tf_catalog *catalog);
/* NULL: there is none. */
tf_catalog_channel *tf_catalog_by_name(const tf_catalog *catalog, tf_slice name);
tf_catalog_channel *tf_catalog_by_number(const tf_catalog *catalog, uint64_t number);
/* As channel_next_under in tf_store_table. NULL: the end. */
const tf_catalog_channel *tf_catalog_next_under(const tf_catalog *catalog, tf_slice stem, uint64_t *position);

/* The hash of a key of S2, for lookups. */
uint64_t tf_catalog_key_hash(const tf_catalog *catalog, uint64_t channel, const tf_node_id *origin, tf_slice client_id);

/* NULL: there is none. */
tf_catalog_cursor *tf_catalog_cursor_of(const tf_catalog_channel *channel, const tf_node_id *owner, tf_slice name);
/* Sets it, or deletes it (next 0). TF_ERR_NOMEM, LIMIT_ITEMS. */
TF_MUST_CHECK tf_err tf_catalog_set_cursor(tf_catalog *catalog, const tf_store_cursor *cursor);

/* Records a gap above the others and not above the head. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_catalog_add_gap(tf_catalog *catalog, tf_catalog_channel *channel, tf_store_gap gap);

/* Remembers that a range is lost; what is known already is not doubled. Returns by how many messages the ranges grew. */
uint64_t tf_catalog_add_damage(tf_catalog *catalog, const tf_store_damage *damage);
/* The known damaged range that holds the seq; NULL: none. */
const tf_store_damage *tf_catalog_damage_at(const tf_catalog *catalog, uint64_t channel, uint64_t seq);

/* Functions for tf_store_table. `ctx` is a catalog, or a struct whose first member is one. */
tf_err tf_catalog_channel_find(void *ctx, tf_slice name, tf_store_channel *out);
bool tf_catalog_channel_next(void *ctx, uint64_t *position, tf_store_channel *out);
bool tf_catalog_channel_next_under(void *ctx, tf_slice stem, uint64_t *position, tf_store_channel *out);
tf_store_totals tf_catalog_get_totals(void *ctx);
size_t tf_catalog_cursor_limit(void *ctx);
tf_err tf_catalog_cursor_find(void *ctx, uint64_t number, const tf_node_id *owner, tf_slice name, tf_store_cursor *out);
bool tf_catalog_cursor_next(void *ctx, uint64_t number, size_t *position, tf_store_cursor *out);
const tf_positions *tf_catalog_positions(void *ctx);
bool tf_catalog_damage_next(void *ctx, size_t *position, tf_store_damage *out);

#endif
