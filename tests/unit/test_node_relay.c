/* Whole relays in one process, on virtual hosts. Freeing the world fails if one has left an event behind. */
#include <jansson.h>
#include <stdarg.h>

#include "node/lab/sim/host.h"
#include "node/lab/sim/support.h"
#include "node/relay/group/peers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/node_api.h"
#include "node/runtime/peer.h"
#include "paths/listener.h"
#include "tests/support/admin_call.h"
#include "tests/support/check_main.h"
#include "tests/support/remove_tree.h"

#define OK(call) ck_assert_int_eq((call), TF_OK)
#define HAS(text, part) ck_assert_msg(strstr(text, part) != NULL, "no %s in %.1500s", part, text)
#define DEPOT "[listen]\naddress = 0.0.0.0:7420\n"
#define FRONTS "[mqtt]\naddress = 0.0.0.0:1883\n[websocket]\naddress = 0.0.0.0:8080\n[admin]\naddress = 0.0.0.0:7421\n"

typedef struct machine {
    const char *name;
    tf_test_heap heap;
    sim_host *host;
    sim_interface *eth0;
    char file[128];
    tf_daemon_options options;
    tf_daemon_failure failure;
    tf_daemon *relay;
    char steps[16];
    char logged[32768];
    char reply[65536];
} machine;

static char directory[64];
static sim_world *world;
static machine machines[2];
static machine *const depot = &machines[0];
static machine *const car = &machines[1];

static void on_log(void *user, tf_log_level level, const char *line)
{
    (void)level;
    machine *m = user;
    size_t len = strlen(m->logged);
    (void)snprintf(m->logged + len, sizeof(m->logged) - len, "%s\n", line);
}

static void on_step(void *ctx, tf_daemon *relay, tf_daemon_step step)
{
    static const char letters[] = {[TF_DAEMON_OPENING_STORE] = 's', [TF_DAEMON_NODE_CREATED] = 'n',
                                   [TF_DAEMON_RELOADING] = 'r',     [TF_DAEMON_RELOADED] = '+',
                                   [TF_DAEMON_RELOAD_FAILED] = '-', [TF_DAEMON_FREEING_NODE] = 'f'};
    machine *m = ctx;
    ck_assert((tf_daemon_node(relay) == NULL) == (step == TF_DAEMON_OPENING_STORE));
    m->steps[strlen(m->steps)] = letters[step];
}

/* The text continues the [node] section. */
__attribute__((format(printf, 2, 3))) static void configure(const machine *m, const char *format, ...)
{
    va_list args;
    FILE *file = fopen(m->file, "we");
    ck_assert_ptr_nonnull(file);
    (void)fprintf(file, "[store]\nkind = memory\n[node]\nname = %s\ndata = %s/%s\n", m->name, directory, m->name);
    va_start(args, format);
    (void)vfprintf(file, format, args);
    va_end(args);
    ck_assert_int_eq(fclose(file), 0);
}

static tf_err start(machine *m)
{
    sim_host_enter(m->host);
    memset(m->steps, 0, sizeof(m->steps));
    m->logged[0] = '\0';
    return tf_daemon_open(&m->relay, &m->options, &m->failure);
}

static void must_start(machine *m)
{
    ck_assert_msg(start(m) == TF_OK, "%s", m->failure.why);
}

static void stop(machine *m)
{
    sim_host_enter(m->host);
    tf_daemon_free(m->relay);
    m->relay = NULL;
    ck_assert_uint_eq(m->heap.live_blocks, 0);
}

