/* Three brokers share one log of records. Devices move between them while the brokers read that log late, lose it, freeze
 * and crash. SEEDS=N in the environment runs more seeds. */
#include <stdio.h>
#include <stdlib.h>

#include "node/config/config.h"
#include "node/lab/sim/support.h"
#include "node/mqtt/roaming.h"
#include "node/mqtt/session.h"
#include "node/store/memory/memory.h"
#include "tests/support/check_main.h"
#include "tests/support/mqtt_table.h"

#define RELAYS 3u
#define DEVICES 3u
#define CONNS 1024u
#define LOG_MAX 40000u
#define OUTPUT_MAX 4096u
#define IDS 4096u
#define ALL_KINDS ((1u << TF_ROW_KINDS) - 1)

struct tf_mqtt_login {
    tf_mqtt_identity identity;
    void *owner;
    uint8_t name;
};

typedef struct request {
    size_t relay;
    unsigned run;
    uint64_t ticket;
    tf_slice bytes;
} request;

typedef struct relay {
    tf_mqtt_broker broker;
    tf_rows *rows, *retained_rows;
    tf_test_table retained_table;
    tf_mqtt_records *retained_records;
    request unsent[512];
    size_t unsent_count;
    size_t position; /* in the log */
    tf_mqtt_login *checked[CONNS];
    size_t checked_count;
    tf_time deadline;
    unsigned run;
    bool is_up, is_cut, is_frozen, is_woken;
} relay;

/* A connection that its device has given up stays half open. */
typedef struct conn {
    tf_mqtt_client *client;
    relay *relay;
    struct device *device;
    bool is_accepted, was_frozen;
    unsigned wills;
    size_t len;
    uint8_t output[OUTPUT_MAX];
} conn;

/* It publishes numbers at QoS 2, one at a time, and is sent numbers at QoS 2. */
typedef struct device {
    uint8_t name;
    conn *conn;
    bool has_session, is_subscribed;
    uint32_t published, received, completed, stored;
    uint32_t commands_sent, commands_got;
    uint32_t newest_online; /* the connection of its last stored "online" */
    bool holds_id[IDS];
} device;

static struct {
    uint64_t seed;
    tf_test_random random;
    tf_test_heap heap;
    tf_memory_store *store;
    tf_hub *hub;
    tf_mqtt_routes *routes;
    tf_time now;
    request log[LOG_MAX];
    size_t log_count;
    relay relays[RELAYS];
    device devices[DEVICES];
    conn conns[CONNS];
    size_t conn_count;
    tf_port *port;
    tf_err port_error;
    tf_channel *channel;
    uint64_t audited;
    bool is_damaged; /* so sessions and commands may be lost or repeated */
} w;

#define EXPECT(condition) ((condition) ? (void)0 : ck_abort_msg("seed %d: %s", (int)w.seed, #condition))

static size_t below(size_t bound)
{
    return (size_t)tf_test_random_below(&w.random, bound);
}

/* -- in place of logins.c: everybody may do everything -------------------------------------------------------------- */

static tf_err login_restore(tf_mqtt_login **out, tf_mqtt_logins *logins, tf_mqtt_proof proof,
                            const tf_mqtt_credentials *stored)
{
    (void)logins;
    tf_mqtt_login *login = *out = calloc(1, sizeof(*login));
    ck_assert(login != NULL);
    login->name = stored->client_id.data[0];
    login->identity =
        (tf_mqtt_identity){.proof = proof, .client_id = tf_slice_of(&login->name, 1), .expires_ms = INT64_MAX};
    return TF_OK;
}

static tf_mqtt_login *login_start(tf_mqtt_logins *logins, const tf_mqtt_credentials *credentials, void *owner)
{
    relay *r = (relay *)(void *)logins;
    tf_mqtt_login **slot = &r->checked[r->checked_count++];
    (void)login_restore(slot, logins, TF_MQTT_ANONYMOUS, credentials);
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
    relay *r = (relay *)(void *)logins;
    if (r->checked_count == 0) {
        return false;
    }
    *owner = r->checked[--r->checked_count]->owner;
    *problem = NULL;
    return true;
}

