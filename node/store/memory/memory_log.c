#include "node/store/memory/memory_log.h"

#include "node/base/keep.h"

#define PAGE 256u       /* messages */
#define LARGE 2048u     /* texts of so many bytes are blocks of their own, so that a few do not keep a page's worth */
#define RECORD_COST 64u /* what a record takes beside itself: its place in the page and in the keys */

struct tf_memlog_page {
    tf_arena records;
    tf_arena texts;     /* the small ones */
    size_t text_bytes;  /* in it */
    size_t record_bytes;
    bool has_keys;
    tf_memlog_entry *at[PAGE];
};

/* -- keys ---------------------------------------------------------------------------------------------------------- */

void tf_memkeys_init(tf_memkeys *keys, const tf_mem *mem, uint64_t hash_key)
{
    for (size_t i = 0; i < TF_KEY_SHARDS; i++) {
        tf_map_init(&keys->shards[i], mem, hash_key);
    }
}

void tf_memkeys_clear(tf_memkeys *keys)
{
    for (size_t i = 0; i < TF_KEY_SHARDS; i++) {
        tf_map_clear(&keys->shards[i]);
    }
}

/* The upper bits: the table places by a hash of all. */
static tf_map *shard_of(tf_memkeys *keys, uint64_t hash)
{
    return &keys->shards[hash >> 58];
}

const tf_memlog_entry *tf_memkeys_find(tf_memkeys *keys, uint64_t hash, uint64_t channel, const tf_node_id *origin,
                                       tf_slice client_id)
{
    for (tf_chain *at = tf_chain_first(shard_of(keys, hash), hash); at != NULL; at = at->next) {
        const tf_memlog_entry *record = TF_CONTAINER(at, tf_memlog_entry, same_hash);
        if (record->channel == channel && tf_node_id_eq(&record->origin, origin) &&
            tf_slice_eq(tf_slice_of(record->client_id, record->client_id_len), client_id)) {
            return record;
        }
    }
    return NULL;
}

/* -- pages --------------------------------------------------------------------------------------------------------- */

void tf_memlog_init(tf_memlog *log, const tf_mem *mem)
{
    *log = (tf_memlog){.mem = mem, .first = 1, .texts_from = 1, .keys_from = 1};
}

static tf_memlog_page **place_of(const tf_memlog *log, uint64_t seq)
{
    return &log->pages[log->begin + (size_t)((seq - 1) / PAGE - log->base)];
}

static tf_memlog_page *page_of(const tf_memlog *log, uint64_t seq)
{
    return *place_of(log, seq);
}

static tf_memlog_entry *record_at(const tf_memlog *log, uint64_t seq)
{
    return page_of(log, seq)->at[(seq - 1) % PAGE];
}

static size_t text_len(const tf_memlog_entry *record)
{
    return (size_t)record->meta_len + record->body_len;
}

/* Room in the table for one more page: what was freed at its begin is used again before it grows. */
static bool reserve_place(tf_memlog *log)
{
    if (log->end == log->capacity && log->begin > log->capacity / 2) {
        log->end -= log->begin;
        memmove(log->pages, log->pages + log->begin, log->end * sizeof(*log->pages));
        log->begin = 0;
    } else if (log->end == log->capacity) {
        size_t wanted = log->capacity == 0 ? 4 : log->capacity * 2;
        log->pages = tf_store_grow(log->mem, log->pages, &log->capacity, wanted, sizeof(*log->pages));
    }
    return log->end < log->capacity;
}

/* The page of head + 1. NULL: no memory. One that was made for an append that then failed is found again. */
static tf_memlog_page *reserve_page(tf_memlog *log)
{
    uint64_t index = log->head / PAGE;
    if (log->begin < log->end && index < log->base + (log->end - log->begin)) {
        return page_of(log, log->head + 1);
    }
    tf_memlog_page *page = reserve_place(log) ? tf_alloc(log->mem, sizeof(*page)) : NULL;
    if (page == NULL) {
        return NULL;
    }
    tf_arena_init(&page->records, log->mem);
    tf_arena_init(&page->texts, log->mem);
    if (log->begin == log->end) {
        log->base = index;
    }
    log->pages[log->end++] = page;
    return page;
}

static void free_page(tf_memlog *log, tf_memlog_page *page)
{
    if (page == NULL) {
        return;
    }
    log->used -= page->record_bytes + page->text_bytes;
    tf_arena_clear(&page->records);
    tf_arena_clear(&page->texts);
    tf_free(log->mem, page, sizeof(*page));
}

static void free_text(tf_memlog *log, tf_memlog_entry *record)
{
    if (record->text != NULL && text_len(record) >= LARGE) {
        log->used -= text_len(record);
        tf_free(log->mem, record->text, text_len(record));
    }
    record->text = NULL;
}

void tf_memlog_clear(tf_memlog *log)
{
    for (uint64_t seq = log->texts_from; seq <= log->head; seq++) {
        free_text(log, record_at(log, seq));
    }
    for (; log->begin < log->end; log->begin++) {
        free_page(log, log->pages[log->begin]);
    }
    tf_free(log->mem, log->pages, log->capacity * sizeof(*log->pages));
    tf_memlog_init(log, log->mem);
}

/* -- writing ------------------------------------------------------------------------------------------------------- */

uint64_t tf_memlog_cost(const tf_stored *message)
{
    return sizeof(tf_memlog_entry) + RECORD_COST + tf_stored_bytes(message);
}

