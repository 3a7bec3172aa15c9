/* The connection of a bridge to its broker: name lookup, TCP and TLS. It polls nothing itself: its callbacks only ask
 * for a run of the node, and the owner then calls tf_mqtt_socket_run. */
#ifndef TF_NODE_MQTT_BRIDGE_SOCKET_H
#define TF_NODE_MQTT_BRIDGE_SOCKET_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_socket tf_mqtt_socket;

typedef enum tf_mqtt_socket_state {
    TF_MQTT_SOCKET_DIALING,
    TF_MQTT_SOCKET_HANDSHAKING,
    TF_MQTT_SOCKET_OPEN,
    TF_MQTT_SOCKET_ENDED
} tf_mqtt_socket_state;

/* Starts to dial. NULL: out of memory. */
tf_mqtt_socket *tf_mqtt_socket_new(const tf_mqtt_bridge_context *context);
/* NULL is fine. */
void tf_mqtt_socket_free(tf_mqtt_socket *s);

/* Continues a dial. When it is open, reads some input if there is less than `needed`. */
tf_mqtt_socket_state tf_mqtt_socket_run(tf_mqtt_socket *s, tf_time now, size_t needed);
tf_time tf_mqtt_socket_deadline(const tf_mqtt_socket *s);
/* Why it has ended; NULL if the other side has just closed it. *is_refusal: a certificate or TLS itself is at fault. */
const char *tf_mqtt_socket_problem(const tf_mqtt_socket *s, bool *is_refusal);

/* The rest is for a socket that has been open. The input is valid until the next run or consume. */
tf_slice tf_mqtt_socket_input(const tf_mqtt_socket *s);
void tf_mqtt_socket_consume(tf_mqtt_socket *s, size_t len);
/* Output that is held, and all that follows it, leaves only when it is released. */
void tf_mqtt_socket_write(tf_mqtt_socket *s, tf_slice bytes, bool is_held);
/* Releases all output, or that which the previous call has left. True: there was some. */
bool tf_mqtt_socket_release(tf_mqtt_socket *s, bool is_all);
/* False while enough released output waits. An urgent message is then not stuck behind much. */
bool tf_mqtt_socket_has_room(const tf_mqtt_socket *s);
/* Writes what it can, and waits for room and, if `is_reading`, for input. */
void tf_mqtt_socket_flush(tf_mqtt_socket *s, bool is_reading);
/* Further answers are due. Mosquitto holds them back until TCP has acknowledged the last, which takes 40 ms if nothing is
 * written meanwhile. */
void tf_mqtt_socket_expect_more(tf_mqtt_socket *socket);
/* The bytes of output that the other side has not acknowledged. It makes a system call. */
size_t tf_mqtt_socket_undelivered(const tf_mqtt_socket *s);

#endif
