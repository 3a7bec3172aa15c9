/* MQTT sessions on a real hub, compared with a model while subscribers stall, change their filters and reconnect, the
 * store delays reads and commits, and the broker crashes. SEEDS=N in the environment runs more seeds. */
#include <stdio.h>

#include "node/config/config.h"
#include "node/hub/hub_retention.h"
#include "node/lab/sim/support.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/records/records.h"
#include "node/mqtt/session.h"
#include "tests/support/check_main.h"
#include "tests/support/mqtt_table.h"
#include "tests/unit/stub_store.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define CLIENTS_MAX 100
#define MESSAGES_MAX 1200
#define OUTPUT_MAX 16384
#define CHANNELS 3
#define SHARED 5 /* the index of the shared filter */

static const char *const channel_names[CHANNELS] = {"alarm", "data", "mqtt"};
static const char *const topics[] = {"alarm/a", "data/a", "x/a", "alarm/b", "data/b", "x/b"}; /* in channel i % 3 */
static const char *const filter_texts[] = {"#", "+/a", "data/#", "alarm/b", "x/+", "$share/g/#"};

struct tf_mqtt_login {
    tf_mqtt_identity identity;
};

typedef struct message {
    uint8_t topic, qos;
    bool retain;
    bool is_owed_to_group;
    unsigned group_copies;
} message;

/* A message as one client's model has it. The masks have a bit for each filter. */
typedef struct fate {
    uint8_t owed_by, allowed_by;
    bool was_allowed, was_received, was_received_at_2;
} fate;

typedef struct client {
    tf_mqtt_login login;
    char name[8];
    tf_mqtt_session *session;
    bool is_started, is_known, must_close;
    uint16_t window;
    size_t room, output_len;
    uint8_t output[OUTPUT_MAX];
    uint8_t qos[COUNT(filter_texts)];
    uint8_t sure, possible; /* filters */
    bool has_arrived, is_asked;
    tf_mqtt_type asking; /* the request that has no answer yet */
    size_t asked;
    size_t retained_floor[COUNT(topics)], asked_retained[COUNT(topics)];
    size_t newest[CHANNELS];
    size_t received;
    tf_mqtt_packet acks[512]; /* not sent yet */
    size_t ack_count, unfinished;
    bool holds_id[MESSAGES_MAX * 4]; /* QoS 2, until PUBREL */
    fate fates[MESSAGES_MAX];
} client;

static struct {
    tf_test_random random;
    tf_test_heap heap; /* the broker's */
    uint64_t seed;
    stub_store store;
    tf_hub *hub;
    tf_traffic_rules traffic;
    tf_port *port;
    tf_err port_error;
    tf_channel *channels[CHANNELS];
    tf_rows *rows, *retained_rows;
    tf_mqtt_records *retained_records;
    tf_mqtt_broker broker;
    tf_time deadline;
    bool is_woken, holds_records, has_crashed, has_lost_member, has_retention, checks;
    message messages[MESSAGES_MAX];
    size_t published, retained[COUNT(topics)];
    size_t client_count;
} w;

static client clients[CLIENTS_MAX];

#define EXPECT(condition) ((condition) || !w.checks ? (void)0 : ck_abort_msg("seed %d: %s", (int)w.seed, #condition))

static size_t below(size_t bound)
{
    return (size_t)tf_test_random_below(&w.random, bound);
}

/* -- in place of logins.c: everybody may read everything ------------------------------------------------------------ */

static const tf_mqtt_identity *login_identity(const tf_mqtt_login *login)
{
    return &login->identity;
}

static tf_err login_restore(tf_mqtt_login **out, tf_mqtt_logins *logins, tf_mqtt_proof proof,
                            const tf_mqtt_credentials *stored)
{
    (void)logins, (void)proof, (void)stored;
    *out = &clients[0].login;
    return TF_OK;
}

static void login_release(tf_mqtt_login *login)
{
    (void)login;
}

static bool may_read(tf_mqtt_login *login, tf_slice channel, tf_slice topic)
{
    return login != NULL && channel.len > 0 && topic.len > 0;
}

