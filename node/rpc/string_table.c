#include "node/rpc/string_table.h"

#include <xxhash.h>

#define EDIT 0x80u /* plus the slot */
#define LITERAL (EDIT | TF_STRING_NO_SLOT)
#define EAGER_SLOTS 64u /* beyond these, a string gets a slot only when it comes again */
#define SEEN_SIZE 256u
#define SEEN_SPAN 128u /* lookups after which that filter starts again */
#define SLOTS_MIN 4u
#define SIZE_STEP 32u

typedef struct tf_string_slot {
    uint8_t *bytes;
    uint32_t key; /* this and used_at: the sender's */
    uint32_t used_at;
    uint16_t len;
    uint16_t size;
} tf_string_slot;

void tf_string_table_clear(tf_string_table *table)
{
    for (size_t i = 0; i < table->count; i++) {
        tf_free(table->mem, table->slots[i].bytes, table->slots[i].size);
    }
    tf_free(table->mem, table->slots, table->capacity * sizeof(*table->slots));
    tf_free(table->mem, table->seen, SEEN_SIZE);
    *table = (tf_string_table){.mem = table->mem};
}

static bool grow(tf_string_table *table)
{
    size_t capacity = table->capacity == 0 ? SLOTS_MIN : 2 * table->capacity;
    tf_string_slot *slots = tf_alloc(table->mem, capacity * sizeof(*slots));
    if (slots == NULL) {
        return false;
    }
    for (size_t i = 0; i < capacity; i++) {
        slots[i] = i < table->count ? table->slots[i] : (tf_string_slot){0};
    }
    tf_free(table->mem, table->slots, table->capacity * sizeof(*slots));
    table->slots = slots;
    table->capacity = capacity;
    return true;
}

/* Makes room for `len` bytes in a slot, which may be the first unused one. False: out of memory. */
static bool reserve(tf_string_table *table, size_t index, size_t len)
{
    if (index == table->capacity && !grow(table)) {
        return false;
    }
    tf_string_slot *slot = &table->slots[index];
    if (slot->bytes != NULL && len <= slot->size) {
        return true;
    }
    size_t size = (len / SIZE_STEP + 1) * SIZE_STEP;
    uint8_t *bytes = tf_alloc(table->mem, size);
    if (bytes == NULL) {
        return false;
    }
    if (slot->bytes != NULL) {
        memcpy(bytes, slot->bytes, slot->len);
    }
    tf_free(table->mem, slot->bytes, slot->size);
    slot->bytes = bytes;
    slot->size = (uint16_t)size;
    table->count += index == table->count ? 1 : 0;
    return true;
}

static tf_slice string_of(const tf_string_slot *slot)
{
    return tf_slice_of(slot->bytes, slot->len);
}

static void replace_from(tf_string_slot *slot, size_t shared, tf_slice rest)
{
    if (rest.len > 0) {
        memcpy(slot->bytes + shared, rest.data, rest.len);
    }
    slot->len = (uint16_t)(shared + rest.len);
}

size_t tf_trailing_digits(tf_slice text)
{
    size_t count = 0;
    while (count < text.len && text.data[text.len - 1 - count] - (unsigned)'0' < 10) {
        count++;
    }
    return count;
}

/* The id with its last number increased by one. Empty: it ends in no number, or would be too long. */
static tf_slice successor(tf_slice id, uint8_t out[TF_STRING_MAX])
{
    size_t start = id.len - tf_trailing_digits(id);
    if (start == id.len || id.len == TF_STRING_MAX) {
        return (tf_slice){NULL, 0};
    }
    memcpy(out, id.data, id.len);
    for (size_t i = id.len; i > start; i--) {
        if (out[i - 1] != '9') {
            out[i - 1]++;
            return tf_slice_of(out, id.len);
        }
        out[i - 1] = '0';
    }
    out[start] = '1';
    out[id.len] = '0';
    return tf_slice_of(out, id.len + 1);
}

/* -- the sender ---------------------------------------------------------------------------------------------------- */

/* Ids of the form STEM-NUMBER have a slot for each stem, and all other ids share one. */
static uint32_t key_of(tf_string_kind kind, tf_slice string)
{
    if (kind == TF_STRING_VALUE) {
        return (uint32_t)XXH3_64bits(string.data, string.len) | 1u;
    }
    size_t stem = string.len - tf_trailing_digits(string);
    bool has_stem = stem > 0 && string.data[stem - 1] == '-';
    return has_stem ? (uint32_t)XXH3_64bits(string.data, stem) & ~1u : 0;
}

