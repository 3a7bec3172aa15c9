/* MQTT 3.1.1 with libmosquitto, each side in one thread with a poll loop of its own. Without -k it does not use TLS.
 * With -q 1 or 2, the publisher keeps -w messages unacknowledged.
 *
 * libmosquitto makes about as many system calls for a packet as a broker does. With -b it only connects and subscribes;
 * messages and acks are then read and written in batches, without TLS, so that the broker is the bottleneck. */
#include <mosquitto.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "node/mqtt/codec/packet.h"
#include "tests/bench/peers/peer.h"

#define TOPIC "bench/t"
#define BURST 256u
#define POLL_MS 1000
#define BATCH_BYTES ((size_t)128 << 10)
#define PACKET_IDS 65535u

typedef struct batch {
    size_t len;
    uint8_t bytes[BATCH_BYTES];
} batch;

typedef struct client {
    struct mosquitto *mosquitto;
    const tf_peer_options *options;
    tf_receiver *receiver;
    tf_acks *acks;
    uint64_t *sent_at; /* by message number, modulo the window */
    uint64_t next_seq; /* the lowest that may still arrive */
    batch *in;
    batch *out;
    bool connected;
    bool subscribed;
} client;

static void must(int result, const char *what)
{
    if (result != MOSQ_ERR_SUCCESS) {
        (void)fprintf(stderr, "%s: %s\n", what, mosquitto_strerror(result));
        exit(EXIT_FAILURE);
    }
}

static void on_connect(struct mosquitto *mosquitto, void *arg, int result)
{
    client *c = arg;
    must(result, "connack");
    c->connected = true;
    if (c->options->is_sub) {
        must(mosquitto_subscribe(mosquitto, NULL, TOPIC, c->options->qos), "subscribe");
    }
}

static void on_subscribe(struct mosquitto *mosquitto, void *arg, int id, int count, const int *granted)
{
    (void)mosquitto, (void)id, (void)count, (void)granted;
    ((client *)arg)->subscribed = true;
}

static void take_message(client *c, const void *body, size_t size)
{
    tf_stamp stamp;
    tf_peer_must(size >= sizeof(stamp), "a message is truncated");
    memcpy(&stamp, body, sizeof(stamp));
    tf_peer_must(stamp.seq >= c->next_seq, "a message is repeated or out of order");
    c->next_seq = stamp.seq + 1;
    tf_receiver_take(c->receiver, body, tf_measure_now());
}

static void take_ack(client *c, unsigned id)
{
    tf_peer_must(id == c->acks->count % PACKET_IDS + 1, "an ack is out of order");
    tf_acks_add(c->acks, c->sent_at[c->acks->count % c->options->window], tf_measure_now());
}

static void on_publish(struct mosquitto *mosquitto, void *arg, int id)
{
    (void)mosquitto;
    take_ack(arg, (unsigned)id);
}

static void on_message(struct mosquitto *mosquitto, void *arg, const struct mosquitto_message *message)
{
    (void)mosquitto;
    take_message(arg, message->payload, (size_t)message->payloadlen);
}

/* -- batches ------------------------------------------------------------------------------------------------------- */

static bool is_batching(const client *c)
{
    return c->options->batches && (c->options->is_sub ? c->subscribed : c->connected);
}

static void batch_drop(batch *from, size_t len)
{
    from->len -= len;
    memmove(from->bytes, from->bytes + len, from->len);
}

static void batch_add(batch *to, const tf_mqtt_packet *packet)
{
    tf_writer w;
    tf_wr_init(&w, to->bytes + to->len, BATCH_BYTES - to->len);
    tf_mqtt_packet_write(&w, packet, TF_MQTT_V311);
    tf_peer_must(tf_wr_ok(&w), "the broker does not read");
    to->len += tf_wr_len(&w);
}

static void batch_write(const client *c)
{
    ssize_t written = write(mosquitto_socket(c->mosquitto), c->out->bytes, c->out->len);
    batch_drop(c->out, written > 0 ? (size_t)written : 0);
}

static void take_packet(client *c, tf_slice bytes)
{
    tf_mqtt_packet packet;
    tf_peer_must(tf_mqtt_packet_decode(bytes, TF_MQTT_V311, TF_MQTT_FROM_SERVER, &packet).why == NULL, "a bad packet");
    if (packet.type == TF_MQTT_PUBACK) {
        take_ack(c, packet.id);
    } else if (packet.type == TF_MQTT_PUBLISH) {
        take_message(c, packet.payload.data, packet.payload.len);
        if (packet.qos == 1) {
            batch_add(c->out, &(tf_mqtt_packet){.type = TF_MQTT_PUBACK, .id = packet.id});
        }
    }
}

