/* Connects a socket to a client. Input is fed as it arrives, and output is flushed at the end of a turn, or when it is full. */
#include <netinet/tcp.h>

#include "node/mqtt/access/authorities.h"
#include "node/mqtt/server.h"
#include "paths/system.h"

#define OUTPUT_ROOM ((size_t)64 << 10)
#define UNSENT_MAX (32 << 10)  /* in the kernel, where an urgent message cannot overtake */
#define FLUSHES_MAX 16u        /* within one turn: 1 MiB, which is all that a publisher can have queued */
#define LINGER (2 * TF_SECOND) /* closing with unread input would reset the connection and may lose the last packet */

static tf_mqtt_conn *conn_at(tf_list_node *node)
{
    return TF_CONTAINER(node, tf_mqtt_conn, in_server);
}

tf_mqtt_conn *tf_mqtt_conn_next(const tf_mqtt_server *server, const tf_mqtt_conn *after)
{
    tf_list_node *next = after == NULL ? server->transient.head.next : after->in_server.next;
    next = next == &server->transient.head ? server->admitted.head.next : next;
    return next == &server->admitted.head ? NULL : conn_at(next);
}

static void count_transient(tf_mqtt_server *server, size_t count)
{
    server->transient_count = count;
    tf_mqtt_endpoints_set_handshakes(&server->endpoints, count,
                                     count > 0 ? conn_at(server->transient.head.next)->since : 0);
}

static void enlist(tf_mqtt_conn *conn, bool is_admitted)
{
    tf_mqtt_server *server = conn->server;
    conn->is_admitted = is_admitted;
    conn->since = server->broker.now;
    tf_list_append(is_admitted ? &server->admitted : &server->transient, &conn->in_server);
    count_transient(server, server->transient_count + !is_admitted);
}

static void delist(tf_mqtt_conn *conn)
{
    tf_list_remove(&conn->in_server);
    count_transient(conn->server, conn->server->transient_count - !conn->is_admitted);
}

/* -- the transport ------------------------------------------------------------------------------------------------- */

static void changed(void *owner)
{
    tf_mqtt_conn *conn = owner;
    if (!tf_list_has(&conn->in_changed)) {
        tf_list_append(&conn->server->changed, &conn->in_changed);
    }
    if (!conn->server->is_in_turn) {
        tf_mqtt_wake(&conn->server->broker);
    }
}

/* A subscriber that runs out of room reads the channel by itself, at several times the cost of a live delivery. So a burst
 * goes to the kernel first. Output that is full already is left to `visit`, which wakes those who wait for room. */
static void flush_before_full(tf_mqtt_conn *conn, size_t size)
{
    const size_t len = evbuffer_get_length(conn->socket.out);
    if (len < OUTPUT_ROOM && len + size >= OUTPUT_ROOM && conn->flushes < FLUSHES_MAX) {
        conn->flushes++;
        tf_socket_flush(&conn->socket);
    }
}

static uint8_t *append(void *owner, size_t size)
{
    tf_mqtt_conn *conn = owner;
    struct evbuffer_iovec room;
    changed(conn);
    flush_before_full(conn, size);
    if (evbuffer_reserve_space(conn->socket.out, (ev_ssize_t)size, &room, 1) != 1) {
        return NULL;
    }
    room.iov_len = size;
    return evbuffer_commit_space(conn->socket.out, &room, 1) == 0 ? room.iov_base : NULL;
}

static bool has_room(const void *owner)
{
    const tf_mqtt_conn *conn = owner;
    return evbuffer_get_length(conn->socket.out) < OUTPUT_ROOM && !conn->socket.output_ended;
}

static bool has_input(const void *owner)
{
    const tf_mqtt_conn *conn = owner;
    return tf_socket_has_input(&conn->socket);
}

static void vouch(const void *owner, tf_mqtt_credentials *credentials, uint8_t room[TF_MQTT_CERTIFICATE_MAX])
{
    const tf_mqtt_conn *conn = owner;
    credentials->has_certificate =
        tf_socket_common_name(&conn->socket, room, TF_MQTT_USER_MAX, &credentials->certificate.common_name);
    if (credentials->has_certificate) {
        credentials->certificate.chain = tf_mqtt_chain_of(conn->socket.tls, room + TF_MQTT_USER_MAX);
    }
    credentials->listener = conn->listener;
    credentials->bar = conn->bar;
}

