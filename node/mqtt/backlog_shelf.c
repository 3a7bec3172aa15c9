#include "node/mqtt/backlog_shelf.h"

#include "node/base/keep.h"
#include "node/mqtt/records/records.h"
#include "proto/wire.h"

#define WRITE_BACKLOG ((size_t)256 << 10) /* small, because CONNACK waits behind these records */
#define RETRY (100 * TF_MS)
/* Longer than two checkpoints: the record of a session must say that it has a message before the copy goes. */
#define UNUSED_FOR (12 * TF_SECOND)
#define STALE_ID 2u /* of no feed, since theirs are odd */
#define KEY_MAX (sizeof(uint64_t) + TF_CHANNEL_NAME_MAX)
#define HEAD_MAX (5 * sizeof(uint64_t) + TF_NODE_ID_LEN + 16)

void tf_mqtt_shelves_init(tf_mqtt_shelves *shelves, tf_mqtt_broker *broker)
{
    shelves->broker = broker;
    tf_list_init(&shelves->unwritten);
    tf_list_init(&shelves->unused);
}

static size_t content_size(const tf_stored *stored)
{
    return stored->client_id.len + stored->meta.len + stored->body.len;
}

uint64_t tf_mqtt_shelved_size(const tf_stored *stored)
{
    return TF_MQTT_COPY_OVERHEAD + content_size(stored);
}

static void set_unused(tf_mqtt_shelved *copy)
{
    tf_mqtt_shelves *shelves = copy->shelf->shelves;
    if (tf_list_is_empty(&shelves->unused)) {
        tf_mqtt_wake(shelves->broker);
    }
    copy->unused_since = shelves->broker->now;
    tf_list_remove(&copy->in_unwritten);
    tf_list_append(&shelves->unused, &copy->in_unused);
}

static void ask_for_write(tf_mqtt_shelved *copy)
{
    if (copy->feed_id != copy->shelf->feed->id && !tf_list_has(&copy->in_unwritten)) {
        tf_list_append(&copy->shelf->shelves->unwritten, &copy->in_unwritten);
    }
}

void tf_mqtt_shelved_hold(tf_mqtt_shelved *copy, bool needs_record)
{
    copy->holders++;
    tf_list_remove(&copy->in_unused);
    if (needs_record) {
        ask_for_write(copy);
    }
}

void tf_mqtt_shelved_release(tf_mqtt_shelved *copy)
{
    if (--copy->holders == 0) {
        set_unused(copy);
    }
}

/* -- records: the key is the seq and the channel's name. README.md has the value. ---------------------------------- */

static tf_slice key_of(const tf_mqtt_shelf *shelf, uint64_t seq, uint8_t room[KEY_MAX])
{
    tf_writer w;
    tf_wr_init(&w, room, KEY_MAX);
    tf_wr_u64(&w, seq);
    tf_wr_bytes(&w, tf_mqtt_feed_name(shelf->feed));
    return tf_slice_of(room, tf_wr_len(&w));
}

static tf_err write_copy(tf_mqtt_shelved *copy)
{
    const tf_mqtt_shelf *shelf = copy->shelf;
    const tf_stored *stored = &copy->stored;
    uint8_t key[KEY_MAX];
    uint8_t head[HEAD_MAX];
    tf_writer w;
    tf_wr_init(&w, head, sizeof(head));
    tf_wr_u64(&w, shelf->feed->id);
    tf_wr_u64(&w, stored->epoch);
    tf_wr_u64(&w, (uint64_t)stored->timestamp_ms);
    tf_wr_u64(&w, (uint64_t)stored->expires_ms);
    tf_wr_u64(&w, stored->instance);
    tf_wr_bytes(&w, tf_slice_of(stored->origin.bytes, TF_NODE_ID_LEN));
    tf_wr_var(&w, stored->client_id.len);
    tf_wr_var(&w, stored->meta.len);
    const tf_slice parts[] = {tf_slice_of(head, tf_wr_len(&w)), tf_slice_of(copy->bytes, content_size(stored))};
    tf_err err = tf_mqtt_records_put_parts(shelf->shelves->broker->records, TF_MQTT_RECORD_QUEUED,
                                           key_of(shelf, stored->seq, key), parts, 2);
    if (err == TF_OK) {
        copy->feed_id = shelf->feed->id;
    }
    return err;
}