static bool may_subscribe(tf_mqtt_login *login, const tf_mqtt_routes *routes, tf_slice filter)
{
    return login != NULL && routes != NULL && filter.len > 0;
}

static const tf_mqtt_access test_access = {.restore = login_restore,
                                           .release = login_release,
                                           .identity = login_identity,
                                           .may_read = may_read,
                                           .may_subscribe = may_subscribe};

/* -- the hub and its publisher -------------------------------------------------------------------------------------- */

static void run_hub(void)
{
    while (tf_hub_run(w.hub, w.broker.now, w.broker.wall_ms)) {
    }
}

static void port_wake(tf_port *port)
{
    (void)port;
}

static uint64_t port_count(const tf_port *port)
{
    (void)port;
    return 0;
}

static tf_err port_opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result,
                          bool *kept)
{
    (void)port, (void)result;
    w.channels[promise - 1] = channel;
    *kept = true;
    return TF_OK;
}

static const tf_port_binding publisher = {
    .wake = port_wake, .sent = port_count, .processed = port_count, .opened = port_opened};

static uint8_t matching(uint8_t filters, size_t topic)
{
    for (size_t i = 0; i < SHARED; i++) {
        if (!tf_mqtt_filter_matches(tf_slice_str(filter_texts[i]), tf_slice_str(topics[topic]))) {
            filters &= (uint8_t)~(1u << i);
        }
    }
    return filters;
}

static void queue_publish(size_t topic, uint8_t qos, bool retain)
{
    size_t number = ++w.published;
    char id[24];
    char meta[96];
    w.messages[number] = (message){.topic = (uint8_t)topic, .qos = qos, .retain = retain};
    w.retained[topic] = retain ? number : w.retained[topic];
    for (client *c = clients; c < clients + w.client_count; c++) {
        fate *f = &c->fates[number];
        f->allowed_by = matching(c->possible, topic);
        f->was_allowed = f->allowed_by != 0;
        for (size_t i = 0; i < SHARED; i++) {
            f->owed_by |= (uint8_t)(qos > 0 && c->qos[i] > 0 ? matching(c->sure, topic) & 1u << i : 0);
        }
        w.messages[number].is_owed_to_group |= qos > 0 && c->sure >> SHARED != 0;
    }
    (void)snprintf(id, sizeof(id), "%zu", number);
    (void)snprintf(meta, sizeof(meta), "{\"topic\":\"%s\",\"qos\":%d,\"retain\":%s}", topics[topic], qos,
                   retain ? "true" : "false");
    tf_port_call call = {.hub = w.hub, .port = w.port, .channel = w.channels[topic % CHANNELS]};
    tf_args_send send = {
        .client_id = tf_slice_str(id), .body = {(const uint8_t *)&number, sizeof(number)}, .meta = tf_slice_str(meta)};
    ck_assert(tf_hub_send(&call, &send) == TF_OK);
}

static void publish(size_t topic, uint8_t qos, bool retain)
{
    queue_publish(topic, qos, retain);
    run_hub();
}

/* -- the broker ----------------------------------------------------------------------------------------------------- */

static void wake_records(void *ctx)
{
    (void)ctx;
    w.is_woken = true;
}

static void wake(tf_mqtt_broker *broker)
{
    wake_records(broker);
}

static void log_event(tf_mqtt_broker *broker, tf_mqtt_log_level level, const char *event,
                      const tf_mqtt_log_field *fields, size_t count)
{
    (void)broker, (void)fields, (void)count;
    EXPECT(level > TF_MQTT_LOG_WARN || (w.has_retention && strcmp(event, "mqtt_gap") == 0)); /* of QoS 0 */
}

static void ended(tf_mqtt_broker *broker, tf_slice user, tf_slice client_id)
{
    (void)broker, (void)user;
    EXPECT(client_id.len == 0);
}

