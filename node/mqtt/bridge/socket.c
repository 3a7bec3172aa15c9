#include "node/mqtt/bridge/socket.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdlib.h>

#include "node/front/connector.h"
#include "node/http/socket.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"
#include "paths/system.h"

#define NEXT_ADDRESS_AFTER (3 * TF_SECOND)
#define PLAIN_HINT "check that this is the broker's TLS port (usually 8883), or use mqtt://"
#define HANDSHAKE_LIMIT (20 * TF_SECOND)
#define READ_SIZE (4 * TF_SOCKET_RECORD)
#define UNSENT_MAX 16384                           /* in the system's buffer, and again in ours */
#define OUTPUT_MAX (2 * TF_MQTT_BRIDGE_PACKET_MAX) /* input pauses, because each packet may need an answer */

struct tf_mqtt_socket {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_socket_state state;
    tf_time deadline;
    tf_connector *connector; /* while it dials */
    bool has_socket;
    bool is_ready; /* the socket has had an event */
    bool has_read; /* since it last wrote */
    bool is_refusal;
    tf_socket socket;
    struct evbuffer *held; /* output that must not leave yet */
    size_t marked;         /* of that */
    uint8_t *input;
    size_t input_len;
    size_t input_size;
    char problem[TF_WHY_MAX];
};

static void on_ready(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    tf_mqtt_socket *s = ctx;
    s->is_ready = true;
    (void)tf_local_hub_enter(s->context->host->node);
}

void tf_mqtt_socket_free(tf_mqtt_socket *s)
{
    if (s == NULL) {
        return;
    }
    if (s->state == TF_MQTT_SOCKET_OPEN) {
        tf_socket_flush(&s->socket);
        tf_socket_end_output(&s->socket);
    }
    if (s->has_socket) {
        tf_socket_close(&s->socket);
    }
    if (s->held != NULL) {
        evbuffer_free(s->held);
    }
    tf_connector_free(s->connector);
    free(s->input);
    free(s);
}

/* -- dialing ------------------------------------------------------------------------------------------------------- */

/* The certificate must be for the host of the configuration. SNI carries only names. */
static bool expect_host(SSL *tls, const tf_endpoint *endpoint)
{
    tf_endpoint copy = *endpoint;
    tf_address literal;
    SSL_set_connect_state(tls);
    SSL_set_hostflags(tls, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    if (tf_endpoint_literal(endpoint, &literal) == TF_OK) {
        copy.host[strcspn(copy.host, "%")] = '\0';
        return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls), copy.host) == 1;
    }
    size_t len = strlen(copy.host);
    copy.host[len > 1 && copy.host[len - 1] == '.' ? len - 1 : len] = '\0';
    return X509_VERIFY_PARAM_set1_host(SSL_get0_param(tls), copy.host, 0) == 1 &&
           SSL_set_tlsext_host_name(tls, copy.host) == 1;
}

static void limit_unsent(int fd)
{
    (void)tf_os->setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){UNSENT_MAX}, sizeof(int));
}

/* False: out of memory. */
static bool take_socket(tf_mqtt_socket *s, int fd)
{
    const tf_mqtt_bridge_settings *settings = s->context->settings;
    s->has_socket = true;
    return tf_socket_open(&s->socket, tf_node_loop(s->context->host->node), fd, settings->tls, on_ready, s) &&
           (settings->tls == NULL || expect_host(s->socket.tls, &settings->endpoint));
}

static void on_connected(void *ctx, const tf_connected *result)
{
    tf_mqtt_socket *s = ctx;
    s->state = TF_MQTT_SOCKET_ENDED;
    if (result->is_unknown) {
        (void)tf_why(s->problem, "cannot resolve the broker's name: %s", result->why);
    } else if (result->fd < 0 || !take_socket(s, result->fd)) {
        (void)tf_why(s->problem, "cannot connect: %s", result->fd < 0 ? result->why : strerror(ENOMEM));
    } else {
        s->state = s->socket.tls != NULL ? TF_MQTT_SOCKET_HANDSHAKING : TF_MQTT_SOCKET_OPEN;
        s->deadline = tf_edge_now() + HANDSHAKE_LIMIT;
        s->is_ready = true;
    }
    tf_connector_free(s->connector);
    s->connector = NULL;
    (void)tf_local_hub_enter(s->context->host->node);
}

