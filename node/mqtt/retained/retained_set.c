#include "node/mqtt/retained/retained_set.h"

#include <xxhash.h>

#include "node/base/keep.h"
#include "node/mqtt/codec/topic.h"

#define HEIGHT_MAX 12u /* each level has a quarter of the topics of the one below */
/* Of replaced messages. The count bounds a search for one; the bytes hold a few of the largest. */
#define REPLACED_MAX 4096u
#define REPLACED_BYTES_MAX ((size_t)4 << 20)
#define META_START "{\"topic\":\""

struct tf_mqtt_retained_set {
    tf_mqtt_broker *broker;
    uint64_t serial;
    uint64_t clearing_bytes; /* with their overhead; the gauges and the limits of values leave them out */
    tf_map sender_topics;    /* hash of a prefix -> its number of messages */
    tf_map sender_bytes;
    tf_mqtt_kept *first[HEIGHT_MAX];
    tf_list replaced; /* oldest first */
    size_t replaced_count;
    uint64_t replaced_bytes;
    uint8_t meta[TF_META_MAX]; /* of the message that was read last */
};

/* A message that a session may have to send again, although its topic has a newer one. */
typedef struct replaced {
    tf_list_node in_set;
    tf_mqtt_kept *kept; /* held */
    tf_mqtt_packed *message;
    uint64_t seq;
    uint64_t timestamp_ms;
} replaced;

/* At each level, the link to the first topic that is not below a given one. */
typedef struct place {
    tf_mqtt_kept **links[HEIGHT_MAX];
} place;

/* -- topics -------------------------------------------------------------------------------------------------------- */

static tf_slice from(tf_slice text, size_t at)
{
    return tf_slice_of(text.data + at, text.len - at);
}

static bool is_below(tf_slice a, tf_slice b)
{
    size_t common = a.len < b.len ? a.len : b.len;
    int order = common == 0 ? 0 : memcmp(a.data, b.data, common);
    return order != 0 ? order < 0 : a.len < b.len;
}

static place seek(tf_mqtt_retained_set *set, tf_slice topic)
{
    place found;
    tf_mqtt_kept **links = set->first;
    for (size_t level = HEIGHT_MAX; level-- > 0;) {
        while (links[level] != NULL && is_below(tf_mqtt_kept_topic(links[level]), topic)) {
            links = links[level]->next;
        }
        found.links[level] = &links[level];
    }
    return found;
}

static size_t size_of_kept(size_t height, size_t topic_len)
{
    return sizeof(tf_mqtt_kept) + height * sizeof(tf_mqtt_kept *) + topic_len;
}

tf_mqtt_kept *tf_mqtt_kept_hold(tf_mqtt_retained_set *set, tf_slice topic)
{
    place at = seek(set, topic);
    tf_mqtt_kept *kept = *at.links[0];
    if (kept != NULL && tf_slice_eq(tf_mqtt_kept_topic(kept), topic)) {
        kept->holds++;
        return kept;
    }
    uint8_t height = 1;
    uint64_t hash = XXH3_64bits_withSeed(topic.data, topic.len, set->broker->hash_key);
    for (; height < HEIGHT_MAX && hash % 4 == 0; hash /= 4) {
        height++;
    }
    kept = tf_alloc(set->broker->mem, size_of_kept(height, topic.len));
    if (kept == NULL) {
        return NULL;
    }
    uint8_t *text = (uint8_t *)&kept->next[height];
    TF_ASSERT(topic.len <= UINT16_MAX);
    kept->topic_len = (uint16_t)tf_keep(&text, topic).len;
    kept->holds = 1;
    kept->height = height;
    for (size_t level = 0; level < height; level++) {
        kept->next[level] = *at.links[level];
        *at.links[level] = kept;
    }
    return kept;
}