static void start_broker(void)
{
    tf_mqtt_records_config config = {.mem = tf_test_mem(), .wake = wake_records};
    w.broker.counters = (tf_mqtt_counters){0};
    w.broker.mem = &w.heap.mem;
    tf_test_heap_fail_never(&w.heap);
    static tf_test_table table;
    w.broker.records = tf_test_records(&table, config, w.rows);
    static tf_test_table retained_table;
    w.retained_records = tf_test_records(&retained_table, config, w.retained_rows);
    ck_assert(tf_mqtt_retained_new(&w.broker.retained, &w.broker, w.retained_records) == TF_OK);
    ck_assert(tf_mqtt_sessions_new(&w.broker.sessions, &w.broker, ended) == TF_OK);
    w.is_woken = true;
}

/* Only when the broker has asked for it, so that a missing wake-up shows. */
static bool turn(void)
{
    if (!w.is_woken && w.broker.now < w.deadline) {
        return false;
    }
    w.is_woken = w.holds_records;
    w.deadline = w.holds_records ? TF_NEVER : tf_mqtt_records_run(w.broker.records, w.broker.now);
    w.deadline = tf_time_min(w.deadline, tf_mqtt_retained_run(w.broker.retained));
    w.deadline = tf_time_min(w.deadline, tf_mqtt_sessions_run(w.broker.sessions));
    run_hub();
    return true;
}

static void pass(tf_time span)
{
    w.broker.now += span;
    w.broker.wall_ms += (int64_t)(span / TF_MS);
}

static void delay_reads(bool is_delayed)
{
    w.store.ready = w.store.later && !is_delayed;
    w.store.later = is_delayed;
    run_hub();
}

/* -- clients -------------------------------------------------------------------------------------------------------- */

static uint8_t *append(void *owner, size_t size)
{
    client *c = owner;
    ck_assert(c->output_len + size <= OUTPUT_MAX);
    c->output_len += size;
    return c->output + c->output_len - size;
}

static bool has_room(const void *owner)
{
    const client *c = owner;
    return c->output_len < c->room;
}

static void resume(void *owner)
{
    (void)owner;
}

static void close_client(void *owner, uint8_t reason, const char *why)
{
    (void)why;
    EXPECT(reason == 0);
    ((client *)owner)->must_close = true;
}

static const tf_mqtt_outlet outlet = {append, has_room, resume, close_client};

static void attach(client *c)
{
    bool was_present = false;
    tf_mqtt_attachment attachment = {.outlet = &outlet,
                                     .owner = c,
                                     .login = &c->login,
                                     .version = TF_MQTT_V5,
                                     .expiry_s = UINT32_MAX,
                                     .receive_maximum = c->window,
                                     .max_packet = UINT32_MAX};
    if (tf_mqtt_session_attach(w.broker.sessions, &attachment, &c->session, &was_present) == TF_OK) {
        EXPECT(was_present || !c->is_known);
    }
    w.is_woken = true;
}

/* What was on its way in either direction is lost. */
static void disconnect(client *c)
{
    if (c->session != NULL) {
        tf_mqtt_session_detach(c->session);
    }
    w.has_lost_member |= c->possible >> SHARED != 0;
    c->session = NULL;
    c->is_started = c->must_close = false;
    c->output_len = c->ack_count = c->unfinished = 0;
    c->asking = 0;
    w.is_woken = true;
}

static void stop_broker(void)
{
    for (client *c = clients; c < clients + w.client_count; c++) {
        disconnect(c);
    }
    tf_mqtt_sessions_free(w.broker.sessions);
    tf_mqtt_retained_free(w.broker.retained);
    tf_mqtt_records_free(w.retained_records);
    tf_mqtt_records_free(w.broker.records);
    w.has_crashed = true;
}

static void ask(client *c, tf_mqtt_type type, size_t filter)
{
    c->asking = type;
    c->asked = filter;
    c->has_arrived = c->is_asked = false;
}

