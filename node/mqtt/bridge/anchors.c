/* An anchor is written as its channel (an MQTT string), then its tag, epoch, seq and timestamp (8 bytes each). */
#include "node/mqtt/bridge/anchors.h"

#include <xxhash.h>

#include "node/base/name.h"
#include "node/mqtt/codec/packet.h"

#define WAIT_MIN TF_MS     /* about one read of the store */
#define WAIT_MAX TF_SECOND /* keeps a stalled store from costing processor time */

typedef struct position {
    uint64_t epoch;
    uint64_t seq;         /* 0: the first message is not committed yet */
    int64_t timestamp_ms; /* 0: the anchor is assumed */
} position;

typedef struct anchor {
    tf_list_node in_list;
    uint64_t tag;
    position at;
    size_t name_len;
    uint8_t name[];
} anchor;

typedef enum verdict { HOLDS, BROKEN, LATER } verdict;

static tf_slice name_of(const anchor *a)
{
    return tf_slice_of(a->name, a->name_len);
}

static uint64_t key_of(tf_slice channel)
{
    return XXH3_64bits(channel.data, channel.len);
}

static anchor *next_in(const tf_list *list, const anchor *after)
{
    tf_list_node *at = after == NULL ? list->head.next : after->in_list.next;
    return at == &list->head ? NULL : TF_CONTAINER(at, anchor, in_list);
}

static anchor *find(const tf_mqtt_anchors *anchors, tf_slice channel)
{
    uint64_t found = 0;
    return tf_map_get(&anchors->by_name, key_of(channel), &found) ? (anchor *)(uintptr_t)found : NULL;
}

static bool add(tf_mqtt_anchors *anchors, tf_slice channel, uint64_t tag, position at)
{
    if (anchors->by_name.count == TF_MQTT_ANCHORS_MAX || find(anchors, channel) != NULL) {
        return false;
    }
    anchor *a = tf_alloc(anchors->mem, sizeof(*a) + channel.len);
    if (a == NULL || tf_map_put(&anchors->by_name, key_of(channel), (uintptr_t)a) != TF_OK) {
        tf_free(anchors->mem, a, sizeof(*a) + channel.len);
        return false;
    }
    *a = (anchor){.tag = tag, .at = at, .name_len = channel.len};
    memcpy(a->name, channel.data, channel.len);
    tf_list_append(at.seq == 0 ? &anchors->verified : &anchors->unverified, &a->in_list);
    return true;
}

static void drop(tf_mqtt_anchors *anchors, anchor *a)
{
    (void)tf_map_remove(&anchors->by_name, key_of(name_of(a)));
    tf_list_remove(&a->in_list);
    tf_free(anchors->mem, a, sizeof(*a) + a->name_len);
}

void tf_mqtt_anchors_init(tf_mqtt_anchors *anchors, const tf_mem *mem, const tf_rand *rand, const tf_store *store)
{
    *anchors = (tf_mqtt_anchors){.mem = mem, .rand = rand, .store = store};
    tf_map_init(&anchors->by_name, mem, tf_rand_u64(rand));
    tf_list_init(&anchors->unverified);
    tf_list_init(&anchors->verified);
}

void tf_mqtt_anchors_clear(tf_mqtt_anchors *anchors)
{
    for (anchor *a;
         (a = next_in(&anchors->unverified, NULL)) != NULL || (a = next_in(&anchors->verified, NULL)) != NULL;) {
        drop(anchors, a);
    }
    tf_map_clear(&anchors->by_name);
}

/* -- the file ------------------------------------------------------------------------------------------------------ */

bool tf_mqtt_anchors_read(tf_mqtt_anchors *anchors, tf_reader *r)
{
    bool ok = tf_rd_ok(r);
    while (ok && tf_rd_left(r) > 0) {
        tf_slice channel = tf_mqtt_rd_binary(r);
        uint64_t tag = tf_rd_u64(r);
        position at = {.epoch = tf_rd_u64(r)};
        at.seq = tf_rd_u64(r);
        at.timestamp_ms = (int64_t)tf_rd_u64(r);
        ok = tf_rd_ok(r) && at.seq != 0 && tf_channel_name_is_valid(channel) && add(anchors, channel, tag, at);
    }
    return ok;
}

static void write_list(const tf_list *list, tf_writer *w)
{
    for (const anchor *a = NULL; (a = next_in(list, a)) != NULL;) {
        if (a->at.seq != 0) {
            tf_mqtt_wr_binary(w, name_of(a));
            tf_wr_u64(w, a->tag);
            tf_wr_u64(w, a->at.epoch);
            tf_wr_u64(w, a->at.seq);
            tf_wr_u64(w, (uint64_t)a->at.timestamp_ms);
        }
    }
}

