#include "node/http/socket.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <time.h>

#include "paths/system.h"

static SSL_CTX *tls_failed(SSL_CTX *tls, const char *what, const char *path, char why[TF_WHY_MAX])
{
    unsigned long error = ERR_peek_error();
    const char *reason = ERR_SYSTEM_ERROR(error) ? strerror(ERR_GET_REASON(error)) : ERR_reason_error_string(error);
    if (ERR_GET_LIB(error) == ERR_LIB_SSL && ERR_GET_REASON(error) == SSL_R_NO_CERTIFICATE_ASSIGNED) {
        reason = "the key does not match the certificate, which is for another type of key";
    }
    (void)tf_why(why, "cannot use %s as the %s: %s", tf_quote(tf_slice_str(path)).text, what,
                 reason != NULL ? reason : "unknown error");
    ERR_clear_error();
    SSL_CTX_free(tls);
    return NULL;
}

SSL_CTX *tf_socket_tls_new(const char *certificate, const char *key, char why[TF_WHY_MAX])
{
    static char no_password[] = ""; /* prevents a prompt on the terminal */
    ERR_clear_error();
    SSL_CTX *tls = SSL_CTX_new(TLS_server_method());
    if (tls == NULL || SSL_CTX_set_min_proto_version(tls, TLS1_2_VERSION) != 1 ||
        SSL_CTX_use_certificate_chain_file(tls, certificate) != 1) {
        return tls_failed(tls, "PEM certificate (tls_cert)", certificate, why);
    }
    SSL_CTX_set_default_passwd_cb_userdata(tls, no_password);
    if (SSL_CTX_use_PrivateKey_file(tls, key, SSL_FILETYPE_PEM) != 1 || SSL_CTX_check_private_key(tls) != 1) {
        return tls_failed(tls, "certificate's unencrypted PEM key (tls_key)", key, why);
    }
    (void)SSL_CTX_set_options(tls, SSL_OP_NO_RENEGOTIATION | SSL_OP_IGNORE_UNEXPECTED_EOF);
    (void)SSL_CTX_set_mode(tls, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_ENABLE_PARTIAL_WRITE |
                                    SSL_MODE_RELEASE_BUFFERS);
    (void)SSL_CTX_set_session_cache_mode(tls, SSL_SESS_CACHE_OFF);
    return tls;
}

SSL_CTX *tf_socket_tls_require_certificates(SSL_CTX *tls, const char *ca, char why[TF_WHY_MAX])
{
    if (SSL_CTX_load_verify_file(tls, ca) != 1) {
        return tls_failed(tls, "PEM certificates that sign clients (tls_ca)", ca, why);
    }
    SSL_CTX_set_client_CA_list(tls, SSL_load_client_CA_file(ca));
    SSL_CTX_set_verify(tls, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    /* A resumed session would skip the verification, and lack the chain for tf_socket_is_trusted. */
    (void)SSL_CTX_set_options(tls, SSL_OP_NO_TICKET);
    (void)SSL_CTX_set_num_tickets(tls, 0);
    ERR_clear_error();
    return tls;
}

bool tf_socket_common_name(const tf_socket *socket, uint8_t *room, size_t cap, tf_slice *out)
{
    const X509 *certificate = socket->tls == NULL ? NULL : SSL_get0_peer_certificate(socket->tls);
    if (certificate == NULL || SSL_get_verify_result(socket->tls) != X509_V_OK) {
        return false;
    }
    const X509_NAME *subject = X509_get_subject_name(certificate);
    int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    bool is_single = index >= 0 && X509_NAME_get_index_by_NID(subject, NID_commonName, index) < 0;
    unsigned char *text = NULL;
    int len = is_single ? ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index))) : 0;
    *out = tf_slice_of(room, len > 0 && (size_t)len <= cap ? (size_t)len : 0);
    if (text != NULL) {
        memcpy(room, text, out->len);
    }
    OPENSSL_free(text);
    ERR_clear_error();
    return true;
}

bool tf_socket_is_trusted(const tf_socket *socket, SSL_CTX *tls)
{
    X509 *certificate = socket->tls == NULL ? NULL : SSL_get0_peer_certificate(socket->tls);
    bool is_required = tls != NULL && SSL_CTX_get_verify_mode(tls) != SSL_VERIFY_NONE;
    if (certificate == NULL || !is_required) {
        return certificate == NULL && !is_required;
    }
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    bool is_trusted = check != NULL && X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(tls), certificate,
                                                           SSL_get_peer_cert_chain(socket->tls)) == 1;
    if (is_trusted) {
        X509_STORE_CTX_set_flags(check, X509_V_FLAG_NO_CHECK_TIME);
        is_trusted = X509_verify_cert(check) == 1;
    }
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return is_trusted;
}

