/* The list of the messages that one cursor has not been offered yet, so that reading them skips everybody else's. It is
 * kept in memory only. Pure. */
#ifndef TF_NODE_MQTT_BACKLOG_OWED_H
#define TF_NODE_MQTT_BACKLOG_OWED_H

#include "node/mqtt/common/broker.h"
#include "node/mqtt/topics/message.h"

/* What all queues share. */
typedef struct tf_mqtt_owed_lists {
    const tf_mqtt_broker *broker;
    size_t capacity; /* of all, in entries */
} tf_mqtt_owed_lists;

typedef struct tf_mqtt_owed {
    uint64_t *entries; /* twice the seq, plus 1 if it is owed at QoS 1 or 2 */
    size_t start;
    size_t count;
    size_t capacity;
    uint64_t unlisted; /* the cursor's messages from here on are missing from the list; 0: none are */

    /* See backlog_claims.c. */
    uint64_t last_acked;   /* no unread message after it is owed at QoS 1 or 2 */
    size_t largest;        /* of the messages that were listed since the list was empty, in bytes */
    uint64_t unsaved_from; /* its first copy that is not committed yet; 0: none */
    bool has_expiry;       /* a message with one was listed */

    /* See backlog_trims.c. */
    size_t copied;     /* so many entries at the front hold a copy, and no others do */
    size_t copies;     /* held by entries and flights */
    uint64_t examined; /* flights before it need no further look */
    uint64_t lost;     /* messages that were deleted unread, and not reported yet */
    uint64_t counted;  /* those of them that this process has counted as missed */
    tf_gap_reason lost_reason;

    /* See backlog_pass.c. */
    tf_list_node in_pass;
    struct tf_mqtt_cursor *cursor;
    bool is_riding;
    bool is_loaded; /* from a record, and no pass has begun for it */
} tf_mqtt_owed;

static inline uint64_t tf_mqtt_owed_seq(const tf_mqtt_owed *queue, size_t index)
{
    return queue->entries[queue->start + index] >> 1;
}

static inline bool tf_mqtt_owed_is_acked(const tf_mqtt_owed *queue, size_t index)
{
    return (queue->entries[queue->start + index] & 1u) != 0;
}

/* Overwrites an entry with a later one, before tf_mqtt_owed_cut closes the gap. */
static inline void tf_mqtt_owed_move(tf_mqtt_owed *queue, size_t from, size_t to)
{
    queue->entries[queue->start + to] = queue->entries[queue->start + from];
}

/* NULL: out of memory, or the limits allow no queues. */
tf_mqtt_owed *tf_mqtt_owed_new(const tf_mqtt_owed_lists *queues, struct tf_mqtt_cursor *cursor);
/* NULL is fine. */
void tf_mqtt_owed_free(tf_mqtt_owed_lists *queues, tf_mqtt_owed *queue);
/* False: it is full. Given memory, there is always room for `max_queued` entries beyond those with copies. */
bool tf_mqtt_owed_push(tf_mqtt_owed_lists *queues, tf_mqtt_owed *queue, const tf_mqtt_message *message, bool is_acked);
/* Removes the entries from `first` to before `end`. */
void tf_mqtt_owed_cut(tf_mqtt_owed *queue, size_t first, size_t end);

#endif
