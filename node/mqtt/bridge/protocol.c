#include "node/mqtt/bridge/protocol.h"

#include "node/base/backoff.h"
#include "node/mqtt/bridge/intake.h"
#include "node/mqtt/codec/topic.h"

#define CONNACK_LIMIT (30 * TF_SECOND)
#define PING_AFTER_SILENCE (10 * TF_SECOND) /* while an answer is due */
#define SILENCE_LIMIT (20 * TF_SECOND)      /* after a PINGREQ, without any progress */
#define SILENCE_LEAST (5 * TF_SECOND)       /* the same with a short keepalive; a mobile link can pause so long */
#define SLOWEST_RATE 8192u                  /* bytes a second at which a proxy may pass on a large message */
#define ANSWER_LIMIT (60 * TF_SECOND)       /* for a request that the broker is known to have received */
#define RESUBSCRIBE_LEAST (15 * TF_SECOND)
#define CLOSES_ARE_A_REFUSAL 3u
#define FALLBACKS_TO_BELIEVE 2u /* one close before CONNACK may have had another cause than the bridge flag */
#define RECEIVE_MAXIMUM 512u
#define IN_FLIGHT_V5 256u
#define IN_FLIGHT_V311 100u
#define FIRST_FILTER_ID (TF_MQTT_OUTFLOW_IDS + 1u)
#define HEAD_MAX ((size_t)32 << 10) /* of a packet without the payload of a PUBLISH */

#define NOT_ACCEPTED "closed before CONNACK; a TLS port needs mqtts://"
#define NEEDS_V311 "needs version = 3.1.1, in which it can acknowledge messages that it discards"

/* The state of one connection. */
typedef struct connection {
    tf_time opened_at;
    tf_time heard_at; /* the last input or progress of output, or when an answer became due */
    uint64_t written;
    uint64_t delivered;
    size_t asked; /* SUBSCRIBE and UNSUBSCRIBE packets without an answer */
    tf_time asked_at;
    tf_time resubscribe_at;
    size_t skipping; /* bytes */
    size_t held;     /* input that was offered and not used */
    bool is_paused;
    bool has_declined;
    bool is_recalling;  /* the connection ends once no ack is due */
    uint16_t sweep_end; /* the last id of a sweep that the broker has yet to answer; 0: there is none */
    tf_time swept_at;
    bool is_persistent;
    bool has_bridge_flag;
    tf_time ping_every;
    tf_time pinged_at;
    unsigned pings;     /* without an answer */
    uint64_t ping_end;  /* `written` after the first of them */
    tf_time checked_at; /* the broker had received everything sent before this time, */
    tf_time proven_at;  /* as a PINGRESP at this time showed */
} connection;

struct tf_mqtt_protocol {
    tf_mqtt_protocol_config config;
    tf_mqtt_phase phase;
    tf_mqtt_ending ending;
    connection c;
    bool has_connected;      /* at any time, so the broker has this version */
    unsigned connect_closes; /* before that */
    unsigned subscribe_closes;
    unsigned fallbacks; /* connections in a row that were accepted only without the bridge flag */
    bool is_swept;      /* the session has no QoS 2 ids that the outflow does not know */
    bool is_draining;
    tf_mqtt_intake intake;
    uint8_t head[HEAD_MAX];
};

tf_mqtt_protocol *tf_mqtt_protocol_new(const tf_mqtt_protocol_config *config)
{
    tf_mqtt_protocol *p = tf_alloc(config->mem, sizeof(*p));
    if (p != NULL) {
        memset(p, 0, sizeof(*p));
        p->config = *config;
    }
    return p;
}

void tf_mqtt_protocol_free(tf_mqtt_protocol *p)
{
    if (p != NULL) {
        tf_free(p->config.mem, p, sizeof(*p));
    }
}

tf_mqtt_phase tf_mqtt_protocol_phase(const tf_mqtt_protocol *p)
{
    return p->phase;
}

const tf_mqtt_ending *tf_mqtt_protocol_ending(const tf_mqtt_protocol *p)
{
    return &p->ending;
}

static bool is_connected(const tf_mqtt_protocol *p)
{
    return p->phase == TF_MQTT_PHASE_SUBSCRIBING || p->phase == TF_MQTT_PHASE_ONLINE;
}