void tf_mqtt_kept_release(tf_mqtt_retained_set *set, tf_mqtt_kept *kept)
{
    if (kept == NULL || --kept->holds > 0 || kept->message != NULL) {
        return;
    }
    place at = seek(set, tf_mqtt_kept_topic(kept));
    for (size_t level = 0; level < kept->height; level++) {
        *at.links[level] = kept->next[level];
    }
    tf_free(set->broker->mem, kept, size_of_kept(kept->height, kept->topic_len));
}

static tf_mqtt_kept *move_hold(tf_mqtt_retained_set *set, tf_mqtt_kept *from, tf_mqtt_kept *to)
{
    if (to != NULL) {
        to->holds++;
    }
    tf_mqtt_kept_release(set, from);
    return to;
}

tf_mqtt_kept *tf_mqtt_kept_step(tf_mqtt_retained_set *set, tf_mqtt_kept *after)
{
    return move_hold(set, after, after != NULL ? after->next[0] : set->first[0]);
}

tf_mqtt_retained_set *tf_mqtt_retained_set_new(tf_mqtt_broker *broker)
{
    tf_mqtt_retained_set *set = tf_alloc(broker->mem, sizeof(*set));
    if (set != NULL) {
        set->broker = broker;
        tf_list_init(&set->replaced);
        tf_map_init(&set->sender_topics, broker->mem, broker->hash_key);
        tf_map_init(&set->sender_bytes, broker->mem, broker->hash_key);
    }
    return set;
}

void tf_mqtt_retained_set_free(tf_mqtt_retained_set *set)
{
    if (set == NULL) {
        return;
    }
    tf_mqtt_retained_set_forget_replaced(set);
    for (tf_mqtt_kept *kept = set->first[0], *next = NULL; kept != NULL; kept = next) {
        next = kept->next[0];
        tf_mqtt_kept_clear(set, kept);
        tf_free(set->broker->mem, kept, size_of_kept(kept->height, kept->topic_len));
    }
    tf_map_clear(&set->sender_topics);
    tf_map_clear(&set->sender_bytes);
    tf_free(set->broker->mem, set, sizeof(*set));
}

/* -- messages and their room --------------------------------------------------------------------------------------- */

static_assert(TF_CHANNEL_NAME_MAX <= UINT8_MAX, "a packed message holds the length of a channel's name");

static_assert(TF_META_MAX <= UINT16_MAX, "a packed message holds the length of its metadata");

/* Writes the start that the metadata has if its first member is the topic, without escapes. */
static void write_meta_start(tf_writer *w, const tf_mqtt_kept *kept, size_t prefix_len)
{
    tf_wr_bytes(w, tf_slice_str(META_START));
    tf_wr_bytes(w, from(tf_mqtt_kept_topic(kept), prefix_len));
    tf_wr_u8(w, '"');
}

static size_t kept_meta_len(const tf_mqtt_kept *kept, const tf_mqtt_packed *m)
{
    return m->meta_len - (m->omits_topic ? strlen(META_START) + kept->topic_len - m->prefix_len + 1 : 0);
}

static size_t size_of_packed(const tf_mqtt_kept *kept, const tf_mqtt_packed *m)
{
    const size_t size = offsetof(tf_mqtt_packed, bytes) + kept_meta_len(kept, m) + m->body_len;
    return size > sizeof(*m) ? size : sizeof(*m);
}

/* Without its seq and timestamp. */
static tf_mqtt_retained_message unpack(tf_mqtt_retained_set *set, const tf_mqtt_kept *kept, const tf_mqtt_packed *m)
{
    const size_t meta_len = kept_meta_len(kept, m);
    tf_writer w;
    tf_wr_init(&w, set->meta, sizeof(set->meta));
    if (m->omits_topic) {
        write_meta_start(&w, kept, m->prefix_len);
    }
    tf_wr_bytes(&w, tf_slice_of(m->bytes, meta_len));
    return (tf_mqtt_retained_message){.channel = tf_slice_of(m->channel, m->channel_len),
                                      .topic = tf_mqtt_kept_topic(kept),
                                      .meta = tf_slice_of(set->meta, m->meta_len),
                                      .body = tf_slice_of(m->bytes + meta_len, m->body_len),
                                      .sender = m->sender,
                                      .expires_ms = m->expires_ms,
                                      .prefix_len = m->prefix_len,
                                      .qos = m->qos,
                                      .is_resumed = m->is_resumed};
}