static void login_release(tf_mqtt_login *login)
{
    for (relay *r = w.relays; r < w.relays + RELAYS; r++) {
        for (size_t i = 0; i < r->checked_count; i++) {
            if (r->checked[i] == login) {
                r->checked[i] = r->checked[--r->checked_count];
            }
        }
    }
    free(login);
}

static const tf_mqtt_identity *login_identity(const tf_mqtt_login *login)
{
    return &login->identity;
}

static const char *login_recheck(tf_mqtt_login *login)
{
    (void)login;
    return NULL;
}

static bool may_use(tf_mqtt_login *login, tf_slice channel, tf_slice topic)
{
    return login != NULL && channel.len > 0 && topic.len > 0;
}

static bool may_subscribe(tf_mqtt_login *login, const tf_mqtt_routes *routes, tf_slice filter)
{
    return login != NULL && routes != NULL && filter.len > 0;
}

static const tf_mqtt_access test_access = {.start = login_start,
                                           .run = login_run,
                                           .next = login_next,
                                           .restore = login_restore,
                                           .release = login_release,
                                           .identity = login_identity,
                                           .recheck = login_recheck,
                                           .may_publish = may_use,
                                           .may_read = may_use,
                                           .may_subscribe = may_subscribe};

/* -- the channel. A body is a letter for its kind, the device's name and a number. ----------------------------------- */

typedef struct body {
    uint16_t kind, name;
    uint32_t number;
} body;

static void audit_message(body b)
{
    device *d = &w.devices[b.name - 'a'];
    if (b.kind == 'u') {
        EXPECT(b.number == d->stored++);
    } else if (b.kind == 'o' && b.number > d->newest_online) {
        d->newest_online = b.number;
    } else if (b.kind == 'w') {
        conn *c = &w.conns[b.number];
        EXPECT(++c->wills == 1);
        EXPECT(b.number >= d->newest_online);
        EXPECT(c->client == NULL || tf_mqtt_client_is_closed(c->client) || c->relay->is_frozen || c->was_frozen ||
               c != d->conn);
    }
}

