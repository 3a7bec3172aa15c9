/* The MQTT broker's pure logic on a store in memory. Three connections take arbitrary bytes. A fourth is a correct device
 * that publishes at QoS 2 with a will, while the input decides on time, commits, rate limits, reloads, failed
 * allocations and crashes. All output is valid MQTT, nothing leaks, and the device's messages are stored exactly once. */
#include "node/config/config.h"
#include "node/lab/sim/support.h"
#include "node/mqtt/client.h"
#include "node/mqtt/records/records.h"
#include "node/mqtt/retained/retained.h"
#include "node/mqtt/session.h"
#include "node/store/memory/memory.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/mqtt_table.h"

#define CONNS 4u
#define DEVICE 3u
#define WINDOW 4u
#define OUTPUT_MAX ((size_t)1 << 17)
#define HOUR (3600 * TF_SECOND)
#define BYTES(literal) tf_slice_of((const uint8_t *)(literal), sizeof(literal) - 1)

enum { FEED, HANG_UP, TURN, WAIT, PUBLISH, ANSWER, RELOAD, LIMIT, FAIL, CRASH, OPERATIONS };

typedef struct conn {
    tf_mqtt_client *client;
    tf_mqtt_version version;
    bool is_accepted;
    size_t len;
    uint8_t output[OUTPUT_MAX];
} conn;

static conn conns[CONNS];

static struct {
    tf_test_random random;
    tf_test_heap heap;
    tf_memory_store *store;
    tf_rows *rows[2];
    tf_test_table tables[2];
    tf_mqtt_records *retained_records;
    tf_mqtt_broker broker;
    tf_time deadline;
    bool is_woken;
    bool denies; /* the arbitrary clients may not publish */
    struct tf_mqtt_login *checked[CONNS];
    /* The device's message n has the packet id n % WINDOW + 1. */
    uint32_t published, received, completed;
    uint64_t connects, connacks;
} w;

/* -- in place of logins.c, which is not pure ----------------------------------------------------------------------- */

struct tf_mqtt_login {
    tf_mqtt_identity identity;
    void *owner;
    uint8_t bytes[];
};

static tf_err login_restore(tf_mqtt_login **out, tf_mqtt_logins *logins, tf_mqtt_proof proof,
                            const tf_mqtt_credentials *stored)
{
    (void)logins;
    tf_slice client_id = stored->client_id;
    tf_mqtt_login *login = *out = calloc(1, sizeof(*login) + client_id.len);
    TF_ASSERT(login != NULL);
    memcpy(login->bytes, client_id.data, client_id.len);
    login->identity = (tf_mqtt_identity){.proof = proof,
                                         .user = tf_slice_str(proof == TF_MQTT_ANONYMOUS ? "" : "device"),
                                         .client_id = tf_slice_of(login->bytes, client_id.len),
                                         .id = {{(uint8_t)proof}},
                                         .expires_ms = INT64_MAX};
    return TF_OK;
}

static tf_mqtt_login *login_start(tf_mqtt_logins *logins, const tf_mqtt_credentials *credentials, void *owner)
{
    tf_mqtt_proof proof = credentials->has_certificate ? TF_MQTT_BY_CERTIFICATE : TF_MQTT_ANONYMOUS;
    tf_mqtt_login **slot = w.checked;
    while (*slot != NULL) {
        slot++;
    }
    TF_ASSERT(login_restore(slot, logins, proof, credentials) == TF_OK);
    (*slot)->owner = owner;
    return *slot;
}

static bool login_run(tf_mqtt_logins *logins)
{
    (void)logins;
    return false;
}

static bool login_next(tf_mqtt_logins *logins, void **owner, const char **problem)
{
    (void)logins;
    for (size_t i = 0; i < CONNS; i++) {
        if (w.checked[i] != NULL) {
            *owner = w.checked[i]->owner;
            *problem = NULL;
            w.checked[i] = NULL;
            return true;
        }
    }
    return false;
}

static void login_release(tf_mqtt_login *login)
{
    for (size_t i = 0; i < CONNS; i++) {
        w.checked[i] = w.checked[i] == login ? NULL : w.checked[i];
    }
    free(login);
}

static const tf_mqtt_identity *login_identity(const tf_mqtt_login *login)
{
    return &login->identity;
}

static const char *login_recheck(tf_mqtt_login *login)
{
    return w.denies && login->identity.client_id.data[0] == 'x' ? "removed" : NULL;
}