tf_mqtt_retained_message tf_mqtt_kept_read(tf_mqtt_retained_set *set, const tf_mqtt_kept *kept)
{
    tf_mqtt_retained_message message = unpack(set, kept, kept->message);
    message.seq = kept->seq;
    message.timestamp_ms = kept->timestamp_ms;
    return message;
}

static uint64_t room_of(const tf_mqtt_retained_message *m)
{
    return (uint64_t)m->topic.len + m->meta.len + m->body.len;
}

static uint64_t room_of_packed(const tf_mqtt_kept *kept, const tf_mqtt_packed *m)
{
    return m == NULL ? 0 : (uint64_t)kept->topic_len + m->meta_len + m->body_len;
}

static uint64_t sender_of(const tf_mqtt_retained_set *set, const tf_mqtt_kept *kept, size_t prefix_len)
{
    return XXH3_64bits_withSeed(tf_mqtt_kept_topic(kept).data, prefix_len, set->broker->hash_key);
}

static uint64_t total_of(const tf_map *totals, uint64_t sender)
{
    uint64_t total = 0;
    return tf_map_get(totals, sender, &total) ? total : 0;
}

/* Room for a new sender is reserved. */
static void add_to_total(tf_map *totals, uint64_t sender, uint64_t amount)
{
    uint64_t total = total_of(totals, sender) + amount;
    if (total == 0) {
        (void)tf_map_remove(totals, sender);
    } else {
        TF_ASSERT(tf_map_put(totals, sender, total) == TF_OK);
    }
}

/* `sign` is 1 or -1. */
static void count_room(tf_mqtt_retained_set *set, const tf_mqtt_kept *kept, int64_t sign)
{
    const tf_mqtt_packed *m = kept->message;
    if (m->channel_len == 0) {
        return;
    }
    const uint64_t room = room_of_packed(kept, m);
    if (m->body_len == 0) {
        set->clearing_bytes += (uint64_t)sign * (room + TF_MQTT_RETAINED_OVERHEAD);
        return;
    }
    set->broker->counters.retained += (uint64_t)sign;
    set->broker->counters.retained_bytes += (uint64_t)sign * room;
    if (m->prefix_len > 0) {
        add_to_total(&set->sender_topics, sender_of(set, kept, m->prefix_len), (uint64_t)sign);
        add_to_total(&set->sender_bytes, sender_of(set, kept, m->prefix_len), (uint64_t)sign * room);
    }
}

uint64_t tf_mqtt_retained_set_bytes(const tf_mqtt_retained_set *set)
{
    const tf_mqtt_counters *counters = &set->broker->counters;
    return counters->retained_bytes + counters->retained * TF_MQTT_RETAINED_OVERHEAD + set->clearing_bytes;
}

static bool has_value(const tf_mqtt_kept *kept)
{
    return kept->message != NULL && kept->message->body_len > 0;
}

static bool refuse(tf_mqtt_broker *broker, const tf_mqtt_retained_message *message, tf_mqtt_log_field why)
{
    broker->counters.retained_refused++;
    TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_not_retained", tf_mqtt_log_bytes("topic", message->topic), why);
    return false;
}

/* The limit in bytes for so many topics. A set that was loaded beyond its share of the disk, as after an upgrade, is not
 * held to that share, because a refused change would clear its topic. */
static uint64_t bytes_limit(const tf_mqtt_broker *broker, uint64_t topics)
{
    const uint64_t share = broker->limits.retained_disk;
    const uint64_t rows = topics * TF_MQTT_RETAINED_OVERHEAD;
    if (share == 0 || broker->counters.retained_bytes + broker->counters.retained * TF_MQTT_RETAINED_OVERHEAD > share) {
        return broker->limits.retained_bytes;
    }
    const uint64_t left = share > rows ? share - rows : 0;
    return left < broker->limits.retained_bytes ? left : broker->limits.retained_bytes;
}

