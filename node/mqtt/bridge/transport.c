#include "node/mqtt/bridge/transport.h"

#include <errno.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "node/http/socket.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"
#include "node/sys/resolve.h"

#define NEXT_ADDRESS_AFTER (3 * TF_SECOND)
#define HANDSHAKE_LIMIT (20 * TF_SECOND)
#define READ_SIZE (4 * TF_SOCKET_RECORD)
#define UNSENT_MAX 16384                           /* in the system's buffer, and again in ours */
#define OUTPUT_MAX (2 * TF_MQTT_BRIDGE_PACKET_MAX) /* input pauses, because each packet may need an answer */

struct tf_mqtt_transport {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_transport_state state;
    tf_time deadline;
    tf_resolve *lookup; /* NULL: it is complete */
    tf_resolved found;
    size_t tried;
    bool has_socket;
    bool is_ready; /* the socket has had an event */
    bool is_refusal;
    tf_socket socket;
    uint8_t *input;
    size_t input_len;
    size_t input_size;
    char problem[TF_WHY_MAX];
};

static void on_ready(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    tf_mqtt_transport *t = ctx;
    t->is_ready = true;
    (void)tf_local_hub_enter(t->context->host->node);
}

static void on_resolved(void *ctx, const tf_resolved *result)
{
    tf_mqtt_transport *t = ctx;
    t->found = *result;
    if (result->complete) {
        if (result->count == 0) {
            (void)tf_why(t->problem, "cannot resolve the broker's name: %s", result->error);
        }
        tf_resolve_free(t->lookup);
        t->lookup = NULL;
    }
    (void)tf_local_hub_enter(t->context->host->node);
}

tf_mqtt_transport *tf_mqtt_transport_new(const tf_mqtt_bridge_context *context)
{
    tf_mqtt_transport *t = calloc(1, sizeof(*t));
    if (t == NULL) {
        return NULL;
    }
    t->context = context;
    tf_resolve_config config = {.base = tf_node_loop(context->host->node), .mem = context->view.mem};
    if (tf_endpoint_literal(&context->settings->endpoint, &t->found.addresses[0]) == TF_OK) {
        t->found.count = 1;
    } else if (tf_resolve_start(&t->lookup, &config, &context->settings->endpoint, on_resolved, t) != TF_OK) {
        free(t);
        return NULL;
    }
    return t;
}

static void close_socket(tf_mqtt_transport *t)
{
    if (t->has_socket) {
        tf_socket_close(&t->socket);
    }
    t->has_socket = t->is_ready = false;
}

void tf_mqtt_transport_free(tf_mqtt_transport *t)
{
    if (t == NULL) {
        return;
    }
    if (t->state == TF_MQTT_TRANSPORT_OPEN) {
        tf_socket_flush(&t->socket);
        tf_socket_end_output(&t->socket);
    }
    close_socket(t);
    tf_resolve_free(t->lookup);
    free(t->input);
    free(t);
}

/* -- dialing ------------------------------------------------------------------------------------------------------- */

static void fail_address(tf_mqtt_transport *t, int error)
{
    (void)tf_why(t->problem, "cannot connect: %s", strerror(error));
    close_socket(t);
}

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
    return SSL_set1_host(tls, copy.host) == 1 && SSL_set_tlsext_host_name(tls, copy.host) == 1;
}

static void try_address(tf_mqtt_transport *t, tf_time now, const tf_address *address)
{
    const tf_mqtt_bridge_settings *settings = t->context->settings;
    int fd = socket(address->u.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        fail_address(t, errno);
        return;
    }
    t->has_socket = true;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){UNSENT_MAX}, sizeof(int));
    if (!tf_socket_open(&t->socket, tf_node_loop(t->context->host->node), fd, settings->tls, on_ready, t) ||
        (settings->tls != NULL && !expect_host(t->socket.tls, &settings->endpoint))) {
        fail_address(t, ENOMEM);
    } else if (connect(fd, &address->u.any, address->len) != 0 && errno != EINPROGRESS) {
        fail_address(t, errno);
    } else {
        t->deadline = now + (t->tried < t->found.count ? NEXT_ADDRESS_AFTER : TF_DIAL_LIMIT);
        (void)event_add(t->socket.writable, NULL);
    }
}

static void dial(tf_mqtt_transport *t, tf_time now)
{
    if (t->has_socket && (t->is_ready || now >= t->deadline)) {
        int error = ETIMEDOUT;
        if (t->is_ready) {
            (void)getsockopt(t->socket.io.fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof(error)});
        }
        if (error == 0) {
            t->state = t->socket.tls != NULL ? TF_MQTT_TRANSPORT_HANDSHAKING : TF_MQTT_TRANSPORT_OPEN;
            t->deadline = now + HANDSHAKE_LIMIT;
            t->problem[0] = '\0';
            return;
        }
        fail_address(t, error);
    }
    while (!t->has_socket && t->tried < t->found.count) {
        try_address(t, now, &t->found.addresses[t->tried++]);
    }
    if (!t->has_socket && t->lookup == NULL) {
        t->state = TF_MQTT_TRANSPORT_ENDED;
    }
}

