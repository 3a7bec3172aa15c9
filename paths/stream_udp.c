#include "paths/stream_udp.h"

#include <errno.h>
#include <event2/event.h>

#include "paths/datagram.h"
#include "paths/egress.h"

#define ACK_DELAY (20 * TF_MS)      /* the stream's answer usually comes first, and carries the ack */
#define REPEAT_MARGIN (250 * TF_MS) /* beyond two round trips: for a signature, and for larger packets */
#define REPEAT_GROWTH_MAX 4u        /* leaves a lossy path several tries within the limit of a dial */

struct tf_udp_dial {
    const tf_mem *mem;
    struct event_base *base;
    tf_udp_answered *answered;
    void *ctx;
    tf_address remote;
    int fd;
    struct event readable;
    struct event timer;
    tf_time asked_at;
    tf_time rtt;      /* of the request; 0: no cookie yet */
    tf_time interval; /* before the last repeat; 0: there was none since the last progress */
    tf_udp_pump pump;
};

/* -- the socket pair ----------------------------------------------------------------------------------------------- */

void tf_udp_pump_close(tf_udp_pump *pump)
{
    if (pump->is_open) {
        tf_os->event_del(&pump->readable);
        (void)tf_os->close(pump->fd);
        pump->is_open = false;
    }
}

static void read_stream(tf_udp_pump *pump)
{
    tf_udp_exchange *exchange = &pump->exchange;
    const size_t before = exchange->unacked_len;
    if (!pump->is_open || before == sizeof(exchange->unacked)) {
        return;
    }
    const ssize_t got = tf_os->recv(pump->fd, exchange->unacked + before, sizeof(exchange->unacked) - before);
    if (got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR)) {
        tf_udp_pump_close(pump);
        return;
    }
    (void)tf_os->event_add(&pump->readable, TF_NEVER);
    exchange->unacked_len += got > 0 ? (size_t)got : 0;
    if (got > 0 && before == 0) {
        pump->transmit(pump->ctx);
    }
}

static void on_stream_readable(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    read_stream(arg);
}

int tf_udp_pump_open(tf_udp_pump *pump, struct event_base *base)
{
    int fds[2];
    if (tf_os->socketpair(fds) != 0) {
        return -1;
    }
    pump->fd = fds[0];
    pump->is_open = true;
    TF_ASSERT(event_assign(&pump->readable, base, pump->fd, EV_READ, on_stream_readable, pump) == 0);
    (void)tf_os->event_add(&pump->readable, TF_NEVER);
    return fds[1];
}

bool tf_udp_pump_take(tf_udp_pump *pump, const tf_udp_packet *packet)
{
    const tf_slice bytes = tf_udp_exchange_take(&pump->exchange, packet);
    if (pump->is_open && bytes.len > 0) {
        (void)tf_os->send(pump->fd, bytes.data, bytes.len); /* a handshake fits the buffer, and TLS detects a gap */
    }
    if (pump->is_open) {
        (void)tf_os->event_add(&pump->readable, TF_NEVER); /* the ack may have made room */
    }
    return bytes.len > 0;
}

/* -- the dialler --------------------------------------------------------------------------------------------------- */

/* The acceptor has no timer, so the dialler repeats even an empty packet. */
static void transmit(void *ctx)
{
    tf_udp_dial *dial = ctx;
    uint8_t buf[TF_PACKET_BASE];
    const tf_slice packet = tf_udp_exchange_write(&dial->pump.exchange, buf);
    (void)tf_os->send(dial->fd, packet.data, packet.len);
    const tf_time least = 2 * dial->rtt + REPEAT_MARGIN;
    const tf_time grown = tf_time_max(dial->interval + dial->interval / 2, least);
    dial->interval = tf_time_min(grown, REPEAT_GROWTH_MAX * least);
    (void)tf_os->event_add(&dial->timer, dial->interval);
}

static void on_timer(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    transmit(arg);
}