static bool may_publish(tf_mqtt_login *login, tf_slice channel, tf_slice topic)
{
    (void)topic;
    return login->identity.proof != TF_MQTT_ANONYMOUS || (!w.denies && tf_slice_eq(channel, tf_slice_str("mqtt")));
}

static bool may_read(tf_mqtt_login *login, tf_slice channel, tf_slice topic)
{
    (void)login, (void)channel, (void)topic;
    return true;
}

static bool may_subscribe(tf_mqtt_login *login, const tf_mqtt_routes *routes, tf_slice filter)
{
    (void)login, (void)routes;
    return filter.data[0] != '!';
}

static const tf_mqtt_access test_access = {.start = login_start,
                                           .run = login_run,
                                           .next = login_next,
                                           .restore = login_restore,
                                           .release = login_release,
                                           .identity = login_identity,
                                           .recheck = login_recheck,
                                           .may_publish = may_publish,
                                           .may_read = may_read,
                                           .may_subscribe = may_subscribe};

/* -- connections --------------------------------------------------------------------------------------------------- */

static uint8_t *append(void *owner, size_t size)
{
    conn *c = owner;
    if (size > OUTPUT_MAX - c->len) {
        return NULL;
    }
    c->len += size;
    return c->output + c->len - size;
}

static bool has_room(const void *owner)
{
    return ((const conn *)owner)->len < 256;
}

static bool has_input(const void *owner)
{
    (void)owner;
    return false;
}

static void changed(void *owner)
{
    (void)owner;
}

static void vouch(const void *owner, tf_mqtt_credentials *credentials, uint8_t room[TF_MQTT_CERTIFICATE_MAX])
{
    room[0] = 0;
    credentials->has_certificate = owner == &conns[DEVICE];
}

static void hang_up(conn *c)
{
    tf_mqtt_client_free(c->client);
    c->client = NULL;
    c->is_accepted = false;
    c->len = 0;
}

static void feed(conn *c, tf_slice bytes)
{
    static const tf_mqtt_transport transport = {append, has_room, has_input, changed, vouch};
    if (c->client == NULL) {
        c->client = tf_mqtt_client_new(w.broker.clients, &transport, c, NULL);
    }
    if (c->client != NULL) {
        uint8_t *exact = tf_test_exact(bytes);
        tf_mqtt_client_feed(c->client, tf_slice_of(exact, bytes.len));
        free(exact);
    }
}

static void device_send(tf_mqtt_type type, uint32_t number)
{
    uint8_t bytes[32];
    tf_writer out;
    tf_wr_init(&out, bytes, sizeof(bytes));
    tf_mqtt_packet packet = {.type = type,
                             .id = (uint16_t)(number % WINDOW + 1),
                             .qos = 2,
                             .topic = tf_slice_str("once"),
                             .payload = tf_slice_str("same")};
    tf_mqtt_packet_write(&out, &packet, TF_MQTT_V311);
    feed(&conns[DEVICE], tf_slice_of(bytes, tf_wr_len(&out)));
}

static void device_take(const tf_mqtt_packet *packet)
{
    if (packet->type == TF_MQTT_CONNACK && packet->reason == TF_MQTT_SUCCESS) {
        w.connacks++;
        TF_ASSERT(packet->session_present || w.published == 0);
        for (uint32_t number = w.completed; number < w.published; number++) {
            device_send(number < w.received ? TF_MQTT_PUBREL : TF_MQTT_PUBLISH, number);
        }
    } else if (packet->type == TF_MQTT_PUBREC) {
        TF_ASSERT(packet->id == w.received % WINDOW + 1 && w.received < w.published);
        device_send(TF_MQTT_PUBREL, w.received++);
    } else if (packet->type == TF_MQTT_PUBCOMP) {
        TF_ASSERT(packet->id == w.completed % WINDOW + 1 && w.completed < w.received);
        w.completed++;
    }
}

static void read_output(conn *c)
{
    for (size_t at = 0; at < c->len;) {
        tf_mqtt_header header;
        tf_mqtt_packet packet;
        TF_ASSERT(tf_mqtt_header_read(tf_slice_of(c->output + at, c->len - at), &header).why == NULL);
        TF_ASSERT(header.size > 0 && header.size <= c->len - at);
        c->version = c->is_accepted ? c->version : header.size == 4 ? TF_MQTT_V311 : TF_MQTT_V5;
        tf_slice bytes = tf_slice_of(c->output + at, header.size);
        TF_ASSERT(tf_mqtt_packet_decode(bytes, c->version, TF_MQTT_FROM_SERVER, &packet).why == NULL);
        TF_ASSERT((packet.type == TF_MQTT_CONNACK) != c->is_accepted);
        c->is_accepted = c->is_accepted || packet.reason == TF_MQTT_SUCCESS;
        at += header.size;
        if (c == &conns[DEVICE]) {
            device_take(&packet);
        }
    }
    c->len = 0;
    if (c->client != NULL && tf_mqtt_client_is_closed(c->client)) {
        hang_up(c);
    } else if (c->client != NULL) {
        tf_mqtt_client_has_room(c->client);
    }
}

