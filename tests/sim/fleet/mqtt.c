#include "tests/sim/fleet/mqtt.h"

#include <errno.h>
#include <stdlib.h>

#include "paths/address.h"
#include "paths/system.h"

#define REDIAL (500 * TF_MS)
#define CHUNK 16384u

static bool is_broker(const mqtt *m)
{
    return m->config.name == NULL;
}

static void disconnect(mqtt *m)
{
    if (m->readable != NULL) {
        (void)tf_os->close(event_get_fd(m->readable));
        tf_event_free(m->readable);
        tf_event_free(m->writable);
    }
    m->readable = m->writable = NULL;
    m->is_connected = false;
    memset(m->cookies, 0, sizeof(m->cookies));
    (void)evbuffer_drain(m->in, evbuffer_get_length(m->in));
    (void)evbuffer_drain(m->out, evbuffer_get_length(m->out));
    if (!is_broker(m) && m->is_on) {
        (void)tf_os->event_add(m->dialer, REDIAL);
    }
}

static void put(mqtt *m, const tf_mqtt_packet *packet)
{
    struct evbuffer_iovec room;
    tf_writer w;
    REQUIRE(evbuffer_reserve_space(m->out, (ssize_t)tf_mqtt_packet_size(packet, m->config.version), &room, 1) == 1);
    tf_wr_init(&w, room.iov_base, room.iov_len);
    tf_mqtt_packet_write(&w, packet, m->config.version);
    room.iov_len = tf_wr_len(&w);
    REQUIRE(tf_wr_ok(&w) && evbuffer_commit_space(m->out, &room, 1) == 0);
    (void)tf_os->event_add(m->writable, TF_NEVER);
}

/* -- packets. Each function returns false to end the connection. --------------------------------------------------- */

static bool take_connack(mqtt *m, const tf_mqtt_packet *packet)
{
    uint8_t bytes[64];
    tf_writer w;
    m->is_connected = packet->reason == TF_MQTT_SUCCESS;
    if (!m->is_connected || m->config.filter == NULL) {
        return m->is_connected;
    }
    if (!packet->session_present && m->subscribed_at != TF_NEVER) {
        m->config.on_session_lost(m->config.ctx);
        mqtt_forget_session(m);
    }
    if (m->subscribed_at == TF_NEVER) {
        const tf_mqtt_subscription all = {.filter = tf_slice_str(m->config.filter), .qos = 2};
        tf_wr_init(&w, bytes, sizeof(bytes));
        tf_mqtt_subscription_write(&w, TF_MQTT_SUBSCRIBE, &all);
        put(m, &(tf_mqtt_packet){.type = TF_MQTT_SUBSCRIBE, .id = 1, .payload = tf_slice_of(bytes, tf_wr_len(&w))});
    }
    return true;
}

static bool take_publish(mqtt *m, const tf_mqtt_packet *packet)
{
    tf_mqtt_packet ack = {.type = packet->qos == 2 ? TF_MQTT_PUBREC : TF_MQTT_PUBACK, .id = packet->id};
    const bool is_known = packet->qos == 2 && m->is_unreleased[packet->id];
    if (!is_known && !m->config.on_message(m->config.ctx, packet)) {
        ack.reason = TF_MQTT_NOT_AUTHORIZED;
    }
    if (packet->qos > 0) {
        m->is_unreleased[packet->id] = packet->qos == 2;
        put(m, &ack);
    }
    return ack.reason == TF_MQTT_SUCCESS || m->config.version == TF_MQTT_V5;
}

static void take_ack(mqtt *m, const tf_mqtt_packet *packet)
{
    REQUIRE(packet->id >= 1 && packet->id <= MQTT_WINDOW && m->cookies[packet->id - 1] != 0);
    const bool is_accepted = packet->reason < TF_MQTT_UNSPECIFIED_ERROR;
    if (is_accepted && packet->type != TF_MQTT_PUBCOMP) {
        m->config.on_ack(m->config.ctx, m->cookies[packet->id - 1]);
    }
    if (is_accepted && packet->type == TF_MQTT_PUBREC) {
        put(m, &(tf_mqtt_packet){.type = TF_MQTT_PUBREL, .id = packet->id});
    } else {
        m->cookies[packet->id - 1] = 0;
    }
}

