#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/socket.h>

#include "handshake/identity.h"
#include "paths/egress.h"
#include "paths/stream_internal.h"

#define MISROUTED (-1) /* in place of an errno; see tf_egress_is_misrouted */

#define SLOW_TLS_MAX (10 * TF_SECOND)
#define SILENT_MAX (18 * TF_SECOND) /* a round trip of 15 s, also if the first SYN is lost */
#define STEP_TRIPS 4u               /* a step of the handshake takes one round trip, and a retransmission three */
#define TLS_PER_CONNECT 12u         /* on a narrow path, TLS takes this many times as long as TCP's handshake */
#define BUSY_RELAY (2 * TF_SECOND)  /* a second handshake would only add to its load */

/* -- the socket ---------------------------------------------------------------------------------------------------- */

static void set_option(int fd, int level, int option, int value)
{
    (void)tf_os->setsockopt(fd, level, option, &value, sizeof(value)); /* a failure only costs speed */
}

static void tune(int fd)
{
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, TF_TCP_NOTSENT_LOWAT);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 0); /* the link has its own */
}

/* -- the handshake ------------------------------------------------------------------------------------------------- */

static tf_err start_tls(tf_tls_io *io, SSL **ssl, tf_stream *stream, const tf_node_id *pin, tf_node_id *rejected)
{
    tf_err err = tf_identity_ssl(ssl, stream->tls, pin);
    if (err == TF_OK && SSL_set_app_data(*ssl, rejected) != 1) {
        err = TF_ERR_NOMEM;
    }
    return err != TF_OK ? err : tf_tls_io_attach(io, *ssl);
}

void tf_stream_shake(tf_stream *stream)
{
    tf_tls_result result = tf_tls_handshake(&stream->io, stream->ssl);
    switch (result.outcome) {
    case TF_TLS_DONE:
        tf_stream_begin(stream);
        return;
    case TF_TLS_WANT_READ:
    case TF_TLS_WANT_WRITE:
        stream->read_needs_write = result.outcome == TF_TLS_WANT_WRITE;
        tf_stream_arm(stream);
        return;
    case TF_TLS_ENDED:
        tf_stream_set_failure(stream, result.reason, result.system_error, result.text);
        tf_stream_finish(stream);
        return;
    }
    TF_UNREACHABLE();
}

/* -- attempts: one address each ------------------------------------------------------------------------------------ */

/* How far an attempt got: the failure that got furthest is the one that is told. */
static int progress_of(tf_stream_reason reason)
{
    switch (reason) {
    case TF_STREAM_UNREACHABLE:
        return 0;
    case TF_STREAM_TIMEOUT:
        return 1;
    case TF_STREAM_CLOSED:
    case TF_STREAM_TRUNCATED:
    case TF_STREAM_RESET:
        return 2;
    case TF_STREAM_PROTOCOL:
        return 3;
    case TF_STREAM_AUTH:
    case TF_STREAM_REFUSED:
        return 4;
    case TF_STREAM_INTERNAL:
        return 5;
    }
    TF_UNREACHABLE();
}

static tf_stream_stage stage_of(const dial_attempt *attempt)
{
    if (attempt->ssl == NULL) {
        return TF_STAGE_CONNECT;
    }
    return attempt->io.is_other_service ? TF_STAGE_OTHER_SERVICE : TF_STAGE_TLS;
}

static void note_failure(tf_stream *stream, const tf_address *remote, tf_stream_stage stage,
                         const tf_tls_result *result)
{
    stream_dial *dial = stream->dial;
    if (dial->failed && progress_of(result->reason) < progress_of(stream->failure.reason)) {
        return;
    }
    char address[TF_ADDRESS_TEXT_MAX];
    (void)snprintf(dial->failure_text, sizeof(dial->failure_text), "%s%s: %s",
                   dial->proxy.target_count > 0 ? "proxy " : "", tf_address_format(remote, address), result->text);
    tf_stream_set_failure(stream, result->reason, result->system_error, dial->failure_text);
    stream->failure.stage = stage;
    dial->failed = true;
}

