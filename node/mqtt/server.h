/* The front end's state, shared by front.c, conn.c and report.c. */
#ifndef TF_NODE_MQTT_SERVER_H
#define TF_NODE_MQTT_SERVER_H

#include "node/mqtt/client.h"
#include "node/mqtt/drop_warning.h"
#include "node/mqtt/endpoints.h"
#include "node/mqtt/records/records_node.h"
#include "node/mqtt/sys_broker.h"

typedef struct tf_mqtt_server {
    tf_mqtt_broker broker;
    const tf_front_host *host;
    tf_mqtt_endpoints endpoints;
    tf_mqtt_records_node *session_records;
    tf_mqtt_records_node *retained_records;
    struct tf_mqtt_sys_topics *sys_topics;
    tf_mqtt_sys_broker sys_broker;
    tf_mqtt_drop_warning drop_warning;
    tf_mqtt_routes *prepared_routes;
    struct event *turn;
    tf_list admitted;  /* connections that are authenticated and not closed */
    tf_list transient; /* all others, oldest first */
    size_t transient_count;
    tf_list changed; /* connections to visit at the end of the turn */
    bool is_in_turn;
    bool is_woken;
    bool is_held_back; /* another relay has the key, so nothing is loaded and clients wait */
    uint8_t input[8 * TF_SOCKET_RECORD];
} tf_mqtt_server;

typedef struct tf_mqtt_conn {
    tf_list_node in_server;
    tf_list_node in_changed;
    tf_mqtt_server *server;
    tf_mqtt_client *client;
    tf_socket socket;
    struct event *linger;                                /* NULL until the client is closed */
    const char *bar;                                     /* NULL, or why it may not be anonymous; static */
    const char *(*gateway_bar)(const tf_socket *socket); /* NULL unless the WebSocket gateway has accepted it */
    bool is_on_loopback;                                 /* the gateway's listener that has accepted it */
    tf_time since;                                       /* when it entered its list */
    tf_address address;
    char listener[TF_PEER_NAME_MAX + 1]; /* "" for [mqtt] and for WebSocket */
    uint8_t flushes;                     /* since the end of the last turn */
    bool is_admitted;
} tf_mqtt_conn;

/* -- front.c ------------------------------------------------------------------------------------------------------- */

/* Sets the clocks. Call it first in each callback of the loop. */
void tf_mqtt_server_enter(tf_mqtt_server *server);
/* Makes the parts of the broker that it does not have yet. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_server_start_parts(tf_mqtt_server *server);

static inline bool tf_mqtt_server_is_running(const tf_mqtt_server *server)
{
    return server->broker.clients != NULL;
}

/* -- conn.c -------------------------------------------------------------------------------------------------------- */

void tf_mqtt_conn_accept(void *endpoint, int fd, const tf_address *address);
void tf_mqtt_conn_adopt(void *server, const tf_front_client *client);
/* Ends the connection if the listener that accepted it would now refuse it. */
void tf_mqtt_conn_reload(tf_mqtt_conn *conn);
void tf_mqtt_conn_free(tf_mqtt_conn *conn);
/* Flushes the connections that have changed, and frees those that are done. */
void tf_mqtt_conns_visit(tf_mqtt_server *server);
/* Iterates over all connections; start with NULL. */
tf_mqtt_conn *tf_mqtt_conn_next(const tf_mqtt_server *server, const tf_mqtt_conn *after);

/* -- report.c ------------------------------------------------------------------------------------------------------ */

json_t *tf_mqtt_status(const void *front, tf_slice match, uint64_t limit);
bool tf_mqtt_metrics(const void *front, struct evbuffer *out);

#endif