/* Keeps strings that never repeat from displacing those that do. */
static bool was_seen(tf_string_table *table, uint32_t key)
{
    if (table->seen == NULL) {
        table->seen = tf_alloc(table->mem, SEEN_SIZE);
        if (table->seen == NULL) {
            return false;
        }
    }
    if (table->misses++ % SEEN_SPAN == 0) {
        memset(table->seen, 0, SEEN_SIZE);
    }
    bool was = true;
    for (unsigned shift = 8; shift < 32; shift += 12) {
        uint8_t *byte = &table->seen[(key >> (shift + 3)) % SEEN_SIZE];
        uint8_t bit = (uint8_t)(1u << (key >> shift) % 8);
        was = was && (*byte & bit) != 0;
        *byte |= bit;
    }
    return was;
}

static size_t least_recently_used(const tf_string_table *table)
{
    size_t oldest = 0;
    for (size_t i = 1; i < table->count; i++) {
        oldest = table->uses - table->slots[i].used_at > table->uses - table->slots[oldest].used_at ? i : oldest;
    }
    return oldest;
}

size_t tf_string_table_place(tf_string_table *table, tf_string_kind kind, tf_slice string)
{
    if (string.len == 0 || string.len > TF_STRING_MAX) {
        return TF_STRING_NO_SLOT;
    }
    uint32_t key = key_of(kind, string);
    size_t index = 0;
    while (index < table->count && table->slots[index].key != key) {
        index++;
    }
    if (index == table->count && index >= EAGER_SLOTS && !was_seen(table, key)) {
        return TF_STRING_NO_SLOT;
    }
    index = index == TF_STRING_SLOTS ? least_recently_used(table) : index;
    if (!reserve(table, index, string.len)) {
        return TF_STRING_NO_SLOT;
    }
    table->slots[index].key = key;
    table->slots[index].used_at = ++table->uses;
    return index;
}

static size_t shared_prefix(tf_slice a, tf_slice b)
{
    size_t len = 0;
    while (len < a.len && len < b.len && a.data[len] == b.data[len]) {
        len++;
    }
    return len;
}

void tf_string_table_write(tf_string_table *table, tf_writer *w, tf_string_kind kind, size_t slot, tf_slice string)
{
    uint8_t next[TF_STRING_MAX];
    if (slot == TF_STRING_NO_SLOT) {
        tf_wr_u8(w, LITERAL);
        tf_wr_var(w, string.len);
        tf_wr_bytes(w, string);
        return;
    }
    tf_slice before = string_of(&table->slots[slot]);
    if (tf_slice_eq(string, kind == TF_STRING_ID ? successor(before, next) : before)) {
        tf_wr_u8(w, (uint8_t)slot);
    } else {
        size_t shared = kind == TF_STRING_ID ? shared_prefix(before, string) : 0;
        tf_wr_u8(w, (uint8_t)(EDIT | slot));
        tf_wr_u8(w, (uint8_t)shared);
        tf_wr_u8(w, (uint8_t)(string.len - shared));
        tf_wr_bytes(w, tf_slice_of(string.data + shared, string.len - shared));
    }
    replace_from(&table->slots[slot], 0, string);
}

/* -- the receiver -------------------------------------------------------------------------------------------------- */

tf_err tf_string_table_read(tf_string_table *table, tf_reader *r, tf_string_kind kind, tf_slice *out)
{
    uint8_t next[TF_STRING_MAX];
    uint8_t code = tf_rd_u8(r);
    if (code == LITERAL) {
        *out = tf_rd_bytes(r, tf_rd_len(r, tf_rd_left(r)));
        return tf_rd_ok(r) ? TF_OK : TF_ERR_PEER_SYNTAX;
    }
    size_t index = code & ~EDIT;
    tf_slice before = index < table->count ? string_of(&table->slots[index]) : (tf_slice){NULL, 0};
    size_t shared = 0;
    tf_slice rest = {NULL, 0};
    if ((code & EDIT) != 0) {
        shared = tf_rd_u8(r);
        rest = tf_rd_bytes(r, tf_rd_u8(r));
    } else if (kind == TF_STRING_ID) {
        rest = successor(before, next);
    } else {
        shared = before.len;
    }
    size_t len = shared + rest.len;
    if (!tf_rd_ok(r) || index > table->count || shared > before.len || len == 0 || len > TF_STRING_MAX) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (!reserve(table, index, len)) {
        return TF_ERR_NOMEM;
    }
    replace_from(&table->slots[index], shared, rest);
    *out = string_of(&table->slots[index]);
    return TF_OK;
}