int64_t tf_socket_tls_seconds(const ASN1_TIME *time)
{
    static const struct tm epoch = {.tm_year = 70, .tm_mday = 1};
    struct tm parts;
    int days = 0;
    int seconds = 0;
    bool ok = ASN1_TIME_to_tm(time, &parts) == 1 && OPENSSL_gmtime_diff(&days, &seconds, &epoch, &parts) == 1;
    return ok ? (int64_t)days * 86400 + seconds : 0;
}

int64_t tf_socket_tls_expiry(SSL_CTX *tls)
{
    STACK_OF(X509) *chain = NULL;
    int64_t first = tf_socket_tls_seconds(X509_get0_notAfter(SSL_CTX_get0_certificate(tls)));
    (void)SSL_CTX_get0_chain_certs(tls, &chain);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        int64_t end = tf_socket_tls_seconds(X509_get0_notAfter(sk_X509_value(chain, i)));
        first = end < first ? end : first;
    }
    return first;
}

const char *tf_socket_tls_problem(SSL_CTX *tls, int64_t now_ms)
{
    if (now_ms / 1000 > tf_socket_tls_expiry(tls)) {
        return "the certificate has expired";
    }
    bool is_early = now_ms / 1000 < tf_socket_tls_seconds(X509_get0_notBefore(SSL_CTX_get0_certificate(tls)));
    return is_early ? "the certificate is not valid yet" : NULL;
}

bool tf_socket_open(tf_socket *socket, struct event_base *base, int fd, SSL_CTX *tls, event_callback_fn ready,
                    void *ctx)
{
    *socket = (tf_socket){.io.fd = fd,
                          .out = evbuffer_new(),
                          .readable = event_new(base, fd, EV_READ | EV_PERSIST, ready, ctx),
                          .writable = event_new(base, fd, EV_WRITE, ready, ctx)};
    (void)tf_os->setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (tls != NULL) {
        socket->tls = SSL_new(tls);
        if (socket->tls == NULL || tf_tls_io_attach(&socket->io, socket->tls) != TF_OK) {
            return false;
        }
        SSL_set_accept_state(socket->tls);
    }
    return socket->out != NULL && socket->readable != NULL && socket->writable != NULL;
}

static void redirect(struct event *event, event_callback_fn ready, void *ctx)
{
    tf_os->event_del(event);
    (void)event_assign(event, event_get_base(event), event_get_fd(event), event_get_events(event), ready, ctx);
}

void tf_socket_move(tf_socket *socket, tf_socket *from, event_callback_fn ready, void *ctx)
{
    *socket = *from;
    *from = (tf_socket){.io.fd = -1};
    redirect(socket->readable, ready, ctx);
    redirect(socket->writable, ready, ctx);
    if (socket->tls != NULL) {
        tf_tls_io_move(&socket->io, socket->tls);
    }
}

void tf_socket_close(tf_socket *socket)
{
    if (socket->framing != NULL) {
        socket->framing->free(socket->framing);
    }
    tf_event_free(socket->readable);
    tf_event_free(socket->writable);
    if (socket->out != NULL) {
        evbuffer_free(socket->out);
    }
    SSL_free(socket->tls);
    if (socket->io.fd >= 0) {
        (void)tf_os->close(socket->io.fd);
    }
}

static const char *certificate_problem(const SSL *tls)
{
    long result = SSL_get_verify_result(tls);
    return result == X509_V_OK ? "the client sent no certificate" : X509_verify_cert_error_string(result);
}

/* NULL for a client that has sent nothing, such as a load balancer whose health check ends with a reset. */
static const char *explain_failure(const SSL *tls, const tf_tls_result *result)
{
    if (BIO_number_read(SSL_get_rbio(tls)) == 0) {
        return NULL;
    }
    if (result->reason == TF_STREAM_PROTOCOL && SSL_get_state(tls) == TLS_ST_BEFORE) {
        return "the client sent plain text to a TLS port";
    }
    return result->reason == TF_STREAM_AUTH ? certificate_problem(tls) : result->text;
}

