/* An even key names a word of `settled`, and an odd one a topic of `outdated`. node/mqtt/FORMAT.md has the stored form. */
#include "node/mqtt/bridge/receipts.h"

#include "node/base/name.h"
#include "node/runtime/local_inbox.h"

#define RECEIPT_META "{\"topic\":\"\"}"
#define TOPICS_MAX 100000u /* as many as the ledger holds */
#define WORD_BITS 64u
#define AT_BROKER UINT64_MAX

static uint64_t key_of_word(uint64_t seq)
{
    return 2 * (seq / WORD_BITS + 1);
}

/* It must fit 18 digits. */
static uint64_t key_of_topic(tf_slice topic)
{
    return XXH3_64bits(topic.data, topic.len) >> 6 | 1;
}

static uint64_t get(const tf_map *map, uint64_t key)
{
    uint64_t value = 0;
    (void)tf_map_get(map, key, &value);
    return value;
}

/* Without room the fact is forgotten, so a message may be sent twice, or with its retain flag. */
static void put(tf_map *map, uint64_t key, uint64_t value)
{
    if (key % 2 == 0 || map->count < TOPICS_MAX || tf_map_get(map, key, NULL)) {
        tf_err err = tf_map_put(map, key, value);
        (void)err;
    }
}

void tf_mqtt_receipts_init(tf_mqtt_receipts *r, const tf_node_view *view)
{
    tf_map *maps[] = {&r->settled, &r->outdated, &r->waiting, &r->newest, &r->unsaved};
    for (size_t i = 0; i < sizeof(maps) / sizeof(maps[0]); i++) {
        tf_map_init(maps[i], view->mem, view->instance);
    }
}

void tf_mqtt_receipts_reset(tf_mqtt_receipts *r)
{
    tf_map_clear(&r->settled);
    tf_map_clear(&r->outdated);
    tf_map_clear(&r->waiting);
    tf_map_clear(&r->unsaved);
    r->first = 0;
}

void tf_mqtt_receipts_free(tf_mqtt_receipts *r)
{
    tf_mqtt_receipts_reset(r);
    tf_map_clear(&r->newest);
}

/* -- settled messages ---------------------------------------------------------------------------------------------- */

void tf_mqtt_receipts_settle(tf_mqtt_receipts *r, uint64_t seq, bool needs_receipt)
{
    const uint64_t key = key_of_word(seq);
    put(&r->settled, key, get(&r->settled, key) | (uint64_t)1 << seq % WORD_BITS);
    if (needs_receipt) {
        put(&r->unsaved, key, 0);
    }
}

uint64_t tf_mqtt_receipts_count_open(const tf_mqtt_receipts *r, uint64_t first, uint64_t end)
{
    uint64_t count = 0;
    for (uint64_t seq = first; seq < end; seq += WORD_BITS - seq % WORD_BITS) {
        const uint64_t open = ~get(&r->settled, key_of_word(seq)) >> seq % WORD_BITS;
        const uint64_t before_end = end - seq < WORD_BITS ? ((uint64_t)1 << (end - seq)) - 1 : UINT64_MAX;
        count += (uint64_t)__builtin_popcountll(open & before_end);
    }
    return count;
}

void tf_mqtt_receipts_pass(tf_mqtt_receipts *r, uint64_t seq)
{
    for (uint64_t key = key_of_word(r->first); key < key_of_word(seq) && r->settled.count > 0; key += 2) {
        (void)tf_map_remove(&r->settled, key);
        (void)tf_map_remove(&r->unsaved, key);
    }
    r->first = seq;
}

/* -- retained messages --------------------------------------------------------------------------------------------- */

/* The broker may take the newer message before or after the older one is set aside. */
static void check_outdated(tf_mqtt_receipts *r, uint64_t key)
{
    const uint64_t seq = get(&r->waiting, key);
    if (get(&r->newest, key) == AT_BROKER && seq >= r->first && seq > get(&r->outdated, key)) {
        put(&r->outdated, key, seq);
        put(&r->unsaved, key, 0);
    }
}

void tf_mqtt_receipts_note_read(tf_mqtt_receipts *r, tf_slice topic, uint64_t seq)
{
    put(&r->newest, key_of_topic(topic), seq);
}

void tf_mqtt_receipts_note_taken(tf_mqtt_receipts *r, tf_slice topic, uint64_t seq)
{
    const uint64_t key = key_of_topic(topic);
    if (get(&r->newest, key) == seq) {
        put(&r->newest, key, AT_BROKER);
        check_outdated(r, key);
    }
}

bool tf_mqtt_receipts_is_outdated(const tf_mqtt_receipts *r, tf_slice topic, uint64_t seq)
{
    return seq <= get(&r->outdated, key_of_topic(topic));
}

/* -- the channel --------------------------------------------------------------------------------------------------- */

void tf_mqtt_receipts_scan(tf_mqtt_receipts *r, const tf_node_event *event, tf_mqtt_meta_room *room)
{
    tf_mqtt_meta meta;
    uint64_t key = 0;
    uint64_t value = 0;
    if (tf_mqtt_meta_read(event->meta, room, &meta) == NULL) {
        if (meta.retain) {
            put(&r->waiting, key_of_topic(meta.topic), event->seq);
            check_outdated(r, key_of_topic(meta.topic));
        }
        return;
    }
    tf_mqtt_receipts_settle(r, event->seq, false);
    if (!tf_client_id_split(event->body, &value, &key)) {
        return;
    }
    if (key % 2 == 0 && key >= key_of_word(r->first)) {
        put(&r->settled, key, get(&r->settled, key) | value);
    } else if (key % 2 == 1 && value > get(&r->outdated, key)) {
        put(&r->outdated, key, value);
    }
}

bool tf_mqtt_receipts_save(tf_mqtt_receipts *r, tf_local_channel *local, uint64_t growing)
{
    size_t position = 0;
    uint64_t key = 0;
    uint64_t unused = 0;
    bool is_due = false;
    while (!is_due && tf_map_next(&r->unsaved, &position, &key, &unused)) {
        is_due = growing == 0 || key != key_of_word(growing);
    }
    if (!is_due || tf_local_oldest(local, &unused)) {
        return false;
    }
    uint8_t body[TF_CLIENT_ID_MAX];
    const uint64_t value = get(key % 2 == 0 ? &r->settled : &r->outdated, key);
    const tf_remote_send_args send = {.body = tf_slice_of(body, tf_client_id_make(value, key, body)),
                                      .meta = tf_slice_str(RECEIPT_META),
                                      .cookie = key};
    return tf_local_send(local, &send) == TF_OK && tf_map_remove(&r->unsaved, key);
}

void tf_mqtt_receipts_recall(tf_mqtt_receipts *r, const tf_local_channel *local)
{
    uint64_t key = 0;
    if (local != NULL && tf_local_oldest(local, &key)) {
        put(&r->unsaved, key, 0);
    }
}
