#include "node/base/numbered.h"

static size_t index_after(const tf_numbered *table, uint64_t number)
{
    size_t low = 0;
    size_t high = table->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (table->items[middle].number <= number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

void tf_numbered_clear(tf_numbered *table, const tf_mem *mem)
{
    tf_free(mem, table->items, table->capacity * sizeof(*table->items));
    *table = (tf_numbered){0};
}

bool tf_numbered_add(tf_numbered *table, const tf_mem *mem, uint64_t number, void *value)
{
    if (table->count == table->capacity) {
        tf_numbered larger = {.count = table->count, .capacity = table->count * 2 + 8};
        larger.items = tf_alloc(mem, larger.capacity * sizeof(*larger.items));
        if (larger.items == NULL) {
            return false;
        }
        if (table->count > 0) {
            memcpy(larger.items, table->items, table->count * sizeof(*larger.items));
        }
        tf_numbered_clear(table, mem);
        *table = larger;
    }
    size_t at = index_after(table, number);
    memmove(table->items + at + 1, table->items + at, (table->count++ - at) * sizeof(*table->items));
    table->items[at] = (struct tf_numbered_item){number, value};
    return true;
}

void tf_numbered_remove(tf_numbered *table, uint64_t number)
{
    size_t at = index_after(table, number);
    TF_ASSERT(at > 0 && table->items[at - 1].number == number);
    memmove(table->items + at - 1, table->items + at, (table->count-- - at) * sizeof(*table->items));
}

void *tf_numbered_find(const tf_numbered *table, uint64_t number)
{
    size_t at = index_after(table, number);
    return at > 0 && table->items[at - 1].number == number ? table->items[at - 1].value : NULL;
}

void *tf_numbered_next(const tf_numbered *table, uint64_t *number)
{
    size_t at = index_after(table, *number);
    if (at == table->count) {
        return NULL;
    }
    *number = table->items[at].number;
    return table->items[at].value;
}
