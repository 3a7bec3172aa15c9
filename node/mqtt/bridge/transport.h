/* The connection of a bridge to its broker: name lookup, TCP and TLS. It polls nothing itself: its callbacks only ask
 * for a run of the node, and the owner then calls tf_mqtt_transport_run. */
#ifndef TF_NODE_MQTT_BRIDGE_TRANSPORT_H
#define TF_NODE_MQTT_BRIDGE_TRANSPORT_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_transport tf_mqtt_transport;

typedef enum tf_mqtt_transport_state {
    TF_MQTT_TRANSPORT_DIALING,
    TF_MQTT_TRANSPORT_HANDSHAKING,
    TF_MQTT_TRANSPORT_OPEN,
    TF_MQTT_TRANSPORT_ENDED
} tf_mqtt_transport_state;

/* Starts to dial. NULL: out of memory. */
tf_mqtt_transport *tf_mqtt_transport_new(const tf_mqtt_bridge_context *context);
/* NULL is fine. */
void tf_mqtt_transport_free(tf_mqtt_transport *t);

/* Continues a dial. When it is open, reads some input if there is less than `needed`. */
tf_mqtt_transport_state tf_mqtt_transport_run(tf_mqtt_transport *t, tf_time now, size_t needed);
tf_time tf_mqtt_transport_deadline(const tf_mqtt_transport *t);
/* Why it has ended; NULL if the other side has just closed it. *is_refusal: a certificate or TLS itself is at fault. */
const char *tf_mqtt_transport_problem(const tf_mqtt_transport *t, bool *is_refusal);

/* The rest is for a transport that has been open. The input is valid until the next run or consume. */
tf_slice tf_mqtt_transport_input(const tf_mqtt_transport *t);
void tf_mqtt_transport_consume(tf_mqtt_transport *t, size_t len);
void tf_mqtt_transport_write(tf_mqtt_transport *t, tf_slice bytes);
/* False while enough output waits. An urgent message is then not stuck behind much. */
bool tf_mqtt_transport_has_room(const tf_mqtt_transport *t);
/* Writes what it can, and waits for room and, if `is_reading`, for input. */
void tf_mqtt_transport_flush(tf_mqtt_transport *t, bool is_reading);
/* The bytes of output that the other side has not acknowledged. It makes a system call. */
size_t tf_mqtt_transport_undelivered(const tf_mqtt_transport *t);

#endif