static void count_in(tf_memlog *log, tf_memlog_page *page, const tf_memlog_entry *record)
{
    size_t size = sizeof(*record) + RECORD_COST + record->client_id_len;
    page->record_bytes += size;
    page->text_bytes += text_len(record) < LARGE ? text_len(record) : 0;
    log->used += size + text_len(record);
    log->appended += (uint64_t)record->client_id_len + text_len(record);
}

bool tf_memlog_append(tf_memlog *log, tf_memkeys *keys, uint64_t hash, uint64_t channel, const tf_stored *message)
{
    size_t len = message->meta.len + message->body.len;
    tf_memlog_page *page = reserve_page(log);
    if (page == NULL || (keys != NULL && tf_map_reserve(shard_of(keys, hash), 1) != TF_OK)) {
        return false;
    }
    uint8_t *text = len >= LARGE ? tf_alloc(log->mem, len) : tf_arena_take(&page->texts, len);
    tf_memlog_entry *record =
        text == NULL ? NULL : tf_arena_take(&page->records, sizeof(*record) + message->client_id.len);
    if (record == NULL) {
        tf_free(log->mem, len >= LARGE ? text : NULL, len);
        return false;
    }
    *record = (tf_memlog_entry){.channel = channel,
                                .seq = message->seq,
                                .epoch = message->epoch,
                                .timestamp_ms = message->timestamp_ms,
                                .expires_ms = message->expires_ms,
                                .instance = message->instance,
                                .hash = hash,
                                .digest = tf_store_digest(message->body),
                                .before = log->appended,
                                .origin = message->origin,
                                .text = text,
                                .client_id_len = (uint32_t)message->client_id.len,
                                .meta_len = (uint32_t)message->meta.len,
                                .body_len = (uint32_t)message->body.len};
    memcpy(record->client_id, message->client_id.data, message->client_id.len);
    (void)tf_keep(&text, message->meta);
    (void)tf_keep(&text, message->body);
    if (keys != NULL) {
        tf_err err = tf_chain_add(shard_of(keys, hash), hash, &record->same_hash);
        TF_ASSERT(err == TF_OK); /* there was room */
        record->has_key = page->has_keys = true;
        log->key_count++;
    }
    page->at[log->head++ % PAGE] = record;
    count_in(log, page, record);
    return true;
}

/* The texts before first go: large ones singly, small ones with their page. */
static void tidy_texts(tf_memlog *log, size_t *budget)
{
    for (; log->texts_from < log->first && *budget > 0; *budget -= 1) {
        tf_memlog_page *page = page_of(log, log->texts_from);
        free_text(log, record_at(log, log->texts_from));
        log->texts_from++;
        if ((log->texts_from - 1) % PAGE == 0 || log->texts_from > log->head) {
            log->used -= page->text_bytes;
            page->text_bytes = 0;
            tf_arena_clear(&page->texts);
        }
        if ((log->texts_from - 1) % PAGE == 0 && !page->has_keys) { /* an older key must not hold it */
            free_page(log, page);
            *place_of(log, log->texts_from - 1) = NULL;
        }
    }
}

static bool has_key(const tf_memlog *log, uint64_t seq)
{
    return page_of(log, seq) != NULL && record_at(log, seq)->has_key;
}

/* Also if the next message has no key. */
static bool has_old_key(const tf_memlog *log)
{
    return log->keys_from <= log->head &&
           (!has_key(log, log->keys_from) || record_at(log, log->keys_from)->timestamp_ms < log->keys_since_ms);
}

bool tf_memlog_tidy(tf_memlog *log, tf_memkeys *keys, size_t budget)
{
    tidy_texts(log, &budget);
    for (; budget > 0 && has_old_key(log); budget--) {
        if (has_key(log, log->keys_from)) {
            tf_memlog_entry *record = record_at(log, log->keys_from);
            tf_chain_remove(shard_of(keys, record->hash), record->hash, &record->same_hash);
            log->key_count--;
        }
        log->keys_from++;
    }
    uint64_t needed = log->texts_from < log->keys_from ? log->texts_from : log->keys_from;
    while (log->begin < log->end && (log->base + 1) * PAGE < needed) {
        free_page(log, log->pages[log->begin]);
        log->begin++;
        log->base++;
    }
    return log->texts_from < log->first || has_old_key(log);
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

void tf_memlog_read(const tf_memlog *log, uint64_t seq, tf_stored *out)
{
    const tf_memlog_entry *record = record_at(log, seq);
    *out = (tf_stored){.seq = record->seq,
                       .epoch = record->epoch,
                       .timestamp_ms = record->timestamp_ms,
                       .expires_ms = record->expires_ms,
                       .origin = record->origin,
                       .instance = record->instance,
                       .client_id = tf_slice_of(record->client_id, record->client_id_len),
                       .meta = tf_slice_of(record->text, record->meta_len),
                       .body = tf_slice_of(record->text + record->meta_len, record->body_len)};
}

static uint64_t bytes_from(const tf_memlog *log, uint64_t seq)
{
    return seq > log->head ? 0 : log->appended - record_at(log, seq)->before;
}

uint64_t tf_memlog_bytes(const tf_memlog *log)
{
    return bytes_from(log, log->first);
}

uint64_t tf_memlog_find(const tf_memlog *log, int64_t timestamp_ms, uint64_t bytes)
{
    uint64_t low = log->first;
    uint64_t high = log->head + 1;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (record_at(log, middle)->timestamp_ms < timestamp_ms || bytes_from(log, middle) > bytes) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}