static const tf_mqtt_transport transport = {append, has_room, has_input, changed, vouch};

/* -- events -------------------------------------------------------------------------------------------------------- */

/* A closed connection reads only to discard. */
static bool is_reading(const tf_mqtt_conn *conn)
{
    return tf_mqtt_client_wants_input(conn->client) || tf_mqtt_client_is_closed(conn->client);
}

static void feed(tf_mqtt_conn *conn, tf_slice bytes)
{
    tf_mqtt_client_feed(conn->client, bytes);
    if (conn->socket.tls_error != NULL && !conn->is_admitted) {
        tf_mqtt_client_cut(conn->client, TF_MQTT_NOT_AUTHORIZED, conn->socket.tls_error);
    } else if (conn->socket.input_ended) {
        tf_mqtt_client_end_input(conn->client);
    }
}

static void on_ready(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    tf_mqtt_conn *conn = ctx;
    tf_mqtt_server *server = conn->server;
    tf_socket *socket = &conn->socket;
    tf_mqtt_server_enter(server);
    changed(conn);
    if (((what & EV_READ) == 0 && !socket->read_needs_write) || !is_reading(conn)) {
        return;
    }
    bool takes_much = conn->linger != NULL || tf_mqtt_client_can_queue(conn->client, sizeof(server->input));
    size_t cap = takes_much ? sizeof(server->input) : TF_SOCKET_RECORD;
    feed(conn, tf_slice_of(server->input, tf_socket_read(socket, server->input, cap)));
}

static void on_lingered(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    tf_mqtt_conn *conn = ctx;
    tf_mqtt_server_enter(conn->server);
    tf_mqtt_conn_free(conn);
}

/* False: the connection is done. */
static bool linger(tf_mqtt_conn *conn)
{
    if (evbuffer_get_length(conn->socket.out) == 0) {
        tf_socket_end_output(&conn->socket);
    }
    if (conn->socket.input_ended && conn->socket.output_ended) {
        return false;
    }
    if (conn->linger == NULL) {
        conn->linger = evtimer_new(tf_node_loop(conn->server->host->node), on_lingered, conn);
        if (conn->linger != NULL) {
            tf_front_arm(conn->linger, conn->server->broker.now + LINGER);
        }
    }
    return conn->linger != NULL;
}

/* The connection leaves the list last, so output that is added meanwhile waits until the socket is ready. */
static void visit(tf_mqtt_conn *conn)
{
    bool had_room = has_room(conn);
    conn->flushes = 0;
    tf_socket_flush(&conn->socket);
    if (tf_mqtt_client_is_closed(conn->client) && !linger(conn)) {
        tf_mqtt_conn_free(conn);
        return;
    }
    if (!had_room && evbuffer_get_length(conn->socket.out) < OUTPUT_ROOM) {
        tf_mqtt_client_has_room(conn->client);
    }
    if (conn->is_admitted != tf_mqtt_client_is_authenticated(conn->client)) {
        delist(conn);
        enlist(conn, !conn->is_admitted);
    }
    tf_socket_watch(&conn->socket, is_reading(conn));
    tf_list_remove(&conn->in_changed);
}

void tf_mqtt_conns_visit(tf_mqtt_server *server)
{
    for (tf_list_node *node; (node = tf_list_first(&server->changed)) != NULL;) {
        visit(TF_CONTAINER(node, tf_mqtt_conn, in_changed));
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

/* The caller gives it a socket, with on_ready as the callback, and then calls start. NULL: out of memory. */
static tf_mqtt_conn *conn_new(tf_mqtt_server *server, const tf_address *address)
{
    tf_mqtt_server_enter(server);
    tf_mqtt_conn *conn =
        tf_mqtt_server_start_parts(server) == TF_OK ? tf_alloc(server->broker.mem, sizeof(*conn)) : NULL;
    if (conn != NULL) {
        *conn = (tf_mqtt_conn){.server = server, .address = *address};
        enlist(conn, false);
    }
    return conn;
}

/* False: the connection has been freed. */
static bool start(tf_mqtt_conn *conn, bool has_socket)
{
    conn->client =
        has_socket ? tf_mqtt_client_new(conn->server->broker.clients, &transport, conn, &conn->address) : NULL;
    if (conn->client == NULL) {
        tf_mqtt_conn_free(conn);
        return false;
    }
    (void)tf_os->setsockopt(conn->socket.io.fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){UNSENT_MAX}, sizeof(int));
    (void)tf_os->setsockopt(conn->socket.io.fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1},
                            sizeof(int)); /* for a keepalive of 0 */
    changed(conn);
    return true;
}