static bool is_sweeping(const tf_mqtt_protocol *p)
{
    return p->c.sweep_end != 0;
}

static void put(tf_mqtt_protocol *p, const tf_mqtt_packet *packet)
{
    tf_writer w;
    tf_wr_init(&w, p->head, sizeof(p->head));
    bool is_publish = packet->type == TF_MQTT_PUBLISH;
    (is_publish ? tf_mqtt_packet_write_head : tf_mqtt_packet_write)(&w, packet, p->config.version);
    TF_ASSERT(tf_wr_ok(&w));
    p->config.write(p->config.ctx, tf_slice_of(p->head, tf_wr_len(&w)));
    p->c.written += tf_wr_len(&w);
    if (is_publish && packet->payload.len > 0) {
        p->config.write(p->config.ctx, packet->payload);
        p->c.written += packet->payload.len;
    }
    if (packet->type == TF_MQTT_CONNECT) {
        memset(p->head, 0, tf_wr_len(&w));
    }
}

/* -- endings ------------------------------------------------------------------------------------------------------- */

/* `blames`: something that the bridge has sent may be the cause. */
static void end(tf_mqtt_protocol *p, tf_time now, tf_mqtt_ending ending, bool blames)
{
    if (p->phase == TF_MQTT_PHASE_OFFLINE) {
        return;
    }
    if (blames && p->phase == TF_MQTT_PHASE_SUBSCRIBING && ++p->subscribe_closes >= CLOSES_ARE_A_REFUSAL) {
        ending.text = is_sweeping(p) ? "the connection ends each time the bridge releases its QoS 2 packet ids; a "
                                       "broker that refuses an unknown PUBREL needs max_qos = 1"
                                     : "the connection ends each time the bridge subscribes";
        ending.is_refusal = true;
    }
    if (p->phase == TF_MQTT_PHASE_CONNECTING && p->c.has_bridge_flag) {
        ending.falls_back =
            ending.cause.reason == TF_MQTT_SUCCESS || ending.cause.reason == TF_MQTT_UNSUPPORTED_VERSION;
    }
    p->phase = TF_MQTT_PHASE_OFFLINE;
    p->ending = ending;
    tf_mqtt_outflow_disconnect(p->config.outflow, now, blames ? &ending.cause : NULL);
    tf_mqtt_intake_disconnect(&p->intake);
}

static void reject(tf_mqtt_protocol *p, tf_time now, uint8_t reason, const char *why)
{
    tf_mqtt_ending ending = {.text = why, .cause.reason = reason};
    if (p->phase == TF_MQTT_PHASE_CONNECTING) {
        ending = (tf_mqtt_ending){.text = p->config.version == TF_MQTT_V5
                                              ? "the server did not answer in MQTT 5; an old broker " NEEDS_V311
                                              : "the server did not answer in this version of MQTT",
                                  .is_refusal = true};
    } else if (p->config.version == TF_MQTT_V5) {
        put(p, &(tf_mqtt_packet){.type = TF_MQTT_DISCONNECT, .reason = reason});
    }
    end(p, now, ending, false);
}

/* Some brokers refuse version 5 only by closing the connection. */
void tf_mqtt_protocol_lost(tf_mqtt_protocol *p, tf_time now)
{
    tf_mqtt_ending ending = {.text =
                                 is_connected(p) ? "the connection was closed" : "the connection was " NOT_ACCEPTED};
    if (p->phase == TF_MQTT_PHASE_CONNECTING && p->config.version == TF_MQTT_V5 && !p->has_connected) {
        ending.text = NOT_ACCEPTED ", and an old broker " NEEDS_V311;
        ending.is_refusal = ++p->connect_closes >= CLOSES_ARE_A_REFUSAL;
    }
    end(p, now, ending, !p->c.is_paused);
}

static void disconnect(tf_mqtt_protocol *p, tf_time now, const char *why)
{
    if (is_connected(p)) {
        put(p, &(tf_mqtt_packet){.type = TF_MQTT_DISCONNECT});
        tf_mqtt_outflow_leave(p->config.outflow);
    }
    p->c.has_bridge_flag = false; /* it is not the cause */
    end(p, now, (tf_mqtt_ending){.text = why}, false);
}

void tf_mqtt_protocol_close(tf_mqtt_protocol *p, tf_time now)
{
    disconnect(p, now, "the bridge has disconnected");
}