static void begin(void)
{
    (void)snprintf(directory, sizeof(directory), "/tmp/twofold-relay-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(directory));
    world = sim_world_new(1);
    for (machine *m = machines; m <= car; m++) {
        *m =
            (machine){.name = m == car ? "car" : "depot",
                      .options = {.flags.config_path = m->file, .no_admin_socket = true, .on_step = on_step, .ctx = m}};
        tf_test_heap_init(&m->heap);
        m->host = sim_host_new(world, &m->heap.mem, m);
        m->eth0 = sim_interface_new(m->host, "eth0");
        sim_world_add_name(world, m->name, m->eth0);
        (void)snprintf(m->file, sizeof(m->file), "%s/%s.conf", directory, m->name);
        OK(tf_log_new_callback(&m->options.log, TF_LOG_INFO, on_log, m));
    }
    net *wire = sim_wire_net(sim_wire_new(car->eth0, depot->eth0));
    for (unsigned side = 0; side < NET_ENDS; side++) {
        net_path_of(wire, side)->delay = net_pipe_of(wire, side)->delay = 20 * TF_MS;
    }
}

static void end(void)
{
    for (machine *m = machines; m <= car; m++) {
        stop(m);
        tf_log_free(m->options.log);
    }
    sim_world_free(world);
    ck_assert_int_eq(tf_test_remove_tree(directory), 0);
}

/* Runs both relays, then enters the host of `m`. */
static void run(const machine *m, tf_time span)
{
    const tf_time until = sim_world_now(world) + span;
    sim_host_wake_at(m->host, 0);
    for (const sim_host *host; (host = sim_world_next(world, until)) != NULL;) {
        tf_daemon *relay = ((machine *)sim_host_user(host))->relay;
        if (relay == NULL) {
            continue;
        }
        do {
            tf_daemon_run(relay, 0);
        } while (tf_node_inspect(tf_daemon_node(relay)).awake);
    }
    sim_host_enter(m->host);
}

/* Returns the HTTP status. The body is in m->reply. */
static int ask(machine *m, const char *request)
{
    tf_test_admin_call call;
    sim_host_enter(m->host);
    tf_test_admin_start(&call, m->relay, request);
    run(m, TF_SECOND);
    ck_assert(tf_test_admin_poll(&call));
    int status = call.status;
    (void)snprintf(m->reply, sizeof(m->reply), "%s", call.body);
    tf_test_admin_clear(&call);
    return status;
}

static void enroll_car(const char *sections)
{
    ck_assert_int_eq(ask(depot, "POST /api/v1/invite?name=car&address=depot:7420"), 200);
    json_t *result = json_loads(depot->reply, 0, NULL);
    configure(car, DEPOT "[peer \"depot\"]\nticket = %s\n%s", json_string_value(json_object_get(result, "ticket")),
              sections);
    json_decref(result);
    must_start(car);
    run(car, 5 * TF_SECOND);
}

/* A TCP connection from the car's host. */
static int send_to_depot(uint16_t port, const char *text)
{
    const tf_address address = sim_interface_address(depot->eth0, port);
    sim_host_enter(car->host);
    int fd = tf_os->socket(AF_INET, SOCK_STREAM, 0);
    ck_assert(tf_os->connect(fd, &address) != 0 && errno == EINPROGRESS);
    run(car, TF_SECOND);
    ck_assert_int_eq(tf_os->send(fd, text, strlen(text)), (ssize_t)strlen(text));
    run(car, TF_SECOND);
    return fd;
}

START_TEST(relay_failed_open_names_its_stage_and_leaves_nothing)
{
    static const struct {
        const char *text;
        const char *service;
        tf_daemon_stage stage;
        bool is_logged;
        const char *why;
        const char *steps;
    } rows[] = {
        {"nonsense\n", NULL, TF_DAEMON_CONFIG, true, "depot.conf:6", ""},
        {DEPOT, "nonsense", TF_DAEMON_FLAGS, false, "--service", ""},
        {"key = /dev/null/key\n", NULL, TF_DAEMON_IDENTITY, false, "/dev/null", ""},
        {"[listen]\naddress = 192.0.2.1:7420\n", NULL, TF_DAEMON_LISTENERS, false, "192.0.2.1", "snf"},
        {DEPOT "[mqtt]\naddress = 0.0.0.0:7420\n", NULL, TF_DAEMON_FRONTS, false, "MQTT", "snf"},
        {DEPOT FRONTS "token_file = /dev/null/token\n[log]\nformat = json\n", NULL, TF_DAEMON_FRONTS, true,
         "token_file", "snf"},
    };
    begin();
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        configure(depot, "%s", rows[i].text);
        depot->options.flags.services[0] = rows[i].service;
        depot->options.flags.service_count = rows[i].service != NULL;
        ck_assert_int_ne(start(depot), TF_OK);
        HAS(depot->failure.why, rows[i].why);
        ck_assert_int_eq(depot->failure.stage, rows[i].stage);
        ck_assert_int_eq(depot->failure.is_logged, rows[i].is_logged);
        ck_assert_int_eq(strstr(depot->logged, rows[i].why) != NULL, rows[i].is_logged);
        ck_assert_str_eq(depot->steps, rows[i].steps);
        ck_assert(depot->relay == NULL && depot->heap.live_blocks == 0);
    }
    configure(depot, DEPOT FRONTS);
    must_start(depot); /* the ports are free again */
    end();
}
END_TEST