void tf_mqtt_anchors_write(const tf_mqtt_anchors *anchors, tf_writer *w)
{
    write_list(&anchors->verified, w);
    write_list(&anchors->unverified, w);
}

void tf_mqtt_anchors_assume(tf_mqtt_anchors *anchors, const tf_store_channel *channel)
{
    if (channel->head > 0) {
        uint64_t oldest = channel->first < channel->head ? channel->first : channel->head;
        (void)add(anchors, channel->name, 0, (position){.epoch = channel->epoch, .seq = oldest});
    }
}

/* -- the store ----------------------------------------------------------------------------------------------------- */

static bool is_within_channel(const tf_store *store, const anchor *a, tf_store_channel *channel)
{
    return store->table->channel_find(store->ctx, name_of(a), channel) == TF_OK && channel->epoch == a->at.epoch &&
           channel->head >= a->at.seq;
}

static bool has_broken_since(const tf_mqtt_anchors *anchors, const anchor *a)
{
    tf_store_channel channel;
    return a->at.seq != 0 && !is_within_channel(anchors->store, a, &channel);
}

/* A store that was put back from a snapshot keeps its epochs, and may have given the seq to another message. */
static verdict look_up(const tf_store *store, anchor *a)
{
    tf_store_channel channel;
    tf_stored message;
    bool is_assumed = a->at.timestamp_ms == 0;
    if (!is_within_channel(store, a, &channel)) {
        return BROKEN;
    }
    if (!is_assumed && channel.head == a->at.seq && channel.timestamp_ms == a->at.timestamp_ms) {
        return HOLDS; /* saves a read for each idle channel of a fleet */
    }
    tf_store_presence presence = store->table->read(store->ctx, channel.number, a->at.seq, &message);
    if (presence == TF_STORE_LATER) {
        return LATER;
    }
    bool differs = presence == TF_STORE_HERE &&
                   (is_assumed ? message.epoch != a->at.epoch : message.timestamp_ms != a->at.timestamp_ms);
    if (differs || presence == TF_STORE_DAMAGED) {
        return BROKEN;
    }
    if (is_assumed) {
        a->at = (position){channel.epoch, channel.head, channel.timestamp_ms};
    }
    return HOLDS;
}

tf_time tf_mqtt_anchors_verify(tf_mqtt_anchors *anchors, bool *has_broken)
{
    for (anchor *a; (a = next_in(&anchors->unverified, NULL)) != NULL;) {
        switch (look_up(anchors->store, a)) {
        case LATER:
            anchors->wait = tf_time_min(2 * anchors->wait + WAIT_MIN, WAIT_MAX);
            return anchors->wait;
        case BROKEN:
            *has_broken = true;
            drop(anchors, a);
            break;
        case HOLDS:
            tf_list_remove(&a->in_list);
            tf_list_append(&anchors->verified, &a->in_list);
            break;
        }
        anchors->wait = 0;
    }
    for (anchor *a = next_in(&anchors->verified, NULL), *next = NULL; a != NULL; a = next) {
        next = next_in(&anchors->verified, a);
        if (has_broken_since(anchors, a)) {
            *has_broken = true;
            drop(anchors, a);
        }
    }
    return 0;
}

bool tf_mqtt_anchors_find(tf_mqtt_anchors *anchors, tf_slice channel, uint64_t *tag)
{
    anchor *a = find(anchors, channel);
    if (a == NULL) {
        return false;
    }
    if (has_broken_since(anchors, a)) {
        drop(anchors, a);
        return false;
    }
    *tag = a->tag;
    return true;
}

bool tf_mqtt_anchors_prepare(tf_mqtt_anchors *anchors, tf_slice channel, uint64_t *tag)
{
    const anchor *a = find(anchors, channel);
    *tag = a != NULL ? a->tag : tf_rand_u64(anchors->rand);
    return a != NULL || add(anchors, channel, *tag, (position){0});
}

/* An anchor of an earlier epoch keeps that epoch, so it stays broken. */
bool tf_mqtt_anchors_move(tf_mqtt_anchors *anchors, tf_slice channel, uint64_t seq, int64_t timestamp_ms)
{
    const tf_store *store = anchors->store;
    anchor *a = find(anchors, channel);
    tf_store_channel stored;
    if (a == NULL) {
        return false;
    }
    bool is_first = a->at.seq == 0;
    if (is_first && store->table->channel_find(store->ctx, channel, &stored) == TF_OK) {
        a->at.epoch = stored.epoch;
    }
    a->at.seq = seq;
    a->at.timestamp_ms = timestamp_ms;
    return is_first;
}
