#include "paths/link_ring.h"

#define CAPACITY_MIN 4u

void tf_link_ring_init(tf_link_ring *ring, const tf_mem *mem, tf_link_pool *pool, uint64_t first)
{
    *ring = (tf_link_ring){.mem = mem, .pool = pool, .floor = first, .next = first};
}

void tf_link_ring_free(tf_link_ring *ring)
{
    tf_free(ring->mem, ring->waiting, ring->waiting_len);
    (void)tf_link_ring_ack_below(ring, ring->next);
    tf_link_ring_trim(ring);
}

bool tf_link_ring_fits(const tf_link_ring *ring, size_t segments, size_t bytes)
{
    size_t used = (size_t)(ring->next - ring->floor);
    return segments <= ring->max_segments - used && bytes <= ring->max_bytes - ring->bytes &&
           segments < UINT64_MAX - ring->next;
}

tf_link_entry *tf_link_ring_at(const tf_link_ring *ring, uint64_t seq)
{
    TF_ASSERT(seq - ring->floor < ring->next - ring->floor);
    return &ring->entries[seq & (ring->capacity - 1)];
}

tf_err tf_link_ring_reserve(tf_link_ring *ring, size_t segments)
{
    size_t used = (size_t)(ring->next - ring->floor);
    size_t capacity = ring->capacity == 0 ? CAPACITY_MIN : ring->capacity;
    while (capacity - used < segments) {
        capacity *= 2;
    }
    if (capacity == ring->capacity) {
        return TF_OK;
    }
    tf_link_entry *entries = tf_alloc(ring->mem, capacity * sizeof(*entries));
    if (entries == NULL) {
        return TF_ERR_NOMEM;
    }
    for (uint64_t seq = ring->floor; seq != ring->next; seq++) {
        entries[seq & (capacity - 1)] = *tf_link_ring_at(ring, seq);
    }
    tf_free(ring->mem, ring->entries, ring->capacity * sizeof(*entries));
    ring->entries = entries;
    ring->capacity = capacity;
    return TF_OK;
}

tf_err tf_link_ring_push(tf_link_ring *ring, tf_time now, uint8_t flags, tf_slice data)
{
    TF_ASSERT(tf_link_ring_fits(ring, 1, data.len) && ring->next - ring->floor < ring->capacity);
    uint8_t *copy = tf_link_pool_take(ring->pool, data.len);
    if (copy == NULL) {
        return TF_ERR_NOMEM;
    }
    if (data.len > 0) {
        memcpy(copy, data.data, data.len);
    }
    ring->next++;
    ring->bytes += data.len;
    *tf_link_ring_at(ring, ring->next - 1) =
        (tf_link_entry){.data = copy, .queued_at = now, .offset = ring->pushed, .len = (uint16_t)data.len, .flags = flags};
    ring->pushed += (uint32_t)data.len;
    return TF_OK;
}

static void release(tf_link_ring *ring, tf_link_entry *entry)
{
    for (unsigned leg = 0; leg < TF_LEGS_MAX; leg++) {
        ring->queued[leg] -= entry->legs[leg].copy == TF_LINK_COPY_QUEUED ? 1 : 0;
        entry->legs[leg].copy = TF_LINK_COPY_NONE;
    }
    tf_link_pool_give(ring->pool, entry->data, entry->len);
    entry->data = NULL;
}

void tf_link_ring_unpush(tf_link_ring *ring, size_t segments)
{
    for (size_t i = 0; i < segments; i++) {
        tf_link_entry *entry = tf_link_ring_at(ring, ring->next - 1);
        ring->bytes -= entry->len;
        ring->pushed = entry->offset;
        release(ring, entry);
        ring->next--;
    }
}

static size_t segments_of(size_t len)
{
    return len == 0 ? 1 : (len + TF_SEGMENT_DATA_MAX - 1) / TF_SEGMENT_DATA_MAX;
}

