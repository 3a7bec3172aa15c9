/* The MQTT side of a connection, on any transport: CONNECT, keepalive, takeover, and the dispatch of packets to the
 * session and the publisher. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_CLIENT_H
#define TF_NODE_MQTT_CLIENT_H

#include "node/mqtt/access/access.h"
#include "node/mqtt/client_loops.h"
#include "node/mqtt/codec/packet.h"
#include "node/mqtt/common/broker.h"

typedef struct tf_mqtt_clients tf_mqtt_clients;
typedef struct tf_mqtt_client tf_mqtt_client;

/* NULL: out of memory. */
tf_mqtt_clients *tf_mqtt_clients_new(tf_mqtt_broker *broker);
/* Free each client first. NULL is fine. */
void tf_mqtt_clients_free(tf_mqtt_clients *clients);
/* Runs the logins, clients and publishers, and returns the next deadline. */
tf_time tf_mqtt_clients_run(tf_mqtt_clients *clients);
/* True once the state of the previous process is restored, so that CONNECT can be answered. */
bool tf_mqtt_clients_are_ready(const tf_mqtt_clients *clients);
const tf_mqtt_refusal_loops *tf_mqtt_clients_refusal_loops(const tf_mqtt_clients *clients);
/* For tf_mqtt_sessions_new. */
void tf_mqtt_clients_end_session(tf_mqtt_broker *broker, tf_slice user, tf_slice client_id);

/* These may run inside the hub, and must not call the client. */
typedef struct tf_mqtt_transport {
    /* Appends `size` bytes to the output, which the caller fills at once. NULL: out of memory. */
    uint8_t *(*append)(void *owner, size_t size);
    /* False while much output waits. Call tf_mqtt_client_has_room when that has drained. */
    bool (*has_room)(const void *owner);
    /* True if bytes, or the end of the stream, have arrived and were not fed yet. */
    bool (*has_input)(const void *owner);
    /* The queries below may have new results. */
    void (*changed)(void *owner);
    /* Adds what the transport knows of the client. A certificate's parts go into `room`. */
    void (*vouch)(const void *owner, tf_mqtt_credentials *credentials, uint8_t room[TF_MQTT_CERTIFICATE_MAX]);
} tf_mqtt_transport;

/* The transport and the address are borrowed. NULL: out of memory. */
tf_mqtt_client *tf_mqtt_client_new(tf_mqtt_clients *clients, const tf_mqtt_transport *transport, void *owner,
                                   const struct tf_address *address);
/* One that is not closed ends as if its connection had failed. NULL is fine. */
void tf_mqtt_client_free(tf_mqtt_client *client);

/* Consumes all bytes. Memory is bounded if the caller feeds it only while it wants input. */
void tf_mqtt_client_feed(tf_mqtt_client *client, tf_slice bytes);
void tf_mqtt_client_end_input(tf_mqtt_client *client);
void tf_mqtt_client_has_room(tf_mqtt_client *client);
/* Call it after a reload, and when the broker starts to drain. */
void tf_mqtt_client_wake(tf_mqtt_client *client);
/* Closes it in the next turn, without answering what is still unanswered. `why` is static. */
void tf_mqtt_client_cut(tf_mqtt_client *client, uint8_t reason, const char *why);

bool tf_mqtt_client_wants_input(const tf_mqtt_client *client);
/* Whether a read of this size would still fit into its queue. Otherwise keep reads small. */
bool tf_mqtt_client_can_queue(const tf_mqtt_client *client, size_t size);
bool tf_mqtt_client_is_authenticated(const tf_mqtt_client *client);
/* It has written its last output. Flush that, and free it. */
bool tf_mqtt_client_is_closed(const tf_mqtt_client *client);

typedef struct tf_mqtt_client_view {
    const tf_mqtt_identity *identity;
    tf_mqtt_version version;
    uint16_t keepalive_s;
    bool is_persistent;
    tf_time since;
    size_t queued_bytes;
    tf_refusal stall; /* TF_REFUSAL_NONE, or why its publishes wait */
} tf_mqtt_client_view;

/* False: it is not connected. */
bool tf_mqtt_client_get_view(const tf_mqtt_client *client, tf_mqtt_client_view *out);

#endif