static void run_hub(void)
{
    tf_store store = tf_memory_store_get(w.store);
    tf_stored stored;
    while (tf_hub_run(w.hub, w.now, (int64_t)(w.now / TF_MS))) {
    }
    while (w.channel != NULL && w.audited < w.channel->head) {
        body b;
        ck_assert(store.table->read(store.ctx, w.channel->number, ++w.audited, &stored) == TF_STORE_HERE);
        memcpy(&b, stored.body.data, sizeof(b));
        audit_message(b);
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
    (void)port, (void)promise, (void)result;
    w.channel = channel;
    *kept = true;
    return TF_OK;
}

static void command(device *d)
{
    char id[24];
    char meta[48];
    body b = {'c', d->name, d->commands_sent++};
    (void)snprintf(id, sizeof(id), "%c%u", d->name, b.number);
    (void)snprintf(meta, sizeof(meta), "{\"topic\":\"%c\",\"qos\":2}", d->name);
    tf_port_call call = {.hub = w.hub, .port = w.port, .channel = w.channel};
    tf_args_send send = {
        .client_id = tf_slice_str(id), .body = {(const uint8_t *)&b, sizeof(b)}, .meta = tf_slice_str(meta)};
    ck_assert(tf_hub_send(&call, &send) == TF_OK);
    run_hub();
}

/* -- devices -------------------------------------------------------------------------------------------------------- */

static uint8_t *append(void *owner, size_t size)
{
    conn *c = owner;
    ck_assert(c->len + size <= OUTPUT_MAX);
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
    (void)owner, (void)credentials;
    room[0] = 0;
}

static void enter(relay *r)
{
    r->broker.now = w.now;
    r->broker.wall_ms = (int64_t)(w.now / TF_MS);
    tf_port_set_clock(w.hub, w.now);
}

static void send_packet(conn *c, const tf_mqtt_packet *packet)
{
    uint8_t bytes[64];
    tf_writer out;
    tf_wr_init(&out, bytes, sizeof(bytes));
    tf_mqtt_packet_write(&out, packet, TF_MQTT_V311);
    enter(c->relay);
    tf_mqtt_client_feed(c->client, tf_slice_of(bytes, tf_wr_len(&out)));
}

static void send_message(conn *c, uint16_t id, uint8_t qos, body b)
{
    send_packet(c, &(tf_mqtt_packet){.type = TF_MQTT_PUBLISH,
                                     .id = id,
                                     .qos = qos,
                                     .topic = tf_slice_str("up"),
                                     .payload = {(const uint8_t *)&b, sizeof(b)}});
}

static void send_number(device *d)
{
    if (d->received == d->published) {
        send_packet(d->conn, &(tf_mqtt_packet){.type = TF_MQTT_PUBREL, .id = 1});
    } else {
        send_message(d->conn, 1, 2, (body){'u', d->name, d->received});
    }
}

static void hang_up(conn *c)
{
    enter(c->relay);
    tf_mqtt_client_free(c->client);
    c->client = NULL;
    if (c->device->conn == c) {
        c->device->conn = NULL;
    }
}

/* A device ignores the connections that it has given up, so one that is still waiting for CONNACK is closed. */
static void dial(device *d, relay *r)
{
    static const tf_mqtt_transport transport = {append, has_room, has_input, changed, vouch};
    if (!r->is_up || r->is_frozen || w.conn_count == CONNS ||
        (d->conn != NULL && !d->conn->is_accepted && d->conn->relay->is_frozen)) {
        return;
    }
    if (d->conn != NULL && !d->conn->is_accepted) {
        hang_up(d->conn);
    }
    body will = {'w', d->name, (uint32_t)w.conn_count};
    conn *c = d->conn = &w.conns[w.conn_count++];
    enter(r);
    *c = (conn){.relay = r, .device = d, .client = tf_mqtt_client_new(r->broker.clients, &transport, c, NULL)};
    send_packet(c, &(tf_mqtt_packet){.type = TF_MQTT_CONNECT,
                                     .connect = {.version = TF_MQTT_V311,
                                                 .client_id = tf_slice_of(&d->name, 1),
                                                 .has_will = true,
                                                 .will_qos = 1,
                                                 .will_topic = tf_slice_str("up"),
                                                 .will_payload = {(const uint8_t *)&will, sizeof(will)}}});
}

static void take_connack(device *d, const tf_mqtt_packet *packet)
{
    const uint8_t filter[] = {0, 1, d->name, 2};
    EXPECT(packet->session_present || !d->has_session || w.is_damaged);
    d->has_session = d->conn->is_accepted = true;
    send_message(d->conn, 2, 1, (body){'o', d->name, (uint32_t)(d->conn - w.conns)});
    if (!d->is_subscribed) {
        send_packet(d->conn, &(tf_mqtt_packet){.type = TF_MQTT_SUBSCRIBE, .id = 3, .payload = {filter, 4}});
    }
    if (d->completed < d->published) {
        send_number(d);
    }
}

static void take_packet(device *d, const tf_mqtt_packet *packet)
{
    body b;
    if (packet->type == TF_MQTT_CONNACK && packet->reason == TF_MQTT_SUCCESS) {
        take_connack(d, packet);
    } else if (packet->type == TF_MQTT_SUBACK) {
        d->is_subscribed = true;
    } else if (packet->type == TF_MQTT_PUBREC) {
        d->received++;
        send_number(d);
    } else if (packet->type == TF_MQTT_PUBCOMP) {
        d->completed++;
    } else if (packet->type == TF_MQTT_PUBLISH) {
        memcpy(&b, packet->payload.data, sizeof(b));
        EXPECT(w.is_damaged || d->holds_id[packet->id % IDS] || b.number == d->commands_got++);
        d->holds_id[packet->id % IDS] = true;
        if (!w.is_damaged) {
            send_packet(d->conn, &(tf_mqtt_packet){.type = TF_MQTT_PUBREC, .id = packet->id});
        }
    } else if (packet->type == TF_MQTT_PUBREL) {
        d->holds_id[packet->id % IDS] = false;
        send_packet(d->conn, &(tf_mqtt_packet){.type = TF_MQTT_PUBCOMP, .id = packet->id});
    }
}

static void read_output(device *d)
{
    conn *c = d->conn;
    if (c == NULL || c->relay->is_frozen) {
        return;
    }
    for (size_t at = 0; at < c->len;) {
        tf_mqtt_header header;
        tf_mqtt_packet packet;
        ck_assert(tf_mqtt_header_read(tf_slice_of(c->output + at, c->len - at), &header).why == NULL);
        tf_slice bytes = tf_slice_of(c->output + at, header.size);
        ck_assert(tf_mqtt_packet_decode(bytes, TF_MQTT_V311, TF_MQTT_FROM_SERVER, &packet).why == NULL);
        at += header.size;
        take_packet(d, &packet);
    }
    c->len = 0;
    if (tf_mqtt_client_is_closed(c->client)) {
        hang_up(c);
    } else {
        tf_mqtt_client_has_room(c->client);
    }
}

/* -- relays --------------------------------------------------------------------------------------------------------- */

static const tf_rows *table_rows(void *ctx)
{
    return ((const relay *)ctx)->rows;
}

static tf_err table_request(void *ctx, tf_slice bytes, uint64_t ticket)
{
    relay *r = ctx;
    r->unsent[r->unsent_count++] =
        (request){(size_t)(r - w.relays), r->run, ticket, tf_slice_of(tf_test_exact(bytes), bytes.len)};
    return TF_OK;
}

static void commit(relay *r)
{
    for (size_t i = 0; i < r->unsent_count && !r->is_cut; i++) {
        ck_assert(w.log_count < LOG_MAX);
        w.log[w.log_count++] = r->unsent[i];
    }
    if (!r->is_cut) {
        r->unsent_count = 0;
    }
}

static void read_log(relay *r, size_t count)
{
    for (; r->is_up && !r->is_cut && !r->is_frozen && count > 0 && r->position < w.log_count; count--) {
        const request *next = &w.log[r->position++];
        uint32_t outcome = tf_mqtt_request_apply(r->rows, next->bytes, 0);
        for (tf_row_change change; tf_rows_next_change(r->rows, &change);) {
            tf_mqtt_records_changed(r->broker.records, &change);
        }
        if (&w.relays[next->relay] == r && next->run == r->run) {
            tf_mqtt_records_answer(r->broker.records, next->ticket, TF_TABLE_APPLIED, outcome);
        }
    }
}

static void wake_records(void *ctx)
{
    ((relay *)ctx)->is_woken = true;
}

static void wake(tf_mqtt_broker *broker)
{
    wake_records(broker->owner);
}

static void log_event(tf_mqtt_broker *broker, tf_mqtt_log_level level, const char *event,
                      const tf_mqtt_log_field *fields, size_t count)
{
    (void)broker, (void)event, (void)fields, (void)count;
    EXPECT(level != TF_MQTT_LOG_ERROR);
}

/* Only when the broker has asked for it, so that a missing wake-up shows. */
static void turn(relay *r)
{
    tf_mqtt_broker *broker = &r->broker;
    if (!r->is_up || r->is_frozen || (!r->is_woken && w.now < r->deadline)) {
        return;
    }
    enter(r);
    r->is_woken = false;
    r->deadline = tf_mqtt_roaming_run(broker->roaming);
    r->deadline = tf_time_min(r->deadline, tf_mqtt_records_run(broker->records, w.now));
    r->deadline = tf_time_min(r->deadline, tf_mqtt_retained_run(broker->retained));
    r->deadline = tf_time_min(r->deadline, tf_mqtt_clients_run(broker->clients));
    r->deadline = tf_time_min(r->deadline, tf_mqtt_sessions_run(broker->sessions));
    run_hub();
}

static void start(relay *r)
{
    tf_mqtt_broker *broker = &r->broker;
    tf_mqtt_records_config config = {.mem = tf_test_mem(),
                                     .node_id = {{(uint8_t)(r - w.relays + 1)}},
                                     .wake = wake_records,
                                     .ctx = r,
                                     .table = {table_rows, table_request, tf_test_table_digest, r}};
    *broker =
        (tf_mqtt_broker){.mem = &w.heap.mem,
                         .rand = &w.random.rand,
                         .hub = w.hub,
                         .limits = {.sessions = 100, .session_expiry_s = UINT32_MAX / 2, .filters = 4, .max_body = 99},
                         .routes = w.routes,
                         .access = &test_access,
                         .logins = (tf_mqtt_logins *)(void *)r,
                         .owner = r,
                         .wake = wake,
                         .log = log_event};
    r->run++;
    r->is_up = r->is_woken = true;
    r->is_cut = r->is_frozen = false;
    enter(r);
    r->retained_records = tf_test_records(&r->retained_table, config, r->retained_rows);
    ck_assert(tf_mqtt_records_new(&broker->records, &config) == TF_OK);
    read_log(r, SIZE_MAX);
    ck_assert(tf_mqtt_retained_new(&broker->retained, broker, r->retained_records) == TF_OK);
    ck_assert(tf_mqtt_sessions_new(&broker->sessions, broker, tf_mqtt_clients_end_session) == TF_OK);
    broker->roaming = tf_mqtt_roaming_new(broker);
    broker->clients = tf_mqtt_clients_new(broker);
}

/* Some of the requests on their way are still committed. */
static void crash(relay *r)
{
    size_t kept = r->is_cut ? 0 : below(r->unsent_count + 1);
    while (r->unsent_count > kept) {
        free((void *)(uintptr_t)r->unsent[--r->unsent_count].bytes.data);
    }
    commit(r);
    for (conn *c = w.conns; c < w.conns + w.conn_count; c++) {
        if (c->relay == r && c->client != NULL) {
            hang_up(c);
        }
    }
    tf_mqtt_roaming_free(r->broker.roaming);
    tf_mqtt_sessions_free(r->broker.sessions);
    tf_mqtt_clients_free(r->broker.clients);
    tf_mqtt_retained_free(r->broker.retained);
    tf_mqtt_records_free(r->retained_records);
    tf_mqtt_records_free(r->broker.records);
    r->is_up = false;
    run_hub();
}

static void freeze(relay *r, bool is_frozen)
{
    r->is_frozen = is_frozen;
    for (conn *c = w.conns; c < w.conns + w.conn_count; c++) {
        c->was_frozen |= is_frozen && c->relay == r;
    }
}

/* -- runs ----------------------------------------------------------------------------------------------------------- */

static void pass(tf_time span)
{
    w.now += span;
    for (relay *r = w.relays; r < w.relays + RELAYS; r++) {
        turn(r);
    }
}

static void run_all(tf_time span, tf_time step)
{
    for (tf_time end = w.now + span; w.now < end;) {
        pass(step);
        for (relay *r = w.relays; r < w.relays + RELAYS; r++) {
            commit(r);
            read_log(r, SIZE_MAX);
        }
        for (device *d = w.devices; d < w.devices + DEVICES; d++) {
            read_output(d);
        }
    }
}

static void random_fault(relay *r)
{
    size_t choice = below(8);
    if (!r->is_up) {
        start(r);
    } else if (choice == 0) {
        crash(r);
    } else if (choice < 3) {
        r->is_cut = choice == 1 || r->is_cut;
        freeze(r, choice == 2);
    } else if (choice == 3) {
        run_all(below(16) * TF_SECOND, 400 * TF_MS);
    } else {
        r->is_cut = false;
        freeze(r, false);
    }
}

static void random_step(void)
{
    relay *r = &w.relays[below(RELAYS)];
    device *d = &w.devices[below(DEVICES)];
    conn *any = &w.conns[w.conn_count == 0 ? 0 : w.conn_count - 1 - below(w.conn_count < 8 ? w.conn_count : 8)];
    size_t choice = below(1000);
    if (choice < 250) {
        turn(r);
    } else if (choice < 420) {
        commit(r);
    } else if (choice < 650) {
        read_log(r, 1 + below(8));
    } else if (choice < 800) {
        read_output(d);
    } else if (choice < 900) {
        pass(below(4) == 0 ? below(400) * TF_MS : TF_MS);
    } else if (choice < 920 && d->is_subscribed && d->commands_sent < d->commands_got + 20) {
        command(d);
    } else if (choice < 960 && d->conn != NULL && d->conn->is_accepted && !d->conn->relay->is_frozen &&
               d->completed == d->published) {
        d->published++;
        send_number(d);
    } else if (choice >= 960 && (choice < 965 || (choice < 990 && d->conn == NULL))) {
        dial(d, r);
    } else if (choice >= 990 && choice < 993 && any->client != NULL && !any->relay->is_frozen) {
        hang_up(any);
    } else if (choice >= 993) {
        random_fault(r);
    }
}

static void begin(uint64_t seed)
{
    static const tf_port_binding binding = {
        .wake = port_wake, .sent = port_count, .processed = port_count, .opened = port_opened};
    memset(&w, 0, sizeof(w));
    w.seed = seed;
    w.now = TF_SECOND;
    tf_test_random_init(&w.random, seed);
    tf_test_heap_init(&w.heap);
    ck_assert(tf_memory_store_new(&w.store, &(tf_memory_store_config){.mem = tf_test_mem()}) == TF_OK);
    tf_store store = tf_memory_store_get(w.store);
    tf_hub_config hub = {.mem = tf_test_mem(), .rand = &w.random.rand, .store = &store};
    ck_assert(tf_hub_new(&w.hub, &hub) == TF_OK &&
              tf_mqtt_routes_new(&w.routes, tf_test_mem(), NULL, 0, NULL) == TF_OK);
    tf_port_config port = {.all_rights = true, .max_message = TF_MESSAGE_MAX, .error = &w.port_error};
    ck_assert(tf_port_new(&w.port, w.hub, w.now, &binding, &port) == TF_OK);
    tf_port_call call = {.hub = w.hub, .port = w.port, .promise = 1};
    ck_assert(tf_hub_open(&call, &(tf_args_open){.channel = tf_slice_str("mqtt")}) == TF_OK);
    run_hub();
    for (size_t i = 0; i < DEVICES; i++) {
        w.devices[i].name = (uint8_t)('a' + i);
    }
    for (relay *r = w.relays; r < w.relays + RELAYS; r++) {
        r->rows = tf_rows_new(tf_test_mem(), 1, ALL_KINDS);
        r->retained_rows = tf_rows_new(tf_test_mem(), 1, 0);
        start(r);
    }
}

static void end(void)
{
    for (relay *r = w.relays; r < w.relays + RELAYS; r++) {
        if (r->is_up) {
            crash(r);
        }
        tf_rows_free(r->rows);
        tf_rows_free(r->retained_rows);
    }
    EXPECT(w.heap.live_blocks == 0);
    for (size_t i = 0; i < w.log_count; i++) {
        free((void *)(uintptr_t)w.log[i].bytes.data);
    }
    tf_port_free(w.port);
    tf_mqtt_routes_free(w.routes);
    tf_hub_free(w.hub);
    tf_memory_store_free(w.store);
}

static void heal(void)
{
    for (relay *r = w.relays; r < w.relays + RELAYS; r++) {
        r->is_cut = false;
        freeze(r, false);
        if (!r->is_up) {
            start(r);
        }
    }
    run_all(2 * TF_SECOND, 50 * TF_MS);
}

static void expect_all_delivered_at(relay *r)
{
    for (device *d = w.devices; d < w.devices + DEVICES; d++) {
        dial(d, r);
    }
    run_all(4 * TF_SECOND, 20 * TF_MS);
    for (device *d = w.devices; d < w.devices + DEVICES; d++) {
        EXPECT(d->conn != NULL && d->conn->is_accepted && d->conn->relay == r);
        EXPECT(d->commands_got == d->commands_sent && d->stored == d->published && d->completed == d->published);
    }
    for (const relay *other = w.relays; other < w.relays + RELAYS; other++) {
        EXPECT(!other->is_up || other->is_cut || other->broker.counters.clients == (other == r ? DEVICES : 0));
        EXPECT(!other->is_up || other->is_cut || other->broker.counters.sessions == (other == r ? DEVICES : 0));
    }
}

static uint64_t seed_count(uint64_t usual)
{
    const char *given = getenv("SEEDS");
    return given != NULL ? strtoull(given, NULL, 10) : usual;
}

START_TEST(sessions_follow_their_devices_and_no_will_follows_a_newer_connection)
{
    for (uint64_t seed = 0; seed < seed_count(12); seed++) {
        const conn *last[DEVICES];
        begin(seed);
        for (size_t i = 0; i < 8000; i++) {
            random_step();
        }
        heal();
        expect_all_delivered_at(w.relays);
        for (size_t i = 0; i < DEVICES; i++) {
            last[i] = w.devices[i].conn;
        }
        if (seed % 2 == 0) {
            crash(w.relays);
        } else {
            w.relays->is_cut = true;
        }
        run_all(20 * TF_SECOND, 200 * TF_MS);
        for (size_t i = 0; i < DEVICES; i++) {
            EXPECT(last[i]->wills == 1);
        }
        heal();
        expect_all_delivered_at(w.relays + 1);
        end();
    }
}

static bool has_position(const relay *r)
{
    return tf_mqtt_records_has(w.relays[1].broker.records, tf_mqtt_records_relay(r->broker.records),
                               TF_MQTT_RECORD_POSITION, tf_slice_str("mqtt"));
}

START_TEST(records_of_a_relay_that_stays_away_are_removed_and_it_can_return)
{
    begin(1);
    expect_all_delivered_at(w.relays);
    ck_assert(tf_mqtt_records_put(w.relays->broker.records, TF_MQTT_RECORD_QUEUED, tf_slice_str("a copy"),
                                  tf_slice_str("1")) == TF_OK);
    run_all(TF_SECOND, 100 * TF_MS);
    ck_assert(has_position(w.relays));
    w.relays->is_cut = true;
    run_all(3700 * TF_SECOND, TF_SECOND);
    const tf_rows *rows = w.relays[1].rows;
    ck_assert_uint_eq(tf_rows_count(rows, TF_MQTT_RECORD_SESSION), DEVICES);
    ck_assert_uint_eq(tf_rows_count(rows, TF_MQTT_RECORD_FILTER), DEVICES);
    ck_assert_uint_eq(tf_rows_count(rows, TF_MQTT_RECORD_WILL), 0);
    ck_assert_uint_eq(tf_rows_count(rows, TF_MQTT_RECORD_CLAIM), DEVICES + RELAYS - 1);
    ck_assert_uint_eq(tf_rows_count(rows, TF_MQTT_RECORD_QUEUED), 0);
    ck_assert(!has_position(w.relays));
    command(w.devices);
    heal();
    expect_all_delivered_at(w.relays);
    ck_assert_uint_eq(tf_rows_count(rows, TF_MQTT_RECORD_OUTBOUND), DEVICES);
    ck_assert(has_position(w.relays));
    ck_assert_uint_eq(tf_rows_count(rows, TF_MQTT_RECORD_CLAIM), DEVICES + RELAYS);
    end();
}

static tf_err copy_damaged(void *ctx, tf_slice key, tf_slice value)
{
    uint8_t *bytes = tf_test_exact(value);
    size_t len = below(4) == 0 ? below(value.len + 1) : value.len;
    for (size_t flips = below(3); flips > 0 && len > 0; flips--) {
        bytes[below(len)] ^= (uint8_t)(1u << below(8));
    }
    tf_err err =
        tf_mqtt_records_put(w.relays->broker.records, *(const tf_mqtt_record_kind *)ctx, key, tf_slice_of(bytes, len));
    free(bytes);
    return err;
}

START_TEST(damaged_records_of_another_relay_lock_no_device_out)
{
    static tf_mqtt_record_kind kinds[] = {TF_MQTT_RECORD_OUTBOUND, TF_MQTT_RECORD_POSITION, TF_MQTT_RECORD_FILTER,
                                          TF_MQTT_RECORD_CLAIM};
    for (uint64_t seed = 0; seed < seed_count(20); seed++) {
        begin(seed);
        expect_all_delivered_at(w.relays);
        w.is_damaged = true;
        for (size_t i = 0; i < 2 * (size_t)DEVICES; i++) {
            command(&w.devices[i % DEVICES]);
        }
        run_all(20 * TF_MS, 10 * TF_MS);
        for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
            ck_assert(tf_mqtt_records_each(w.relays->broker.records, kinds[i], copy_damaged, &kinds[i]) == TF_OK);
        }
        (void)tf_mqtt_records_run(w.relays->broker.records, w.now);
        commit(w.relays);
        crash(w.relays);
        for (device *d = w.devices; d < w.devices + DEVICES; d++) {
            dial(d, w.relays + 1);
        }
        run_all(6 * TF_SECOND, 100 * TF_MS);
        for (const device *d = w.devices; d < w.devices + DEVICES; d++) {
            EXPECT(d->conn != NULL && d->conn->is_accepted);
        }
        end();
    }
}

int main(void)
{
    const TTest *const tests[] = {sessions_follow_their_devices_and_no_will_follows_a_newer_connection,
                                  records_of_a_relay_that_stays_away_are_removed_and_it_can_return,
                                  damaged_records_of_another_relay_lock_no_device_out, NULL};
    return tf_test_run_waiting("mqtt/roaming", tests);
}
