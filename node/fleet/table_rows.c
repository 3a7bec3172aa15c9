#include "node/fleet/table_rows.h"

#include <xxhash.h>

#include "node/base/chain.h"

struct tf_row {
    tf_chain same_hash;
    tf_list_node in_kind;
    uint32_t holds; /* by the rows, queued changes and images */
    uint16_t key_len;
    uint16_t value_len;
    uint8_t bytes[];
};

typedef struct change {
    tf_list_node in_queue;
    tf_row_change rows;
} change;

struct tf_rows {
    const tf_mem *mem;
    uint64_t hash_key;
    unsigned watched;
    bool has_failed;
    tf_map by_key; /* hash -> tf_row, chained */
    tf_list kinds[TF_ROW_KINDS];
    size_t counts[TF_ROW_KINDS];
    uint64_t bytes;
    tf_list changes;
    size_t change_count;
    change *taken; /* the last result of tf_rows_next_change */
};

/* -- one row ------------------------------------------------------------------------------------------------------- */

bool tf_row_is_valid(tf_slice key, tf_slice value)
{
    return key.len >= 1 && key.len <= TF_ROW_KEY_MAX && key.data[0] < TF_ROW_KINDS && value.len <= TF_ROW_VALUE_MAX;
}

tf_slice tf_row_key(const tf_row *row)
{
    return tf_slice_of(row->bytes, row->key_len);
}

tf_slice tf_row_value(const tf_row *row)
{
    return tf_slice_of(row->bytes + row->key_len, row->value_len);
}

/* Only the key and value of a row are immutable. */
static tf_row *links_of(const tf_row *row)
{
    return (tf_row *)(uintptr_t)row;
}

static const tf_row *hold(const tf_row *row)
{
    if (row != NULL) {
        links_of(row)->holds++;
    }
    return row;
}

static void release(const tf_mem *mem, const tf_row *row)
{
    if (row != NULL && --links_of(row)->holds == 0) {
        tf_free(mem, links_of(row), sizeof(*row) + row->key_len + row->value_len);
    }
}

/* -- changes ------------------------------------------------------------------------------------------------------- */

static void free_change(const tf_mem *mem, change *c)
{
    if (c != NULL) {
        release(mem, c->rows.before);
        release(mem, c->rows.after);
        tf_free(mem, c, sizeof(*c));
    }
}

/* False: out of memory. */
static bool queue_change(tf_rows *rows, const tf_row *before, const tf_row *after)
{
    const tf_row *either = before != NULL ? before : after;
    if ((rows->watched >> either->bytes[0] & 1u) == 0) {
        return true;
    }
    change *c = tf_alloc(rows->mem, sizeof(*c));
    if (c == NULL) {
        rows->has_failed = true;
        return false;
    }
    *c = (change){.rows = {hold(before), hold(after)}};
    tf_list_append(&rows->changes, &c->in_queue);
    rows->change_count++;
    return true;
}

bool tf_rows_next_change(tf_rows *rows, tf_row_change *out)
{
    tf_list_node *first = tf_list_first(&rows->changes);
    free_change(rows->mem, rows->taken);
    rows->taken = NULL;
    if (first == NULL) {
        return false;
    }
    tf_list_remove(first);
    rows->change_count--;
    rows->taken = TF_CONTAINER(first, change, in_queue);
    *out = rows->taken->rows;
    return true;
}

size_t tf_rows_changes_queued(const tf_rows *rows)
{
    return rows->change_count;
}

/* -- all rows ------------------------------------------------------------------------------------------------------ */

tf_rows *tf_rows_new(const tf_mem *mem, uint64_t hash_key, unsigned watched)
{
    tf_rows *rows = tf_alloc(mem, sizeof(*rows));
    if (rows == NULL) {
        return NULL;
    }
    *rows = (tf_rows){.mem = mem, .hash_key = hash_key, .watched = watched};
    tf_map_init(&rows->by_key, mem, hash_key);
    tf_list_init(&rows->changes);
    for (unsigned kind = 0; kind < TF_ROW_KINDS; kind++) {
        tf_list_init(&rows->kinds[kind]);
    }
    return rows;
}

void tf_rows_free(tf_rows *rows)
{
    tf_row_change ignored;
    if (rows == NULL) {
        return;
    }
    while (tf_rows_next_change(rows, &ignored)) {
    }
    for (unsigned kind = 0; kind < TF_ROW_KINDS; kind++) {
        for (const tf_row *row = tf_rows_next(rows, kind, NULL), *next = NULL; row != NULL; row = next) {
            next = tf_rows_next(rows, kind, row);
            release(rows->mem, row);
        }
    }
    tf_map_clear(&rows->by_key);
    tf_free(rows->mem, rows, sizeof(*rows));
}

static uint64_t hash_of(const tf_rows *rows, tf_slice key)
{
    return XXH3_64bits_withSeed(key.data, key.len, rows->hash_key);
}

const tf_row *tf_rows_find(const tf_rows *rows, tf_slice key)
{
    for (tf_chain *at = tf_chain_first(&rows->by_key, hash_of(rows, key)); at != NULL; at = at->next) {
        const tf_row *row = TF_CONTAINER(at, tf_row, same_hash);
        if (tf_slice_eq(tf_row_key(row), key)) {
            return row;
        }
    }
    return NULL;
}

