/* Clients that keep losing their connection to a refused publish. Most libraries reconnect and repeat that message, so
 * nothing else of theirs gets through until an operator acts. Pure. */
#ifndef TF_NODE_MQTT_CLIENT_LOOPS_H
#define TF_NODE_MQTT_CLIENT_LOOPS_H

#include "node/mqtt/access/access.h"
#include "node/mqtt/common/broker.h"

#define TF_MQTT_LOOPS_MAX 32u      /* each is a series of a metric; further clients are named as these leave */
#define TF_MQTT_LOOP_NAME_MAX 128u /* longer names are cut */
#define TF_MQTT_LOOP_ADVICE                                                                                            \
    "it keeps repeating a refused message, which blocks its others; correct the cause or set [mqtt] refused = drop"

typedef struct tf_mqtt_refusal_loop {
    char client_id[TF_MQTT_LOOP_NAME_MAX + 1];
    char user[TF_MQTT_LOOP_NAME_MAX + 1];
    bool is_id_assigned;
    uint64_t closes;
    tf_time ends_at; /* its place is free from then on */
} tf_mqtt_refusal_loop;

/* Embed it, zeroed. */
typedef struct tf_mqtt_refusal_loops {
    tf_mqtt_refusal_loop list[TF_MQTT_LOOPS_MAX];
} tf_mqtt_refusal_loops;

/* A refused publish has closed this client's connection. True: it is in a loop. An assigned identifier changes with each
 * connection, so all such clients of a user count as the first of them. */
bool tf_mqtt_refusal_loops_note(tf_mqtt_refusal_loops *loops, const tf_mqtt_identity *identity, bool is_id_assigned,
                                tf_time now);
/* Iterates over the current loops; start with NULL. */
const tf_mqtt_refusal_loop *tf_mqtt_refusal_loops_next(const tf_mqtt_refusal_loops *loops,
                                                       const tf_mqtt_refusal_loop *after, tf_time now);

#endif
