/* A session's output: the packets in flight with their ids, the client's limits, and the packets that wait for a commit.
 * Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_OUTBOX_H
#define TF_NODE_MQTT_OUTBOX_H

#include "node/mqtt/backlog.h"
#include "node/mqtt/records/records.h"
#include "node/mqtt/session.h"

/* What the matching filters ask for. */
typedef struct tf_mqtt_grant {
    uint8_t qos;
    bool keeps_retain;
    tf_slice ids; /* Subscription Identifier properties */
} tf_mqtt_grant;

/* Embed it. The owner only reads it. */
typedef struct tf_mqtt_outbox {
    tf_mqtt_broker *broker;
    tf_mqtt_backlog *backlog; /* the session's own */
    void (*committed)(struct tf_mqtt_outbox *outbox);
    tf_mqtt_attachment client; /* zeroed while there is none */
    bool is_started;
    tf_mqtt_proof proof; /* of the last login */
    tf_slice user;       /* borrowed */
    tf_list flights;     /* in the order in which they were first sent */
    uint32_t sent;       /* flights with is_sent */
    uint32_t count;
    uint32_t due_retained;
    uint16_t last_id;
    uint16_t free_ids;             /* known to follow last_id */
    struct tf_mqtt_alias *aliases; /* of this connection, the newest first */
    uint8_t *held;                 /* output that waits for a commit */
    size_t held_size;
    size_t held_len;
    size_t held_written; /* the part that the waiter's commit releases */
    tf_mqtt_waiter waiter;
    bool needs_write; /* the rest waits for another write */
    bool is_strict;   /* that write must be committed even if the store is full or away */
} tf_mqtt_outbox;

/* `committed` is called when output that waited was released. */
void tf_mqtt_outbox_init(tf_mqtt_outbox *outbox, tf_mqtt_broker *broker, tf_mqtt_backlog *backlog, tf_slice user,
                         void (*committed)(tf_mqtt_outbox *outbox));
/* Detach first. */
void tf_mqtt_outbox_clear(tf_mqtt_outbox *outbox);
void tf_mqtt_outbox_attach(tf_mqtt_outbox *outbox, const tf_mqtt_attachment *client);
/* CONNACK is written. Sends each outstanding PUBREL again. */
void tf_mqtt_outbox_start(tf_mqtt_outbox *outbox);
/* Unacknowledged messages become due in their backlogs. */
void tf_mqtt_outbox_detach(tf_mqtt_outbox *outbox);

/* Output from now on waits until the session's records are committed, if it has any. */
void tf_mqtt_outbox_await_commit(tf_mqtt_outbox *outbox, bool is_strict);
/* The same for a session that has just removed its records. */
void tf_mqtt_outbox_await_removal(tf_mqtt_outbox *outbox);
/* The session's records were put. */
void tf_mqtt_outbox_saved(tf_mqtt_outbox *outbox);
bool tf_mqtt_outbox_is_committed(const tf_mqtt_outbox *outbox);
/* True while too much output waits for a commit. */
bool tf_mqtt_outbox_is_clogged(const tf_mqtt_outbox *outbox);

/* Writes a packet, whether there is room or not. */
void tf_mqtt_outbox_write(tf_mqtt_outbox *outbox, const tf_mqtt_packet *packet);
/* Whether a new message at this QoS can be sent now. */
bool tf_mqtt_outbox_has_room(const tf_mqtt_outbox *outbox, uint8_t qos);
/* Sends a message that `debtor` owes, or with `again` repeats one. It is skipped if the client may not read it, or if it
 * is too large for the client. */
tf_mqtt_offered tf_mqtt_outbox_send(tf_mqtt_outbox *outbox, tf_mqtt_backlog *debtor, const tf_mqtt_message *message,
                                    const tf_mqtt_grant *grant, tf_mqtt_flight *again);
/* Also while the client is away. The claims of its token are then unknown, and taken to allow it. */
bool tf_mqtt_outbox_may_read(const tf_mqtt_outbox *outbox, const tf_mqtt_message *message);
/* The oldest flight that must be sent again, if it is that of a retained message; otherwise NULL. */
tf_mqtt_flight *tf_mqtt_outbox_due_retained(const tf_mqtt_outbox *outbox);
/* True if a retained message must be sent again before this flight, or with NULL before a new message. */
bool tf_mqtt_outbox_retained_precedes(const tf_mqtt_outbox *outbox, const tf_mqtt_flight *again);
/* The message of this flight, which no backlog owes, cannot be sent again. */
void tf_mqtt_outbox_abandon(tf_mqtt_outbox *outbox, tf_mqtt_flight *flight);
/* PUBACK, PUBREC or PUBCOMP. */
void tf_mqtt_outbox_ack(tf_mqtt_outbox *outbox, const tf_mqtt_packet *packet);

/* The part of a session's record that the outbox and its backlog fill, as in backlog.h. */
size_t tf_mqtt_outbox_record_size(const tf_mqtt_outbox *outbox);
void tf_mqtt_outbox_write_record(const tf_mqtt_outbox *outbox, tf_writer *w);
TF_MUST_CHECK tf_err tf_mqtt_outbox_read_record(tf_mqtt_outbox *outbox, tf_reader *r);

#endif