static void send_request(client *c)
{
    uint8_t entry[32];
    uint8_t bit = (uint8_t)(1u << c->asked);
    tf_writer out;
    tf_wr_init(&out, entry, sizeof(entry));
    tf_mqtt_subscription_write(
        &out, c->asking,
        &(tf_mqtt_subscription){.filter = tf_slice_str(filter_texts[c->asked]), .qos = c->qos[c->asked]});
    tf_mqtt_packet packet = {.type = c->asking, .id = 1, .payload = {entry, tf_wr_len(&out)}};
    tf_err err = tf_mqtt_session_receive(c->session, &packet);
    c->must_close |= err == TF_ERR_NOMEM;
    c->is_asked = err != TF_ERR_AGAIN;
    if (c->asking == TF_MQTT_SUBSCRIBE && !c->has_arrived) { /* it may apply from now on, even if it has to wait */
        c->has_arrived = true;
        c->possible |= bit;
        memcpy(c->asked_retained, w.retained, sizeof(w.retained));
    } else if (c->asking == TF_MQTT_UNSUBSCRIBE && c->is_asked) {
        c->sure &= (uint8_t)~bit;
        for (size_t i = 1; i <= w.published; i++) {
            c->fates[i].owed_by &= (uint8_t)~bit;
        }
    }
}

static void take_answer(client *c, const tf_mqtt_packet *packet)
{
    uint8_t bit = (uint8_t)(1u << c->asked);
    c->asking = 0;
    if (packet->type == TF_MQTT_SUBACK) {
        EXPECT(packet->payload.data[0] == c->qos[c->asked]);
        c->sure |= bit;
        for (size_t i = 0; i < COUNT(topics); i++) { /* earlier filters may still be getting theirs */
            c->retained_floor[i] = matching(c->possible, i) == bit ? c->asked_retained[i] : c->retained_floor[i];
        }
        return;
    }
    c->possible &= (uint8_t)~bit;
    for (size_t i = 1; i <= w.published && w.broker.limits.max_queued == 0; i++) { /* a queue outlasts its filter */
        c->fates[i].allowed_by &= (uint8_t)~bit;
    }
}

static void take_message(client *c, const tf_mqtt_packet *packet)
{
    size_t number = 0;
    memcpy(&number, packet->payload.data, sizeof(number));
    message *m = &w.messages[number];
    fate *f = &c->fates[number];
    EXPECT(tf_slice_eq(packet->topic, tf_slice_str(topics[m->topic])));
    if (packet->retain) {
        EXPECT(m->retain && number >= c->retained_floor[m->topic]);
    } else if (c->possible >> SHARED != 0) {
        EXPECT(packet->qos <= 1 && (m->group_copies == 0 || w.has_lost_member));
        m->group_copies++;
    } else {
        EXPECT(packet->dup ? f->was_allowed : f->allowed_by != 0);
        EXPECT(!f->was_received || (packet->qos == 1 && (packet->dup || w.has_crashed)));
        EXPECT(f->was_received || number > c->newest[m->topic % CHANNELS]);
        EXPECT(!f->was_received_at_2);
        c->newest[m->topic % CHANNELS] = f->was_received ? c->newest[m->topic % CHANNELS] : number;
        f->was_received = true;
        f->was_received_at_2 = packet->qos == 2;
    }
    c->received++;
}

static void take_packet(client *c, const tf_mqtt_packet *packet)
{
    tf_mqtt_packet ack = {.id = packet->id};
    if (packet->type == TF_MQTT_SUBACK || packet->type == TF_MQTT_UNSUBACK) {
        take_answer(c, packet);
        return;
    }
    if (packet->type == TF_MQTT_PUBREL) {
        c->holds_id[packet->id] = false;
        ack.type = TF_MQTT_PUBCOMP;
    } else {
        EXPECT(!c->holds_id[packet->id] || (packet->qos == 2 && packet->dup));
        if (!c->holds_id[packet->id]) {
            take_message(c, packet);
        }
        c->holds_id[packet->id] = packet->qos == 2;
        ack.type = packet->qos == 2 ? TF_MQTT_PUBREC : TF_MQTT_PUBACK;
        c->unfinished += packet->qos > 0;
        EXPECT(c->unfinished <= c->window);
    }
    if (packet->id != 0) {
        c->acks[c->ack_count++] = ack;
    }
}