/* Returns the id of its feed. 0: it is malformed. */
static uint64_t parse_copy(tf_slice key, tf_slice value, tf_stored *out)
{
    tf_reader r;
    tf_rd_init(&r, key);
    *out = (tf_stored){.seq = tf_rd_u64(&r)};
    tf_rd_init(&r, value);
    const uint64_t feed_id = tf_rd_u64(&r);
    out->epoch = tf_rd_u64(&r);
    out->timestamp_ms = (int64_t)tf_rd_u64(&r);
    out->expires_ms = (int64_t)tf_rd_u64(&r);
    out->instance = tf_rd_u64(&r);
    const tf_slice origin = tf_rd_bytes(&r, TF_NODE_ID_LEN);
    const size_t id_len = tf_rd_len(&r, TF_CLIENT_ID_MAX);
    const size_t meta_len = tf_rd_len(&r, TF_META_MAX);
    out->client_id = tf_rd_bytes(&r, id_len);
    out->meta = tf_rd_bytes(&r, meta_len);
    out->body = tf_rd_bytes(&r, tf_rd_left(&r));
    if (!tf_rd_ok(&r) || out->seq == 0 || out->seq > INT64_MAX || out->timestamp_ms < 0 || out->expires_ms < 0) {
        return 0;
    }
    memcpy(out->origin.bytes, origin.data, TF_NODE_ID_LEN);
    return feed_id;
}

typedef struct loading {
    tf_mqtt_shelves *shelves;
    const tf_mqtt_feeds *feeds;
    tf_mqtt_shelf_of *shelf_of;
    void *ctx;
} loading;

static bool belongs_to(const tf_mqtt_feed *feed, uint64_t feed_id, tf_slice key, const tf_stored *stored)
{
    return feed_id != 0 && stored->seq < tf_mqtt_feed_end_of(feed, feed_id) &&
           tf_slice_eq(tf_slice_of(key.data + sizeof(uint64_t), key.len - sizeof(uint64_t)), tf_mqtt_feed_name(feed));
}

/* One that exists stays with its holders, if it has any. NULL: out of memory. */
static tf_mqtt_shelved *add_unclaimed(tf_mqtt_shelf *shelf, const tf_stored *stored)
{
    tf_mqtt_shelved *copy = tf_mqtt_shelf_find(shelf, stored->seq);
    if (copy == NULL) {
        copy = tf_mqtt_shelf_add(shelf, stored);
    }
    if (copy != NULL && copy->holders == 0) {
        tf_list_remove(&copy->in_unused);
        tf_list_append(&shelf->unclaimed, &copy->in_unused);
    }
    return copy;
}

/* The limits do not apply, so that lowering one loses nothing. */
static tf_err load_copy(void *ctx, tf_slice key, tf_slice value)
{
    const loading *from = ctx;
    tf_stored stored;
    const uint64_t feed_id = parse_copy(key, value, &stored);
    if (stored.seq == 0 && from->shelves->broker->roaming != NULL) {
        return TF_OK; /* a notice: see backlog_relays.c */
    }
    tf_mqtt_feed *feed = tf_mqtt_feeds_find(from->feeds, feed_id);
    if (feed == NULL || !belongs_to(feed, feed_id, key, &stored)) {
        return tf_mqtt_records_remove(from->shelves->broker->records, TF_MQTT_RECORD_QUEUED, key);
    }
    tf_mqtt_shelf *shelf = from->shelf_of(from->ctx, feed);
    tf_mqtt_shelved *copy = shelf == NULL ? NULL : add_unclaimed(shelf, &stored);
    if (copy == NULL) {
        return TF_ERR_NOMEM;
    }
    copy->feed_id = feed_id;
    return TF_OK;
}

static tf_err adopt_copy(void *ctx, tf_slice key, tf_slice value)
{
    tf_mqtt_shelf *shelf = ctx;
    tf_stored stored;
    const uint64_t feed_id = parse_copy(key, value, &stored);
    return !belongs_to(shelf->feed, feed_id, key, &stored) || add_unclaimed(shelf, &stored) != NULL ? TF_OK
                                                                                                    : TF_ERR_NOMEM;
}

tf_err tf_mqtt_shelf_adopt(tf_mqtt_shelf *shelf, uint64_t relay)
{
    return tf_mqtt_records_each_of(shelf->shelves->broker->records, relay, TF_MQTT_RECORD_QUEUED, adopt_copy, shelf);
}