/* Puts message[from, end) into the ring; it is the whole message or a part of one. There is room. */
static tf_err push(tf_link_ring *ring, tf_time now, tf_slice message, size_t from, size_t end)
{
    size_t count = end == from ? 1 : segments_of(end - from);
    tf_err err = tf_link_ring_reserve(ring, count);
    for (size_t i = 0; err == TF_OK && i < count; i++) {
        size_t at = from + i * TF_SEGMENT_DATA_MAX;
        size_t len = end - at < TF_SEGMENT_DATA_MAX ? end - at : TF_SEGMENT_DATA_MAX;
        uint8_t flags = (uint8_t)((at == 0 ? TF_SEGMENT_FIRST : 0u) | (at + len == message.len ? TF_SEGMENT_LAST : 0u));
        err = tf_link_ring_push(ring, now, flags, tf_slice_of(message.data + at, len));
        if (err != TF_OK) {
            tf_link_ring_unpush(ring, i);
        }
    }
    return err;
}

void tf_link_ring_feed(tf_link_ring *ring, tf_time now)
{
    tf_slice message = tf_slice_of(ring->waiting, ring->waiting_len);
    while (ring->waiting != NULL) {
        size_t left = ring->waiting_len - ring->waiting_at;
        size_t len = left < TF_SEGMENT_DATA_MAX ? left : TF_SEGMENT_DATA_MAX;
        if (!tf_link_ring_fits(ring, 1, len) ||
            push(ring, now, message, ring->waiting_at, ring->waiting_at + len) != TF_OK) {
            return;
        }
        ring->waiting_at += len;
        if (ring->waiting_at == ring->waiting_len) {
            tf_free(ring->mem, ring->waiting, ring->waiting_len);
            ring->waiting = NULL;
        }
    }
}

static bool is_larger_than_window(const tf_link_ring *ring, size_t len)
{
    return segments_of(len) > ring->max_segments || len > ring->max_bytes;
}

bool tf_link_ring_has_room(const tf_link_ring *ring, size_t len)
{
    return ring->waiting == NULL &&
           (is_larger_than_window(ring, len) || tf_link_ring_fits(ring, segments_of(len), len));
}

static tf_err send_piecemeal(tf_link_ring *ring, tf_time now, tf_slice message)
{
    uint8_t *copy = tf_alloc(ring->mem, message.len);
    if (copy == NULL) {
        return TF_ERR_NOMEM;
    }
    memcpy(copy, message.data, message.len);
    ring->waiting = copy;
    ring->waiting_len = message.len;
    ring->waiting_at = 0;
    tf_link_ring_feed(ring, now);
    return TF_OK;
}

tf_err tf_link_ring_add(tf_link_ring *ring, tf_time now, tf_slice message)
{
    return is_larger_than_window(ring, message.len) ? send_piecemeal(ring, now, message)
                                                    : push(ring, now, message, 0, message.len);
}

uint64_t tf_link_ring_end(const tf_link_ring *ring)
{
    return ring->next + (ring->waiting == NULL ? 0 : segments_of(ring->waiting_len - ring->waiting_at));
}

void tf_link_ring_mark_once(tf_link_ring *ring, uint64_t first)
{
    for (uint64_t seq = first; seq < ring->next; seq++) {
        tf_link_ring_at(ring, seq)->once = true;
    }
}

size_t tf_link_ring_bytes_from(const tf_link_ring *ring, uint64_t seq)
{
    return seq == ring->next ? 0 : (uint32_t)(ring->pushed - tf_link_ring_at(ring, seq)->offset);
}

bool tf_link_ring_is_acked(const tf_link_ring *ring, uint64_t seq)
{
    TF_ASSERT(seq < ring->next);
    return seq < ring->floor || tf_link_ring_at(ring, seq)->data == NULL;
}

tf_segment tf_link_ring_segment(const tf_link_ring *ring, uint64_t seq)
{
    const tf_link_entry *entry = tf_link_ring_at(ring, seq);
    return (tf_segment){.seq = seq, .flags = entry->flags, .data = tf_slice_of(entry->data, entry->len)};
}