void tf_mqtt_conn_accept(void *endpoint, int fd, const tf_address *address)
{
    const tf_mqtt_endpoint *at = endpoint;
    tf_mqtt_conn *conn = conn_new(at->server, address);
    if (conn == NULL) {
        (void)tf_os->close(fd);
        return;
    }
    struct event_base *base = tf_node_loop(conn->server->host->node);
    memcpy(conn->listener, at->name, sizeof(conn->listener));
    (void)start(conn, tf_socket_open(&conn->socket, base, fd, at->sockets.tls, on_ready, conn));
}

/* The WebSocket listener must not be a way around the certificates of [mqtt], or around its loopback address. An
 * anonymous client that accept = any implies could use that listener's other paths anyway. */
static const char *websocket_bar(const tf_mqtt_conn *conn)
{
    const tf_config_mqtt_listener *mqtt = &conn->server->host->config->mqtt.unnamed;
    const tf_mqtt_endpoint *own = tf_mqtt_endpoints_find(&conn->server->endpoints, "");
    if (mqtt->tls_ca[0] != '\0') {
        return "with [mqtt] tls_ca, a WebSocket client needs a password or a token";
    }
    if (mqtt->has_anonymous && !conn->is_on_loopback && tf_listeners_are_loopback(&own->sockets)) {
        return "[mqtt] listens only on loopback, so a client at this WebSocket address needs a password or a token";
    }
    return conn->gateway_bar(&conn->socket);
}

void tf_mqtt_conn_adopt(void *server, const tf_front_client *client)
{
    tf_mqtt_conn *conn = conn_new(server, client->address);
    if (conn == NULL) {
        return;
    }
    tf_socket_move(&conn->socket, client->socket, on_ready, conn);
    conn->gateway_bar = client->bar;
    conn->is_on_loopback = client->is_on_loopback;
    conn->bar = websocket_bar(conn);
    if (start(conn, true)) {
        feed(conn, client->input);
    }
}

void tf_mqtt_conn_reload(tf_mqtt_conn *conn)
{
    const tf_mqtt_endpoint *at = tf_mqtt_endpoints_find(&conn->server->endpoints, conn->listener);
    tf_mqtt_client_view view;
    if (conn->gateway_bar != NULL) {
        bool was_barred = conn->bar != NULL;
        bool has_credentials =
            tf_mqtt_client_get_view(conn->client, &view) && view.identity->proof != TF_MQTT_ANONYMOUS;
        conn->bar = websocket_bar(conn);
        if (conn->bar != NULL && !was_barred && !has_credentials) {
            tf_mqtt_client_cut(conn->client, TF_MQTT_NOT_AUTHORIZED, conn->bar);
        }
    } else if (at == NULL) {
        tf_mqtt_client_cut(conn->client, TF_MQTT_NOT_AUTHORIZED, "its listener was removed");
    } else if (!tf_socket_is_trusted(&conn->socket, at->sockets.tls)) {
        tf_mqtt_client_cut(conn->client, TF_MQTT_NOT_AUTHORIZED, "[mqtt] tls_ca no longer admits this client");
    }
    tf_mqtt_client_wake(conn->client);
}

void tf_mqtt_conn_free(tf_mqtt_conn *conn)
{
    tf_mqtt_client_free(conn->client);
    delist(conn);
    tf_list_remove(&conn->in_changed);
    tf_socket_close(&conn->socket);
    tf_event_free(conn->linger);
    tf_free(conn->server->broker.mem, conn, sizeof(*conn));
}
