#include "node/store/positions.h"

#include <xxhash.h>

#include "node/base/chain.h"

typedef struct account {
    tf_chain same_hash;
    tf_sender sender;
    tf_list entries;
    tf_push_totals totals;
} account;

typedef struct entry {
    tf_position position;
    tf_chain same_hash;
    tf_list_node in_account;
    account *account;
} entry;

typedef struct origin_use {
    tf_chain same_origin;
    const account *account;
} origin_use;

typedef struct walk {
    size_t slot;
    tf_chain *next;
} walk;

/* The caller may free the result before the next step. */
static tf_chain *step(const tf_map *map, walk *w)
{
    uint64_t hash = 0;
    uint64_t value = 0;
    tf_chain *at = w->next;
    if (at == NULL && tf_map_next(map, &w->slot, &hash, &value)) {
        at = tf_chain_of(value);
    }
    w->next = at != NULL ? at->next : NULL;
    return at;
}

void tf_positions_init(tf_positions *positions, const tf_mem *mem, uint64_t hash_key)
{
    *positions = (tf_positions){.mem = mem, .hash_key = hash_key};
    tf_map_init(&positions->by_key, mem, hash_key);
    tf_map_init(&positions->senders, mem, hash_key);
    tf_map_init(&positions->targets, mem, hash_key);
    tf_map_init(&positions->origins, mem, hash_key);
}

void tf_positions_clear(tf_positions *positions)
{
    tf_chain *at = NULL;
    for (walk w = {0}; (at = step(&positions->by_key, &w)) != NULL;) {
        tf_free(positions->mem, TF_CONTAINER(at, entry, same_hash), sizeof(entry));
    }
    for (walk w = {0}; (at = step(&positions->senders, &w)) != NULL;) {
        tf_free(positions->mem, TF_CONTAINER(at, account, same_hash), sizeof(account));
    }
    for (walk w = {0}; (at = step(&positions->origins, &w)) != NULL;) {
        tf_free(positions->mem, TF_CONTAINER(at, origin_use, same_origin), sizeof(origin_use));
    }
    tf_map_clear(&positions->by_key);
    tf_map_clear(&positions->senders);
    tf_map_clear(&positions->targets);
    tf_map_clear(&positions->origins);
    positions->totals = (tf_push_totals){0};
}

/* -- lookups ------------------------------------------------------------------------------------------------------- */

static uint64_t hash_sender(const tf_positions *positions, const tf_sender *sender)
{
    return XXH3_64bits_withSeed(sender, sizeof(*sender), positions->hash_key);
}

static uint64_t hash_key(const tf_positions *positions, const tf_position_key *key)
{
    return hash_sender(positions, &key->sender) ^ key->lane;
}

static account *find_account(const tf_positions *positions, const tf_sender *sender)
{
    tf_chain *at = tf_chain_first(&positions->senders, hash_sender(positions, sender));
    while (at != NULL && memcmp(&TF_CONTAINER(at, account, same_hash)->sender, sender, sizeof(*sender)) != 0) {
        at = at->next;
    }
    return at != NULL ? TF_CONTAINER(at, account, same_hash) : NULL;
}

static entry *find_entry(const tf_positions *positions, const tf_position_key *key)
{
    tf_chain *at = tf_chain_first(&positions->by_key, hash_key(positions, key));
    while (at != NULL && !tf_position_key_eq(&TF_CONTAINER(at, entry, same_hash)->position.key, key)) {
        at = at->next;
    }
    return at != NULL ? TF_CONTAINER(at, entry, same_hash) : NULL;
}

tf_position tf_positions_get(const tf_positions *positions, const tf_position_key *key)
{
    const entry *e = find_entry(positions, key);
    return e != NULL ? e->position : (tf_position){.key = *key};
}

const tf_position *tf_positions_next(const tf_positions *positions, const tf_sender *sender, const tf_position *after)
{
    const entry *e = after != NULL ? TF_CONST_CONTAINER(after, entry, position) : NULL;
    const account *a = e != NULL ? e->account : find_account(positions, sender);
    if (a == NULL) {
        return NULL;
    }
    tf_list_node *at = e != NULL ? e->in_account.next : a->entries.head.next;
    return at != &a->entries.head ? &TF_CONTAINER(at, entry, in_account)->position : NULL;
}

const tf_sender *tf_positions_sender_of(const tf_positions *positions, uint64_t origin, size_t index)
{
    tf_chain *at = tf_chain_first(&positions->origins, origin);
    for (; at != NULL && index > 0; index--) {
        at = at->next;
    }
    return at != NULL ? &TF_CONTAINER(at, origin_use, same_origin)->account->sender : NULL;
}

void tf_positions_visit_target(const tf_positions *positions, uint64_t target,
                               void (*visit)(void *ctx, const tf_position *position), void *ctx)
{
    tf_chain *at = NULL;
    for (walk w = {0}; (at = step(&positions->by_key, &w)) != NULL;) {
        const tf_position *position = &TF_CONTAINER(at, entry, same_hash)->position;
        if (position->target == target) {
            visit(ctx, position);
        }
    }
}

uint64_t tf_positions_count(const tf_positions *positions, const tf_sender *sender, uint64_t target)
{
    uint64_t count = 0;
    return tf_map_get(&positions->targets, hash_sender(positions, sender) ^ target, &count) ? count : 0;
}

tf_push_totals tf_positions_totals(const tf_positions *positions, const tf_sender *sender)
{
    const account *a = find_account(positions, sender);
    return a != NULL ? a->totals : (tf_push_totals){0};
}

/* -- changes ------------------------------------------------------------------------------------------------------- */