/* Pushes continue until the pull is ready, because the store may take long. */
static bool is_about_to_reconnect(const tf_mqtt_protocol *p)
{
    return p->c.is_recalling && !tf_mqtt_intake_owes_ack(&p->intake);
}

static bool is_due_to_reconnect(const tf_mqtt_protocol *p)
{
    return is_about_to_reconnect(p) && tf_mqtt_outflow_waiting_since(p->config.outflow) == TF_NEVER;
}

static bool is_about_the_connection(uint8_t reason)
{
    static const uint8_t reasons[] = {TF_MQTT_SERVER_UNAVAILABLE,    TF_MQTT_SERVER_BUSY,
                                      TF_MQTT_SERVER_SHUTTING_DOWN,  TF_MQTT_SESSION_TAKEN_OVER,
                                      TF_MQTT_ADMINISTRATIVE_ACTION, TF_MQTT_CONNECTION_RATE_EXCEEDED,
                                      TF_MQTT_MAXIMUM_CONNECT_TIME};
    return memchr(reasons, reason, sizeof(reasons)) != NULL;
}

/* -- subscriptions ------------------------------------------------------------------------------------------------- */

static bool is_wanted(const tf_mqtt_remote_filter *filter)
{
    return filter->state == TF_MQTT_FILTER_WANTED || filter->state == TF_MQTT_FILTER_REFUSED;
}

/* No Local on a shared subscription is a protocol error. */
static bool is_shared(const tf_mqtt_remote_filter *filter)
{
    tf_slice group;
    tf_slice rest;
    return tf_mqtt_filter_split(tf_slice_of(filter->text, filter->len), &group, &rest) && group.len > 0;
}

/* A session that is present may still lack a subscription, because an earlier CONNACK can have been lost. And only a
 * SUBSCRIBE brings the retained messages that have changed at QoS 0 meanwhile. */
static void ask(tf_mqtt_protocol *p, tf_time now, tf_mqtt_filter_state state)
{
    bool is_v5 = p->config.version == TF_MQTT_V5;
    const uint8_t qos = tf_mqtt_outflow_terms(p->config.outflow)->max_qos;
    for (size_t i = 0; i < p->config.filter_count; i++) {
        tf_mqtt_remote_filter *filter = &p->config.filters[i];
        if (filter->state != state || filter->is_asked) {
            continue;
        }
        uint8_t entry[TF_MQTT_BRIDGE_FILTER_MAX + 3];
        tf_mqtt_type type = is_wanted(filter) ? TF_MQTT_SUBSCRIBE : TF_MQTT_UNSUBSCRIBE;
        tf_writer w;
        tf_wr_init(&w, entry, sizeof(entry));
        tf_mqtt_subscription_write(&w, type,
                                   &(tf_mqtt_subscription){.filter = tf_slice_of(filter->text, filter->len),
                                                           .qos = qos,
                                                           .no_local = is_v5 && !is_shared(filter),
                                                           .retain_as_published = is_v5});
        put(p, &(tf_mqtt_packet){
                   .type = type, .id = (uint16_t)(FIRST_FILTER_ID + i), .payload = tf_slice_of(entry, tf_wr_len(&w))});
        filter->is_asked = true;
        p->c.asked_at = p->c.asked++ == 0 ? now : p->c.asked_at;
    }
}

/* Messages wait for this, so that a close is not blamed on them, and retained ones do not come back. */
static void check_online(tf_mqtt_protocol *p)
{
    if (p->c.asked == 0 && !is_sweeping(p)) {
        p->phase = TF_MQTT_PHASE_ONLINE;
        p->subscribe_closes = 0;
    }
}

