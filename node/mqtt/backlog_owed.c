#include "node/mqtt/backlog_owed.h"

#define CAPACITY_MIN 4u /* most sessions are owed only a few messages */
/* Beyond `max_queued`, a list may take about 512 KiB, while all together have less than 32 MiB. A session with more
 * messages than that has a dense share of its channel, and loses little by reading all of it. */
#define SPARE_OF_ONE 64000u
#define SPARE_OF_ALL ((size_t)4 << 20)

tf_mqtt_owed *tf_mqtt_owed_new(const tf_mqtt_owed_lists *queues, struct tf_mqtt_cursor *cursor)
{
    const tf_mqtt_broker *broker = queues->broker;
    tf_mqtt_owed *queue = broker->limits.max_queued == 0 ? NULL : tf_alloc(broker->mem, sizeof(*queue));
    if (queue != NULL) {
        *queue = (tf_mqtt_owed){.cursor = cursor, .lost_reason = TF_GAP_TRIMMED};
    }
    return queue;
}

void tf_mqtt_owed_free(tf_mqtt_owed_lists *queues, tf_mqtt_owed *queue)
{
    if (queue != NULL) {
        queues->capacity -= queue->capacity;
        tf_list_remove(&queue->in_pass);
        tf_free(queues->broker->mem, queue->entries, queue->capacity * sizeof(uint64_t));
        tf_free(queues->broker->mem, queue, sizeof(*queue));
    }
}

/* Leaves half as many free places as there are entries, so that each entry is moved only a few times. */
static bool make_room(tf_mqtt_owed_lists *queues, tf_mqtt_owed *queue)
{
    const tf_mqtt_broker *broker = queues->broker;
    const size_t capacity = queue->count + queue->count / 2 + CAPACITY_MIN;
    const bool is_spare = queue->count - queue->copied >= broker->limits.max_queued && capacity > queue->capacity;
    if (is_spare && queues->capacity >= SPARE_OF_ALL) {
        return false;
    }
    uint64_t *entries = tf_alloc(broker->mem, capacity * sizeof(uint64_t));
    if (entries == NULL) {
        return false;
    }
    if (queue->count > 0) {
        memcpy(entries, queue->entries + queue->start, queue->count * sizeof(uint64_t));
    }
    tf_free(broker->mem, queue->entries, queue->capacity * sizeof(uint64_t));
    queues->capacity += capacity - queue->capacity;
    queue->entries = entries;
    queue->capacity = capacity;
    queue->start = 0;
    return true;
}

bool tf_mqtt_owed_push(tf_mqtt_owed_lists *queues, tf_mqtt_owed *queue, const tf_mqtt_message *message, bool is_acked)
{
    if (queue->count == 0 || message->body.len > queue->largest) {
        queue->largest = message->body.len;
    }
    queue->has_expiry |= message->expires_ms != 0;
    if (queue->count - queue->copied >= (size_t)queues->broker->limits.max_queued + SPARE_OF_ONE ||
        (queue->start + queue->count == queue->capacity && !make_room(queues, queue))) {
        return false;
    }
    queue->entries[queue->start + queue->count++] = message->seq << 1 | is_acked;
    return true;
}

void tf_mqtt_owed_cut(tf_mqtt_owed *queue, size_t first, size_t end)
{
    if (first == end) {
        return;
    }
    uint64_t *entries = queue->entries + queue->start;
    if (first < queue->count - end) {
        memmove(entries + (end - first), entries, first * sizeof(uint64_t));
        queue->start += end - first;
    } else {
        memmove(entries + first, entries + end, (queue->count - end) * sizeof(uint64_t));
    }
    queue->count -= end - first;
}