tf_err tf_mqtt_shelves_load(tf_mqtt_shelves *shelves, const tf_mqtt_feeds *feeds, tf_mqtt_shelf_of *shelf_of, void *ctx)
{
    return tf_mqtt_records_each(shelves->broker->records, TF_MQTT_RECORD_QUEUED, load_copy,
                                &(loading){shelves, feeds, shelf_of, ctx});
}

/* -- shelves ------------------------------------------------------------------------------------------------------- */

void tf_mqtt_shelf_init(tf_mqtt_shelf *shelf, tf_mqtt_shelves *shelves, tf_mqtt_feed *feed)
{
    *shelf = (tf_mqtt_shelf){.shelves = shelves, .feed = feed};
    tf_list_init(&shelf->unclaimed);
    tf_map_init(&shelf->by_seq, shelves->broker->mem, shelves->broker->hash_key);
}

tf_mqtt_shelved *tf_mqtt_shelf_find(const tf_mqtt_shelf *shelf, uint64_t seq)
{
    uint64_t value = 0;
    return tf_map_get(&shelf->by_seq, seq, &value) ? (tf_mqtt_shelved *)(uintptr_t)value : NULL;
}

tf_mqtt_shelved *tf_mqtt_shelf_next(const tf_mqtt_shelf *shelf, size_t *position)
{
    uint64_t seq = 0;
    uint64_t value = 0;
    return tf_map_next(&shelf->by_seq, position, &seq, &value) ? (tf_mqtt_shelved *)(uintptr_t)value : NULL;
}

static void sift_down(uint64_t *heap, size_t at, size_t count)
{
    const uint64_t value = heap[at];
    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count && heap[child + 1] > heap[child];
        if (heap[child] <= value) {
            break;
        }
        heap[at] = heap[child];
    }
    heap[at] = value;
}

uint64_t *tf_mqtt_shelf_list(const tf_mqtt_shelf *shelf)
{
    uint64_t *seqs = tf_alloc(shelf->shelves->broker->mem, shelf->count * sizeof(*seqs));
    size_t count = 0;
    size_t position = 0;
    for (const tf_mqtt_shelved *copy; seqs != NULL && (copy = tf_mqtt_shelf_next(shelf, &position)) != NULL;) {
        seqs[count++] = copy->stored.seq;
    }
    for (size_t at = count / 2; at-- > 0;) {
        sift_down(seqs, at, count);
    }
    while (count-- > 1) {
        const uint64_t highest = seqs[0];
        seqs[0] = seqs[count];
        seqs[count] = highest;
        sift_down(seqs, 0, count);
    }
    return seqs;
}

tf_mqtt_shelved *tf_mqtt_shelf_add(tf_mqtt_shelf *shelf, const tf_stored *stored)
{
    tf_mqtt_broker *broker = shelf->shelves->broker;
    const size_t size = sizeof(tf_mqtt_shelved) + content_size(stored);
    tf_mqtt_shelved *copy = tf_alloc(broker->mem, size);
    if (copy == NULL || tf_map_put(&shelf->by_seq, stored->seq, (uintptr_t)copy) != TF_OK) {
        tf_free(broker->mem, copy, size);
        return NULL;
    }
    uint8_t *at = copy->bytes;
    copy->shelf = shelf;
    copy->stored = *stored;
    copy->stored.client_id = tf_keep(&at, stored->client_id);
    copy->stored.meta = tf_keep(&at, stored->meta);
    copy->stored.body = tf_keep(&at, stored->body);
    shelf->count++;
    broker->counters.queued_bytes += tf_mqtt_shelved_size(stored);
    set_unused(copy);
    return copy;
}

static void free_copy(tf_mqtt_shelved *copy)
{
    tf_mqtt_broker *broker = copy->shelf->shelves->broker;
    tf_list_remove(&copy->in_unwritten);
    tf_list_remove(&copy->in_unused);
    broker->counters.queued_bytes -= tf_mqtt_shelved_size(&copy->stored);
    tf_free(broker->mem, copy, sizeof(*copy) + content_size(&copy->stored));
}

/* A record that stays for lack of memory is unused after the next start, and removed then. */
static void remove_copy(tf_mqtt_shelved *copy)
{
    tf_mqtt_shelf *shelf = copy->shelf;
    uint8_t key[KEY_MAX];
    if (copy->feed_id != 0) {
        tf_err err = tf_mqtt_records_remove(shelf->shelves->broker->records, TF_MQTT_RECORD_QUEUED,
                                            key_of(shelf, copy->stored.seq, key));
        (void)err;
    }
    (void)tf_map_remove(&shelf->by_seq, copy->stored.seq);
    if (--shelf->count == 0) {
        tf_map_clear(&shelf->by_seq);
    }
    free_copy(copy);
}