/* A sender may grow while it has less than remains free. One sender then takes at most half, and the others find room. */
bool tf_mqtt_kept_admit(const tf_mqtt_retained_set *set, const tf_mqtt_kept *kept,
                        const tf_mqtt_retained_message *message)
{
    tf_mqtt_broker *broker = set->broker;
    uint64_t topics = broker->counters.retained;
    bool is_new = !has_value(kept);
    uint64_t old = is_new ? 0 : room_of_packed(kept, kept->message);
    if (message->body.len == 0) { /* a quarter is some thousand clearings on the smallest disk */
        const bool is_repeated = is_new && room_of(message) <= room_of_packed(kept, kept->message);
        return is_repeated || set->clearing_bytes < bytes_limit(broker, 0) / 4;
    }
    if (room_of(message) <= old) {
        return true;
    }
    uint64_t bytes = broker->counters.retained_bytes - old + room_of(message);
    if (is_new && topics >= broker->limits.retained) {
        return refuse(broker, message, tf_mqtt_log_text("why", "too many topics; raise [mqtt] retained"));
    }
    const uint64_t limit = bytes_limit(broker, topics + is_new);
    if (bytes > limit) {
        return refuse(broker, message, tf_mqtt_log_text("why", "too many bytes; raise [mqtt] retained_bytes"));
    }
    if (message->prefix_len == 0) {
        return true;
    }
    uint64_t sender = sender_of(set, kept, message->prefix_len);
    bool has_many = is_new && total_of(&set->sender_topics, sender) >= broker->limits.retained - topics;
    bool has_much = total_of(&set->sender_bytes, sender) > limit - bytes + old;
    return (!has_many && !has_much) ||
           refuse(broker, message,
                  tf_mqtt_log_text("why", "this sender has more retained messages than there is room left"));
}

static void free_message(const tf_mqtt_retained_set *set, const tf_mqtt_kept *kept, tf_mqtt_packed *m)
{
    tf_free(set->broker->mem, m, size_of_packed(kept, m));
}

void tf_mqtt_kept_clear(tf_mqtt_retained_set *set, tf_mqtt_kept *kept)
{
    if (kept->message != NULL) {
        count_room(set, kept, -1);
        free_message(set, kept, kept->message);
        kept->message = NULL;
        kept->was_sent = false;
    }
}

static void forget_oldest_replaced(tf_mqtt_retained_set *set)
{
    replaced *old = TF_CONTAINER(set->replaced.head.next, replaced, in_set);
    tf_list_remove(&old->in_set);
    set->replaced_count--;
    set->replaced_bytes -= room_of_packed(old->kept, old->message);
    free_message(set, old->kept, old->message);
    tf_mqtt_kept_release(set, old->kept);
    tf_free(set->broker->mem, old, sizeof(*old));
}

void tf_mqtt_retained_set_forget_replaced(tf_mqtt_retained_set *set)
{
    while (set->replaced_count > 0) {
        forget_oldest_replaced(set);
    }
}

void tf_mqtt_kept_replace(tf_mqtt_retained_set *set, tf_mqtt_kept *kept)
{
    replaced *old = kept->was_sent && kept->message != NULL ? tf_alloc(set->broker->mem, sizeof(*old)) : NULL;
    if (old == NULL) {
        tf_mqtt_kept_clear(set, kept);
        return;
    }
    *old = (replaced){.kept = kept, .message = kept->message, .seq = kept->seq, .timestamp_ms = kept->timestamp_ms};
    count_room(set, kept, -1);
    kept->message = NULL;
    kept->was_sent = false;
    kept->holds++;
    tf_list_append(&set->replaced, &old->in_set);
    set->replaced_count++;
    set->replaced_bytes += room_of_packed(kept, old->message);
    while (set->replaced_count > REPLACED_MAX || set->replaced_bytes > REPLACED_BYTES_MAX) {
        forget_oldest_replaced(set);
    }
}