static tf_tls_result cannot_connect(int error)
{
    if (error == MISROUTED) {
        return (tf_tls_result){TF_TLS_ENDED, TF_STREAM_UNREACHABLE, 0,
                               TF_EGRESS_MISROUTED "; " TF_EGRESS_MISROUTED_REMEDY};
    }
    bool ours = error == EMFILE || error == ENFILE || error == ENOBUFS || error == ENOMEM;
    return (tf_tls_result){TF_TLS_ENDED, ours ? TF_STREAM_INTERNAL : TF_STREAM_UNREACHABLE, error, "cannot connect"};
}

static void stop_attempt(dial_attempt *attempt)
{
    if (attempt->io.fd < 0) {
        return;
    }
    tf_os->event_del(&attempt->ready);
    SSL_free(attempt->ssl);
    tf_stream_close_socket(attempt->io.fd);
    tf_udp_dial_free(attempt->udp);
    attempt->udp = NULL;
    attempt->ssl = NULL;
    attempt->io = (tf_tls_io){.fd = -1};
    attempt->stream->dial->running--;
}

static bool is_last_resort(const stream_dial *dial, size_t number)
{
    return dial->has_last_resort && number + dial->count >= dial->total;
}

static bool has_met_other_nodes(const stream_dial *dial)
{
    size_t group = dial->several_hosts ? 1 : dial->count;
    bool all = true;
    for (size_t i = 0; i < dial->total; i += group) {
        all = all && memchr(&dial->other_nodes[i], true, group) != NULL;
    }
    return all;
}

/* The error stays that of TCP, except for a wrong key. That is never final, because UDP may lead to another host. */
static void udp_failed(dial_attempt *attempt, const tf_tls_result *result)
{
    if (result->reason == TF_STREAM_AUTH) {
        note_failure(attempt->stream, &attempt->remote, TF_STAGE_TLS, result);
        attempt->stream->rejected = attempt->rejected;
        attempt->stream->wrong_key_by_udp = true;
    }
    stop_attempt(attempt);
    tf_stream_again(attempt->stream);
}

/* There is another address, or another attempt that may still get there, or this is the end. */
static void attempt_failed(dial_attempt *attempt, const tf_tls_result *result)
{
    tf_stream *stream = attempt->stream;
    stream_dial *dial = stream->dial;
    if (attempt->udp != NULL) {
        udp_failed(attempt, result);
        return;
    }
    note_failure(stream, &attempt->remote, stage_of(attempt), result);
    if (!tf_node_id_eq(&attempt->rejected, &(tf_node_id){{0}})) {
        stream->rejected = attempt->rejected;
        dial->other_nodes[attempt->number] = true;
        stream->other_node = has_met_other_nodes(dial);
    }
    const bool is_wrong_host = result->reason == TF_STREAM_AUTH || result->reason == TF_STREAM_REFUSED;
    stream->wrong_host_by_tcp = stream->wrong_host_by_tcp || is_wrong_host;
    dial->retry[attempt->number] = /* a captive portal may open while another uplink is still silent */
        dial->total > dial->count || !is_wrong_host;
    stop_attempt(attempt);
    tf_stream_again(stream);
}

/* It was the first: the stream takes its socket, the others are given up. */
static void attempt_won(dial_attempt *attempt)
{
    tf_stream *stream = attempt->stream;
    tf_os->event_del(&attempt->ready);
    tf_stream_use_socket(stream, attempt->io.fd);
    stream->io = attempt->io;
    stream->ssl = attempt->ssl;
    tf_tls_io_move(&stream->io, stream->ssl);
    stream->remote = attempt->remote;
    stream->udp = attempt->udp;
    stream->is_udp = attempt->udp != NULL;
    if (stream->is_udp) {
        stream->bind_index = (uint8_t)stream->dial->udp_bind;
    } else {
        stream->is_last_resort = is_last_resort(stream->dial, attempt->number);
        stream->bind_index = (uint8_t)(stream->is_last_resort ? 0 : attempt->number / stream->dial->count);
    }
    (void)tf_os->getsockname(stream->io.fd, &stream->local);
    attempt->io.fd = -1;
    attempt->ssl = NULL;
    tf_os->event_del(&stream->again);
    tf_stream_begin(stream);
}

static void on_ready(evutil_socket_t fd, short what, void *arg);