static bool read_output(client *c, size_t count)
{
    size_t at = 0;
    bool was_full = !has_room(c);
    for (tf_mqtt_header header; count > 0 && at < c->output_len; count--, at += header.size) {
        tf_mqtt_packet packet = {0};
        bool is_valid =
            tf_mqtt_header_read(tf_slice_of(c->output + at, c->output_len - at), &header).why == NULL &&
            tf_mqtt_packet_decode(tf_slice_of(c->output + at, header.size), TF_MQTT_V5, TF_MQTT_FROM_SERVER, &packet)
                    .why == NULL;
        EXPECT(is_valid);
        take_packet(c, &packet);
    }
    c->output_len -= at;
    memmove(c->output, c->output + at, c->output_len);
    if (was_full && has_room(c)) {
        tf_mqtt_session_has_room(c->session);
    }
    return at > 0;
}

static bool send_acks(client *c, size_t count)
{
    count = count < c->ack_count ? count : c->ack_count;
    for (size_t i = 0; i < count; i++) {
        c->unfinished -= c->acks[i].type != TF_MQTT_PUBREC && c->unfinished > 0;
        EXPECT(tf_mqtt_session_receive(c->session, &c->acks[i]) == TF_OK);
    }
    c->ack_count -= count;
    memmove(c->acks, c->acks + count, c->ack_count * sizeof(c->acks[0]));
    return count > 0;
}

/* Takes the next steps of its connection. False: there was none. */
static bool act(client *c, size_t reads, size_t acks)
{
    if (c->must_close) {
        disconnect(c);
    } else if (c->session == NULL && tf_mqtt_sessions_are_ready(w.broker.sessions)) {
        attach(c);
    } else if (c->session != NULL && !c->is_started && tf_mqtt_session_is_committed(c->session)) {
        c->is_started = c->is_known = true;
        tf_mqtt_session_start(c->session);
    } else if (c->is_started) {
        bool is_asking = c->asking != 0 && !c->is_asked;
        if (is_asking) {
            send_request(c);
        }
        bool has_read = read_output(c, reads);
        return send_acks(c, acks) || has_read || (is_asking && c->is_asked);
    } else {
        return false;
    }
    return true;
}

/* No time passes, so nothing here depends on a timer. */
static void settle(void)
{
    w.holds_records = false;
    delay_reads(false);
    for (bool is_busy = true; is_busy;) {
        is_busy = turn();
        for (client *c = clients; c < clients + w.client_count; c++) {
            is_busy |= act(c, SIZE_MAX, SIZE_MAX);
        }
        is_busy |= w.is_woken;
    }
}

/* -- the world ------------------------------------------------------------------------------------------------------ */

static void make_hub(void)
{
    tf_traffic_rule rule = {tf_slice_str("alarm"), {.priority = TF_PRIORITY_HIGH}, .has_priority = true};
    ck_assert(tf_traffic_rules_set(&w.traffic, tf_test_mem(), &rule, 1) == TF_OK);
    ck_assert(tf_memory_store_new(&w.store.memory, &(tf_memory_store_config){.mem = tf_test_mem()}) == TF_OK);
    w.store.inner = tf_memory_store_get(w.store.memory);
    tf_store store = stub_get(&w.store);
    tf_hub_config config = {.mem = tf_test_mem(), .rand = &w.random.rand, .store = &store, .traffic = &w.traffic};
    config.fan_out = (uint32_t)(w.seed % 2); /* with 1, the feeds fall behind too */
    ck_assert(tf_hub_new(&w.hub, &config) == TF_OK);
    tf_port_config port = {.id = {{1}}, .all_rights = true, .error = &w.port_error};
    ck_assert(tf_port_new(&w.port, w.hub, w.broker.now, &publisher, &port) == TF_OK);
    for (size_t i = 0; i < CHANNELS; i++) {
        tf_port_call call = {.hub = w.hub, .port = w.port, .promise = i + 1};
        ck_assert(tf_hub_open(&call, &(tf_args_open){.channel = tf_slice_str(channel_names[i])}) == TF_OK);
    }
    run_hub();
}

