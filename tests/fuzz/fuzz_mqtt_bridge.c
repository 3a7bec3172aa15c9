/* The client of a bridge against a model of a broker. The input chooses messages in both directions, how far each stream
 * advances, cuts, crashes, refusals, commits and time. Then the link heals: every message must arrive or be set aside, with QoS 2
 * only once, and no ack may precede its commit. After bytes of the input itself have posed as the broker, only safety is checked. */
#include "node/lab/sim/support.h"
#include "node/mqtt/bridge/protocol.h"
#include "tests/fuzz/fuzz.h"

#define QUEUES 3u
#define MESSAGES 100u
#define STREAM_SIZE ((size_t)1 << 19)
#define RECEIVE_MAXIMUM 5u
#define PAYLOAD_MAX 2049u

typedef struct stream {
    size_t len;
    uint8_t bytes[STREAM_SIZE];
} stream;

typedef struct message {
    uint8_t qos;
    uint8_t queue;
    uint8_t choice;
    unsigned arrivals;
    bool is_aside;
    bool is_deleted;  /* while the bridge was down */
    bool is_received; /* this and the next: the broker has had PUBREC, and the last ack */
    bool is_done;
} message;

typedef struct world {
    const tf_mem *mem;
    tf_mqtt_version version;
    tf_mqtt_remote_filter filter;
    tf_mqtt_outflow *outflow;
    tf_mqtt_protocol *protocol;
    tf_mqtt_queue queues[QUEUES];
    tf_time now;
    bool is_garbled;
    bool is_store_full;
    bool has_session;
    bool is_connected;
    bool has_refused;
    bool has_crashed;
    bool sets_aside;
    size_t poison; /* the broker closes on this pushed message; MESSAGES: none */
    size_t pushed_count;
    size_t pulled_count;
    message pushed[MESSAGES];
    message pulled[MESSAGES];
    size_t last_arrival[QUEUES];
    size_t held[TF_MQTT_OUTFLOW_QOS2_IDS + 1]; /* by packet id: 1 + the message that waits for PUBREL */
    size_t storing_count;
    struct {
        uint64_t ticket;
        size_t message;
    } storing[MESSAGES];
    stream up;
    stream down;
} world;

static void append(stream *s, tf_slice bytes)
{
    TF_ASSERT(bytes.len <= STREAM_SIZE - s->len);
    memcpy(s->bytes + s->len, bytes.data, bytes.len);
    s->len += bytes.len;
}

static void consume(stream *s, size_t len)
{
    s->len -= len;
    memmove(s->bytes, s->bytes + len, s->len);
}

static void on_write(void *ctx, tf_slice bytes)
{
    append(&((world *)ctx)->up, bytes);
}

static tf_mqtt_verdict on_message(void *ctx, const tf_mqtt_packet *publish, const char *fault, uint64_t ticket)
{
    world *w = ctx;
    if (fault != NULL || w->is_garbled) {
        return TF_MQTT_VERDICT_DISCARDED;
    }
    if (w->is_store_full || w->storing_count == MESSAGES) {
        return TF_MQTT_VERDICT_LATER;
    }
    w->storing[w->storing_count].ticket = ticket;
    w->storing[w->storing_count++].message = publish->payload.data[0];
    return TF_MQTT_VERDICT_STORING;
}

static void commit(world *w, size_t at)
{
    w->pulled[w->storing[at].message].arrivals++;
    tf_mqtt_protocol_settle(w->protocol, w->storing[at].ticket);
    w->storing[at] = w->storing[--w->storing_count];
}

static void cut(world *w)
{
    tf_mqtt_protocol_lost(w->protocol, w->now);
    w->up.len = w->down.len = 0;
    w->is_connected = false;
    tf_mqtt_protocol_open(w->protocol, w->now);
}

/* -- the broker ---------------------------------------------------------------------------------------------------- */

static void answer(world *w, tf_mqtt_packet packet)
{
    uint8_t room[64];
    tf_writer out;
    tf_wr_init(&out, room, sizeof(room));
    tf_mqtt_packet_write(&out, &packet, w->version);
    append(&w->down, tf_slice_of(room, tf_wr_len(&out)));
}

static void offer(world *w, size_t at, bool dup)
{
    const message *m = &w->pulled[at];
    const uint8_t payload = (uint8_t)at;
    answer(w, (tf_mqtt_packet){.type = m->is_received ? TF_MQTT_PUBREL : TF_MQTT_PUBLISH,
                               .id = (uint16_t)(at + 1),
                               .qos = m->qos,
                               .dup = dup,
                               .topic = tf_slice_str("down"),
                               .payload = tf_slice_of(&payload, m->is_received ? 0 : 1)});
}