static void wait_for(dial_attempt *attempt, short what)
{
    TF_ASSERT(event_assign(&attempt->ready, attempt->stream->base, attempt->io.fd, what, on_ready, attempt) == 0);
    (void)tf_os->event_add(&attempt->ready, TF_NEVER);
}

static void shake(dial_attempt *attempt)
{
    tf_tls_result result = tf_tls_handshake(&attempt->io, attempt->ssl);
    switch (result.outcome) {
    case TF_TLS_DONE:
        attempt_won(attempt);
        return;
    case TF_TLS_WANT_READ:
        wait_for(attempt, EV_READ);
        return;
    case TF_TLS_WANT_WRITE:
        wait_for(attempt, EV_WRITE);
        return;
    case TF_TLS_ENDED:
        attempt_failed(attempt, &result);
        return;
    }
    TF_UNREACHABLE();
}

static void allow_time(tf_stream *stream, tf_time wanted)
{
    tf_time now = tf_os->now();
    if (now + wanted > stream->dial->deadline) {
        stream->dial->deadline = now + wanted;
        tf_stream_set_limit(stream, wanted);
    }
}

/* A host that was slow to connect gets twice that time for the next step, and more if the cause is its round trip.
 * Without TCP timestamps, the kernel has no estimate after a repeated SYN. */
static void extend_limit(const dial_attempt *attempt)
{
    stream_dial *dial = attempt->stream->dial;
    tf_time now = tf_os->now();
    tf_time wanted = tf_time_min(2 * (now - attempt->began_at), SLOW_TLS_MAX);
    tf_time rtt = tf_stream_socket_rtt(attempt->io.fd);
    if (rtt == 0 && dial->renew != 0) {
        rtt = (now - attempt->began_at) / 2;
    }
    allow_time(attempt->stream, tf_time_max(wanted, STEP_TRIPS * tf_time_min(rtt, SILENT_MAX)));
    dial->last_resort_at = now + wanted + dial->head_start;
    dial->udp_at = now + TLS_PER_CONNECT * (now - attempt->began_at) + BUSY_RELAY;
}

static void begin_tls(dial_attempt *attempt)
{
    const stream_dial *dial = attempt->stream->dial;
    const tf_node_id *pin = dial->pinned ? &dial->pin : NULL;
    if (start_tls(&attempt->io, &attempt->ssl, attempt->stream, pin, &attempt->rejected) != TF_OK) {
        attempt_failed(attempt, &(tf_tls_result){TF_TLS_ENDED, TF_STREAM_INTERNAL, 0, "cannot start TLS"});
        return;
    }
    extend_limit(attempt);
    shake(attempt);
}

static size_t target_of(const dial_attempt *attempt)
{
    const stream_dial *dial = attempt->stream->dial;
    return attempt->number % dial->count * dial->proxy.target_count / dial->count;
}

/* The request fits the buffer of a new socket. */
static void send_request(dial_attempt *attempt)
{
    char request[TF_PROXY_REQUEST_MAX];
    size_t len = tf_proxy_write_request(&attempt->stream->dial->proxy, target_of(attempt), request);
    ssize_t sent = tf_os->send(attempt->io.fd, request, len);
    if (sent != (ssize_t)len) {
        int error = sent < 0 ? errno : 0;
        attempt_failed(attempt, &(tf_tls_result){TF_TLS_ENDED, TF_STREAM_RESET, error, "cannot send CONNECT"});
        return;
    }
    attempt->tunnelling = true;
    extend_limit(attempt);
    wait_for(attempt, EV_READ);
}

/* The client speaks first in TLS, so no bytes of the relay can follow the reply. */
static void read_reply(dial_attempt *attempt)
{
    uint8_t bytes[4096];
    char text[TF_STREAM_TEXT_MAX];
    ssize_t got = tf_os->recv(attempt->io.fd, bytes, sizeof(bytes));
    bool ended = got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR);
    tf_proxy_read_reply(&attempt->reply, tf_slice_of(bytes, got > 0 ? (size_t)got : 0));
    if (attempt->reply.outcome == TF_PROXY_OPEN) {
        begin_tls(attempt);
    } else if (attempt->reply.outcome == TF_PROXY_INCOMPLETE && !ended) {
        wait_for(attempt, EV_READ);
    } else {
        tf_proxy_explain(&attempt->stream->dial->proxy, target_of(attempt), &attempt->reply, text, sizeof(text));
        attempt_failed(attempt, &(tf_tls_result){TF_TLS_ENDED, TF_STREAM_PROTOCOL, 0, text});
    }
}