static void begin(uint64_t seed, size_t client_count)
{
    static tf_config_errors errors;
    static const uint16_t windows[] = {1, 3, 20, UINT16_MAX};
    memset(&w, 0, sizeof(w));
    memset(clients, 0, client_count * sizeof(client));
    w.seed = seed;
    w.client_count = client_count;
    w.checks = true;
    tf_test_random_init(&w.random, seed);
    tf_test_heap_init(&w.heap);
    w.broker = (tf_mqtt_broker){.rand = &w.random.rand,
                                .now = TF_SECOND,
                                .wall_ms = 1000000,
                                .wake = wake,
                                .access = &test_access,
                                .log = log_event};
    w.broker.limits = (tf_mqtt_limits){
        .retained = 100, .retained_bytes = 1u << 20, .sessions = CLIENTS_MAX, .session_expiry_s = 86400, .filters = 8};
    make_hub();
    w.broker.hub = w.hub;
    tf_config *config = NULL;
    const char *text = "[topic \"alarm/#\"]\nchannel = alarm\n[topic \"data/#\"]\nchannel = data\n";
    ck_assert(tf_config_parse(&config, "f", text, &errors) == TF_OK);
    ck_assert(tf_mqtt_routes_new(&w.broker.routes, tf_test_mem(), config->mqtt.topics, config->mqtt.topic_count,
                                 NULL) == TF_OK);
    tf_config_free(config);
    w.rows = tf_rows_new(tf_test_mem(), seed, 0);
    w.retained_rows = tf_rows_new(tf_test_mem(), seed, 0);
    for (client *c = clients; c < clients + client_count; c++) {
        (void)snprintf(c->name, sizeof(c->name), "c%d", (int)(uint8_t)(c - clients));
        c->login.identity.client_id = tf_slice_str(c->name);
        c->window = windows[below(COUNT(windows))];
        c->room = below(2) == 0 ? 60 : 4000;
        for (size_t i = 0; i < COUNT(filter_texts); i++) {
            c->qos[i] = i == SHARED ? 1 : (uint8_t)below(3);
        }
    }
    start_broker();
    settle();
}

static void end(void)
{
    stop_broker();
    tf_mqtt_routes_free(w.broker.routes);
    tf_rows_free(w.rows);
    tf_rows_free(w.retained_rows);
    tf_port_free(w.port);
    tf_hub_free(w.hub);
    tf_memory_store_free(w.store.memory);
    tf_traffic_rules_clear(&w.traffic, tf_test_mem());
    ck_assert_uint_eq(w.heap.live_bytes, 0);
}

static void expect_all_delivered(void)
{
    settle();
    for (size_t i = 1; i <= w.published; i++) {
        EXPECT(!w.messages[i].is_owed_to_group || w.messages[i].group_copies > 0);
        for (const client *c = clients; c < clients + w.client_count; c++) {
            EXPECT(c->fates[i].owed_by == 0 || c->fates[i].was_received);
        }
    }
    EXPECT(w.broker.counters.lagging_sessions == 0);
    for (size_t i = 0; i < CHANNELS; i++) {
        EXPECT(tf_hub_get_readers(w.hub, tf_slice_str(channel_names[i])).subscribers == 1);
    }
}

static void subscribe_all(size_t first, size_t end, size_t filter, uint8_t qos)
{
    for (client *c = clients + first; c < clients + end; c++) {
        c->qos[filter] = qos;
        ask(c, TF_MQTT_SUBSCRIBE, filter);
    }
    settle();
}