static void take_filter_answer(tf_mqtt_protocol *p, tf_time now, const tf_mqtt_packet *packet)
{
    size_t at = (size_t)packet->id - FIRST_FILTER_ID;
    if (at >= p->config.filter_count || !p->config.filters[at].is_asked) {
        return;
    }
    tf_mqtt_remote_filter *filter = &p->config.filters[at];
    filter->is_asked = false;
    p->c.asked--;
    if (!is_wanted(filter)) {
        filter->state = packet->type == TF_MQTT_UNSUBACK ? TF_MQTT_FILTER_GONE : filter->state;
        ask(p, now, TF_MQTT_FILTER_OBSOLETE);
    } else if (packet->payload.len > 0 && packet->payload.data[0] < TF_MQTT_UNSPECIFIED_ERROR) {
        filter->state = TF_MQTT_FILTER_WANTED;
        if (p->config.granted != NULL) {
            p->config.granted(p->config.ctx, filter, packet->payload.data[0]);
        }
    } else {
        filter->state = TF_MQTT_FILTER_REFUSED;
        filter->cause = tf_mqtt_cause_of(packet);
        filter->cause.reason = p->config.version == TF_MQTT_V5 && packet->payload.len > 0 ? packet->payload.data[0] : 0;
        tf_time pause = tf_time_max(RESUBSCRIBE_LEAST, tf_backoff_resend(now - p->c.opened_at, 0, now));
        p->c.resubscribe_at = tf_time_min(p->c.resubscribe_at, now + pause);
    }
    check_online(p);
}

/* -- connecting ---------------------------------------------------------------------------------------------------- */

void tf_mqtt_protocol_open(tf_mqtt_protocol *p, tf_time now)
{
    const tf_mqtt_protocol_config *config = &p->config;
    bool pulls = false;
    for (size_t i = 0; i < config->filter_count; i++) {
        config->filters[i].is_asked = false;
        pulls = pulls || is_wanted(&config->filters[i]);
    }
    const bool is_persistent = pulls || config->keeps_session || config->max_qos == 2;
    p->phase = TF_MQTT_PHASE_CONNECTING;
    p->c = (connection){.opened_at = now,
                        .heard_at = now,
                        .pinged_at = now,
                        .resubscribe_at = TF_NEVER,
                        .is_persistent = is_persistent,
                        .has_bridge_flag = pulls && config->version == TF_MQTT_V311 && !p->ending.falls_back &&
                                           p->fallbacks < FALLBACKS_TO_BELIEVE};
    uint8_t properties[2 * TF_MQTT_NUMBER_PROPERTY_MAX];
    tf_writer w;
    tf_wr_init(&w, properties, sizeof(properties));
    if (is_persistent) {
        tf_mqtt_property_write_number(&w, TF_MQTT_PROP_SESSION_EXPIRY, UINT32_MAX);
    }
    tf_mqtt_property_write_number(&w, TF_MQTT_PROP_RECEIVE_MAXIMUM, RECEIVE_MAXIMUM);
    put(p, &(tf_mqtt_packet){.type = TF_MQTT_CONNECT,
                             .properties = tf_slice_of(properties, tf_wr_len(&w)),
                             .connect = {.version = config->version,
                                         .clean_start = !is_persistent,
                                         .is_bridge = p->c.has_bridge_flag,
                                         .keepalive = config->keepalive_s,
                                         .client_id = config->client_id,
                                         .has_user = config->user.len > 0,
                                         .user = config->user,
                                         .has_password = config->password.len > 0,
                                         .password = config->password}});
}

static uint32_t at_most(tf_slice properties, tf_mqtt_property_id id, uint32_t most)
{
    uint32_t value = tf_mqtt_properties_number(properties, id, most);
    return value < most ? value : most;
}

static tf_mqtt_terms terms_of(const tf_mqtt_protocol *p, tf_time now, const tf_mqtt_packet *connack)
{
    tf_slice properties = connack->properties;
    bool is_complete = at_most(properties, TF_MQTT_PROP_MAXIMUM_QOS, 2) == 2 &&
                       at_most(properties, TF_MQTT_PROP_SUBSCRIPTION_IDS_AVAILABLE, 1) == 1 &&
                       tf_mqtt_properties_number(properties, TF_MQTT_PROP_TOPIC_ALIAS_MAXIMUM, 0) > 0;
    return (tf_mqtt_terms){.version = p->config.version,
                           .has_session = connack->session_present,
                           .has_retain = at_most(properties, TF_MQTT_PROP_RETAIN_AVAILABLE, 1) == 1,
                           .max_qos = (uint8_t)at_most(properties, TF_MQTT_PROP_MAXIMUM_QOS, p->config.max_qos),
                           .is_complete = is_complete,
                           .max_in_flight = at_most(properties, TF_MQTT_PROP_RECEIVE_MAXIMUM,
                                                    p->config.version == TF_MQTT_V5 ? IN_FLIGHT_V5 : IN_FLIGHT_V311),
                           .max_packet = at_most(properties, TF_MQTT_PROP_MAXIMUM_PACKET_SIZE, UINT32_MAX),
                           .round_trip = now - p->c.opened_at};
}

