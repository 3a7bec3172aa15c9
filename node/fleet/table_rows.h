/* The rows of a table: values by key, in memory. The first byte of a key is the row's kind. The rows of one kind are
 * ordered by when they were last put, so that replicas agree on the oldest. Pure. Not thread-safe. */
#ifndef TF_NODE_FLEET_TABLE_ROWS_H
#define TF_NODE_FLEET_TABLE_ROWS_H

#include "proto/types.h"

#define TF_ROW_KINDS 16u
#define TF_ROW_KEY_MAX 255u
#define TF_ROW_VALUE_MAX 1536u

typedef struct tf_rows tf_rows;
/* Immutable. A pointer to one is valid until the rows change, or as long as it is held. */
typedef struct tf_row tf_row;

/* NULL stands for no row. */
typedef struct tf_row_change {
    const tf_row *before;
    const tf_row *after;
} tf_row_change;

/* Changes are queued for each kind whose bit is set in `watched`. NULL: out of memory. */
tf_rows *tf_rows_new(const tf_mem *mem, uint64_t hash_key, unsigned watched);
/* NULL is fine. */
void tf_rows_free(tf_rows *rows);

bool tf_row_is_valid(tf_slice key, tf_slice value);
tf_slice tf_row_key(const tf_row *row);
tf_slice tf_row_value(const tf_row *row);

/* NULL: there is none. */
const tf_row *tf_rows_find(const tf_rows *rows, tf_slice key);
/* The oldest row of a kind if `after` is NULL, else the next one. NULL at the end. */
const tf_row *tf_rows_next(const tf_rows *rows, unsigned kind, const tf_row *after);
size_t tf_rows_count(const tf_rows *rows, unsigned kind);
/* Of all keys and values. */
uint64_t tf_rows_bytes(const tf_rows *rows);

/* Without memory these change nothing, and tf_rows_have_failed is true from then on. */
void tf_rows_put(tf_rows *rows, tf_slice key, tf_slice value);
void tf_rows_remove(tf_rows *rows, tf_slice key);
bool tf_rows_have_failed(const tf_rows *rows);

/* The oldest queued change, whose rows are valid until the next call of this function. False: there is none. */
bool tf_rows_next_change(tf_rows *rows, tf_row_change *out);
size_t tf_rows_changes_queued(const tf_rows *rows);
/* Lets unwatched rows take the place of `old`: they get its watched kinds and its queued changes, followed by the
 * differences between the two, removals first. TF_ERR_NOMEM: `old` is unchanged, and `rows` must be freed. */
TF_MUST_CHECK tf_err tf_rows_succeed(tf_rows *rows, tf_rows *old);

/* All rows at one moment, by kind and age. Later changes do not affect it. */
typedef struct tf_rows_image {
    const tf_row **rows;
    size_t count;
} tf_rows_image;

/* It copies one pointer for each row. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_rows_image_take(tf_rows_image *image, const tf_rows *rows);
/* A zeroed image is fine. */
void tf_rows_image_clear(tf_rows_image *image, const tf_mem *mem);

#endif