static void take_packet(tf_udp_dial *dial, const tf_udp_packet *packet)
{
    tf_udp_exchange *exchange = &dial->pump.exchange;
    if (packet->type == TF_UDP_COOKIE && dial->rtt == 0) {
        exchange->token = packet->token;
        dial->rtt = tf_time_min(tf_os->now() - dial->asked_at + 1, TF_BACKOFF_MAX);
        dial->answered(dial->ctx, true);
    } else if (packet->type == TF_UDP_DATA && dial->pump.is_open) {
        const uint16_t acked = exchange->acked;
        if (tf_udp_pump_take(&dial->pump, packet) || exchange->acked != acked) {
            dial->interval = 0;
            (void)tf_os->event_add(&dial->timer, ACK_DELAY);
        }
    }
}

static void on_packet(evutil_socket_t fd, short what, void *arg)
{
    (void)what;
    tf_udp_dial *dial = arg;
    uint8_t buf[TF_PACKET_MAX];
    tf_udp_packet packet;
    const ssize_t got = tf_os->recv(fd, buf, sizeof(buf));
    if (got < 0 && errno == ECONNREFUSED && dial->rtt == 0) {
        dial->answered(dial->ctx, false);
    } else if (got > 0 && tf_udp_packet_read(&packet, tf_slice_of(buf, (size_t)got)) &&
               packet.token.id == dial->pump.exchange.token.id) {
        take_packet(dial, &packet);
    }
}

static bool send_request(tf_udp_dial *dial)
{
    uint8_t buf[TF_PACKET_BASE];
    tf_udp_token *token = &dial->pump.exchange.token;
    tf_os->random(&token->id, sizeof(token->id));
    const tf_slice request = tf_udp_packet_write(&(tf_udp_packet){.type = TF_UDP_REQUEST, .token = *token}, buf);
    /* Fragments would hide an MTU that is too small for the datagram route. That of IPv6 never is. */
    (void)tf_os->setsockopt(dial->fd, IPPROTO_IP, IP_MTU_DISCOVER, &(int){IP_PMTUDISC_PROBE}, sizeof(int));
    dial->asked_at = tf_os->now();
    return tf_os->connect(dial->fd, &dial->remote) == 0 && tf_os->send(dial->fd, request.data, request.len) > 0;
}

tf_udp_dial *tf_udp_dial_new(const tf_stream_env *env, const tf_address *to, const tf_bind *bind,
                             tf_udp_answered *answered, void *ctx)
{
    const int fd = tf_egress_is_misrouted(bind, to) ? -1 : tf_datagram_socket(to->u.any.sa_family, bind);
    if (fd < 0) {
        return NULL;
    }
    tf_udp_dial *dial = tf_alloc(env->mem, sizeof(*dial));
    if (dial == NULL) {
        (void)tf_os->close(fd);
        return NULL;
    }
    *dial = (tf_udp_dial){.mem = env->mem, .base = env->base, .answered = answered, .ctx = ctx, .fd = fd};
    dial->remote = *to;
    dial->pump = (tf_udp_pump){.transmit = transmit, .ctx = dial};
    TF_ASSERT(event_assign(&dial->readable, env->base, fd, EV_READ | EV_PERSIST, on_packet, dial) == 0);
    TF_ASSERT(evtimer_assign(&dial->timer, env->base, on_timer, dial) == 0);
    if (!send_request(dial) || tf_os->event_add(&dial->readable, TF_NEVER) != 0) {
        tf_udp_dial_free(dial);
        return NULL;
    }
    return dial;
}

int tf_udp_dial_open(tf_udp_dial *dial)
{
    return tf_udp_pump_open(&dial->pump, dial->base);
}

const tf_address *tf_udp_dial_remote(const tf_udp_dial *dial)
{
    return &dial->remote;
}

tf_time tf_udp_dial_rtt(const tf_udp_dial *dial)
{
    return dial->rtt;
}

void tf_udp_dial_free(tf_udp_dial *dial)
{
    if (dial == NULL) {
        return;
    }
    read_stream(&dial->pump);
    tf_udp_pump_close(&dial->pump);
    tf_os->event_del(&dial->readable);
    tf_os->event_del(&dial->timer);
    (void)tf_os->close(dial->fd);
    tf_free(dial->mem, dial, sizeof(*dial));
}