static bool take(mqtt *m, const tf_mqtt_packet *packet)
{
    switch ((int)packet->type) {
    case TF_MQTT_CONNECT:
        m->is_connected = true;
        if (packet->connect.clean_start) {
            mqtt_forget_session(m);
        }
        put(m, &(tf_mqtt_packet){.type = TF_MQTT_CONNACK, .session_present = m->subscribed_at != TF_NEVER});
        return true;
    case TF_MQTT_CONNACK:
        return take_connack(m, packet);
    case TF_MQTT_SUBSCRIBE: /* the bridge has one filter */
        m->subscribed_at = world_now();
        put(m, &(tf_mqtt_packet){.type = TF_MQTT_SUBACK, .id = packet->id, .payload = tf_slice_str("\1")});
        return true;
    case TF_MQTT_SUBACK:
        REQUIRE(packet->payload.data[0] == 2);
        m->subscribed_at = world_now();
        return true;
    case TF_MQTT_PUBLISH:
        return take_publish(m, packet);
    case TF_MQTT_PUBACK:
    case TF_MQTT_PUBREC:
    case TF_MQTT_PUBCOMP:
        take_ack(m, packet);
        return true;
    case TF_MQTT_PUBREL:
        m->is_unreleased[packet->id] = false;
        put(m, &(tf_mqtt_packet){.type = TF_MQTT_PUBCOMP, .id = packet->id});
        return true;
    case TF_MQTT_PINGREQ:
        put(m, &(tf_mqtt_packet){.type = TF_MQTT_PINGRESP});
        return true;
    default:
        REQUIRE(packet->type == TF_MQTT_DISCONNECT);
        return false;
    }
}

static bool take_all(mqtt *m)
{
    const tf_mqtt_sender sender = is_broker(m) ? TF_MQTT_FROM_CLIENT : TF_MQTT_FROM_SERVER;
    uint8_t head[TF_MQTT_HEADER_MAX];
    tf_mqtt_header header;
    tf_mqtt_packet packet;
    for (ssize_t len; (len = evbuffer_copyout(m->in, head, sizeof(head))) > 0;) {
        REQUIRE(tf_mqtt_header_read(tf_slice_of(head, (size_t)len), &header).why == NULL);
        if (m->cuts_at != 0 && header.size > m->cuts_at && evbuffer_get_length(m->in) >= m->cuts_at) {
            return false;
        }
        if (header.size == 0 || header.size > evbuffer_get_length(m->in)) {
            break;
        }
        const tf_slice bytes = tf_slice_of(evbuffer_pullup(m->in, (ssize_t)header.size), header.size);
        REQUIRE(tf_mqtt_packet_decode(bytes, m->config.version, sender, &packet).why == NULL);
        if (!take(m, &packet)) {
            return false;
        }
        (void)evbuffer_drain(m->in, header.size);
    }
    return true;
}

/* -- sockets ------------------------------------------------------------------------------------------------------- */

static void on_readable(evutil_socket_t fd, short what, void *ctx)
{
    static uint8_t bytes[CHUNK];
    mqtt *m = ctx;
    ssize_t got = 0;
    (void)what;
    while ((got = tf_os->recv(fd, bytes, sizeof(bytes))) > 0) {
        REQUIRE(evbuffer_add(m->in, bytes, (size_t)got) == 0);
    }
    const bool has_ended = got == 0 || errno != EAGAIN;
    if (!take_all(m) || has_ended) {
        disconnect(m);
    }
}

static void on_writable(evutil_socket_t fd, short what, void *ctx)
{
    static uint8_t bytes[CHUNK];
    mqtt *m = ctx;
    (void)what;
    for (ssize_t len; (len = evbuffer_copyout(m->out, bytes, sizeof(bytes))) > 0;) {
        const ssize_t sent = tf_os->send(fd, bytes, (size_t)len);
        if (sent < 0) { /* on_readable sees any error */
            (void)tf_os->event_add(m->writable, TF_NEVER);
            return;
        }
        (void)evbuffer_drain(m->out, (size_t)sent);
    }
}

static void adopt(mqtt *m, int fd)
{
    m->readable = event_new(world_events(), fd, EV_READ | EV_PERSIST, on_readable, m);
    m->writable = event_new(world_events(), fd, EV_WRITE, on_writable, m);
    (void)tf_os->event_add(m->readable, TF_NEVER);
}