tf_mqtt_socket *tf_mqtt_socket_new(const tf_mqtt_bridge_context *context)
{
    tf_mqtt_socket *s = calloc(1, sizeof(*s));
    if (s == NULL) {
        return NULL;
    }
    const tf_connector_config config = {.base = tf_node_loop(context->host->node),
                                        .mem = context->view.mem,
                                        .type = SOCK_STREAM,
                                        .next_after = NEXT_ADDRESS_AFTER,
                                        .prepare = limit_unsent,
                                        .done = on_connected,
                                        .ctx = s};
    s->context = context;
    s->held = evbuffer_new();
    s->connector = tf_connector_new(&config, &context->settings->endpoint);
    if (s->held == NULL || s->connector == NULL) {
        tf_mqtt_socket_free(s);
        return NULL;
    }
    return s;
}

/* The texts of tls_io.h for these two errors are about twofold's own peers. */
static void fail_tls(tf_mqtt_socket *s, const char *text)
{
    bool was_handshaking = s->state == TF_MQTT_SOCKET_HANDSHAKING;
    long verdict = SSL_get_verify_result(s->socket.tls);
    s->state = TF_MQTT_SOCKET_ENDED;
    s->is_refusal = s->socket.io.system_error == 0 && !s->socket.io.ended;
    if (verdict != X509_V_OK) {
        s->is_refusal = true;
        (void)tf_why(s->problem, "the broker's certificate is not valid: %s", X509_verify_cert_error_string(verdict));
    } else if (s->socket.io.is_other_service) {
        (void)tf_why(s->problem, "the server does not speak TLS 1.2 or 1.3 on this port; " PLAIN_HINT);
    } else if (was_handshaking && !s->is_refusal) {
        (void)tf_why(s->problem, "TLS failed: %s; " PLAIN_HINT, text);
    } else {
        (void)tf_why(s->problem, "TLS failed: %s", text);
    }
}

static void handshake(tf_mqtt_socket *s, tf_time now)
{
    if (!s->is_ready) {
        s->state = now < s->deadline ? s->state : TF_MQTT_SOCKET_ENDED;
        (void)tf_why(s->problem, "the TLS handshake has timed out; " PLAIN_HINT);
        return;
    }
    tf_tls_result result = tf_tls_handshake(&s->socket.io, s->socket.tls);
    s->is_ready = result.outcome == TF_TLS_DONE;
    if (result.outcome == TF_TLS_DONE) {
        s->state = TF_MQTT_SOCKET_OPEN;
        s->problem[0] = '\0';
    } else if (result.outcome == TF_TLS_ENDED) {
        fail_tls(s, result.text);
    } else {
        (void)tf_os->event_add(result.outcome == TF_TLS_WANT_READ ? s->socket.readable : s->socket.writable, TF_NEVER);
    }
}

/* -- input and output ---------------------------------------------------------------------------------------------- */

static size_t output_len(const tf_mqtt_socket *s)
{
    return evbuffer_get_length(s->socket.out) + evbuffer_get_length(s->held);
}

static void fail_for_memory(tf_mqtt_socket *s)
{
    s->state = TF_MQTT_SOCKET_ENDED;
    (void)tf_why(s->problem, "out of memory");
}

static void read_input(tf_mqtt_socket *s, size_t needed)
{
    if (s->input_size - s->input_len < READ_SIZE) {
        size_t size = needed + 2 * READ_SIZE;
        uint8_t *grown = realloc(s->input, size);
        if (grown == NULL) {
            fail_for_memory(s);
            return;
        }
        s->input = grown;
        s->input_size = size;
    }
    size_t got = tf_socket_read(&s->socket, s->input + s->input_len, READ_SIZE);
    s->input_len += got;
    s->has_read = s->has_read || got > 0;
    s->is_ready = false;
    if (s->socket.tls_error != NULL && s->socket.io.system_error == 0) {
        fail_tls(s, s->socket.tls_error);
    } else if (s->socket.input_ended || (s->socket.output_ended && got == 0)) {
        s->state = TF_MQTT_SOCKET_ENDED;
    }
}

