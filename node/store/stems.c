#include "node/store/stems.h"

#include <xxhash.h>

#define LEVELS_MAX 4u /* bounds the memory of a deep name; a longer stem shares the list of its first levels */

/* Hashes the stems of a name, shortest first. Returns their number. */
static size_t hash_stems(const tf_stems *stems, tf_slice name, uint64_t out[LEVELS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < name.len && count < LEVELS_MAX; i++) {
        if (name.data[i] == '/') {
            out[count++] = XXH3_64bits_withSeed(name.data, i + 1, stems->lists.hash_key);
        }
    }
    return count;
}

static tf_numbered *find_list(const tf_stems *stems, uint64_t hash)
{
    uint64_t value = 0;
    return tf_map_get(&stems->lists, hash, &value) ? (tf_numbered *)(uintptr_t)value : NULL;
}

static void free_list(const tf_stems *stems, tf_numbered *list)
{
    tf_numbered_clear(list, stems->lists.mem);
    tf_free(stems->lists.mem, list, sizeof(*list));
}

void tf_stems_init(tf_stems *stems, const tf_mem *mem, uint64_t hash_key)
{
    tf_map_init(&stems->lists, mem, hash_key);
}

void tf_stems_clear(tf_stems *stems)
{
    uint64_t hash = 0;
    uint64_t value = 0;
    for (size_t at = 0; tf_map_next(&stems->lists, &at, &hash, &value);) {
        free_list(stems, (tf_numbered *)(uintptr_t)value);
    }
    tf_map_clear(&stems->lists);
}

/* NULL: out of memory. */
static tf_numbered *get_list(tf_stems *stems, uint64_t hash)
{
    tf_numbered *list = find_list(stems, hash);
    if (list != NULL) {
        return list;
    }
    list = tf_alloc(stems->lists.mem, sizeof(*list));
    if (list == NULL || tf_map_put(&stems->lists, hash, (uintptr_t)list) != TF_OK) {
        tf_free(stems->lists.mem, list, sizeof(*list));
        return NULL;
    }
    *list = (tf_numbered){0};
    return list;
}

bool tf_stems_add(tf_stems *stems, tf_slice name, uint64_t number, void *value)
{
    uint64_t hashes[LEVELS_MAX];
    const size_t count = hash_stems(stems, name, hashes);
    for (size_t i = 0; i < count; i++) {
        tf_numbered *list = get_list(stems, hashes[i]);
        if (list == NULL || !tf_numbered_add(list, stems->lists.mem, number, value)) {
            tf_stems_remove(stems, name, number);
            return false;
        }
    }
    return true;
}

void tf_stems_remove(tf_stems *stems, tf_slice name, uint64_t number)
{
    uint64_t hashes[LEVELS_MAX];
    const size_t count = hash_stems(stems, name, hashes);
    for (size_t i = 0; i < count; i++) {
        tf_numbered *list = find_list(stems, hashes[i]);
        if (list != NULL && tf_numbered_find(list, number) != NULL) {
            tf_numbered_remove(list, number);
        }
        if (list != NULL && list->count == 0) {
            (void)tf_map_remove(&stems->lists, hashes[i]);
            free_list(stems, list);
        }
    }
}

void *tf_stems_next(const tf_stems *stems, tf_slice stem, uint64_t *number)
{
    uint64_t hashes[LEVELS_MAX];
    const size_t count = hash_stems(stems, stem, hashes);
    TF_ASSERT(count > 0);
    const tf_numbered *list = find_list(stems, hashes[count - 1]);
    return list != NULL ? tf_numbered_next(list, number) : NULL;
}