/* The texts of tls_io.h for these two errors are about twofold's own peers. */
static void fail_tls(tf_mqtt_transport *t, const char *text)
{
    long verdict = SSL_get_verify_result(t->socket.tls);
    t->state = TF_MQTT_TRANSPORT_ENDED;
    t->is_refusal = t->socket.io.system_error == 0 && !t->socket.io.ended;
    if (verdict != X509_V_OK) {
        t->is_refusal = true;
        (void)tf_why(t->problem, "the broker's certificate is not valid: %s", X509_verify_cert_error_string(verdict));
    } else if (strcmp(text, TF_TLS_OTHER_SERVICE) == 0) {
        (void)tf_why(t->problem, "the server does not speak TLS 1.2 or 1.3 on this port");
    } else {
        (void)tf_why(t->problem, "TLS failed: %s", text);
    }
}

static void handshake(tf_mqtt_transport *t, tf_time now)
{
    if (!t->is_ready) {
        t->state = now < t->deadline ? t->state : TF_MQTT_TRANSPORT_ENDED;
        (void)tf_why(t->problem, "the TLS handshake has timed out");
        return;
    }
    tf_tls_result result = tf_tls_handshake(&t->socket.io, t->socket.tls);
    t->is_ready = result.outcome == TF_TLS_DONE;
    if (result.outcome == TF_TLS_DONE) {
        t->state = TF_MQTT_TRANSPORT_OPEN;
        t->problem[0] = '\0';
    } else if (result.outcome == TF_TLS_ENDED) {
        fail_tls(t, result.text);
    } else {
        (void)event_add(result.outcome == TF_TLS_WANT_READ ? t->socket.readable : t->socket.writable, NULL);
    }
}

/* -- input and output ---------------------------------------------------------------------------------------------- */

static size_t output_len(const tf_mqtt_transport *t)
{
    return evbuffer_get_length(t->socket.out);
}

static void fail_for_memory(tf_mqtt_transport *t)
{
    t->state = TF_MQTT_TRANSPORT_ENDED;
    (void)tf_why(t->problem, "out of memory");
}

static void read_input(tf_mqtt_transport *t, size_t needed)
{
    if (t->input_size - t->input_len < READ_SIZE) {
        size_t size = needed + 2 * READ_SIZE;
        uint8_t *grown = realloc(t->input, size);
        if (grown == NULL) {
            fail_for_memory(t);
            return;
        }
        t->input = grown;
        t->input_size = size;
    }
    size_t got = tf_socket_read(&t->socket, t->input + t->input_len, READ_SIZE);
    t->input_len += got;
    t->is_ready = false;
    if (t->socket.tls_error != NULL && t->socket.io.system_error == 0) {
        fail_tls(t, t->socket.tls_error);
    } else if (t->socket.input_ended || (t->socket.output_ended && got == 0)) {
        t->state = TF_MQTT_TRANSPORT_ENDED;
    }
}

tf_mqtt_transport_state tf_mqtt_transport_run(tf_mqtt_transport *t, tf_time now, size_t needed)
{
    if (t->state == TF_MQTT_TRANSPORT_DIALING) {
        dial(t, now);
    }
    if (t->state == TF_MQTT_TRANSPORT_HANDSHAKING) {
        handshake(t, now);
    } else if (t->state == TF_MQTT_TRANSPORT_OPEN && t->input_len < needed) {
        if (t->socket.output_ended || (t->is_ready && output_len(t) < OUTPUT_MAX)) {
            read_input(t, needed);
        }
    } else if (t->state == TF_MQTT_TRANSPORT_OPEN && t->socket.output_ended) {
        t->state = TF_MQTT_TRANSPORT_ENDED;
    }
    return t->state;
}

tf_time tf_mqtt_transport_deadline(const tf_mqtt_transport *t)
{
    if (t->state == TF_MQTT_TRANSPORT_ENDED || (t->has_socket && t->socket.output_ended)) {
        return 0;
    }
    return t->state != TF_MQTT_TRANSPORT_OPEN && t->has_socket ? t->deadline : TF_NEVER;
}

const char *tf_mqtt_transport_problem(const tf_mqtt_transport *t, bool *is_refusal)
{
    *is_refusal = t->is_refusal;
    return t->problem[0] != '\0' ? t->problem : NULL;
}

tf_slice tf_mqtt_transport_input(const tf_mqtt_transport *t)
{
    return tf_slice_of(t->input, t->input_len);
}

void tf_mqtt_transport_consume(tf_mqtt_transport *t, size_t len)
{
    if (len > 0) {
        t->input_len -= len;
        memmove(t->input, t->input + len, t->input_len);
    }
}

void tf_mqtt_transport_write(tf_mqtt_transport *t, tf_slice bytes)
{
    if (t->state == TF_MQTT_TRANSPORT_OPEN && evbuffer_add(t->socket.out, bytes.data, bytes.len) != 0) {
        fail_for_memory(t);
    }
}

bool tf_mqtt_transport_has_room(const tf_mqtt_transport *t)
{
    return t->state == TF_MQTT_TRANSPORT_OPEN && !t->socket.output_ended && output_len(t) < UNSENT_MAX;
}

void tf_mqtt_transport_flush(tf_mqtt_transport *t, bool is_reading)
{
    if (t->state == TF_MQTT_TRANSPORT_OPEN) {
        tf_socket_flush(&t->socket);
        tf_socket_watch(&t->socket, is_reading && output_len(t) < OUTPUT_MAX);
    }
}

size_t tf_mqtt_transport_undelivered(const tf_mqtt_transport *t)
{
    int queued = 0;
    (void)ioctl(t->socket.io.fd, SIOCOUTQ, &queued);
    return output_len(t) + (size_t)queued;
}