const tf_row *tf_rows_next(const tf_rows *rows, unsigned kind, const tf_row *after)
{
    const tf_list_node *end = &rows->kinds[kind].head;
    const tf_list_node *next = after == NULL ? end->next : after->in_kind.next;
    return next == end ? NULL : TF_CONST_CONTAINER(next, tf_row, in_kind);
}

size_t tf_rows_count(const tf_rows *rows, unsigned kind)
{
    return rows->counts[kind];
}

uint64_t tf_rows_bytes(const tf_rows *rows)
{
    return rows->bytes;
}

bool tf_rows_have_failed(const tf_rows *rows)
{
    return rows->has_failed;
}

static void unlink_row(tf_rows *rows, const tf_row *row)
{
    tf_chain_remove(&rows->by_key, hash_of(rows, tf_row_key(row)), &links_of(row)->same_hash);
    tf_list_remove(&links_of(row)->in_kind);
    rows->counts[row->bytes[0]]--;
    rows->bytes -= (uint64_t)row->key_len + row->value_len;
    release(rows->mem, row);
}

void tf_rows_put(tf_rows *rows, tf_slice key, tf_slice value)
{
    TF_ASSERT(tf_row_is_valid(key, value));
    const tf_row *old = tf_rows_find(rows, key);
    tf_row *row = rows->has_failed ? NULL : tf_alloc(rows->mem, sizeof(*row) + key.len + value.len);
    if (row == NULL) {
        rows->has_failed = true;
        return;
    }
    *row = (tf_row){.holds = 1, .key_len = (uint16_t)key.len, .value_len = (uint16_t)value.len};
    memcpy(row->bytes, key.data, key.len);
    if (value.len > 0) {
        memcpy(row->bytes + key.len, value.data, value.len);
    }
    if (tf_map_reserve(&rows->by_key, 1) != TF_OK || !queue_change(rows, old, row)) {
        rows->has_failed = true;
        release(rows->mem, row);
        return;
    }
    if (old != NULL) {
        unlink_row(rows, old);
    }
    tf_err err = tf_chain_add(&rows->by_key, hash_of(rows, tf_row_key(row)), &row->same_hash);
    TF_ASSERT(err == TF_OK);
    tf_list_append(&rows->kinds[row->bytes[0]], &row->in_kind);
    rows->counts[row->bytes[0]]++;
    rows->bytes += key.len + value.len;
}

void tf_rows_remove(tf_rows *rows, tf_slice key)
{
    const tf_row *row = rows->has_failed ? NULL : tf_rows_find(rows, key);
    if (row != NULL && queue_change(rows, row, NULL)) {
        unlink_row(rows, row);
    }
}

/* -- replacing and copying ----------------------------------------------------------------------------------------- */

static void queue_differences(tf_rows *rows, const tf_rows *old, unsigned kind)
{
    for (const tf_row *row = NULL; (row = tf_rows_next(old, kind, row)) != NULL;) {
        if (tf_rows_find(rows, tf_row_key(row)) == NULL) {
            (void)queue_change(rows, row, NULL);
        }
    }
    for (const tf_row *row = NULL; (row = tf_rows_next(rows, kind, row)) != NULL;) {
        const tf_row *before = tf_rows_find(old, tf_row_key(row));
        if (before == NULL || !tf_slice_eq(tf_row_value(before), tf_row_value(row))) {
            (void)queue_change(rows, before, row);
        }
    }
}

tf_err tf_rows_succeed(tf_rows *rows, tf_rows *old)
{
    TF_ASSERT(rows->watched == 0);
    rows->watched = old->watched;
    for (unsigned kind = 0; kind < TF_ROW_KINDS; kind++) {
        if ((rows->watched >> kind & 1u) != 0) {
            queue_differences(rows, old, kind);
        }
    }
    if (rows->has_failed) {
        return TF_ERR_NOMEM;
    }
    tf_list_node *differences = rows->changes.head.next;
    for (tf_list_node *earlier; (earlier = tf_list_first(&old->changes)) != NULL;) {
        tf_list_remove(earlier);
        tf_list_insert(differences, earlier);
    }
    rows->change_count += old->change_count;
    old->change_count = 0;
    return TF_OK;
}

tf_err tf_rows_image_take(tf_rows_image *image, const tf_rows *rows)
{
    size_t count = 0;
    for (unsigned kind = 0; kind < TF_ROW_KINDS; kind++) {
        count += rows->counts[kind];
    }
    *image = (tf_rows_image){.rows = tf_alloc(rows->mem, (count + 1) * sizeof(const tf_row *))};
    if (image->rows == NULL) {
        return TF_ERR_NOMEM;
    }
    for (unsigned kind = 0; kind < TF_ROW_KINDS; kind++) {
        for (const tf_row *row = NULL; (row = tf_rows_next(rows, kind, row)) != NULL;) {
            image->rows[image->count++] = hold(row);
        }
    }
    return TF_OK;
}

void tf_rows_image_clear(tf_rows_image *image, const tf_mem *mem)
{
    for (size_t i = 0; i < image->count; i++) {
        release(mem, image->rows[i]);
    }
    tf_free(mem, (void *)image->rows, (image->count + 1) * sizeof(const tf_row *));
    *image = (tf_rows_image){0};
}