bool tf_mqtt_retained_set_find_sent(tf_mqtt_retained_set *set, tf_slice topic, uint64_t seq,
                                    tf_mqtt_retained_message *out)
{
    tf_mqtt_kept *kept = *seek(set, topic).links[0];
    if (kept == NULL || !tf_slice_eq(tf_mqtt_kept_topic(kept), topic)) {
        return false;
    }
    if (!has_value(kept) || kept->seq != seq) {
        for (tf_list_node *node = set->replaced.head.next; node != &set->replaced.head; node = node->next) {
            const replaced *old = TF_CONTAINER(node, replaced, in_set);
            if (old->kept == kept && old->seq == seq) {
                *out = unpack(set, kept, old->message);
                out->seq = old->seq;
                out->timestamp_ms = old->timestamp_ms;
                return true;
            }
        }
    }
    if (!has_value(kept)) {
        return false;
    }
    kept->was_sent = true;
    *out = tf_mqtt_kept_read(set, kept);
    return true;
}

static bool starts_with_topic(tf_mqtt_retained_set *set, const tf_mqtt_kept *kept, const tf_mqtt_retained_message *m)
{
    tf_writer w;
    tf_wr_init(&w, set->meta, m->meta.len);
    write_meta_start(&w, kept, m->prefix_len);
    return tf_wr_ok(&w) && memcmp(set->meta, m->meta.data, tf_wr_len(&w)) == 0;
}