static void take_connect(world *w)
{
    static const uint8_t limit[] = {TF_MQTT_PROP_RECEIVE_MAXIMUM, 0, RECEIVE_MAXIMUM};
    answer(w, (tf_mqtt_packet){.type = TF_MQTT_CONNACK,
                               .session_present = w->has_session,
                               .properties = tf_slice_of(limit, sizeof(limit))});
    w->has_session = w->is_connected = true;
    for (size_t i = 0; i < w->pulled_count; i++) {
        if (!w->pulled[i].is_done) {
            offer(w, i, true);
        }
    }
}

static void arrive(world *w, size_t at)
{
    message *m = &w->pushed[at];
    if (m->arrivals++ == 0 && m->qos == 1) {
        TF_ASSERT(w->is_garbled || w->has_refused || w->sets_aside || w->last_arrival[m->queue] <= at);
        w->last_arrival[m->queue] = at;
    }
}

static void take_publish(world *w, const tf_mqtt_packet *packet, bool refuses)
{
    size_t at = packet->payload.data[0];
    tf_mqtt_packet ack = {.type = packet->qos == 1 ? TF_MQTT_PUBACK : TF_MQTT_PUBREC, .id = packet->id};
    TF_ASSERT(packet->qos < 2 || packet->id <= TF_MQTT_OUTFLOW_QOS2_IDS);
    bool is_resend = packet->qos == 2 && w->held[packet->id] != 0;
    if (at == w->poison && !is_resend) {
        cut(w);
        return;
    }
    if (refuses && w->version == TF_MQTT_V5 && !is_resend) {
        ack.reason = at % 2 == 0 ? TF_MQTT_QUOTA_EXCEEDED : TF_MQTT_NOT_AUTHORIZED;
        w->has_refused = true;
    } else if (packet->qos < 2) {
        arrive(w, at);
    } else if (!is_resend) {
        w->held[packet->id] = at + 1;
    }
    if (packet->qos > 0) {
        answer(w, ack);
    }
}

static void take_ack(world *w, const tf_mqtt_packet *packet)
{
    if (w->is_garbled) {
        return;
    }
    message *m = &w->pulled[packet->id - 1];
    TF_ASSERT(m->arrivals > 0);
    m->is_done = packet->type != TF_MQTT_PUBREC;
    m->is_received = m->qos == 2;
    if (!m->is_done) {
        offer(w, packet->id - 1u, false);
    }
}

/* False: the broker has nothing to read. */
static bool serve(world *w, bool refuses)
{
    static const uint8_t granted = 2;
    tf_mqtt_header header;
    tf_mqtt_packet packet;
    if (w->up.len == 0) {
        return false;
    }
    TF_ASSERT(tf_mqtt_header_read(tf_slice_of(w->up.bytes, w->up.len), &header).why == NULL);
    static uint8_t copy[2 * PAYLOAD_MAX];
    memcpy(copy, w->up.bytes, header.size);
    consume(&w->up, header.size);
    tf_mqtt_fault fault =
        tf_mqtt_packet_decode(tf_slice_of(copy, header.size), w->version, TF_MQTT_FROM_CLIENT, &packet);
    TF_ASSERT(fault.why == NULL);
    if (packet.type == TF_MQTT_CONNECT) {
        take_connect(w);
    } else if (packet.type == TF_MQTT_PUBLISH) {
        take_publish(w, &packet, refuses);
    } else if (packet.type == TF_MQTT_PUBREL) {
        if (w->held[packet.id] != 0) {
            arrive(w, w->held[packet.id] - 1);
        }
        w->held[packet.id] = 0;
        answer(w, (tf_mqtt_packet){.type = TF_MQTT_PUBCOMP, .id = packet.id});
    } else if (packet.type == TF_MQTT_SUBSCRIBE) {
        answer(w, (tf_mqtt_packet){.type = TF_MQTT_SUBACK, .id = packet.id, .payload = tf_slice_of(&granted, 1)});
    } else if (packet.type == TF_MQTT_PINGREQ) {
        answer(w, (tf_mqtt_packet){.type = TF_MQTT_PINGRESP});
    } else {
        take_ack(w, &packet);
    }
    return true;
}

/* -- the bridge ---------------------------------------------------------------------------------------------------- */

