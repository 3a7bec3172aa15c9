/* A client's connection: its turn in the event loop, back-pressure, timeouts and closing. */

#include "node/gateway/internal.h"

#define HANDSHAKE_TIMEOUT (10 * TF_SECOND)
#define LINGER (2 * TF_SECOND)  /* closing with unread input would reset the connection and may lose the close code */
#define FINISH (10 * TF_SECOND) /* for the sends of a client that has left */
#define ANONYMOUS_BYTES ((size_t)64 << 10)
#define OUTPUT_MAX (4 * TF_GW_OUTPUT_ROOM) /* input pauses at this much unwritten output */

void tf_gw_conn_wake(tf_gw_conn *conn)
{
    if (!conn->woken && !conn->in_turn) {
        tf_os->event_active(conn->turn);
    }
    conn->woken = true;
}

void tf_gw_conn_enter(tf_gw_conn *conn, tf_gw_state state)
{
    tf_gw_delist(conn);
    conn->state = state;
    tf_gw_enlist(conn);
    tf_gw_conn_wake(conn);
}

void tf_gw_conn_close(tf_gw_conn *conn, uint16_t code, const char *reason)
{
    if (code != 0) {
        tf_caller_abandon(&conn->caller);
    }
    if (conn->state == TF_GW_CLOSING) {
        return;
    }
    if (code != 0 && code != TF_GW_CLOSE_RESTART) {
        tf_gw_report_close(conn, code, reason);
    }
    if (conn->ws != NULL) {
        tf_ws_close(conn->ws, code, reason);
    }
    conn->since = tf_edge_now();
    conn->paused = false;
    tf_gw_conn_enter(conn, TF_GW_CLOSING);
}

void tf_gw_conn_out_of_memory(tf_gw_conn *conn)
{
    tf_gw_conn_close(conn, TF_GW_CLOSE_INTERNAL, "out of memory");
}

static void receive(tf_gw_conn *conn, tf_time now)
{
    uint8_t *room = conn->gateway->input;
    size_t cap = conn->state < TF_GW_OPEN ? TF_SOCKET_RECORD : sizeof(conn->gateway->input);
    tf_slice bytes = {room, tf_socket_read(&conn->socket, room, cap)};
    if (conn->state == TF_GW_HTTP && conn->socket.tls_error != NULL) {
        tf_gw_conn_close(conn, TF_GW_CLOSE_TLS, conn->socket.tls_error);
    }
    if (bytes.len == 0 || conn->state == TF_GW_CLOSING) {
        return;
    }
    conn->heard_at = now;
    conn->received += bytes.len;
    if (conn->state == TF_GW_HTTP) {
        tf_gw_request_feed(conn, bytes);
    } else {
        tf_ws_feed(conn->ws, bytes);
    }
}

static bool takes_messages(const tf_gw_conn *conn)
{
    return tf_caller_takes_input(&conn->caller) && evbuffer_get_length(conn->socket.out) < OUTPUT_MAX;
}

/* G7: the hub does not run between the messages of one read. False: a message has to wait. */
static bool take_messages(tf_gw_conn *conn)
{
    tf_slice text;
    bool is_text = false;
    while (conn->ws != NULL && tf_ws_peek(conn->ws, &text, &is_text)) {
        if (conn->caller.login.user == NULL && text.len > ANONYMOUS_BYTES) {
            break;
        }
        text.len = is_text ? text.len : 0; /* a binary message is never valid JSON */
        if (!takes_messages(conn) || (conn->is_phoenix && !tf_gw_phoenix_message(conn, text))) {
            return false;
        }
        if (!conn->is_phoenix) {
            tf_gw_native_message(conn, text);
        }
        tf_ws_pop(conn->ws);
    }
    return true;
}

static void handle_input(tf_gw_conn *conn)
{
    bool finished = take_messages(conn);
    conn->paused = conn->state != TF_GW_CLOSING && (!finished || evbuffer_get_length(conn->socket.out) >= OUTPUT_MAX);
    if (conn->caller.login.user == NULL && conn->received > ANONYMOUS_BYTES) {
        tf_gw_conn_close(conn, TF_GW_CLOSE_TOO_BIG, "more than 64 KiB before authentication");
    } else if (finished && (conn->socket.input_ended || (conn->ws != NULL && tf_ws_has_ended(conn->ws)))) {
        tf_gw_conn_close(conn, 0, "");
    } else if (conn->gateway->draining && conn->ws != NULL && conn->caller.submitted == 0) {
        char reason[64];
        (void)snprintf(reason, sizeof(reason), "{\"reason\":\"unavailable\",\"retryAfterMs\":%u}",
                       1000 + (unsigned)(tf_rand_u64(tf_edge_rand()) % 5000));
        tf_gw_conn_close(conn, TF_GW_CLOSE_RESTART, reason);
    }
}