/* This and the next return NULL without memory. */
static account *get_account(tf_positions *positions, const tf_sender *sender)
{
    account *a = find_account(positions, sender);
    if (a != NULL) {
        return a;
    }
    a = tf_alloc(positions->mem, sizeof(*a));
    if (a == NULL || tf_chain_add(&positions->senders, hash_sender(positions, sender), &a->same_hash) != TF_OK) {
        tf_free(positions->mem, a, sizeof(*a));
        return NULL;
    }
    a->sender = *sender;
    tf_list_init(&a->entries);
    return a;
}

static entry *add_entry(tf_positions *positions, const tf_position_key *key)
{
    account *a = get_account(positions, &key->sender);
    entry *e = a != NULL ? tf_alloc(positions->mem, sizeof(*e)) : NULL;
    if (e == NULL || tf_chain_add(&positions->by_key, hash_key(positions, key), &e->same_hash) != TF_OK) {
        tf_free(positions->mem, e, sizeof(*e));
        return NULL;
    }
    e->account = a;
    tf_list_append(&a->entries, &e->in_account);
    return e;
}

/* False: no memory. */
static bool note_origin(tf_positions *positions, const tf_position *position)
{
    const account *a = get_account(positions, &position->key.sender);
    tf_chain *at = tf_chain_first(&positions->origins, position->origin);
    while (at != NULL && TF_CONTAINER(at, origin_use, same_origin)->account != a) {
        at = at->next;
    }
    if (at != NULL) {
        return true;
    }
    origin_use *use = a != NULL ? tf_alloc(positions->mem, sizeof(*use)) : NULL;
    if (use == NULL || tf_chain_add(&positions->origins, position->origin, &use->same_origin) != TF_OK) {
        tf_free(positions->mem, use, sizeof(*use));
        return false;
    }
    use->account = a;
    return true;
}

static void recount(tf_push_totals *totals, const tf_position *from, const tf_position *to)
{
    totals->positions = totals->positions + (to->generation != 0) - (from->generation != 0);
    totals->lost += to->lost - from->lost;
    totals->expired += to->expired - from->expired;
    totals->conflicts += to->conflicts - from->conflicts;
    if ((int64_t)to->lost_ms > totals->lost_ms) {
        totals->lost_ms = (int64_t)to->lost_ms;
    }
    if ((int64_t)to->conflict_ms > totals->conflict_ms) {
        totals->conflict_ms = (int64_t)to->conflict_ms;
    }
}

static void set(tf_positions *positions, entry *e, const tf_position *position)
{
    recount(&positions->totals, &e->position, position);
    recount(&e->account->totals, &e->position, position);
    e->position = *position;
}

/* The map has room for one more. */
static void count_target(tf_positions *positions, const tf_position *position, int change)
{
    const uint64_t hash = hash_sender(positions, &position->key.sender) ^ position->target;
    const uint64_t count = tf_positions_count(positions, &position->key.sender, position->target) + (uint64_t)change;
    if (position->generation != 0 && count == 0) {
        (void)tf_map_remove(&positions->targets, hash);
    } else if (position->generation != 0) {
        tf_err err = tf_map_put(&positions->targets, hash, count);
        TF_ASSERT(err == TF_OK);
    }
}

tf_err tf_positions_put(tf_positions *positions, const tf_position *position)
{
    entry *e = find_entry(positions, &position->key);
    if (position->generation != 0) {
        const bool has_new_origin = position->origin != (e != NULL ? e->position.origin : 0);
        if (tf_map_reserve(&positions->targets, 1) != TF_OK || (has_new_origin && !note_origin(positions, position)) ||
            (e == NULL && (e = add_entry(positions, &position->key)) == NULL)) {
            return TF_ERR_NOMEM;
        }
        count_target(positions, &e->position, -1);
        count_target(positions, position, 1);
        set(positions, e, position);
    } else if (e != NULL) {
        if (tf_position_asks_refill(position)) {
            e->account->totals.rewinds++;
            positions->totals.rewinds++;
        }
        count_target(positions, &e->position, -1);
        tf_chain_remove(&positions->by_key, hash_key(positions, &position->key), &e->same_hash);
        tf_list_remove(&e->in_account);
        set(positions, e, &(tf_position){0});
        tf_free(positions->mem, e, sizeof(*e));
    }
    return TF_OK;
}

void tf_positions_advance(tf_positions *positions, const tf_position_key *key, tf_bridge_mark message, int64_t now_ms)
{
    entry *e = find_entry(positions, key);
    if (e != NULL) {
        tf_position moved = e->position;
        tf_position_advance(&moved, message, now_ms);
        set(positions, e, &moved);
    }
}

static bool is_behind(const tf_position *a, const tf_position *b)
{
    return a->generation != b->generation ? a->generation < b->generation : a->next < b->next;
}

tf_err tf_positions_count_rewinds(tf_positions *positions, const tf_positions *earlier)
{
    tf_chain *at = NULL;
    for (walk w = {0}; (at = step(&earlier->senders, &w)) != NULL;) {
        const account *old = TF_CONTAINER(at, account, same_hash);
        account *a = get_account(positions, &old->sender);
        if (a == NULL) {
            return TF_ERR_NOMEM;
        }
        a->totals.rewinds = old->totals.rewinds;
        for (const tf_position *before = NULL; (before = tf_positions_next(earlier, &old->sender, before)) != NULL;) {
            tf_position now = tf_positions_get(positions, &before->key);
            a->totals.rewinds += is_behind(&now, before);
        }
        positions->totals.rewinds += a->totals.rewinds;
    }
    return TF_OK;
}