/* A new message under an id that an earlier process left unreleased would be taken for a duplicate. */
static void start_sweep(tf_mqtt_protocol *p, tf_time now)
{
    for (uint16_t id = 1; id <= TF_MQTT_OUTFLOW_QOS2_IDS; id++) {
        if (!tf_mqtt_outflow_holds_id(p->config.outflow, id)) {
            put(p, &(tf_mqtt_packet){.type = TF_MQTT_PUBREL, .id = id});
            p->c.sweep_end = id;
        }
    }
    p->c.swept_at = now;
    p->is_swept = !is_sweeping(p);
}

static void finish_sweep(tf_mqtt_protocol *p)
{
    p->c.sweep_end = 0;
    p->is_swept = true;
    check_online(p);
}

static void take_connack(tf_mqtt_protocol *p, tf_time now, const tf_mqtt_packet *connack)
{
    if (connack->reason == TF_MQTT_UNSUPPORTED_VERSION && p->config.version == TF_MQTT_V5) {
        end(p, now, (tf_mqtt_ending){.text = "the broker refuses MQTT 5; it " NEEDS_V311, .is_refusal = true}, false);
        return;
    }
    if (connack->reason != TF_MQTT_SUCCESS) {
        end(p, now,
            (tf_mqtt_ending){.text = "the broker refused the connection",
                             .cause = tf_mqtt_cause_of(connack),
                             .is_refusal = !is_about_the_connection(connack->reason)},
            false);
        return;
    }
    p->has_connected = true;
    tf_mqtt_terms terms = terms_of(p, now, connack);
    tf_mqtt_outflow_connect(p->config.outflow, &terms);
    uint32_t keepalive = at_most(connack->properties, TF_MQTT_PROP_SERVER_KEEPALIVE, p->config.keepalive_s);
    p->c.ping_every = (keepalive != 0 ? keepalive : p->config.keepalive_s) * TF_SECOND * 3 / 4;
    if (p->c.has_bridge_flag) {
        p->fallbacks = 0;
    } else if (p->ending.falls_back) {
        p->fallbacks += p->ending.cause.reason == TF_MQTT_UNSUPPORTED_VERSION ? FALLBACKS_TO_BELIEVE : 1;
    }
    if (p->config.connected != NULL) {
        p->config.connected(p->config.ctx, p->c.is_persistent, terms.version == TF_MQTT_V5 || p->c.has_bridge_flag);
    }
    p->phase = TF_MQTT_PHASE_SUBSCRIBING;
    if (!terms.has_session) {
        tf_mqtt_intake_forget_ids(&p->intake);
        p->is_swept = true;
    }
    if (!p->is_swept && terms.max_qos == 2) {
        start_sweep(p, now);
    }
    ask(p, now, TF_MQTT_FILTER_WANTED);
    ask(p, now, TF_MQTT_FILTER_REFUSED);
    ask(p, now, TF_MQTT_FILTER_OBSOLETE);
    check_online(p);
}

/* -- keepalive ----------------------------------------------------------------------------------------------------- */

static tf_time waiting_since(const tf_mqtt_protocol *p)
{
    tf_time since = is_sweeping(p) ? p->c.swept_at : (p->c.asked > 0 ? p->c.asked_at : TF_NEVER);
    return tf_time_min(since, tf_mqtt_outflow_waiting_since(p->config.outflow));
}

static void ping(tf_mqtt_protocol *p, tf_time now)
{
    put(p, &(tf_mqtt_packet){.type = TF_MQTT_PINGREQ});
    tf_mqtt_outflow_pinged(p->config.outflow);
    p->c.pinged_at = now;
    if (p->c.pings++ == 0) {
        p->c.ping_end = p->c.written;
        p->c.heard_at = now;
    }
}

static void take_pingresp(tf_mqtt_protocol *p, tf_time now)
{
    connection *c = &p->c;
    if (c->pings == 0 || --c->pings > 0) {
        return;
    }
    tf_mqtt_outflow_ponged(p->config.outflow, now, now - c->pinged_at);
    if (is_sweeping(p)) { /* the broker has read the PUBRELs, and does not answer those of unknown ids */
        finish_sweep(p);
    }
    if (waiting_since(p) >= c->checked_at) {
        c->checked_at = c->pinged_at;
        c->proven_at = now;
    } else if (c->pinged_at >= c->proven_at + ANSWER_LIMIT) {
        end(p, now, (tf_mqtt_ending){.text = "the broker leaves a packet unanswered"}, true);
    }
}