/* Connects, or else publishes if `has_news`. */
static void device_act(bool has_news)
{
    if (conns[DEVICE].client == NULL) {
        w.connects++;
        feed(&conns[DEVICE], BYTES("\x10\x15\0\4MQTT\4\4\0\0\0\1d\0\4will\0\0"));
    } else if (has_news && conns[DEVICE].is_accepted && w.published - w.completed < WINDOW) {
        device_send(TF_MQTT_PUBLISH, w.published++);
    }
}

/* -- the broker ---------------------------------------------------------------------------------------------------- */

static void wake(tf_mqtt_broker *broker)
{
    (void)broker;
    w.is_woken = true;
}

static void wake_for_records(void *ctx)
{
    wake(ctx);
}

static void check_log(tf_mqtt_broker *broker, tf_mqtt_log_level level, const char *event,
                      const tf_mqtt_log_field *fields, size_t count)
{
    (void)broker, (void)level;
    TF_ASSERT(strncmp(event, "mqtt_", 5) == 0);
    for (size_t i = 0; i < count; i++) {
        free(tf_test_exact(fields[i].text));
    }
}

static void run_hub(void)
{
    while (tf_hub_run(w.broker.hub, w.broker.now, w.broker.wall_ms)) {
    }
}

/* Only when the broker has asked for it, so that a missing wake-up shows. */
static void turn(bool commits_records, bool commits_sends)
{
    tf_mqtt_broker *broker = &w.broker;
    tf_port_set_clock(broker->hub, broker->now);
    if (w.is_woken || broker->now >= w.deadline) {
        w.is_woken = !commits_records;
        w.deadline = commits_records ? tf_mqtt_records_run(broker->records, broker->now) : TF_NEVER;
        w.deadline = tf_time_min(w.deadline, tf_mqtt_retained_run(broker->retained));
        w.deadline = tf_time_min(w.deadline, tf_mqtt_clients_run(broker->clients));
        w.deadline = tf_time_min(w.deadline, tf_mqtt_sessions_run(broker->sessions));
    }
    if (commits_sends) {
        run_hub();
    }
}

static void pass(tf_time span)
{
    w.broker.now += span;
    w.broker.wall_ms += (int64_t)(span / TF_MS);
}

static void start(void)
{
    tf_mqtt_records_config config = {.mem = tf_test_mem(), .wake = wake_for_records};
    tf_test_heap_fail_never(&w.heap);
    w.broker.counters = (tf_mqtt_counters){0};
    w.broker.clients = tf_mqtt_clients_new(&w.broker);
    w.broker.records = tf_test_records(&w.tables[0], config, w.rows[0]);
    w.retained_records = tf_test_records(&w.tables[1], config, w.rows[1]);
    TF_ASSERT(tf_mqtt_retained_new(&w.broker.retained, &w.broker, w.retained_records) == TF_OK &&
              tf_mqtt_sessions_new(&w.broker.sessions, &w.broker, tf_mqtt_clients_end_session) == TF_OK);
    w.is_woken = true;
}

/* Uncommitted records are lost. Sends that the hub has accepted are stored. */
static void crash(void)
{
    for (size_t i = 0; i < CONNS; i++) {
        hang_up(&conns[i]);
    }
    tf_mqtt_sessions_free(w.broker.sessions);
    tf_mqtt_clients_free(w.broker.clients);
    tf_mqtt_retained_free(w.broker.retained);
    tf_mqtt_records_free(w.retained_records);
    tf_mqtt_records_free(w.broker.records);
    TF_ASSERT(w.heap.live_blocks == 0 && w.broker.counters.clients == 0 && w.broker.counters.stalled_clients == 0);
    run_hub();
}