static void batch_read(client *c)
{
    ssize_t got = read(mosquitto_socket(c->mosquitto), c->in->bytes + c->in->len, BATCH_BYTES - c->in->len);
    tf_peer_must(got > 0, "the connection has ended");
    c->in->len += (size_t)got;
    size_t at = 0;
    for (tf_mqtt_header header; at < c->in->len; at += header.size) {
        tf_slice rest = tf_slice_of(c->in->bytes + at, c->in->len - at);
        tf_peer_must(tf_mqtt_header_read(rest, &header).why == NULL, "a bad header");
        if (header.size == 0 || header.size > rest.len) {
            break;
        }
        take_packet(c, tf_slice_of(rest.data, header.size));
    }
    batch_drop(c->in, at);
}

/* -- connections --------------------------------------------------------------------------------------------------- */

static void dial(client *c)
{
    const tf_peer_options *o = c->options;
    c->mosquitto = mosquitto_new(NULL, true, c);
    tf_peer_must(c->mosquitto != NULL, "memory");
    c->in = tf_peer_alloc(1, sizeof(*c->in));
    c->out = tf_peer_alloc(1, sizeof(*c->out));
    if (o->ca[0] != '\0') {
        tf_peer_must(!o->batches, "-b cannot be combined with -k");
        must(mosquitto_tls_set(c->mosquitto, o->ca, NULL, o->certificate, o->key, NULL), "TLS");
    }
    tf_peer_must(!o->batches || o->qos < 2, "-b cannot be combined with -q 2");
    if (o->qos > 0 && !o->is_sub) {
        mosquitto_publish_callback_set(c->mosquitto, on_publish);
        must(mosquitto_max_inflight_messages_set(c->mosquitto, (unsigned)o->window), "window");
    }
    mosquitto_connect_callback_set(c->mosquitto, on_connect);
    mosquitto_subscribe_callback_set(c->mosquitto, on_subscribe);
    mosquitto_message_callback_set(c->mosquitto, on_message);
    must(mosquitto_int_option(c->mosquitto, MOSQ_OPT_TCP_NODELAY, 1), "TCP_NODELAY");
    must(mosquitto_connect(c->mosquitto, "localhost", o->port, 60), "connect");
}

static void hang_up(client *c)
{
    must(mosquitto_disconnect(c->mosquitto), "disconnect");
    (void)mosquitto_loop(c->mosquitto, 100, 1);
    mosquitto_destroy(c->mosquitto);
    free(c->in);
    free(c->out);
}

static bool wants_write(const client *c)
{
    return is_batching(c) ? c->out->len > 0 : mosquitto_want_write(c->mosquitto);
}

static void flush(const client *c)
{
    if (wants_write(c) && is_batching(c)) {
        batch_write(c);
    } else if (wants_write(c)) {
        must(mosquitto_loop_write(c->mosquitto, 100), "write");
    }
}

static struct pollfd interest(const client *c)
{
    short events = wants_write(c) ? POLLIN | POLLOUT : POLLIN;
    return (struct pollfd){mosquitto_socket(c->mosquitto), events, 0};
}

static void serve(client *c, short events)
{
    bool has_input = (events & (POLLIN | POLLERR | POLLHUP)) != 0;
    if (has_input && is_batching(c)) {
        batch_read(c);
    } else if (has_input) {
        must(mosquitto_loop_read(c->mosquitto, 100), "read");
    }
    flush(c);
}

/* -- subscribing --------------------------------------------------------------------------------------------------- */

static bool all_subscribed(const client *clients, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (!clients[i].subscribed) {
            return false;
        }
    }
    return true;
}

static bool all_have(const tf_receiver *receivers, const tf_peer_options *options)
{
    for (unsigned i = 0; i < options->connections; i++) {
        if (receivers[i].got < options->count) {
            return false;
        }
    }
    return true;
}

static void turn(client *clients, struct pollfd *fds, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        fds[i] = interest(&clients[i]);
    }
    int ready = poll(fds, count, POLL_MS);
    for (unsigned i = 0; i < count; i++) {
        if (ready > 0 && fds[i].revents != 0) {
            serve(&clients[i], fds[i].revents);
        } else if (ready == 0) {
            must(mosquitto_loop_misc(clients[i].mosquitto), "keepalive");
        }
    }
}