/* Takes whole records only, so no input stays inside OpenSSL, where the event loop cannot see it. */
static size_t read_tls(tf_socket *socket, uint8_t *room, size_t cap)
{
    tf_tls_result result = {.outcome = TF_TLS_DONE};
    size_t len = 0;
    tf_tls_io_ready(&socket->io);
    while (result.outcome == TF_TLS_DONE && cap - len >= TF_SOCKET_RECORD) {
        size_t done = 0;
        result = tf_tls_read(&socket->io, socket->tls, room + len, cap - len, &done);
        len += done;
    }
    socket->read_needs_write = result.outcome == TF_TLS_WANT_WRITE;
    socket->input_ended = result.outcome == TF_TLS_ENDED;
    if (socket->input_ended && result.reason != TF_STREAM_CLOSED) {
        socket->tls_error = explain_failure(socket->tls, &result);
        socket->output_ended = true;
    }
    return len;
}

static bool has_failed(ssize_t result)
{
    return result == 0 || (result < 0 && errno != EAGAIN && errno != EINTR);
}

static size_t read_plain(tf_socket *socket, uint8_t *room, size_t cap)
{
    ssize_t got = tf_os->recv(socket->io.fd, room, cap);
    socket->input_ended = has_failed(got);
    return got > 0 ? (size_t)got : 0;
}

size_t tf_socket_read(tf_socket *socket, uint8_t *room, size_t cap)
{
    if (socket->input_ended) {
        return 0;
    }
    size_t len = socket->tls != NULL ? read_tls(socket, room, cap) : read_plain(socket, room, cap);
    return socket->framing != NULL && len > 0 ? socket->framing->unwrap(socket, room, len) : len;
}

bool tf_socket_has_input(const tf_socket *socket)
{
    return !socket->input_ended && tf_os->has_input(socket->io.fd);
}

static size_t write_some(tf_socket *socket, size_t len)
{
    size_t done = 0;
    const uint8_t *bytes = evbuffer_pullup(socket->out, (ssize_t)len);
    if (bytes == NULL) {
        socket->output_ended = true;
        socket->input_ended = true;
    } else if (socket->tls != NULL) {
        tf_tls_outcome outcome = tf_tls_write(&socket->io, socket->tls, tf_slice_of(bytes, len), &done).outcome;
        socket->output_ended = outcome != TF_TLS_DONE && outcome != TF_TLS_WANT_WRITE;
    } else {
        ssize_t sent = tf_os->send(socket->io.fd, bytes, len);
        socket->output_ended = has_failed(sent);
        done = sent > 0 ? (size_t)sent : 0;
    }
    return done;
}

/* The number of bytes at the start of the output that can be written or discarded as they are. */
static size_t ready_output(tf_socket *socket)
{
    tf_socket_framing *framing = socket->framing;
    if (framing != NULL && framing->ready == 0) {
        framing->wrap(socket);
    }
    return framing != NULL && !socket->output_ended ? framing->ready : evbuffer_get_length(socket->out);
}

void tf_socket_flush(tf_socket *socket)
{
    for (size_t len; (len = ready_output(socket)) > 0;) {
        size_t done = socket->output_ended ? len : write_some(socket, len < TF_SOCKET_RECORD ? len : TF_SOCKET_RECORD);
        if (done == 0 && !socket->output_ended) {
            return;
        }
        (void)evbuffer_drain(socket->out, done);
        if (socket->framing != NULL) {
            socket->framing->ready = socket->output_ended ? 0 : socket->framing->ready - done;
        }
    }
}

void tf_socket_end_output(tf_socket *socket)
{
    if (socket->output_ended) {
        return;
    }
    if (socket->framing != NULL) {
        socket->framing->finish(socket);
        tf_socket_flush(socket);
    }
    if (socket->tls != NULL && SSL_is_init_finished(socket->tls)) {
        (void)tf_tls_shutdown(&socket->io, socket->tls);
    }
    (void)tf_os->shutdown(socket->io.fd, SHUT_WR);
    socket->output_ended = true;
}

void tf_socket_watch(tf_socket *socket, bool reading)
{
    reading = reading && !socket->input_ended;
    if (reading && !socket->read_needs_write) {
        (void)tf_os->event_add(socket->readable, TF_NEVER);
    } else {
        tf_os->event_del(socket->readable);
    }
    if (evbuffer_get_length(socket->out) > 0 || (reading && socket->read_needs_write)) {
        (void)tf_os->event_add(socket->writable, TF_NEVER);
    }
}
