/* Requests that wait in order: one bounded queue for each channel, or for each target of calls. */
#ifndef TF_NODE_API_ASYNC_QUEUES_H
#define TF_NODE_API_ASYNC_QUEUES_H

#include "node/api/async/env.h"

typedef struct tf_async_queue tf_async_queue;

/* A member of a request's record. Zeroed: it is in no queue. */
typedef struct tf_async_entry {
    tf_list_node in_queue;
    tf_list_node in_room; /* until the program is told of room */
    tf_async_queue *queue;
    size_t bytes;
} tf_async_entry;

typedef struct tf_async_queues {
    tf_map by_name;
    tf_list waiting;   /* the queues in which entries wait, in the order of their turns */
    tf_list with_room; /* entries for tf_async_queues_next_with_room */
    size_t bytes;
} tf_async_queues;

void tf_async_queues_init(tf_async_queues *queues);
/* All entries must have been removed. */
void tf_async_queues_clear(tf_async_queues *queues);
bool tf_async_queues_have(const tf_async_queues *queues, const char *name);
/* A failure is recorded for tf_error_code. */
TF_MUST_CHECK tf_err tf_async_queues_add(tf_async_queues *queues, const char *name, tf_async_entry *entry,
                                         size_t bytes);
/* Also accepts an entry beyond the usual limits. The second function returns it once, if its queue is within them while
 * it waits. */
TF_MUST_CHECK tf_err tf_async_queues_add_patient(tf_async_queues *queues, const char *name, tf_async_entry *entry,
                                                 size_t bytes);
tf_async_entry *tf_async_queues_next_with_room(tf_async_queues *queues);
/* The entry that waits behind this one, or NULL. */
tf_async_entry *tf_async_entry_next(const tf_async_entry *entry);
/* Ends an entry's wait. Until it is removed, it counts as this many bytes in flight for its queue. */
void tf_async_queues_launch(tf_async_queues *queues, tf_async_entry *entry, size_t bytes);
size_t tf_async_queue_in_flight(const tf_async_queue *queue);
void tf_async_queues_remove(tf_async_queues *queues, tf_async_entry *entry);

/* Offers the first entry of each queue in turn, until all must wait. `send` launches or removes the entry, or returns
 * false. True: the time for one turn of the client is over, and more may be ready. */
bool tf_async_queues_run(tf_async_queues *queues, bool (*send)(void *owner, tf_async_entry *entry), void *owner);

#endif