START_TEST(relay_open_without_memory_leaks_nothing)
{
    unsigned failures = 0;
    begin();
    configure(depot, DEPOT FRONTS);
    for (;; failures++) {
        tf_test_heap_fail_at(&depot->heap, failures, true);
        if (start(depot) == TF_OK) {
            break;
        }
        ck_assert_str_ne(depot->failure.why, "");
        ck_assert_uint_eq(depot->heap.live_blocks, 0);
    }
    ck_assert_uint_gt(failures, 10);
    end();
}
END_TEST

START_TEST(relay_reload_applies_all_or_nothing)
{
    begin();
    configure(depot, DEPOT FRONTS);
    must_start(depot);
    configure(depot, "nonsense\n");
    ck_assert(!tf_daemon_reload(depot->relay));
    configure(depot, DEPOT FRONTS "token_file = /dev/null/token\n[channel \"a\"]\nmax_count = 1\n");
    ck_assert_int_eq(ask(depot, "POST /api/v1/reload"), 422);
    ck_assert_uint_eq(tf_daemon_config(depot->relay)->channel_count, 0);

    configure(depot, "[listen]\naddress = 0.0.0.0:7000\n" FRONTS "[channel \"a\"]\nmax_count = 1\n");
    ck_assert(tf_daemon_reload(depot->relay));
    ck_assert_uint_eq(tf_daemon_config(depot->relay)->channel_count, 1);
    ck_assert_int_eq(ask(depot, "GET /api/v1/status"), 200);
    HAS(depot->reply, "\"reload_failed\":false,\"needs_restart\":true");
    ck_assert_int_eq(ask(depot, "GET /metrics"), 200);
    HAS(depot->reply, "twofold_config_reloads_total{result=\"failure\"} 2\n");
    ck_assert_str_eq(depot->steps, "snr-r-r+");
    end();
}
END_TEST

/* Starts both relays. Returns the car's channel. */
static tf_local_channel *bridge_one_message(void)
{
    tf_local_channel *channel = NULL;
    configure(depot, DEPOT "[channel \"cars/{peer}/*\"]\nwrite = {peer}\n");
    must_start(depot);
    enroll_car("[bridge \"fleet\"]\npeer = depot\npush = up/* cars/{self}/*\n");
    OK(tf_local_open(tf_daemon_node(car->relay), tf_slice_str("up/speed"), NULL, &channel));
    OK(tf_local_send(channel, &(tf_remote_send_args){.body = tf_slice_str("50")}));
    run(car, 5 * TF_SECOND);
    return channel;
}

START_TEST(relay_enrolls_and_bridges_to_another_in_the_process)
{
    begin();
    (void)bridge_one_message();
    ck_assert_int_eq(ask(car, "GET /api/v1/status?match=SPEED"), 200);
    HAS(car->reply, "\"push\":{\"backlog\":0,\"sent\":1,");
    HAS(car->reply, "\"target\":\"cars/car/speed\"");

    ck_assert_int_eq(ask(depot, "POST /api/v1/enrolled/remove?name=car"), 200);
    run(car, 60 * TF_SECOND);
    stop(depot);
    ck_assert_int_eq(ask(car, "GET /metrics"), 200);
    HAS(car->reply, "twofold_enrollments{state=\"stalled\"} 1\n");
    end();
}
END_TEST

START_TEST(relay_drain_ends_even_if_a_peer_is_silent)
{
    begin();
    tf_local_channel *channel = bridge_one_message();
    sim_host_set_state(depot->host, SIM_HOST_PAUSED);
    OK(tf_local_send(channel, &(tf_remote_send_args){.body = tf_slice_str("60")}));
    run(car, 10 * TF_MS);
    tf_daemon_drain(car->relay);
    ck_assert(!tf_daemon_is_drained(car->relay));
    ck_assert_int_eq(ask(car, "GET /readyz"), 503);
    tf_daemon_drain(car->relay); /* does not extend the limit */
    run(car, TF_RELAY_DRAIN_LIMIT - TF_SECOND);
    ck_assert(tf_daemon_is_drained(car->relay));

    sim_host_set_state(depot->host, SIM_HOST_RUNNING);
    run(depot, 5 * TF_SECOND);
    ck_assert(!tf_daemon_is_drained(depot->relay));
    tf_daemon_drain(depot->relay);
    run(depot, TF_SECOND);
    ck_assert(tf_daemon_is_drained(depot->relay));
    end();
}
END_TEST