/* The first two clients are the members of the group. */
static void random_step(bool may_crash)
{
    client *c = &clients[below(w.client_count)];
    size_t choice = below(200);
    if (choice < 20) {
        for (size_t count = 1 + below(3); count > 0; count--) {
            queue_publish(below(COUNT(topics)), (uint8_t)below(3), below(4) == 0);
        }
        run_hub();
    } else if (choice < 110) {
        (void)act(c, below(6), below(6));
    } else if (choice < 160) {
        (void)turn();
    } else if (choice < 175 && c->is_started && c->asking == 0 && c >= clients + 2) {
        ask(c, below(3) == 0 ? TF_MQTT_UNSUBSCRIBE : TF_MQTT_SUBSCRIBE, below(SHARED));
    } else if (choice >= 175 && choice < 180 && (may_crash || c >= clients + 2)) {
        disconnect(c);
    } else if (choice >= 180 && choice < 186) {
        delay_reads(below(3) == 0);
    } else if (choice >= 186 && choice < 192) {
        w.holds_records = below(3) == 0;
    } else if (choice >= 192 && choice < 199) {
        pass(2 * TF_SECOND);
    } else if (choice == 199 && may_crash) {
        stop_broker();
        start_broker();
    }
}

static uint64_t seed_count(uint64_t usual)
{
    const char *given = getenv("SEEDS");
    return given != NULL ? strtoull(given, NULL, 10) : usual;
}

START_TEST(subscribers_get_what_the_model_owes_them)
{
    for (uint64_t seed = 0; seed < seed_count(16); seed++) {
        begin(seed, 6);
        subscribe_all(0, 2, SHARED, 1);
        for (size_t i = 1; i <= 2000; i++) {
            random_step(seed % 4 != 0);
            if (i % 1000 == 0) {
                expect_all_delivered();
            }
        }
        end();
    }
}

static uint64_t first_kept(size_t channel)
{
    tf_store_channel stored;
    ck_assert(tf_hub_find_stored(w.hub, tf_slice_str(channel_names[channel]), &stored) == TF_OK);
    return stored.first;
}

/* Appends cause a trim only some 64 messages beyond the limit, so this stands in for the periodic walk. */
static void trim_by_retention(size_t channel)
{
    tf_hub_resume_trim(w.hub, tf_slice_str(channel_names[channel]), w.channels[channel]->head + 1);
    run_hub();
}

static void trim_up_to_claims(size_t channel)
{
    const tf_slice name = tf_slice_str(channel_names[channel]);
    tf_mqtt_sessions_foresee_trim(w.broker.sessions, name, UINT64_MAX);
    tf_hub_resume_trim(w.hub, name, tf_mqtt_sessions_first_owed(w.broker.sessions, name));
    run_hub();
}

START_TEST(queues_outlive_retention_and_crashes)
{
    for (uint64_t seed = 0; seed < seed_count(8); seed++) {
        begin(seed, 6);
        w.broker.limits.max_queued = MESSAGES_MAX;
        w.broker.limits.queued_bytes = 1u << 20;
        w.has_retention = true;
        subscribe_all(0, 2, SHARED, 1);
        bool has_copied = false;
        for (size_t i = 1; i <= 2000; i++) {
            random_step(seed % 4 != 0);
            if (i % 50 == 0) {
                trim_by_retention(below(CHANNELS));
            }
            has_copied |= w.broker.counters.queued_bytes > 0;
            if (i % 1000 == 0) {
                expect_all_delivered();
            }
        }
        ck_assert(has_copied && first_kept(0) > 1);
        for (size_t i = 0; i < 2; i++) {
            pass(20 * TF_SECOND);
            settle();
        }
        ck_assert_uint_eq(w.broker.counters.queued_bytes, 0);
        end();
    }
}

/* An absent session is not owed QoS 0. */
static void leave_one_owed_little(size_t topic)
{
    expect_all_delivered();
    disconnect(&clients[2 + below(4)]);
    for (size_t count = 0; count < 80; count++) {
        publish(topic, count < 3 ? 1 : 0, false);
    }
}