tf_mqtt_socket_state tf_mqtt_socket_run(tf_mqtt_socket *s, tf_time now, size_t needed)
{
    if (s->state == TF_MQTT_SOCKET_HANDSHAKING) {
        handshake(s, now);
    } else if (s->state == TF_MQTT_SOCKET_OPEN && s->input_len < needed) {
        if (s->socket.output_ended || (s->is_ready && output_len(s) < OUTPUT_MAX)) {
            read_input(s, needed);
        }
    } else if (s->state == TF_MQTT_SOCKET_OPEN && s->socket.output_ended) {
        s->state = TF_MQTT_SOCKET_ENDED;
    }
    return s->state;
}

tf_time tf_mqtt_socket_deadline(const tf_mqtt_socket *s)
{
    if (s->state == TF_MQTT_SOCKET_ENDED || (s->has_socket && s->socket.output_ended)) {
        return 0;
    }
    return s->state != TF_MQTT_SOCKET_OPEN && s->has_socket ? s->deadline : TF_NEVER;
}

const char *tf_mqtt_socket_problem(const tf_mqtt_socket *s, bool *is_refusal)
{
    *is_refusal = s->is_refusal;
    return s->problem[0] != '\0' ? s->problem : NULL;
}

tf_slice tf_mqtt_socket_input(const tf_mqtt_socket *s)
{
    return tf_slice_of(s->input, s->input_len);
}

void tf_mqtt_socket_consume(tf_mqtt_socket *s, size_t len)
{
    if (len > 0) {
        s->input_len -= len;
        memmove(s->input, s->input + len, s->input_len);
    }
}

void tf_mqtt_socket_write(tf_mqtt_socket *s, tf_slice bytes, bool is_held)
{
    struct evbuffer *to = is_held || evbuffer_get_length(s->held) > 0 ? s->held : s->socket.out;
    s->has_read = s->has_read && to == s->held;
    if (s->state == TF_MQTT_SOCKET_OPEN && evbuffer_add(to, bytes.data, bytes.len) != 0) {
        fail_for_memory(s);
    }
}

bool tf_mqtt_socket_release(tf_mqtt_socket *s, bool is_all)
{
    const size_t len = is_all ? evbuffer_get_length(s->held) : s->marked;
    if (len > 0 && evbuffer_remove_buffer(s->held, s->socket.out, len) != (int)len) {
        fail_for_memory(s);
    }
    s->marked = evbuffer_get_length(s->held);
    return len > 0;
}

bool tf_mqtt_socket_has_room(const tf_mqtt_socket *s)
{
    return s->state == TF_MQTT_SOCKET_OPEN && !s->socket.output_ended &&
           evbuffer_get_length(s->socket.out) < UNSENT_MAX;
}

void tf_mqtt_socket_flush(tf_mqtt_socket *s, bool is_reading)
{
    if (s->state == TF_MQTT_SOCKET_OPEN) {
        tf_socket_flush(&s->socket);
        tf_socket_watch(&s->socket, is_reading && output_len(s) < OUTPUT_MAX);
    }
}

void tf_mqtt_socket_expect_more(tf_mqtt_socket *s)
{
    if (s->state == TF_MQTT_SOCKET_OPEN && s->has_read) {
        s->has_read = false;
        (void)tf_os->setsockopt(s->socket.io.fd, IPPROTO_TCP, TCP_QUICKACK, &(int){1}, sizeof(int));
    }
}

size_t tf_mqtt_socket_undelivered(const tf_mqtt_socket *s)
{
    int queued = tf_os->unacked(s->socket.io.fd);
    return output_len(s) + (queued > 0 ? (size_t)queued : 0);
}