static void on_incoming(evutil_socket_t fd, short what, void *ctx)
{
    mqtt *m = ctx;
    tf_address from;
    (void)what;
    disconnect(m);
    adopt(m, tf_os->accept(fd, &from));
    if (!m->is_on) {
        disconnect(m);
    }
}

static void dial(evutil_socket_t fd, short what, void *ctx)
{
    static const uint8_t never_expires[] = {TF_MQTT_PROP_SESSION_EXPIRY, 0xff, 0xff, 0xff, 0xff};
    mqtt *m = ctx;
    const mqtt_config *c = &m->config;
    tf_address relay;
    (void)fd, (void)what;
    if (!m->is_on) {
        return;
    }
    adopt(m, tf_os->socket(AF_INET, SOCK_STREAM, 0));
    REQUIRE(tf_address_parse(&relay, tf_slice_str("127.0.0.1"), MQTT_PORT) == TF_OK);
    (void)tf_os->connect(event_get_fd(m->readable), &relay);
    const bool persists = c->filter != NULL && !c->is_transient;
    const bool is_clean = !persists || (m->subscribed_at == TF_NEVER && c->version == TF_MQTT_V5);
    put(m, &(tf_mqtt_packet){.type = TF_MQTT_CONNECT,
                             .properties = tf_slice_of(never_expires, persists ? sizeof(never_expires) : 0),
                             .connect = {.version = c->version,
                                         .clean_start = is_clean,
                                         .client_id = tf_slice_str(c->name),
                                         .has_user = c->user != NULL,
                                         .user = tf_slice_str(c->user != NULL ? c->user : ""),
                                         .has_password = c->user != NULL,
                                         .password = tf_slice_str(MQTT_PASSWORD)}});
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

void mqtt_init(mqtt *m, const mqtt_config *config)
{
    const struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(MQTT_PORT)};
    *m = (mqtt){.config = *config, .in = evbuffer_new(), .out = evbuffer_new(), .subscribed_at = TF_NEVER};
    if (!is_broker(m)) {
        m->dialer = evtimer_new(world_events(), dial, m);
        return;
    }
    sim_host_enter(config->host);
    const int fd = tf_os->socket(AF_INET, SOCK_STREAM, 0);
    REQUIRE(tf_os->bind(fd, (const struct sockaddr *)&any, sizeof(any)) == 0 && tf_os->listen(fd, 1) == 0);
    m->dialer = event_new(world_events(), fd, EV_READ | EV_PERSIST, on_incoming, m);
    (void)tf_os->event_add(m->dialer, TF_NEVER);
}

void mqtt_clear(mqtt *m)
{
    mqtt_switch(m, false);
    tf_event_free(m->dialer);
    evbuffer_free(m->in);
    evbuffer_free(m->out);
}

void mqtt_switch(mqtt *m, bool is_on)
{
    sim_host_enter(m->config.host);
    if (is_on != m->is_on) {
        m->is_on = is_on;
        disconnect(m);
    }
}

void mqtt_forget_session(mqtt *m)
{
    m->subscribed_at = TF_NEVER;
    memset(m->is_unreleased, 0, sizeof(m->is_unreleased));
}

void mqtt_cut_packets_at(mqtt *m, size_t bytes)
{
    m->cuts_at = bytes;
}

unsigned mqtt_count_unacked(const mqtt *m)
{
    unsigned count = 0;
    for (unsigned i = 0; i < MQTT_WINDOW; i++) {
        count += m->cookies[i] != 0;
    }
    return count;
}

bool mqtt_can_publish(const mqtt *m)
{
    return m->is_connected && m->cookies[m->published % MQTT_WINDOW] == 0 &&
           (!is_broker(m) || m->subscribed_at != TF_NEVER);
}

void mqtt_publish(mqtt *m, tf_mqtt_packet publish, uint32_t cookie)
{
    publish.type = TF_MQTT_PUBLISH;
    if (publish.qos > 0) {
        publish.id = (uint16_t)(m->published++ % MQTT_WINDOW + 1);
        m->cookies[publish.id - 1] = cookie;
    }
    sim_host_enter(m->config.host);
    put(m, &publish);
}