/* No queue could keep more than one message if the trim passed it. */
START_TEST(trim_up_to_the_claims_loses_nothing_whatever_room_the_copies_have)
{
    bool has_copied = false;
    for (uint64_t seed = 0; seed < seed_count(12); seed++) {
        begin(seed, 6);
        w.broker.limits.max_queued = 1;
        w.broker.limits.queued_bytes = seed % 2 == 0 ? 1u << 20 : 1000;
        w.has_retention = true;
        subscribe_all(0, 2, SHARED, 1);
        for (size_t i = 1; i <= 2000; i++) {
            random_step(seed % 4 != 0);
            if (i % 250 == 0) {
                leave_one_owed_little(i / 250 % CHANNELS);
            }
            if (i % 10 == 0) {
                trim_up_to_claims(below(CHANNELS));
            }
            has_copied |= w.broker.counters.queued_bytes > 0;
            ck_assert_uint_le(w.broker.counters.queued_bytes, w.broker.limits.queued_bytes);
        }
        expect_all_delivered();
        end();
    }
    ck_assert(has_copied);
}

START_TEST(sessions_that_return_together_share_a_few_readers)
{
    begin(0, CLIENTS_MAX);
    subscribe_all(0, CLIENTS_MAX, 0, 1);
    size_t idle_bytes = w.heap.live_bytes;
    for (client *c = clients; c < clients + CLIENTS_MAX; c++) {
        disconnect(c);
    }
    for (size_t i = 0; i < 40; i++) {
        publish(1, 1, false);
    }
    ck_assert_uint_le(w.heap.live_bytes, idle_bytes + (size_t)CLIENTS_MAX * 128);
    delay_reads(true);
    for (size_t round = 0; round < 5; round++) {
        for (client *c = clients; c < clients + CLIENTS_MAX; c++) {
            (void)act(c, 0, 0);
        }
        while (turn()) {
        }
    }
    ck_assert_uint_eq(w.broker.counters.lagging_sessions, CLIENTS_MAX);
    ck_assert_uint_eq(tf_hub_get_readers(w.hub, tf_slice_str("data")).subscribers, 1 + 64);
    expect_all_delivered();
    ck_assert_uint_eq(w.heap.live_bytes, idle_bytes);
    end();
}

START_TEST(high_priority_overtakes_a_backlog_and_does_not_starve_it)
{
    begin(0, 1);
    client *c = clients;
    subscribe_all(0, 1, 0, 1);
    disconnect(c);
    c->window = 1;
    for (size_t i = 0; i < 200; i++) {
        publish(i < 100 ? 1 : 0, 1, false);
    }
    while (c->newest[0] < 200) {
        (void)turn();
        (void)act(c, 1, 1);
    }
    ck_assert(c->newest[1] >= 4 && c->newest[1] <= 6);
    expect_all_delivered();
    end();
}

START_TEST(sessions_without_messages_cause_no_writes)
{
    begin(0, 20);
    subscribe_all(0, 20, 3, 1);
    publish(1, 1, false);
    settle();
    pass(5 * TF_SECOND);
    w.holds_records = true;
    ck_assert(turn());
    ck_assert_uint_eq(tf_mqtt_records_waiting(w.broker.records), 1); /* the feed's position */
    end();
}

START_TEST(failed_allocations_leak_nothing)
{
    for (uint64_t seed = 0; seed < seed_count(6); seed++) {
        begin(seed, 6);
        subscribe_all(0, 2, SHARED, 1);
        w.checks = false;
        w.broker.limits.max_queued = (uint32_t)(seed % 3 * 4);
        w.broker.limits.queued_bytes = 3000;
        for (size_t i = 0; i < 2000; i++) {
            if (w.broker.limits.max_queued > 0 && i % 50 == 0) {
                trim_by_retention(below(CHANNELS));
            }
            tf_test_heap_fail_at(&w.heap, below(20), false);
            random_step(true);
        }
        ck_assert(w.heap.failures > 0);
        end();
    }
}

int main(void)
{
    const TTest *const tests[] = {subscribers_get_what_the_model_owes_them,
                                  queues_outlive_retention_and_crashes,
                                  trim_up_to_the_claims_loses_nothing_whatever_room_the_copies_have,
                                  sessions_that_return_together_share_a_few_readers,
                                  high_priority_overtakes_a_backlog_and_does_not_starve_it,
                                  sessions_without_messages_cause_no_writes,
                                  failed_allocations_leak_nothing,
                                  NULL};
    return tf_test_run_waiting("mqtt/sessions", tests);
}