static tf_time ping_deadline(const tf_mqtt_protocol *p)
{
    const connection *c = &p->c;
    tf_time since = waiting_since(p);
    if (c->pings > 0 || since == TF_NEVER) {
        return c->pinged_at + c->ping_every;
    }
    return tf_time_min(c->pinged_at + c->ping_every, tf_time_max(since, c->heard_at) + PING_AFTER_SILENCE);
}

static tf_time silence_deadline(const tf_mqtt_protocol *p)
{
    tf_time allowance = tf_mqtt_outflow_largest(p->config.outflow) / SLOWEST_RATE * TF_SECOND;
    tf_time limit = tf_time_min(SILENCE_LIMIT, tf_time_max(SILENCE_LEAST, p->config.keepalive_s * TF_SECOND));
    return p->c.pings == 0 || p->c.is_paused ? TF_NEVER : p->c.heard_at + limit + allowance;
}

tf_time tf_mqtt_protocol_deadline(const tf_mqtt_protocol *p)
{
    if (!is_connected(p)) {
        return p->phase == TF_MQTT_PHASE_CONNECTING ? p->c.opened_at + CONNACK_LIMIT : TF_NEVER;
    }
    if (is_due_to_reconnect(p)) {
        return 0;
    }
    return tf_time_min(p->c.resubscribe_at, tf_time_min(ping_deadline(p), silence_deadline(p)));
}

