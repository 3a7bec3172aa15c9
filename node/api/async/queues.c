#include "node/api/async/queues.h"

#include <stdlib.h>
#include <xxhash.h>

#include "node/api/error.h"
#include "node/base/chain.h"

#define QUEUE_MAX ((size_t)64 << 20) /* bytes, like a channel's default in a spool */
#define TOTAL_MAX (16 * QUEUE_MAX)
#define TURN (5 * TF_MS) /* spooled messages wait for the disk, and deadlines must hold meanwhile */

struct tf_async_queue {
    tf_chain by_name;
    tf_list_node in_waiting;
    tf_list entries;
    tf_list without_room; /* its patient entries, while it is beyond a limit */
    size_t bytes;
    size_t in_flight;
    char name[];
};

static uint64_t hash_of(const char *name)
{
    return XXH3_64bits(name, strlen(name));
}

void tf_async_queues_init(tf_async_queues *queues)
{
    tf_async_map_init(&queues->by_name);
    tf_list_init(&queues->waiting);
    tf_list_init(&queues->with_room);
    queues->bytes = 0;
}

void tf_async_queues_clear(tf_async_queues *queues)
{
    tf_map_clear(&queues->by_name);
}

static tf_async_queue *find(const tf_async_queues *queues, const char *name)
{
    for (tf_chain *at = tf_chain_first(&queues->by_name, hash_of(name)); at != NULL; at = at->next) {
        tf_async_queue *queue = TF_CONTAINER(at, tf_async_queue, by_name);
        if (strcmp(queue->name, name) == 0) {
            return queue;
        }
    }
    return NULL;
}

bool tf_async_queues_have(const tf_async_queues *queues, const char *name)
{
    return queues->by_name.count > 0 && find(queues, name) != NULL;
}

static tf_async_queue *create(tf_async_queues *queues, const char *name)
{
    const size_t size = strlen(name) + 1;
    tf_async_queue *queue = calloc(1, sizeof(*queue) + size);
    if (queue == NULL || tf_chain_add(&queues->by_name, hash_of(name), &queue->by_name) != TF_OK) {
        free(queue);
        return NULL;
    }
    memcpy(queue->name, name, size);
    tf_list_init(&queue->entries);
    tf_list_init(&queue->without_room);
    return queue;
}

static void move_before(tf_list_node *place, tf_list_node *node)
{
    tf_list_remove(node);
    tf_list_insert(place, node);
}

static void check_room(tf_async_queues *queues, tf_async_queue *queue)
{
    if (queue->bytes <= QUEUE_MAX && queues->bytes <= TOTAL_MAX) {
        TF_LIST_FOR_EACH (at, &queue->without_room) {
            move_before(&queues->with_room.head, at);
        }
    }
}

static tf_err add(tf_async_queues *queues, const char *name, tf_async_entry *entry, size_t bytes, bool is_patient)
{
    const size_t total_max = is_patient ? TF_ASYNC_PATIENT_MAX : TOTAL_MAX;
    tf_async_queue *queue = find(queues, name);
    if (!is_patient && queue != NULL && queue->bytes + bytes > QUEUE_MAX) {
        return tf_fail_code(TF_ERR_AGAIN, "overloaded", "%zu MiB are already waiting for %s", QUEUE_MAX >> 20, name);
    }
    if (queues->bytes + bytes > total_max) {
        return tf_fail_code(TF_ERR_AGAIN, "overloaded", "%zu MiB are already waiting to be sent", total_max >> 20);
    }
    if (queue == NULL && (queue = create(queues, name)) == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    if (tf_list_is_empty(&queue->entries)) {
        tf_list_append(&queues->waiting, &queue->in_waiting);
    }
    *entry = (tf_async_entry){.queue = queue, .bytes = bytes};
    tf_list_append(&queue->entries, &entry->in_queue);
    queue->bytes += bytes;
    queues->bytes += bytes;
    if (is_patient) {
        tf_list_append(&queue->without_room, &entry->in_room);
        check_room(queues, queue);
    }
    return TF_OK;
}

tf_err tf_async_queues_add(tf_async_queues *queues, const char *name, tf_async_entry *entry, size_t bytes)
{
    return add(queues, name, entry, bytes, false);
}

tf_err tf_async_queues_add_patient(tf_async_queues *queues, const char *name, tf_async_entry *entry, size_t bytes)
{
    return add(queues, name, entry, bytes, true);
}

tf_async_entry *tf_async_queues_next_with_room(tf_async_queues *queues)
{
    tf_list_node *first = tf_list_first(&queues->with_room);
    if (first == NULL) {
        return NULL;
    }
    tf_list_remove(first);
    return TF_CONTAINER(first, tf_async_entry, in_room);
}

tf_async_entry *tf_async_entry_next(const tf_async_entry *entry)
{
    tf_list_node *next = entry->in_queue.next;
    return next != &entry->queue->entries.head ? TF_CONTAINER(next, tf_async_entry, in_queue) : NULL;
}

static void end_wait(tf_async_queues *queues, tf_async_entry *entry)
{
    tf_async_queue *queue = entry->queue;
    tf_list_remove(&entry->in_queue);
    queue->bytes -= entry->bytes;
    queues->bytes -= entry->bytes;
    tf_list_remove(&entry->in_room);
    check_room(queues, queue);
    if (tf_list_is_empty(&queue->entries)) {
        tf_list_remove(&queue->in_waiting);
    }
}

void tf_async_queues_launch(tf_async_queues *queues, tf_async_entry *entry, size_t bytes)
{
    end_wait(queues, entry);
    entry->bytes = bytes;
    entry->queue->in_flight += bytes;
}

size_t tf_async_queue_in_flight(const tf_async_queue *queue)
{
    return queue->in_flight;
}

void tf_async_queues_remove(tf_async_queues *queues, tf_async_entry *entry)
{
    tf_async_queue *queue = entry->queue;
    if (queue == NULL) {
        return;
    }
    if (tf_list_has(&entry->in_queue)) {
        end_wait(queues, entry);
    } else {
        queue->in_flight -= entry->bytes;
    }
    entry->queue = NULL;
    if (tf_list_is_empty(&queue->entries) && queue->in_flight == 0) {
        tf_chain_remove(&queues->by_name, hash_of(queue->name), &queue->by_name);
        free(queue);
    }
}

bool tf_async_queues_run(tf_async_queues *queues, bool (*send)(void *owner, tf_async_entry *entry), void *owner)
{
    if (tf_list_is_empty(&queues->waiting)) {
        return false;
    }
    const tf_time end = tf_edge_now() + TURN;
    bool is_over = false;
    tf_list blocked;
    tf_list_init(&blocked);
    while (!is_over && !tf_list_is_empty(&queues->waiting)) {
        tf_async_queue *queue = TF_CONTAINER(queues->waiting.head.next, tf_async_queue, in_waiting);
        move_before(&queues->waiting.head, &queue->in_waiting);
        if (send(owner, TF_CONTAINER(queue->entries.head.next, tf_async_entry, in_queue))) {
            is_over = tf_edge_now() >= end;
        } else {
            move_before(&blocked.head, &queue->in_waiting);
        }
    }
    TF_LIST_FOR_EACH (at, &blocked) {
        move_before(&queues->waiting.head, at);
    }
    return is_over;
}