bool tf_link_ring_ack_below(tf_link_ring *ring, uint64_t floor)
{
    TF_ASSERT(floor <= ring->next);
    bool any = false;
    while (ring->floor < floor) {
        tf_link_entry *entry = tf_link_ring_at(ring, ring->floor);
        if (entry->data != NULL) {
            release(ring, entry);
            any = true;
        }
        ring->bytes -= entry->len;
        ring->floor++;
    }
    return any;
}

bool tf_link_ring_ack_range(tf_link_ring *ring, tf_range range)
{
    TF_ASSERT(range.last < ring->next);
    bool any = false;
    uint64_t first = range.first < ring->floor ? ring->floor : range.first;
    for (uint64_t seq = first; seq <= range.last; seq++) {
        tf_link_entry *entry = tf_link_ring_at(ring, seq);
        if (entry->data != NULL) {
            release(ring, entry);
            any = true;
        }
    }
    return any;
}

bool tf_link_ring_covers(const tf_link_ring *ring, const tf_link_ack *ack)
{
    return ack->floor <= ring->next && (ack->range_count == 0 || ack->ranges[ack->range_count - 1].last < ring->next);
}

bool tf_link_ring_ack(tf_link_ring *ring, const tf_link_ack *ack)
{
    bool any = ack->floor > ring->floor;
    (void)tf_link_ring_ack_below(ring, ack->floor);
    for (size_t i = 0; i < ack->range_count; i++) {
        any = tf_link_ring_ack_range(ring, ack->ranges[i]) || any;
    }
    return any;
}

void tf_link_ring_queue(tf_link_ring *ring, unsigned leg, uint64_t seq, uint8_t repeats)
{
    tf_link_entry *entry = tf_link_ring_at(ring, seq);
    TF_ASSERT(entry->data != NULL && repeats > 0);
    if (entry->legs[leg].copy != TF_LINK_COPY_QUEUED) {
        entry->legs[leg].copy = TF_LINK_COPY_QUEUED;
        entry->legs[leg].repeats = repeats;
        ring->queued[leg]++;
    }
    if (ring->queued[leg] == 1 || seq < ring->queued_low[leg]) {
        ring->queued_low[leg] = seq;
    }
    if (ring->queued[leg] == 1 || seq > ring->queued_high[leg]) {
        ring->queued_high[leg] = seq;
    }
}

bool tf_link_ring_next_queued(tf_link_ring *ring, unsigned leg, uint64_t from, uint64_t *seq)
{
    if (ring->queued[leg] == 0) {
        return false;
    }
    if (ring->queued_low[leg] < ring->floor) {
        ring->queued_low[leg] = ring->floor;
    }
    while (tf_link_ring_at(ring, ring->queued_low[leg])->legs[leg].copy != TF_LINK_COPY_QUEUED) {
        ring->queued_low[leg]++;
    }
    for (uint64_t at = from < ring->queued_low[leg] ? ring->queued_low[leg] : from; at <= ring->queued_high[leg];
         at++) {
        if (tf_link_ring_at(ring, at)->legs[leg].copy == TF_LINK_COPY_QUEUED) {
            *seq = at;
            return true;
        }
    }
    return false;
}

void tf_link_ring_queued_sent(tf_link_ring *ring, unsigned leg, uint64_t seq)
{
    tf_link_entry *entry = tf_link_ring_at(ring, seq);
    TF_ASSERT(entry->legs[leg].copy == TF_LINK_COPY_QUEUED && entry->legs[leg].repeats > 0);
    entry->legs[leg].repeats--;
    if (entry->legs[leg].repeats == 0) {
        entry->legs[leg].copy = TF_LINK_COPY_FLYING;
        ring->queued[leg]--;
    }
}

void tf_link_ring_trim(tf_link_ring *ring)
{
    if (ring->floor == ring->next) {
        tf_free(ring->mem, ring->entries, ring->capacity * sizeof(*ring->entries));
        ring->entries = NULL;
        ring->capacity = 0;
    }
}