void tf_mqtt_protocol_tick(tf_mqtt_protocol *p, tf_time now, size_t undelivered)
{
    connection *c = &p->c;
    if (now < tf_mqtt_protocol_deadline(p)) {
        return;
    }
    if (!is_connected(p)) {
        end(p, now, (tf_mqtt_ending){.text = "no CONNACK within 30 s"}, false);
        return;
    }
    if (is_due_to_reconnect(p)) {
        disconnect(p, now, "the bridge reconnects to get the messages that wait at the broker");
        return;
    }
    uint64_t delivered = c->written > undelivered ? c->written - undelivered : 0;
    if (c->pings > 0 && delivered > c->delivered && c->delivered < c->ping_end) {
        c->heard_at = now; /* the PINGREQ was behind output that is moving */
    }
    c->delivered = delivered;
    if (now >= silence_deadline(p)) {
        end(p, now, (tf_mqtt_ending){.text = "the broker does not answer"}, false);
        return;
    }
    if (now >= ping_deadline(p)) {
        ping(p, now);
    }
    if (now >= c->resubscribe_at) {
        c->resubscribe_at = TF_NEVER;
        ask(p, now, TF_MQTT_FILTER_REFUSED);
    }
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

static bool wants_ping(const tf_mqtt_protocol *p)
{
    return p->c.pings == 0 && tf_mqtt_outflow_wants_ping(p->config.outflow);
}

bool tf_mqtt_protocol_send(tf_mqtt_protocol *p, tf_time now, int64_t wall_ms)
{
    tf_mqtt_packet packet;
    if (p->phase != TF_MQTT_PHASE_ONLINE || is_sweeping(p) || p->is_draining || is_about_to_reconnect(p)) {
        return false;
    }
    if (!wants_ping(p) && tf_mqtt_outflow_next(p->config.outflow, now, wall_ms, &packet)) {
        put(p, &packet);
        return true;
    }
    if (p->c.pings == 0 && tf_mqtt_outflow_take_sweep(p->config.outflow)) { /* the next PINGRESP ends it */
        start_sweep(p, now);
        return true;
    }
    if (!wants_ping(p)) { /* a message that has to wait may ask for one */
        return false;
    }
    ping(p, now);
    return true;
}

static void put_acks(tf_mqtt_protocol *p)
{
    for (tf_mqtt_packet ack; tf_mqtt_intake_next_ack(&p->intake, &ack);) {
        put(p, &ack);
    }
}

void tf_mqtt_protocol_settle(tf_mqtt_protocol *p, uint64_t ticket)
{
    tf_mqtt_intake_settle(&p->intake, ticket);
    put_acks(p);
}

bool tf_mqtt_protocol_decline(tf_mqtt_protocol *p, uint64_t ticket)
{
    const bool is_kept = tf_mqtt_intake_decline(&p->intake, ticket);
    p->c.has_declined = true;
    put_acks(p);
    return is_kept;
}

bool tf_mqtt_protocol_recall(tf_mqtt_protocol *p)
{
    p->c.is_recalling = is_connected(p) && p->c.has_declined;
    return !p->c.is_recalling;
}

void tf_mqtt_protocol_abandon(tf_mqtt_protocol *p)
{
    TF_ASSERT(p->phase == TF_MQTT_PHASE_OFFLINE);
    tf_mqtt_intake_abandon(&p->intake);
}

uint64_t tf_mqtt_protocol_unsettled(const tf_mqtt_protocol *p)
{
    return p->intake.next - p->intake.first;
}

/* False: input pauses. */
static bool take_publish(tf_mqtt_protocol *p, const tf_mqtt_packet *publish, const char *fault)
{
    const bool is_ending = p->is_draining || p->c.is_recalling;
    if (is_ending && publish->qos > 0) { /* the broker sends it again on the next connection */
        return true;
    }
    if (!tf_mqtt_intake_has_room(&p->intake)) {
        return false;
    }
    tf_mqtt_verdict verdict = tf_mqtt_intake_is_resend(&p->intake, publish)
                                  ? TF_MQTT_VERDICT_DISCARDED
                                  : p->config.message(p->config.ctx, publish, fault, p->intake.next);
    if (verdict == TF_MQTT_VERDICT_DECLINED) {
        p->c.has_declined = true;
    } else if (verdict != TF_MQTT_VERDICT_LATER) {
        tf_mqtt_intake_add(&p->intake, publish, verdict == TF_MQTT_VERDICT_DISCARDED);
        put_acks(p);
    }
    return verdict != TF_MQTT_VERDICT_LATER;
}

static void take_ack(tf_mqtt_protocol *p, tf_time now, const tf_mqtt_packet *packet)
{
    if (is_sweeping(p) && packet->type == TF_MQTT_PUBCOMP && packet->id == p->c.sweep_end) {
        finish_sweep(p);
    } else if (tf_mqtt_outflow_answer(p->config.outflow, now, packet)) {
        put(p, &(tf_mqtt_packet){.type = TF_MQTT_PUBREL, .id = packet->id});
    }
}

/* False: input pauses. */
static bool take_packet(tf_mqtt_protocol *p, tf_time now, const tf_mqtt_packet *packet)
{
    tf_mqtt_type type = packet->type;
    if ((type == TF_MQTT_CONNACK) == is_connected(p) || type == TF_MQTT_AUTH ||
        (type == TF_MQTT_PUBLISH && packet->topic.len == 0)) {
        reject(p, now, TF_MQTT_PROTOCOL_ERROR, "the broker sent an unexpected packet");
    } else if (type == TF_MQTT_CONNACK) {
        take_connack(p, now, packet);
    } else if (type == TF_MQTT_PUBLISH) {
        return take_publish(p, packet, NULL);
    } else if (type == TF_MQTT_PUBREL) {
        tf_mqtt_intake_release(&p->intake, packet->id);
        put(p, &(tf_mqtt_packet){.type = TF_MQTT_PUBCOMP, .id = packet->id});
    } else if (type == TF_MQTT_SUBACK || type == TF_MQTT_UNSUBACK) {
        take_filter_answer(p, now, packet);
    } else if (type == TF_MQTT_PINGRESP) {
        take_pingresp(p, now);
    } else if (type == TF_MQTT_DISCONNECT) {
        end(p, now, (tf_mqtt_ending){.text = "the broker ended the connection", .cause = tf_mqtt_cause_of(packet)},
            !is_about_the_connection(packet->reason));
    } else {
        take_ack(p, now, packet);
    }
    return true;
}

/* -- input --------------------------------------------------------------------------------------------------------- */

/* The functions from here on return the length of input that they need; 0 means that input pauses.
 *
 * A PUBLISH that cannot be stored is acknowledged and skipped, because the broker would send it on every connection. */
static size_t start_skipping(tf_mqtt_protocol *p, tf_time now, tf_slice input, size_t size, tf_mqtt_fault fault)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(input.data, input.len < size ? input.len : size));
    uint8_t flags = tf_rd_u8(&r);
    tf_mqtt_packet publish = {.type = TF_MQTT_PUBLISH, .qos = (flags >> 1) & 3u, .dup = (flags & 8u) != 0};
    (void)tf_mqtt_rd_varint(&r);
    publish.topic = tf_mqtt_rd_binary(&r);
    publish.id = publish.qos > 0 ? tf_rd_u16(&r) : 0;
    if (!tf_rd_ok(&r) && input.len < size) {
        return input.len + 1;
    }
    if (!tf_rd_ok(&r) || publish.qos > 2 || (publish.qos > 0 && publish.id == 0)) {
        reject(p, now, fault.reason, fault.why);
        return 1;
    }
    p->c.skipping = take_publish(p, &publish, fault.why) ? size : 0;
    return p->c.skipping > 0 ? 1 : 0;
}