static void run_bridge(world *w, size_t input)
{
    size_t needed = 0;
    tf_slice bytes = tf_slice_of(w->down.bytes, input < w->down.len ? input : w->down.len);
    consume(&w->down, tf_mqtt_protocol_receive(w->protocol, w->now, bytes, &needed));
    tf_mqtt_protocol_tick(w->protocol, w->now, w->up.len);
    if (tf_mqtt_protocol_phase(w->protocol) == TF_MQTT_PHASE_OFFLINE) {
        cut(w);
    }
    TF_ASSERT(tf_mqtt_protocol_deadline(w->protocol) > w->now);
    while (tf_mqtt_protocol_send(w->protocol, w->now, 1)) {
    }
    for (const tf_mqtt_outgoing *aside; (aside = tf_mqtt_outflow_next_aside(w->outflow, NULL)) != NULL;) {
        TF_ASSERT(w->sets_aside);
        w->pushed[aside->seq - 1].is_aside = true;
        tf_mqtt_outflow_finish_aside(w->outflow, aside->seq);
    }
    size_t in_flight = 0;
    for (const tf_mqtt_queue *q = w->queues; q < w->queues + QUEUES; q++) {
        for (const tf_list_node *at = q->sent.head.next; at != &q->sent.head; at = at->next) {
            in_flight++;
        }
    }
    TF_ASSERT(w->is_garbled || w->version == TF_MQTT_V311 || in_flight <= RECEIVE_MAXIMUM);
}

static void put(world *w, size_t at)
{
    static uint8_t payload[PAYLOAD_MAX];
    const message *m = &w->pushed[at];
    payload[0] = (uint8_t)at;
    const char topic[] = {(char)('a' + m->queue), (char)('a' + m->choice / 9 % 4)};
    tf_mqtt_outgoing outgoing = {.channel = 1u + m->queue,
                                 .seq = at + 1,
                                 .qos = m->qos,
                                 .topic = tf_slice_of(topic, sizeof(topic)),
                                 .payload = tf_slice_of(payload, 1 + (size_t)m->choice * 8)};
    TF_ASSERT(tf_mqtt_queue_put(w->outflow, &w->queues[m->queue], &outgoing) == TF_OK);
}

static void start_bridge(world *w)
{
    w->outflow = tf_mqtt_outflow_new(w->mem, 0);
    tf_mqtt_outflow_configure(w->outflow, &(tf_mqtt_outflow_config){.sets_aside = w->sets_aside});
    w->filter = (tf_mqtt_remote_filter){.len = 1, .text = "#"};
    w->protocol = tf_mqtt_protocol_new(&(tf_mqtt_protocol_config){.mem = w->mem,
                                                                  .outflow = w->outflow,
                                                                  .version = w->version,
                                                                  .max_qos = 2,
                                                                  .keepalive_s = 60,
                                                                  .client_id = tf_slice_str("bridge"),
                                                                  .filters = &w->filter,
                                                                  .filter_count = 1,
                                                                  .write = on_write,
                                                                  .message = on_message,
                                                                  .ctx = w});
    for (size_t q = 0; q < QUEUES; q++) {
        tf_mqtt_queue_add(w->outflow, &w->queues[q]);
        w->queues[q].priority = (tf_priority)q;
    }
    cut(w);
}

static void stop_bridge(world *w)
{
    for (size_t q = 0; q < QUEUES; q++) {
        tf_mqtt_queue_remove(w->outflow, &w->queues[q]);
    }
    tf_mqtt_protocol_free(w->protocol);
    tf_mqtt_outflow_free(w->outflow);
}

/* The next bridge has the saved exchanges, and reads each queue from its cursor. One queue may have lost its messages. */
static void crash(world *w, size_t emptied)
{
    tf_mqtt_exchange saved[TF_MQTT_EXCHANGES_LISTED];
    const size_t count = tf_mqtt_outflow_list_exchanges(w->outflow, saved);
    uint64_t cursors[QUEUES];
    for (size_t q = 0; q < QUEUES; q++) {
        cursors[q] = w->pushed_count + 1;
        (void)tf_mqtt_queue_oldest(&w->queues[q], &cursors[q]);
    }
    stop_bridge(w);
    w->storing_count = 0;
    w->has_crashed = true;
    start_bridge(w);
    for (const tf_mqtt_exchange *e = saved; e < saved + count; e++) {
        if (e->id != 0 || !tf_mqtt_exchange_is_before(e, cursors[e->channel - 1])) {
            tf_mqtt_outflow_inherit(w->outflow, e);
        }
    }
    for (size_t at = 0; at < w->pushed_count; at++) {
        message *m = &w->pushed[at];
        m->is_deleted = m->is_deleted || (m->queue == emptied && at != w->poison);
        if (at + 1 >= cursors[m->queue] && !m->is_deleted && !m->is_aside) {
            put(w, at);
        }
    }
}

