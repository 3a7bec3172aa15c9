#include "node/room/patterns.h"

#include <stdlib.h>

#include "node/base/pattern.h"
#include "node/hub/pattern_cursor.h"

typedef struct tf_patterns_entry {
    struct tf_patterns_entry *next; /* with the same stem */
    tf_store_cursor cursor;
    uint8_t name[TF_CURSOR_NAME_MAX];
} entry;

static entry *first_with(const tf_patterns *patterns, tf_slice stem)
{
    return (entry *)(uintptr_t)tf_map_value(&patterns->by_stem, tf_store_digest(stem));
}

/* False: out of memory. */
static bool add(tf_patterns *patterns, const tf_store_cursor *cursor)
{
    const tf_slice pattern = tf_pattern_cursor_pattern(cursor);
    const tf_slice stem = tf_slice_of(pattern.data, tf_pattern_stem_len(pattern));
    entry *added = malloc(sizeof(*added));
    if (added == NULL) {
        return false;
    }
    *added = (entry){.next = first_with(patterns, stem), .cursor = *cursor};
    memcpy(added->name, cursor->name.data, cursor->name.len);
    added->cursor.name.data = added->name;
    if (tf_map_put(&patterns->by_stem, tf_store_digest(stem), (uintptr_t)added) != TF_OK) {
        free(added);
        return false;
    }
    patterns->count++;
    return true;
}

bool tf_patterns_init(tf_patterns *patterns, const tf_node_view *view)
{
    tf_store_cursor cursor;
    *patterns = (tf_patterns){0};
    tf_map_init(&patterns->by_stem, view->mem, view->instance);
    for (tf_pattern_walk at = {0}; tf_pattern_cursors_next(view->hub, &at, &cursor);) {
        if (!add(patterns, &cursor)) {
            return false;
        }
    }
    return true;
}

void tf_patterns_clear(tf_patterns *patterns)
{
    size_t position = 0;
    for (uint64_t stem = 0, first = 0; tf_map_next(&patterns->by_stem, &position, &stem, &first);) {
        for (entry *at = (entry *)(uintptr_t)first, *next = NULL; at != NULL; at = next) {
            next = at->next;
            free(at);
        }
    }
    tf_map_clear(&patterns->by_stem);
    patterns->count = 0;
}

const tf_store_cursor *tf_patterns_next(const tf_patterns *patterns, tf_slice channel, tf_patterns_search *search)
{
    if (search->entry != NULL) {
        search->entry = search->entry->next;
    }
    while (search->entry == NULL && patterns->count > 0 && search->next_len <= channel.len) {
        const size_t len = search->next_len++;
        const bool is_stem = len == 0 || len == channel.len || channel.data[len - 1] == '/';
        if (is_stem) {
            search->entry = first_with(patterns, tf_slice_of(channel.data, len));
        }
    }
    return search->entry != NULL ? &search->entry->cursor : NULL;
}