static bool is_connected(const dial_attempt *attempt)
{
    return attempt->io.fd >= 0 && (attempt->ssl != NULL || attempt->tunnelling);
}

/* A second handshake on the same path would only delay the first. */
static void stop_duplicates(const dial_attempt *attempt)
{
    dial_attempt *all = attempt->stream->dial->attempts;
    for (dial_attempt *other = all; other < all + TF_STREAM_ATTEMPTS_MAX; other++) {
        if (other != attempt && other->number == attempt->number) {
            stop_attempt(other);
        }
    }
}

static void connected(dial_attempt *attempt)
{
    tf_address local = {.len = 0};
    int error = 0;
    socklen_t len = sizeof(error);
    if (tf_os->getsockopt(attempt->io.fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0) {
        error = errno;
    }
    (void)tf_os->getsockname(attempt->io.fd, &local);
    if (error == 0 && tf_address_eq(&local, &attempt->remote)) {
        error = ECONNREFUSED; /* nobody listens there, and the port that we were given is the one we dialled */
    }
    stop_duplicates(attempt);
    if (error != 0) {
        const tf_tls_result result = cannot_connect(error);
        attempt_failed(attempt, &result);
    } else if (attempt->stream->dial->proxy.target_count > 0) {
        send_request(attempt);
    } else {
        begin_tls(attempt);
    }
}

static void on_ready(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    dial_attempt *attempt = arg;
    tf_stream *stream = attempt->stream;
    tf_stream_enter(stream);
    if (attempt->ssl != NULL) {
        shake(attempt);
    } else if (attempt->tunnelling) {
        read_reply(attempt);
    } else {
        connected(attempt);
    }
    tf_stream_leave(stream);
}

/* -- dialling ------------------------------------------------------------------------------------------------------ */

static void give_up(dial_attempt *attempt)
{
    const char *before_tls = attempt->tunnelling ? "no reply to CONNECT in time" : "connection timed out";
    const tf_tls_result result = {TF_TLS_ENDED, TF_STREAM_TIMEOUT, 0,
                                  attempt->ssl == NULL ? before_tls : "the TLS handshake timed out"};
    if (attempt->udp == NULL) {
        note_failure(attempt->stream, &attempt->remote, stage_of(attempt), &result);
    }
    stop_attempt(attempt);
}

/* A place that is free, if need be since the oldest attempt is given up. */
static dial_attempt *place_for_attempt(stream_dial *dial)
{
    dial_attempt *oldest = &dial->attempts[0];
    for (size_t i = 0; i < TF_STREAM_ATTEMPTS_MAX; i++) {
        dial_attempt *attempt = &dial->attempts[i];
        if (attempt->io.fd < 0) {
            return attempt;
        }
        oldest = attempt->number < oldest->number ? attempt : oldest;
    }
    give_up(oldest);
    return oldest;
}

/* 0: under way. */
static int start_attempt(tf_stream *stream, size_t index, bool is_brief)
{
    stream_dial *dial = stream->dial;
    const tf_address *address = &dial->addresses[index % dial->count];
    const tf_bind *bind = &dial->binds[index / dial->count];
    if (tf_egress_is_misrouted(bind, address)) {
        return MISROUTED;
    }
    int family = address->u.any.sa_family;
    int fd = tf_os->socket(family, SOCK_STREAM, 0);
    if (fd < 0) {
        return errno;
    }
    tune(fd);
    if (dial->max_segment != 0) {
        set_option(fd, IPPROTO_TCP, TCP_MAXSEG, (int)dial->max_segment);
    }
    int error = tf_bind_apply(bind, fd, family);
    if (error == 0 && tf_os->connect(fd, address) != 0 && errno != EINPROGRESS) {
        error = errno;
    }
    if (error != 0) {
        (void)tf_os->close(fd);
        return error;
    }
    dial_attempt *attempt = place_for_attempt(dial);
    *attempt = (dial_attempt){.stream = stream, .io = {.fd = fd}, .remote = *address, .number = index};
    attempt->began_at = tf_os->now();
    attempt->is_brief = is_brief;
    dial->running++;
    wait_for(attempt, EV_WRITE);
    return 0;
}

void tf_stream_dial_stop(tf_stream *stream)
{
    for (size_t i = 0; stream->dial != NULL && i < TF_STREAM_ATTEMPTS_MAX; i++) {
        stop_attempt(&stream->dial->attempts[i]);
    }
}

static bool try_address(tf_stream *stream, size_t index)
{
    int error = start_attempt(stream, index, false);
    if (error != 0) {
        const tf_tls_result result = cannot_connect(error);
        note_failure(stream, &stream->dial->addresses[index % stream->dial->count], TF_STAGE_CONNECT, &result);
    }
    stream->dial->retry[index] = error != 0;
    return error == 0;
}

/* The address has attempts, and all of them have waited in vain for `renew`. */
static bool needs_renewal(const stream_dial *dial, size_t number, tf_time now)
{
    bool any = false;
    for (const dial_attempt *attempt = dial->attempts; attempt < dial->attempts + TF_STREAM_ATTEMPTS_MAX; attempt++) {
        if (attempt->io.fd >= 0 && attempt->number == number) {
            if (is_connected(attempt) || now < attempt->began_at + dial->renew) {
                return false;
            }
            any = true;
        }
    }
    return any && dial->renew != 0 && dial->brief_span == 0;
}

/* One for each binding whose attempts are silent. Its addresses take turns. */
static void replace_brief_attempts(tf_stream *stream)
{
    stream_dial *dial = stream->dial;
    size_t silent[TF_STREAM_BINDS_MAX][TF_STREAM_ATTEMPTS_MAX];
    size_t counts[TF_STREAM_BINDS_MAX] = {0};
    for (dial_attempt *attempt = dial->attempts; attempt < dial->attempts + TF_STREAM_ATTEMPTS_MAX; attempt++) {
        size_t bind = attempt->number / dial->count;
        if (attempt->io.fd < 0 || is_connected(attempt)) {
            continue;
        }
        if (attempt->is_brief) {
            stop_attempt(attempt);
        } else {
            silent[bind][counts[bind]++] = attempt->number;
        }
    }
    for (size_t bind = 0; bind < TF_STREAM_BINDS_MAX && dial->running < TF_STREAM_ATTEMPTS_MAX; bind++) {
        if (counts[bind] > 0) {
            (void)start_attempt(stream, silent[bind][dial->briefs % counts[bind]], true); /* the first one reports */
        }
    }
    dial->briefs++;
}

/* An attempt that hangs on a dead path must not delay the retry of one that was refused on a working path. */
static void retry_failed(tf_stream *stream, tf_time now)
{
    stream_dial *dial = stream->dial;
    if (now >= dial->retry_at) {
        dial->retry_at = now + TF_DIAL_SPACING;
        for (size_t i = 0; i < dial->total && dial->running < TF_STREAM_ATTEMPTS_MAX; i++) {
            if (dial->retry[i] || needs_renewal(dial, i, now)) {
                (void)try_address(stream, i);
            }
        }
    }
    if (now >= dial->brief_at) {
        dial->brief_at = now + dial->brief_span;
        replace_brief_attempts(stream);
    }
    tf_stream_again_in(stream, tf_time_min(dial->retry_at, dial->brief_at) - now);
}

/* RFC 8305: the next address has its turn after a while, or at once when one has failed. All get one, so the while is
 * shorter when there are many. */
void tf_stream_dial_next(tf_stream *stream)
{
    stream_dial *dial = stream->dial;
    tf_time now = tf_os->now();
    bool started = false;
    while (dial->next < dial->total && !started) {
        if (dial->next % dial->count == 0) {
            tf_time at = tf_time_max(dial->fallback_at, is_last_resort(dial, dial->next) ? dial->last_resort_at : 0);
            if (dial->running > 0 && now < at) {
                tf_stream_again_in(stream, at - now);
                return;
            }
            dial->fallback_at = now + dial->head_start;
        }
        dial->retry_at = now + TF_DIAL_SPACING;
        started = try_address(stream, dial->next++);
    }
    if (dial->next < dial->total) {
        tf_time left = dial->deadline > now ? dial->deadline - now : 0;
        tf_time stagger = dial->total > dial->count ? dial->head_start / dial->count : TF_NEVER;
        stagger = tf_time_min(stagger, TF_DIAL_STAGGER);
        tf_stream_again_in(stream, tf_time_min(stagger, left / (dial->total - dial->next + 1)));
    } else if (dial->running == 0) {
        tf_stream_finish(stream);
    } else {
        retry_failed(stream, now);
    }
}

static bool is_silent(const stream_dial *dial)
{
    for (size_t i = 0; i < TF_STREAM_ATTEMPTS_MAX; i++) {
        if (is_connected(&dial->attempts[i])) {
            return false;
        }
    }
    return dial->running > 0;
}

void tf_stream_dial_late(tf_stream *stream)
{
    stream_dial *dial = stream->dial;
    tf_time now = tf_os->now();
    if (tf_time_max(now, dial->deadline) < dial->silent_until && is_silent(dial)) {
        dial->deadline = dial->silent_until;
        tf_stream_set_limit(stream, dial->deadline - now);
        return;
    }
    for (size_t i = 0; i < TF_STREAM_ATTEMPTS_MAX; i++) {
        if (dial->attempts[i].io.fd >= 0) {
            give_up(&dial->attempts[i]);
        }
    }
    if (!dial->failed) {
        tf_stream_set_failure(stream, TF_STREAM_TIMEOUT, 0, "timed out before a connection attempt");
    }
    tf_stream_finish(stream);
}

static void fill_proxy(stream_dial *dial, const tf_proxy *proxy)
{
    size_t most = TF_STREAM_ADDRESSES_MAX / proxy->target_count;
    size_t each = dial->count < most ? dial->count : most;
    dial->proxy = *proxy;
    dial->count = each * proxy->target_count;
    for (size_t i = each; i < dial->count; i++) {
        dial->addresses[i] = dial->addresses[i - each];
    }
}

static void fill_dial(stream_dial *dial, const tf_stream_target *target)
{
    dial->count = target->count < TF_STREAM_ADDRESSES_MAX ? target->count : TF_STREAM_ADDRESSES_MAX;
    tf_address_interleave(dial->addresses, target->addresses, dial->count);
    if (target->proxy != NULL) {
        fill_proxy(dial, target->proxy);
    }
    dial->several_hosts = target->several_hosts;
    dial->deadline = tf_time_add(tf_os->now(), target->limit);
    dial->renew = target->renew;
    dial->brief_span = target->retry;
    dial->brief_at = target->retry != 0 ? tf_os->now() + target->retry : TF_NEVER;
    dial->silent_until = target->renew != 0 ? tf_os->now() + SILENT_MAX : 0;
    if (target->pin != NULL) {
        dial->pinned = true;
        dial->pin = *target->pin;
    }
    dial->max_segment = target->max_segment;
    TF_ASSERT(target->fallback_count < TF_STREAM_BINDS_MAX);
    dial->total = dial->count * (1 + target->fallback_count);
    dial->head_start = target->head_start;
    for (size_t i = 0; i < target->fallback_count; i++) {
        dial->binds[1 + i] = target->fallbacks[i];
    }
    if (target->bind != NULL) {
        dial->binds[0] = *target->bind;
    }
    for (size_t i = 0; i < TF_STREAM_ATTEMPTS_MAX; i++) {
        dial->attempts[i].io.fd = -1;
    }
}

tf_err tf_stream_dial(tf_stream **out, const tf_stream_env *env, const tf_stream_target *target,
                      const tf_stream_ops *ops, void *ctx)
{
    tf_stream *stream = NULL;
    if (target->count == 0) {
        return TF_ERR_USAGE;
    }
    tf_err err = tf_stream_new(&stream, env, ops, ctx);
    if (err != TF_OK) {
        return err;
    }
    stream_dial *dial = tf_alloc(env->mem, sizeof(*dial));
    if (dial == NULL) {
        tf_stream_free(stream);
        return TF_ERR_NOMEM;
    }
    fill_dial(dial, target);
    stream->dial = dial;
    stream->state = STREAM_DIALLING;
    tf_stream_set_limit(stream, target->limit);
    tf_stream_again(stream);
    *out = stream;
    return TF_OK;
}

void tf_stream_add_last_resort(tf_stream *stream, const tf_bind *bind)
{
    stream_dial *dial = stream->dial;
    if (stream->state != STREAM_DIALLING || dial->has_last_resort || dial->total == dial->count * TF_STREAM_BINDS_MAX) {
        return;
    }
    dial->binds[dial->total / dial->count] = *bind;
    dial->total += dial->count;
    dial->has_last_resort = true;
    allow_time(stream, TF_DIAL_LIMIT);
    tf_stream_again(stream);
}

bool tf_stream_is_last_resort(const tf_stream *stream)
{
    return stream->is_last_resort;
}

/* -- over UDP ------------------------------------------------------------------------------------------------------ */

bool tf_stream_is_answered(const tf_stream *stream)
{
    bool is_answered = stream->state != STREAM_DIALLING;
    for (size_t i = 0; !is_answered && i < TF_STREAM_ATTEMPTS_MAX; i++) {
        is_answered = is_connected(&stream->dial->attempts[i]);
    }
    return is_answered;
}

bool tf_stream_needs_udp(const tf_stream *stream)
{
    bool needs = stream->state == STREAM_DIALLING;
    for (size_t i = 0; needs && i < TF_STREAM_ATTEMPTS_MAX; i++) {
        const dial_attempt *attempt = &stream->dial->attempts[i];
        const bool has_head_start = is_connected(attempt) && tf_os->now() < stream->dial->udp_at;
        needs = attempt->udp == NULL && !has_head_start;
    }
    return needs;
}

void tf_stream_add_udp(tf_stream *stream, tf_udp_dial *udp, size_t bind_index)
{
    const int fd = tf_udp_dial_open(udp);
    if (fd < 0) {
        tf_udp_dial_free(udp);
        return;
    }
    dial_attempt *attempt = place_for_attempt(stream->dial);
    *attempt = (dial_attempt){.stream = stream, .io = {.fd = fd}, .number = SIZE_MAX, .udp = udp};
    attempt->remote = *tf_udp_dial_remote(udp);
    attempt->began_at = tf_os->now();
    stream->dial->udp_bind = bind_index;
    stream->dial->running++;
    allow_time(stream, TF_DIAL_LIMIT + STEP_TRIPS * tf_udp_dial_rtt(udp));
    begin_tls(attempt);
}

bool tf_stream_has_met_other_key(const tf_stream *stream)
{
    return !tf_node_id_eq(&stream->rejected, &(tf_node_id){{0}});
}

void tf_stream_set_udp(tf_stream *stream, const tf_address *remote)
{
    stream->is_udp = true;
    stream->remote = *remote;
}

bool tf_stream_is_udp(const tf_stream *stream)
{
    return stream->is_udp;
}

/* -- accepting ----------------------------------------------------------------------------------------------------- */

tf_err tf_stream_connect(tf_stream **out, const tf_stream_env *env, int fd, const tf_stream_target *target,
                         const tf_stream_ops *ops, void *ctx)
{
    tf_stream *stream = NULL;
    tf_err err = tf_stream_new(&stream, env, ops, ctx);
    if (err != TF_OK) {
        (void)tf_os->close(fd);
        return err;
    }
    tf_stream_use_socket(stream, fd);
    stream->state = STREAM_SHAKING;
    if (tf_os->set_nonblocking(fd) != 0) {
        err = TF_ERR_IO;
        goto out;
    }
    tune(fd);
    (void)tf_os->getsockname(fd, &stream->local);
    (void)tf_os->getpeername(fd, &stream->remote);
    err = start_tls(&stream->io, &stream->ssl, stream, target->pin, &stream->rejected);
    if (err != TF_OK) {
        goto out;
    }
    stream->read_needs_write = !SSL_is_server(stream->ssl);
    tf_stream_set_limit(stream, target->limit);
    tf_stream_arm(stream);
    *out = stream;
    stream = NULL; /* handed over */
out:
    tf_stream_free(stream);
    return err;
}

tf_err tf_stream_accept(tf_stream **out, const tf_stream_env *env, int fd, tf_time limit, const tf_stream_ops *ops,
                        void *ctx)
{
    return tf_stream_connect(out, env, fd, &(tf_stream_target){.limit = limit}, ops, ctx);
}