static void step(world *w, tf_slice *input)
{
    uint8_t action = tf_fuzz_u8(input);
    uint8_t choice = tf_fuzz_u8(input);
    unsigned kind = action % 16u;
    if (action == UINT8_MAX && choice < 64) {
        w->is_garbled = true;
        append(&w->down, tf_fuzz_bytes(input, choice));
    } else if (kind < 3 && w->pushed_count < MESSAGES) {
        w->pushed[w->pushed_count] = (message){.qos = choice % 3, .queue = choice / 3 % QUEUES, .choice = choice};
        put(w, w->pushed_count++);
    } else if (kind == 3 && w->is_connected && w->pulled_count < MESSAGES) {
        w->pulled[w->pulled_count] = (message){.qos = 1 + choice % 2};
        offer(w, w->pulled_count++, false);
    } else if (kind == 4 && w->storing_count > 0) {
        commit(w, choice % w->storing_count);
    } else if (kind == 5) {
        w->is_store_full = choice < 64;
    } else if (kind == 6 && choice < 100) {
        cut(w);
    } else if (kind == 6 && choice >= 240) {
        crash(w, choice % 16u);
    } else if (kind == 7) {
        w->now += (tf_time)choice * choice * TF_MS / 2;
    } else if (kind < 12) {
        for (unsigned i = 0; i <= choice % 8u && serve(w, choice > 240); i++) {
        }
    } else {
        run_bridge(w, choice);
    }
}

static void heal(world *w, unsigned rounds)
{
    w->is_store_full = false;
    for (unsigned round = 0; round < rounds; round++) {
        w->now += TF_SECOND;
        while (serve(w, false)) {
        }
        run_bridge(w, SIZE_MAX);
        while (w->storing_count > 0) {
            commit(w, 0);
        }
    }
}

static void check_outcome(const world *w)
{
    const message *poison = w->poison < w->pushed_count ? &w->pushed[w->poison] : NULL;
    size_t stalled = poison != NULL && poison->qos > 0 && !w->sets_aside ? poison->queue : QUEUES;
    for (size_t i = 0; i < w->pushed_count; i++) {
        const message *m = &w->pushed[i];
        TF_ASSERT(m->qos == 1 || m->arrivals <= 1 || (m->qos == 0 && w->has_crashed));
        TF_ASSERT(m->qos == 0 || m->arrivals >= 1 || m->is_aside || m->is_deleted ||
                  (m->queue == stalled && i >= w->poison));
    }
    for (size_t i = 0; i < w->pulled_count; i++) {
        TF_ASSERT(w->pulled[i].is_done && (w->pulled[i].qos == 1 || w->pulled[i].arrivals == 1 || w->has_crashed));
    }
    for (size_t q = 0; q < QUEUES; q++) {
        uint64_t seq = 0;
        TF_ASSERT(tf_mqtt_queue_oldest(&w->queues[q], &seq) == (q == stalled));
        TF_ASSERT(w->queues[q].stall == (q == stalled ? TF_MQTT_STALL_CLOSES : TF_MQTT_STALL_NONE));
        TF_ASSERT(q != stalled || (seq == w->poison + 1 && w->queues[q].stalled_on->seq == seq));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static world the_world;
    world *w = &the_world;
    tf_slice input = tf_slice_of(data, size < 4096 ? size : 4096);
    tf_test_heap heap;
    tf_test_heap_init(&heap);
    memset(w, 0, offsetof(world, up));
    const uint8_t settings = tf_fuzz_u8(&input);
    w->version = settings % 2 == 0 ? TF_MQTT_V311 : TF_MQTT_V5;
    w->sets_aside = (settings & 2) != 0;
    w->poison = tf_fuzz_u8(&input);
    w->mem = &heap.mem;
    start_bridge(w);
    while (input.len > 0) {
        step(w, &input);
    }
    heal(w, w->is_garbled ? 10 : 500);
    if (!w->is_garbled) {
        check_outcome(w);
    }
    stop_bridge(w);
    TF_ASSERT(heap.live_blocks == 0);
    return 0;
}