static void act(tf_slice *input)
{
    uint8_t operation = tf_fuzz_u8(input) % OPERATIONS;
    uint8_t value = tf_fuzz_u8(input);
    conn *c = &conns[value % CONNS];
    if (operation == FEED && c != &conns[DEVICE]) {
        feed(c, tf_fuzz_bytes(input, tf_fuzz_u8(input)));
    } else if (operation == HANG_UP && c->client != NULL) {
        (value < CONNS ? tf_mqtt_client_end_input : tf_mqtt_client_wake)(c->client);
    } else if (operation == TURN) {
        for (unsigned i = 0; i <= value / 4u % 8; i++) {
            turn(value & 1, value & 2);
        }
    } else if (operation == WAIT) {
        pass((tf_time)value * value * TF_MS);
    } else if (operation == PUBLISH) {
        device_act(true);
    } else if (operation == ANSWER) {
        read_output(c);
    } else if (operation == RELOAD) {
        w.denies = value & 1;
        w.broker.limits.drops_refused = value & 2;
        w.broker.reloads++;
    } else if (operation == LIMIT) {
        tf_hub_set_rates(w.broker.hub, w.broker.now, value % 4, 0);
    } else if (operation == FAIL) {
        tf_test_heap_fail_at(&w.heap, value, false);
    } else if (operation == CRASH) {
        crash();
        for (int i = 0; i < value % 2 * 3; i++) { /* the hub forgets the client ids */
            pass(HOUR);
            run_hub();
        }
        start();
    }
}

static uint64_t stored_in(const char *name)
{
    tf_store store = tf_memory_store_get(w.store);
    tf_store_channel channel;
    return store.table->channel_find(store.ctx, tf_slice_str(name), &channel) == TF_OK ? channel.head : 0;
}

static void settle(void)
{
    tf_test_heap_fail_never(&w.heap);
    tf_hub_set_rates(w.broker.hub, w.broker.now, 0, 0);
    for (int round = 0; w.completed < w.published || !conns[DEVICE].is_accepted; round++) {
        TF_ASSERT(round < 200);
        device_act(false);
        turn(true, true);
        read_output(&conns[DEVICE]);
        pass(w.is_woken ? 0 : 500 * TF_MS);
    }
    hang_up(&conns[DEVICE]);
    for (int round = 0; round < 40; round++) {
        turn(true, true);
        pass(w.is_woken ? 0 : 500 * TF_MS);
    }
    TF_ASSERT(stored_in("once") == w.published);
    TF_ASSERT(stored_in("will") <= w.connects && (stored_in("will") >= w.connacks || w.heap.failures > 0));
}

static void make_world(void)
{
    static tf_config_errors errors;
    static tf_config *config;
    const char *text = "[topic \"once\"]\nchannel = once\n[topic \"will\"]\nchannel = will\n";
    TF_ASSERT(config != NULL || tf_config_parse(&config, "f", text, &errors) == TF_OK);
    memset(&w, 0, sizeof(w));
    tf_test_random_init(&w.random, 1);
    tf_test_heap_init(&w.heap);
    w.broker = (tf_mqtt_broker){.mem = &w.heap.mem,
                                .rand = &w.random.rand,
                                .now = TF_SECOND,
                                .wall_ms = 1000000,
                                .wake = wake,
                                .access = &test_access,
                                .log = check_log};
    w.broker.limits = (tf_mqtt_limits){.retained = 4,
                                       .retained_bytes = 1024,
                                       .sessions = 1024,
                                       .session_expiry_s = UINT32_MAX / 2,
                                       .filters = 4,
                                       .max_body = 200,
                                       .receive_maximum = 3,
                                       .topic_aliases = 2};
    TF_ASSERT(tf_memory_store_new(&w.store, &(tf_memory_store_config){.mem = tf_test_mem()}) == TF_OK);
    tf_store store = tf_memory_store_get(w.store);
    tf_retention retention = {.pattern = tf_slice_str("*"), .dedup_age_ms = 1000};
    tf_hub_config hub = {.mem = tf_test_mem(),
                         .rand = &w.random.rand,
                         .store = &store,
                         .max_in_flight = 2,
                         .retention = &retention,
                         .retention_count = 1};
    TF_ASSERT(tf_hub_new(&w.broker.hub, &hub) == TF_OK &&
              tf_mqtt_routes_new(&w.broker.routes, tf_test_mem(), config->mqtt.topics, config->mqtt.topic_count,
                                 NULL) == TF_OK);
    w.rows[0] = tf_rows_new(tf_test_mem(), 1, 0);
    w.rows[1] = tf_rows_new(tf_test_mem(), 1, 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice input = tf_slice_of(data, size);
    make_world();
    start();
    while (input.len > 0) {
        act(&input);
    }
    settle();
    crash();
    tf_rows_free(w.rows[0]);
    tf_rows_free(w.rows[1]);
    tf_mqtt_routes_free(w.broker.routes);
    tf_hub_free(w.broker.hub);
    tf_memory_store_free(w.store);
    return 0;
}