static size_t take_next(tf_mqtt_protocol *p, tf_time now, tf_slice input, size_t *used)
{
    if (p->c.skipping > 0) {
        *used = p->c.skipping < input.len ? p->c.skipping : input.len;
        p->c.skipping -= *used;
        return 1;
    }
    tf_mqtt_header header;
    tf_mqtt_fault fault = tf_mqtt_header_read(input, &header);
    if (fault.why == NULL && header.size == 0) {
        return input.len + 1;
    }
    if (fault.why != NULL || (!is_connected(p) && header.type != TF_MQTT_CONNACK)) {
        reject(p, now, fault.reason, fault.why);
        return 1;
    }
    if (header.size > TF_MQTT_BRIDGE_PACKET_MAX) {
        fault = (tf_mqtt_fault){TF_MQTT_PACKET_TOO_LARGE, "the broker's packet is too large"};
    } else if (header.size > input.len) {
        return header.size;
    } else {
        tf_mqtt_packet packet;
        tf_slice bytes = tf_slice_of(input.data, header.size);
        fault = tf_mqtt_packet_decode(bytes, p->config.version, TF_MQTT_FROM_SERVER, &packet);
        if (fault.why == NULL) {
            *used = take_packet(p, now, &packet) ? header.size : 0;
            return *used > 0 ? 1 : 0;
        }
    }
    if (header.type == TF_MQTT_PUBLISH) {
        return start_skipping(p, now, input, header.size, fault);
    }
    reject(p, now, fault.reason, fault.why);
    return 1;
}

size_t tf_mqtt_protocol_receive(tf_mqtt_protocol *p, tf_time now, tf_slice input, size_t *needed)
{
    size_t at = 0;
    if (input.len > p->c.held || p->c.is_paused) {
        p->c.heard_at = now;
    }
    for (*needed = 1; p->phase != TF_MQTT_PHASE_OFFLINE && *needed > 0 && *needed <= input.len - at;) {
        size_t used = 0;
        *needed = take_next(p, now, tf_slice_of(input.data + at, input.len - at), &used);
        at += used;
    }
    p->c.held = input.len - at;
    p->c.is_paused = *needed == 0;
    return at;
}

/* -- draining ------------------------------------------------------------------------------------------------------ */

void tf_mqtt_protocol_drain(tf_mqtt_protocol *p, tf_time now, bool unsubscribes)
{
    p->is_draining = true;
    if (!unsubscribes || !is_connected(p)) {
        return;
    }
    for (size_t i = 0; i < p->config.filter_count; i++) {
        tf_mqtt_remote_filter *filter = &p->config.filters[i];
        filter->state = is_wanted(filter) ? TF_MQTT_FILTER_OBSOLETE : filter->state;
    }
    ask(p, now, TF_MQTT_FILTER_OBSOLETE);
}

bool tf_mqtt_protocol_has_open_qos2(const tf_mqtt_protocol *p)
{
    return is_connected(p) && (tf_mqtt_outflow_has_open_qos2(p->config.outflow) || p->intake.unreleased > 0);
}

bool tf_mqtt_protocol_is_idle(const tf_mqtt_protocol *p)
{
    return !is_connected(p) ||
           (waiting_since(p) == TF_NEVER && tf_mqtt_protocol_unsettled(p) == 0 && p->intake.unreleased == 0);
}
