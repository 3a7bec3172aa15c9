/* Pointers sorted by a sparse number. Pure. A zeroed table is empty. */
#ifndef TF_NODE_BASE_NUMBERED_H
#define TF_NODE_BASE_NUMBERED_H

#include "proto/types.h"

typedef struct tf_numbered {
    struct tf_numbered_item {
        uint64_t number;
        void *value;
    } *items;
    size_t count;
    size_t capacity;
} tf_numbered;

void tf_numbered_clear(tf_numbered *table, const tf_mem *mem);
/* The number must be new. False: out of memory. */
TF_MUST_CHECK bool tf_numbered_add(tf_numbered *table, const tf_mem *mem, uint64_t number, void *value);
/* The number must exist. */
void tf_numbered_remove(tf_numbered *table, uint64_t number);
/* NULL: not found. */
void *tf_numbered_find(const tf_numbered *table, uint64_t number);
/* Moves *number to the next higher one and returns its value, or NULL at the end. */
void *tf_numbered_next(const tf_numbered *table, uint64_t *number);

#endif
