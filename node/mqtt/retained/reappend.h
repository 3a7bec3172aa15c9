/* Appends the last retained message of each topic to its channel again, for a reader that would miss it. A job does this
 * for one channel, in rounds. Its cause (successors.h, trim_keeper.h) says when, and which values are owed. */
#ifndef TF_NODE_MQTT_RETAINED_REAPPEND_H
#define TF_NODE_MQTT_RETAINED_REAPPEND_H

#include "node/base/inbox.h"
#include "node/front/front.h"
#include "node/mqtt/topics/message.h"
#include "node/runtime/inspect.h"
#include "proto/map.h"

typedef struct tf_mqtt_reappend tf_mqtt_reappend;

/* What all causes and jobs share. */
typedef struct tf_mqtt_reappend_context {
    const tf_front_host *host;
    tf_node_view view;
    tf_mqtt_routes *routes;
    tf_list ready; /* unused, because each run looks at the inboxes */
    tf_mqtt_message_room room;
} tf_mqtt_reappend_context;

/* To be embedded. Each cause has its own queue, so that a job that waits holds up no other cause. */
typedef struct tf_mqtt_reappend_cause {
    tf_mqtt_reappend_context *context;
    tf_list jobs; /* that have work */
    /* It may call the store, which ends the validity of the message. */
    bool (*is_owed)(const tf_mqtt_reappend *job, const tf_stored *value);
    /* May be NULL. The reader has the messages before this seq. */
    uint64_t (*passed)(const tf_mqtt_reappend *job);
    /* May be NULL. Returns NULL, or why the channel cannot hold so many copies. */
    const char *(*check_room)(const tf_mqtt_reappend *job, uint64_t copies, uint64_t bytes);
    void (*ended)(tf_mqtt_reappend *job);   /* a round has ended, with or without success. It may free the job */
    void (*discard)(tf_mqtt_reappend *job); /* the channel is gone or has another epoch. It frees the job */
    bool waits_for_room;                    /* otherwise a full store ends the round */
} tf_mqtt_reappend_cause;

/* A job. Its cause may read the fields. */
struct tf_mqtt_reappend {
    tf_mqtt_reappend_cause *cause;
    tf_list_node in_list;
    uint64_t number; /* of the channel */
    uint64_t epoch;
    uint64_t wish;    /* the values before this seq are to be copied */
    uint64_t cleared; /* those before this one have been */
    uint64_t read;
    tf_map by_topic;
    tf_list values; /* by seq, until they move to one of the next two */
    tf_list due;
    tf_list sent; /* their copies have not been read yet */
    uint64_t copies;
    uint64_t copy_bytes;
    /* Of the round. */
    uint64_t goal; /* 0: it has not begun */
    uint64_t end;  /* of its reading; 0: the goal, since no value before that is known */
    uint64_t acked;
    const char *problem;     /* why a value was left out, or NULL */
    tf_local_channel *local; /* NULL: it has sent nothing */
    tf_node_id sender;
    tf_inbox inbox;
    uint64_t key_hash; /* with is_for_key */
    bool is_for_key;
    char channel[TF_CHANNEL_NAME_MAX + 1];
};

/* A job without work, which reads from `first`. With a `key`, its copies are new messages of the relay, made once for that
 * key. With NULL, they keep their sender and time. NULL: out of memory. */
tf_mqtt_reappend *tf_mqtt_reappend_new(tf_mqtt_reappend_cause *cause, tf_slice name, const tf_store_channel *channel,
                                       uint64_t first, const tf_node_id *key);
void tf_mqtt_reappend_free(tf_mqtt_reappend *job);
/* Asks for copies of the values before this seq. */
void tf_mqtt_reappend_request(tf_mqtt_reappend *job, uint64_t before);
/* Works on the first job. True: run the hub again. It needs no timer, because the store's answers cause a run. */
bool tf_mqtt_reappend_run(tf_mqtt_reappend_cause *cause);

/* False: the job's channel was replaced by this one, or has begun another epoch. */
bool tf_mqtt_reappend_is_of(const tf_mqtt_reappend *job, const tf_store_channel *channel);
/* False: it is not a retained message. The topic has the levels of a {sender} section, which tell the senders apart. In a
 * channel without a route, *out has nothing but the topic. */
bool tf_mqtt_reappend_read(const tf_mqtt_reappend *job, const tf_stored *stored, tf_mqtt_message *out);

#endif
