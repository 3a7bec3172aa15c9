/* A publisher is the inbound state of one user and client identifier: its queue of publishes, its unreleased QoS 2 packet
 * ids, and a will whose delay runs. It outlasts a connection, so a client may publish and close at once, and its
 * messages keep their order across connections. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_PUBLISHER_H
#define TF_NODE_MQTT_PUBLISHER_H

#include "node/mqtt/common/tasks.h"
#include "node/mqtt/search.h"
#include "node/mqtt/will.h"

typedef struct tf_mqtt_publishers tf_mqtt_publishers;
typedef struct tf_mqtt_publisher tf_mqtt_publisher;

/* NULL: out of memory. */
tf_mqtt_publishers *tf_mqtt_publishers_new(tf_mqtt_tasks *tasks);
/* Detach all connections first. Queued publishes are dropped, and wills keep their records. NULL is fine. */
void tf_mqtt_publishers_free(tf_mqtt_publishers *publishers);
/* Restores the QoS 2 state and queues the unstored retained values and the wills of the previous process, once the
 * sessions are ready. Call it in each turn. Returns the next deadline. */
tf_time tf_mqtt_publishers_load(tf_mqtt_publishers *publishers);
bool tf_mqtt_publishers_are_loaded(const tf_mqtt_publishers *publishers);
/* Forgets the session's packet ids, and sends its will without further delay. */
void tf_mqtt_publishers_end_session(tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id);

/* In a shared store, roaming (roaming.h) restores one client at a time, from this relay's records. Its receipts go first.
 * `search` may be NULL if none of them is unfinished. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_publishers_restore_receipt(tf_mqtt_publishers *publishers, const tf_mqtt_search *search,
                                                        tf_slice key, tf_slice value);
/* With `may_wait`, the will's delay starts now. */
TF_MUST_CHECK tf_err tf_mqtt_publishers_restore_will(tf_mqtt_publishers *publishers, const tf_mqtt_search *search,
                                                     tf_slice key, tf_slice value, bool may_wait);
/* NULL: there is none. */
tf_mqtt_publisher *tf_mqtt_publishers_find(const tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id);
/* Drops the publishes of one that is not attached, and leaves its will and receipts to their records. */
void tf_mqtt_publishers_abandon(tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id);
/* Puts the records of its stored QoS 2 publishes and of a delayed will again. An error is the records'. */
TF_MUST_CHECK tf_err tf_mqtt_publishers_rewrite(tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id);

/* What a publisher tells its connection. These must not call the publisher, except for its queries. */
typedef struct tf_mqtt_replies {
    /* In order of arrival. For a refused publish of QoS 0, `id` is 0. */
    void (*answer)(void *owner, tf_mqtt_type type, uint16_t id, uint8_t reason);
    /* The queue may have room or be empty now. */
    void (*resume)(void *owner);
} tf_mqtt_replies;

/* Cancels a delayed will. The publisher must not be attached. NULL: out of memory, or too many have work left. */
tf_mqtt_publisher *tf_mqtt_publisher_attach(tf_mqtt_publishers *publishers, const tf_mqtt_identity *identity,
                                            const tf_mqtt_replies *replies, void *owner);
/* Queued publishes are still stored, but not answered. It takes over the will, which may be NULL. */
void tf_mqtt_publisher_detach(tf_mqtt_publisher *publisher, tf_mqtt_will *will, bool names_client);

typedef struct tf_mqtt_arrival {
    uint16_t packet_id;
    uint16_t receive_maximum; /* for QoS 2; 0: none */
    bool is_durable;          /* the session outlasts a restart */
} tf_mqtt_arrival;

/* Queues a publish, also without room. A fault ends the connection. Otherwise *refusal is 0, or the final reason code
 * that the answer will have. */
tf_mqtt_fault tf_mqtt_publisher_add(tf_mqtt_publisher *publisher, const tf_mqtt_publication *publication,
                                    const tf_mqtt_arrival *arrival, uint8_t *refusal);
/* For PUBREL. TF_OK: send PUBCOMP once the records are committed. TF_ERR_AGAIN: PUBREC has not been sent, so PUBCOMP
 * comes as an answer. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_publisher_release(tf_mqtt_publisher *publisher, uint16_t packet_id);

bool tf_mqtt_publisher_knows(const tf_mqtt_publisher *publisher, uint16_t packet_id);
/* Whether it may take more, while `held` bytes wait in front of it. */
bool tf_mqtt_publisher_has_room(const tf_mqtt_publisher *publisher, size_t held);
/* About the size of the publishes that it holds. */
size_t tf_mqtt_publisher_queued(const tf_mqtt_publisher *publisher);
/* Every publish is answered, or at QoS 0 delivered, or needs no answer and is held up by its channel. */
bool tf_mqtt_publisher_is_done(const tf_mqtt_publisher *publisher);
/* TF_REFUSAL_NONE, or why its publishes are held up. */
tf_refusal tf_mqtt_publisher_stall(const tf_mqtt_publisher *publisher);

#endif