START_TEST(relay_serves_http_in_virtual_time_and_restarts_after_a_kill)
{
    char reply[256] = "";
    begin();
    configure(depot, DEPOT FRONTS);
    must_start(depot);
    const tf_node_id id = *tf_node_get_id(tf_daemon_node(depot->relay));
    int fd = send_to_depot(7421, "GET /unfinished");
    ck_assert(!tf_os->has_input(fd));
    run(car, 10 * TF_SECOND);
    ck_assert_int_eq(tf_os->recv(fd, reply, sizeof(reply)), 0);

    (void)send_to_depot(7421, "GET");
    (void)send_to_depot(8080, "GET");
    (void)send_to_depot(1883, "\x10");
    sim_host_set_state(depot->host, SIM_HOST_KILLED);
    stop(depot);
    sim_host_set_state(depot->host, SIM_HOST_RUNNING);
    must_start(depot);
    ck_assert(tf_node_id_eq(&id, tf_node_get_id(tf_daemon_node(depot->relay))));
    fd = send_to_depot(8080, "GET /healthz HTTP/1.1\r\nHost: depot\r\n\r\n");
    ck_assert_int_gt(tf_os->recv(fd, reply, sizeof(reply) - 1), 0);
    HAS(reply, "200 OK");
    end();
}
END_TEST

static void ignore_pipe(void *user, tf_pipe *pipe)
{
    (void)user, (void)pipe;
}

static tf_pipe *call_service(const char *name)
{
    tf_pipe *pipe = NULL;
    tf_peer *peer = tf_peer_find(tf_daemon_node(car->relay), tf_node_get_id(tf_daemon_node(depot->relay)));
    OK(tf_peer_open_pipe(peer, tf_slice_str(name), &(tf_pipe_handler){ignore_pipe, NULL}, &pipe));
    run(car, TF_DIAL_LIMIT + TF_SECOND);
    return pipe;
}

START_TEST(relay_service_tries_each_address_of_its_server)
{
    begin();
    sim_world_add_name(world, "server", sim_interface_new(car->host, "unplugged"));
    sim_world_add_name(world, "server", car->eth0);
    configure(depot, DEPOT "[service \"ssh\"]\naddress = tcp:server:22\nallow = any\n"
                           "[service \"lost\"]\naddress = tcp:nowhere:22\nallow = any\n");
    must_start(depot);
    enroll_car("");
    ck_assert(tf_slice_eq(tf_pipe_get_info(call_service("lost")).code, tf_slice_str("unavailable")));
    ck_assert(tf_slice_eq(tf_pipe_get_info(call_service("ssh")).code, tf_slice_str("unavailable")));
    HAS(depot->logged, strerror(ECONNREFUSED));

    tf_address address = sim_interface_address(car->eth0, 22);
    int server = tf_listen_tcp(&address);
    tf_pipe *pipe = call_service("ssh");
    ck_assert_int_eq(tf_os->send(tf_os->accept(server, &address), "hello", 5), 5);
    run(car, TF_SECOND);
    ck_assert(tf_slice_eq(tf_pipe_peek(pipe), tf_slice_str("hello")));
    end();
}
END_TEST

START_TEST(relay_dials_members_with_the_keepalive_of_their_relay)
{
    static const struct {
        const char *lines;
        tf_time keepalive;
    } rows[] = {{"options = uplinks=eth0\n", TF_KEEPALIVE},
                {"options = keepalive=20s\n", 20 * TF_SECOND},
                {"options = uplinks=eth0&metered=eth0\n", 60 * TF_SECOND},
                {"options = uplinks=eth0&metered=eth0\n[limits]\nkeepalive = 1500ms\n", 1500 * TF_MS}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char sections[256];
        begin();
        configure(depot, DEPOT);
        must_start(depot);
        (void)snprintf(sections, sizeof(sections), "join = yes\n%s[mesh]\ngroup = team@depot\n", rows[i].lines);
        enroll_car(sections);
        const tf_node *node = tf_daemon_node(car->relay);
        const tf_target member = tf_group_target(node, tf_daemon_config(car->relay), &(tf_group_member){0});
        ck_assert_uint_eq(tf_node_keepalive(node, &member), rows[i].keepalive);
        ck_assert_uint_eq(member.keepalive % TF_SECOND, 0);
        end();
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {relay_failed_open_names_its_stage_and_leaves_nothing,
                                  relay_open_without_memory_leaks_nothing,
                                  relay_reload_applies_all_or_nothing,
                                  relay_enrolls_and_bridges_to_another_in_the_process,
                                  relay_drain_ends_even_if_a_peer_is_silent,
                                  relay_serves_http_in_virtual_time_and_restarts_after_a_kill,
                                  relay_service_tries_each_address_of_its_server,
                                  relay_dials_members_with_the_keepalive_of_their_relay,
                                  NULL};
    return tf_test_run_waiting("node/relay", tests);
}