static int run_sub(const tf_peer_options *options)
{
    client *clients = tf_peer_alloc(options->connections, sizeof(*clients));
    tf_receiver *receivers = tf_peer_alloc(options->connections, sizeof(*receivers));
    struct pollfd *fds = tf_peer_alloc(options->connections, sizeof(*fds));
    for (unsigned i = 0; i < options->connections; i++) {
        clients[i].options = options;
        clients[i].receiver = &receivers[i];
        dial(&clients[i]);
    }
    bool told = false;
    uint64_t end = tf_measure_now() + options->limit_ns;
    while (!all_have(receivers, options) && tf_measure_now() < end) {
        turn(clients, fds, options->connections);
        if (!told && all_subscribed(clients, options->connections)) {
            tf_peer_ready(options);
            told = true;
        }
    }
    int status = tf_receivers_report(receivers, options);
    for (unsigned i = 0; i < options->connections; i++) {
        hang_up(&clients[i]);
    }
    free(receivers);
    free(fds);
    free(clients);
    return status;
}

/* -- publishing ---------------------------------------------------------------------------------------------------- */

static bool is_window_open(const client *c, uint64_t sent)
{
    return sent < c->options->count && (c->options->qos == 0 || sent - c->acks->count < c->options->window);
}

static bool has_room(const client *c)
{
    return is_batching(c) ? c->out->len < BATCH_BYTES / 2 : !wants_write(c);
}

/* How long to wait for the socket: until it takes more, an ack arrives, or the next message is due. */
static struct timespec wait_time(const client *c, uint64_t sent)
{
    uint64_t now = tf_measure_now();
    uint64_t due = tf_peer_due(c->options, c->acks->begin, sent);
    uint64_t wait = wants_write(c) || !is_window_open(c, sent) ? (uint64_t)POLL_MS * 1000000u
                    : due > now                                ? due - now
                                                               : 0;
    return (struct timespec){(time_t)(wait / 1000000000u), (long)(wait % 1000000000u)};
}

static void publish(client *c, uint8_t *body, uint64_t seq)
{
    const tf_peer_options *o = c->options;
    tf_stamp stamp = tf_peer_stamp(o, c->acks->begin, seq);
    memcpy(body, &stamp, sizeof(stamp));
    c->sent_at[seq % o->window] = stamp.sent;
    if (o->batches) {
        batch_add(c->out, &(tf_mqtt_packet){.type = TF_MQTT_PUBLISH,
                                            .id = (uint16_t)(seq % PACKET_IDS + 1),
                                            .qos = (uint8_t)o->qos,
                                            .topic = tf_slice_str(TOPIC),
                                            .payload = tf_slice_of(body, o->size)});
    } else {
        must(mosquitto_publish(c->mosquitto, NULL, TOPIC, (int)o->size, body, o->qos, false), "publish");
    }
}

static bool is_done(const client *c, uint64_t sent)
{
    return (c->options->qos == 0 ? sent : c->acks->count) == c->options->count && !wants_write(c);
}

static int run_pub(const tf_peer_options *options)
{
    static tf_acks acks;
    client c = {.options = options, .acks = &acks, .sent_at = tf_peer_alloc(options->window, sizeof(uint64_t))};
    uint8_t *body = tf_peer_alloc(1, options->size);
    uint64_t sent = 0;
    dial(&c);
    while (!c.connected) {
        must(mosquitto_loop(c.mosquitto, POLL_MS, 1), "connect");
    }
    acks.begin = tf_measure_now();
    while (!is_done(&c, sent)) {
        for (unsigned burst = 0; burst < BURST && is_window_open(&c, sent) && has_room(&c) &&
                                 tf_peer_due(options, acks.begin, sent) <= tf_measure_now();
             burst++) {
            publish(&c, body, sent++);
        }
        flush(&c);
        struct pollfd fd = interest(&c);
        struct timespec wait = wait_time(&c, sent);
        if (!is_done(&c, sent) && ppoll(&fd, 1, &wait, NULL) > 0) {
            serve(&c, fd.revents);
        }
    }
    if (options->qos == 0) {
        tf_sender_report(options, acks.begin);
    } else {
        tf_acked_report(&acks);
    }
    hang_up(&c);
    free(c.sent_at);
    free(body);
    return EXIT_SUCCESS;
}

int main(int argc, char **argv)
{
    tf_peer_options options;
    tf_peer_options_parse(&options, argc, argv);
    must(mosquitto_lib_init(), "init");
    return options.is_sub ? run_sub(&options) : run_pub(&options);
}