void tf_mqtt_shelf_clear(tf_mqtt_shelf *shelf)
{
    size_t position = 0;
    for (tf_mqtt_shelved *copy; (copy = tf_mqtt_shelf_next(shelf, &position)) != NULL;) {
        free_copy(copy);
    }
    tf_map_clear(&shelf->by_seq);
}

void tf_mqtt_shelf_end_claims(tf_mqtt_shelf *shelf)
{
    for (tf_list_node *node; (node = tf_list_first(&shelf->unclaimed)) != NULL;) {
        tf_list_remove(node);
        set_unused(TF_CONTAINER(node, tf_mqtt_shelved, in_unused));
    }
}

static void remove_outside(const tf_mqtt_shelf *shelf, const tf_list *unused, uint64_t first, uint64_t end)
{
    for (tf_list_node *node = unused->head.next; node != &unused->head;) {
        tf_mqtt_shelved *copy = TF_CONTAINER(node, tf_mqtt_shelved, in_unused);
        node = node->next;
        if (copy->shelf == shelf && (copy->stored.seq < first || copy->stored.seq >= end)) {
            remove_copy(copy);
        }
    }
}

void tf_mqtt_shelf_keep_only(tf_mqtt_shelf *shelf, uint64_t first, uint64_t end)
{
    remove_outside(shelf, &shelf->shelves->unused, first, end);
    remove_outside(shelf, &shelf->unclaimed, first, end);
}

void tf_mqtt_shelf_follow_feed(tf_mqtt_shelf *shelf)
{
    size_t position = 0;
    for (tf_mqtt_shelved *copy; (copy = tf_mqtt_shelf_next(shelf, &position)) != NULL;) {
        if (copy->holders > 0 && copy->feed_id != 0) {
            ask_for_write(copy);
        }
    }
}

void tf_mqtt_shelf_rewrite(tf_mqtt_shelf *shelf)
{
    size_t position = 0;
    for (tf_mqtt_shelved *copy; (copy = tf_mqtt_shelf_next(shelf, &position)) != NULL;) {
        if (copy->feed_id != 0) {
            copy->feed_id = STALE_ID;
        }
    }
    tf_mqtt_shelf_follow_feed(shelf);
}

/* -- all copies ---------------------------------------------------------------------------------------------------- */

/* The oldest unused copy, or NULL. */
static tf_mqtt_shelved *first_unused(const tf_mqtt_shelves *shelves)
{
    tf_list_node *node = tf_list_first(&shelves->unused);
    return node == NULL ? NULL : TF_CONTAINER(node, tf_mqtt_shelved, in_unused);
}

bool tf_mqtt_shelves_have_room(tf_mqtt_shelves *shelves, uint64_t size)
{
    const tf_mqtt_broker *broker = shelves->broker;
    for (tf_mqtt_shelved *copy; broker->counters.queued_bytes + size > broker->limits.queued_bytes;) {
        if ((copy = first_unused(shelves)) == NULL) {
            return false;
        }
        remove_copy(copy);
    }
    return true;
}

/* It continues when the records have committed some of their backlog. */
static tf_err write_copies(tf_mqtt_shelves *shelves)
{
    const tf_mqtt_records *records = shelves->broker->records;
    tf_err err = TF_OK;
    for (tf_list_node *node; err == TF_OK && (node = tf_list_first(&shelves->unwritten)) != NULL &&
                             tf_mqtt_records_backlog(records) < WRITE_BACKLOG &&
                             !tf_mqtt_records_are_stalled(records);) {
        err = write_copy(TF_CONTAINER(node, tf_mqtt_shelved, in_unwritten));
        if (err == TF_OK) {
            tf_list_remove(node);
        }
    }
    return err;
}

tf_time tf_mqtt_shelves_run(tf_mqtt_shelves *shelves)
{
    const tf_time now = shelves->broker->now;
    tf_mqtt_shelved *copy = NULL;
    while ((copy = first_unused(shelves)) != NULL && copy->unused_since + UNUSED_FOR <= now) {
        remove_copy(copy);
    }
    if (write_copies(shelves) != TF_OK) {
        return now + RETRY;
    }
    /* Removals are gathered for a second, so that they share a commit. */
    return copy == NULL ? TF_NEVER : copy->unused_since + UNUSED_FOR + TF_SECOND;
}
