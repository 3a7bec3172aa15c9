/* The publishes of one publisher from arrival to answer. Each channel has a lane of its own, so a backlog in one does not
 * hold up another, but answers leave the queue in order of arrival. QoS 0 leaves that order when it is
 * delivered, which is after the earlier publishes unless the store fails, and usually before it is stored. Pure. */
#ifndef TF_NODE_MQTT_PUBLISH_QUEUE_H
#define TF_NODE_MQTT_PUBLISH_QUEUE_H

#include "node/mqtt/common/tasks.h"
#include "node/mqtt/lane.h"
#include "node/mqtt/publication.h"
#include "node/mqtt/topic_order.h"

#define TF_MQTT_QUEUE_BYTES ((size_t)1 << 20) /* of one publisher */

typedef struct tf_mqtt_publish_queue tf_mqtt_publish_queue;

typedef struct tf_mqtt_publish {
    tf_mqtt_send send; /* the owner sets its id */
    tf_list_node in_queue;
    tf_list_node in_waiting;
    tf_mqtt_turn turn;
    tf_mqtt_publish_queue *queue;
    tf_mqtt_lane *lane; /* NULL: it is finished, unless it is waiting */
    tf_mqtt_author *author;
    tf_mqtt_waiter waiter; /* for its receipt */
    tf_slice topic;
    tf_slice channel;    /* only if it is delivered early */
    uint64_t follows;    /* its feed must first read the messages before this seq */
    uint64_t bridged_in; /* 1 more than the broker's reloads when its topic was found to be bridged */
    tf_time arrived;
    uint64_t reloads; /* the broker's, when it was last authorized */
    uint64_t routed;  /* and when it arrived */
    size_t size;
    uint8_t reason; /* of a finished one */
    bool has_receipt;
    bool stores_qos0;    /* the setting of its topic */
    bool follows_dry;    /* an earlier publish of its topic may be one that is not stored */
    bool follows_commit; /* when it arrived, an earlier publish of its client waited for the store */
    bool is_delivered;   /* early */
    bool is_will;
    /* The owner sets the rest. */
    bool needs_receipt;
    bool is_awaited; /* the present connection is owed an answer for it */
    uint16_t packet_id;
    tf_mqtt_type answer;
    uint64_t digest;
    uint64_t connection;
    uint8_t bytes[];
} tf_mqtt_publish;

/* What all queues have in common. */
typedef struct tf_mqtt_publish_queues {
    size_t memory;
    tf_map order; /* see topic_order.h */
    /* Takes over each topic's newest retained QoS 0 that a failed store has not taken, so that it neither holds up its
     * publisher nor ends with it. */
    tf_mqtt_publish_queue *unsaved;
    size_t unsaved_memory;
    tf_time save_at; /* they are not sent earlier */
} tf_mqtt_publish_queues;

/* A plain struct to embed. The owner may read it. */
struct tf_mqtt_publish_queue {
    tf_mqtt_tasks *tasks;
    tf_mqtt_task *task; /* the owner's, which calls tf_mqtt_publish_queue_run */
    tf_mqtt_publish_queues *shared;
    tf_list publishes;
    tf_list waiting;   /* those of them that are to be delivered early */
    tf_list delivered; /* they have left `publishes`, and wait for the store */
    tf_list lanes;
    size_t lane_count;
    size_t bytes; /* about the size of the packets */
    tf_time idle_at;
    tf_time stored_at; /* when the store last took a publish that was not delivered early */
    tf_refusal stall;
    bool lacks_receipts;
};

void tf_mqtt_publish_queue_init(tf_mqtt_publish_queue *queue, tf_mqtt_tasks *tasks, tf_mqtt_task *task,
                                tf_mqtt_publish_queues *shared);
void tf_mqtt_publish_queue_clear(tf_mqtt_publish_queue *queue);
/* Copies the publication, which is submitted in the next run. NULL: out of memory. */
tf_mqtt_publish *tf_mqtt_publish_queue_add(tf_mqtt_publish_queue *queue, const tf_mqtt_publication *publication,
                                           const tf_mqtt_placement *placement);
/* Copies a delivered publish from this lane into the queue of unsaved ones. False: there is no room. */
bool tf_mqtt_publish_queue_add_unsaved(const tf_mqtt_publish *from, const tf_mqtt_lane *lane);
/* Adds one that is finished already, so that its answer keeps its place. NULL: out of memory. */
tf_mqtt_publish *tf_mqtt_publish_queue_add_answer(tf_mqtt_publish_queue *queue, uint8_t reason);
/* Returns the next deadline. */
tf_time tf_mqtt_publish_queue_run(tf_mqtt_publish_queue *queue);

/* Like tf_mqtt_publish_queue_next, but skips those that are not awaited while their channel holds them up. */
tf_mqtt_publish *tf_mqtt_publish_queue_due(const tf_mqtt_publish_queue *queue, const tf_mqtt_publish *after);
/* That publish if it is finished, or NULL. One that is stored, and neither a will nor numbered, is not returned. */
tf_mqtt_publish *tf_mqtt_publish_queue_finished(const tf_mqtt_publish_queue *queue, const tf_mqtt_publish *after);
/* A will waits for all earlier publishes, except those in another channel that is short of room. */
bool tf_mqtt_publish_follows_others(const tf_mqtt_publish *will);
/* Iterates in order of arrival; start with NULL. */
tf_mqtt_publish *tf_mqtt_publish_queue_next(const tf_mqtt_publish_queue *queue, const tf_mqtt_publish *after);
static inline bool tf_mqtt_publish_queue_is_unsaved(const tf_mqtt_publish_queue *queue)
{
    return queue == queue->shared->unsaved;
}

/* Frees a publish that is in no lane. */
void tf_mqtt_publish_free(tf_mqtt_publish *publish);

/* Counts and logs a final refusal. */
void tf_mqtt_report_refusal(const tf_mqtt_author *author, tf_slice topic, const char *why);

#endif