tf_err tf_mqtt_kept_put(tf_mqtt_retained_set *set, tf_mqtt_kept *kept, const tf_mqtt_retained_message *message)
{
    TF_ASSERT(message->meta.len <= TF_META_MAX);
    if (tf_map_reserve(&set->sender_topics, 1) != TF_OK || tf_map_reserve(&set->sender_bytes, 1) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    const tf_mqtt_packed head = {.channel = message->channel.data,
                                 .expires_ms = message->expires_ms,
                                 .sender = message->sender,
                                 .body_len = (uint32_t)message->body.len,
                                 .meta_len = (uint16_t)message->meta.len,
                                 .prefix_len = (uint16_t)message->prefix_len,
                                 .channel_len = (uint8_t)message->channel.len,
                                 .qos = message->qos,
                                 .is_resumed = message->is_resumed,
                                 .omits_topic = starts_with_topic(set, kept, message)};
    tf_mqtt_packed *m = kept->message;
    if (m != NULL && !kept->was_sent && size_of_packed(kept, m) == size_of_packed(kept, &head)) {
        count_room(set, kept, -1); /* its memory is used again, so that changing values do not fragment the heap */
    } else if ((m = tf_alloc(set->broker->mem, size_of_packed(kept, &head))) != NULL) {
        tf_mqtt_kept_replace(set, kept);
    } else {
        return TF_ERR_NOMEM;
    }
    *m = head;
    uint8_t *bytes = m->bytes;
    const size_t meta_len = kept_meta_len(kept, m);
    (void)tf_keep(&bytes, m->omits_topic ? from(message->meta, message->meta.len - meta_len) : message->meta);
    (void)tf_keep(&bytes, message->body);
    kept->message = m;
    kept->seq = message->seq;
    kept->timestamp_ms = message->timestamp_ms;
    count_room(set, kept, 1);
    kept->serial = ++set->serial;
    return TF_OK;
}

/* -- walks --------------------------------------------------------------------------------------------------------- */

void tf_mqtt_retained_set_begin(tf_mqtt_retained_set *set, tf_mqtt_retained_walk *walk)
{
    tf_mqtt_kept_release(set, walk->at);
    *walk = (tf_mqtt_retained_walk){.began = set->serial};
}

/* The lowest topic that is still worth a look: `head` followed by `tail`. */
typedef struct bound {
    tf_slice head;
    tf_slice tail;
} bound;

static size_t level_end(tf_slice text, size_t at)
{
    while (at < text.len && text.data[at] != '/') {
        at++;
    }
    return at;
}

static bool is_below_bound(tf_slice topic, const bound *b)
{
    if (topic.len < b->head.len || memcmp(topic.data, b->head.data, b->head.len) != 0) {
        return is_below(topic, b->head);
    }
    return is_below(from(topic, b->head.len), b->tail);
}

/* Compares the topic with the filter level by level, to skip the following topics that fail at the same level. *out is
 * never above the next match, but may be below the topic. False: no later topic matches. */
static bool bound_after(tf_slice topic, tf_slice filter, bound *out)
{
    size_t t = 0;
    bool has_plus = false;
    bound next_sibling = {{NULL, 0}, {(const uint8_t *)"0", 1}}; /* of the last +; "0" is the character after "/" */
    *out = (bound){.head = topic};
    for (size_t f = 0; f <= filter.len;) {
        const size_t end = level_end(filter, f);
        const tf_slice level = tf_slice_of(filter.data + f, end - f);
        const tf_slice with_slash = tf_slice_of(level.data, level.len + (end < filter.len));
        if (level.len == 1 && level.data[0] == '#') {
            return true;
        }
        if (level.len == 1 && level.data[0] == '+') {
            t = level_end(topic, t);
            if (t == topic.len) {
                return true;
            }
            has_plus = true;
            next_sibling.head = tf_slice_of(topic.data, t++);
        } else if (is_below(from(topic, t), with_slash)) { /* "a" matches "a/#", and comes before "a/" */
            *out = (bound){tf_slice_of(topic.data, t), is_below(from(topic, t), level) ? level : with_slash};
            return true;
        } else if (topic.len - t >= with_slash.len && memcmp(topic.data + t, level.data, with_slash.len) == 0) {
            t += with_slash.len;
        } else {
            break;
        }
        f = end + 1;
    }
    *out = next_sibling;
    return has_plus;
}

/* The next topic after `at` that may match. The search starts there, so a near one is found in a few steps. */
static tf_mqtt_kept *next_candidate(tf_mqtt_retained_set *set, const tf_mqtt_kept *at, tf_slice filter)
{
    bound lowest;
    if (at == NULL) {
        size_t fixed = 0;
        while (fixed < filter.len && filter.data[fixed] != '+' && filter.data[fixed] != '#') {
            fixed++;
        }
        return *seek(set, tf_slice_of(filter.data, fixed > 0 && fixed < filter.len ? fixed - 1 : fixed)).links[0];
    }
    if (!bound_after(tf_mqtt_kept_topic(at), filter, &lowest)) {
        return NULL;
    }
    while (at->next[at->height - 1] != NULL && is_below_bound(tf_mqtt_kept_topic(at->next[at->height - 1]), &lowest)) {
        at = at->next[at->height - 1];
    }
    for (size_t level = at->height - 1u; level-- > 0;) {
        while (at->next[level] != NULL && is_below_bound(tf_mqtt_kept_topic(at->next[level]), &lowest)) {
            at = at->next[level];
        }
    }
    return at->next[0];
}

tf_err tf_mqtt_retained_set_next(tf_mqtt_retained_set *set, tf_mqtt_retained_walk *walk, tf_slice filter,
                                 size_t *budget, tf_mqtt_retained_message *out)
{
    while (*budget > 0) {
        --*budget;
        walk->at = move_hold(set, walk->at, next_candidate(set, walk->at, filter));
        if (walk->at == NULL) {
            return TF_ERR_CLOSED;
        }
        if (has_value(walk->at) && walk->at->serial <= walk->began &&
            tf_mqtt_filter_matches(filter, tf_mqtt_kept_topic(walk->at))) {
            *out = tf_mqtt_kept_read(set, walk->at);
            if (!tf_mqtt_retained_has_expired(out, set->broker)) {
                return TF_OK;
            }
        }
    }
    return TF_ERR_AGAIN;
}