/* Returns the time of the next heartbeat or ping. The ping keeps a client whose script is throttled from seeming idle. */
static tf_time keep_alive(tf_gw_conn *conn, tf_time now)
{
    tf_gw_join *join = conn->is_phoenix ? NULL : tf_gw_join_next(conn, NULL);
    bool has_heartbeat = join != NULL && join->core.has_started;
    if (has_heartbeat && now >= conn->spoke_at + TF_GW_HEARTBEAT) {
        tf_gw_heartbeat(&(tf_gw_request){.conn = conn, .join = join}, NULL);
        conn->spoke_at = now;
    }
    if (now >= tf_time_max(conn->heard_at, conn->pinged_at) + TF_GW_HEARTBEAT) {
        tf_ws_ping(conn->ws);
        conn->pinged_at = now;
    }
    return tf_time_min(tf_time_max(conn->heard_at, conn->pinged_at), has_heartbeat ? conn->spoke_at : now) +
           TF_GW_HEARTBEAT;
}

/* Acts on the timeouts that are due, and returns the next. */
static tf_time check_time(tf_gw_conn *conn, tf_time now)
{
    bool is_open = conn->state == TF_GW_OPEN;
    tf_time deadline = is_open ? conn->heard_at + TF_GW_IDLE : conn->since + HANDSHAKE_TIMEOUT;
    int64_t valid_ms = tf_token_expires_ms(conn->caller.login.claims) - tf_edge_wall_ms();
    if (conn->state == TF_GW_CLOSING) {
        return TF_NEVER;
    }
    if (valid_ms <= 0) {
        conn->cause = TF_GW_CAUSE_TOKEN_EXPIRED;
        tf_gw_unauthorized(conn, "token_expired", "the token has expired");
    } else if (now >= deadline) {
        tf_gw_conn_close(conn, TF_GW_CLOSE_TIMEOUT, is_open ? "no input for 60 s" : "no request or hello within 10 s");
    } else if (is_open) {
        deadline = tf_time_min(deadline, keep_alive(conn, now));
    }
    return tf_time_min(deadline, now + tf_time_min((tf_time)valid_ms, TF_GW_IDLE / TF_MS) * TF_MS);
}

static void flush(tf_gw_conn *conn, tf_time now)
{
    size_t before = evbuffer_get_length(conn->socket.out);
    tf_socket_flush(&conn->socket);
    if (evbuffer_get_length(conn->socket.out) == before) {
        return;
    }
    conn->spoke_at = now;
    if (before >= TF_GW_OUTPUT_ROOM) {
        conn->woken = true;
        conn->heard_at = conn->paused ? now : conn->heard_at; /* a slow reader is not idle (S10) */
    }
}

/* Returns the time at which a closing connection is freed. */
static tf_time linger(tf_gw_conn *conn)
{
    if (evbuffer_get_length(conn->socket.out) == 0) {
        tf_socket_end_output(&conn->socket);
    }
    if (conn->caller.send_bytes > 0) {
        return conn->since + FINISH;
    }
    return conn->socket.input_ended && conn->socket.output_ended ? 0 : conn->since + LINGER;
}

static void on_turn(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    tf_gw_conn *conn = ctx;
    (void)tf_local_hub_enter(conn->gateway->host->node);
    tf_time now = tf_edge_now();
    conn->in_turn = true;
    conn->woken = false;
    if (!conn->paused && ((what & EV_READ) != 0 || conn->socket.read_needs_write)) {
        receive(conn, now);
    }
    if (conn->is_handed_over) {
        tf_gw_conn_free(conn);
        return;
    }
    tf_time deadline = check_time(conn, now);
    deadline = tf_time_min(deadline, tf_caller_run(&conn->caller, now));
    handle_input(conn);
    flush(conn, now);
    tf_time end = conn->state == TF_GW_CLOSING ? linger(conn) : TF_NEVER;
    if (now >= end) {
        tf_gw_conn_free(conn);
        return;
    }
    tf_socket_watch(&conn->socket, !conn->paused);
    tf_front_arm(conn->turn,
                 conn->woken ? now : tf_time_min(deadline, end)); /* a timer lets the hub and others run first */
    conn->in_turn = false;
}

void tf_gw_conn_accept(void *gateway, int fd, const tf_address *address)
{
    tf_gw_conn *conn = malloc(sizeof(*conn));
    if (conn == NULL) {
        (void)tf_os->close(fd);
        return;
    }
    *conn = (tf_gw_conn){.gateway = gateway, .address = *address, .since = tf_edge_now(), .head = evbuffer_new()};
    struct event_base *base = tf_node_loop(conn->gateway->host->node);
    conn->turn = evtimer_new(base, on_turn, conn);
    tf_caller_init(&conn->caller, &tf_gw_join_handlers, conn->gateway->hub, conn->gateway->window);
    tf_gw_enlist(conn);
    if (!tf_socket_open(&conn->socket, base, fd, conn->gateway->listeners.tls, on_turn, conn) || conn->turn == NULL ||
        conn->head == NULL) {
        tf_gw_conn_free(conn);
        return;
    }
    tf_gw_conn_wake(conn);
}

void tf_gw_conn_free(tf_gw_conn *conn)
{
    tf_caller_clear(&conn->caller, conn->gateway->users);
    tf_gw_delist(conn);
    tf_ws_free(conn->ws);
    tf_socket_close(&conn->socket);
    tf_event_free(conn->turn);
    if (conn->head != NULL) {
        evbuffer_free(conn->head);
    }
    json_decref(conn->query);
    free(conn->origin);
    free(conn);
}
