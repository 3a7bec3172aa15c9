/* An operator who makes mistakes in a vehicle's file, and must then log in through the depot to correct them.
 *
 * Each version of the file offers a service of its own, "jobN", and so withdraws the previous one. */
#include <stdlib.h>
#include <unistd.h>

#include "node/runtime/inspect.h"
#include "paths/address.h"
#include "paths/system.h"
#include "tests/sim/fleet/fleet.h"

#define ROUNDS 3u
#define SSH_PORT 22u
#define SSHD "tcp:127.0.0.3:22"  /* the host of the vehicle's programs */
#define LOGIN_TIME (12 * MINUTE) /* three turns of the kept URI, since a poor link may miss one */
#define ANSWER_TIME (30 * TF_SECOND)
#define LONG_LOGIN (17 * MINUTE) /* longer than any pause between retries */
#define FILE_LEN 8192u

typedef struct mistake {
    const char *name;
    const char *old; /* the first occurrence is replaced; NULL: the whole file */
    const char *new;
    bool passes_reload;
    bool passes_start;
} mistake;

static const mistake mistakes[] = {
    {"a misspelled key", "join =", "jion =", false, false},
    {"an empty file", NULL, "", false, false},
    {"only a service", NULL, "[service \"ssh\"]\naddress = " SSHD "\n", false, false},
    {"another key", "[node]", "[node]\nkey = /dev/null/key", false, false},
    {"another data directory", "data = ", "data = /dev/null", false, false},
    {"a missing ticket file", "ticket =", "ticket_file = /dev/null/ticket\n#", false, false},
    {"a missing previous key", "[node]", "[node]\nprevious_key = /dev/null/key", true, false},
    {"a busy port", "address = 127.0.0.1:", "address = 127.0.0.1:7420\n#", true, false},
    {"a missing listen address", "[node]", "[listen]\naddress = 203.0.113.1:7420\n[node]", true, false},
    {"a wrong uplink", "options =", "options = uplinks=wlan9\n#", true, true},
    {"a wrong proxy", "options =", "options = proxy=203.0.113.1:3128\n#", true, true},
};

typedef struct desk {
    process process;
    vehicle *vehicle;
    tf_node *node;
    tf_peer *peer;
    tf_pipe *login;
    unsigned written; /* versions of the file */
    unsigned accepted;
    unsigned withdrawn;
    const char *cause;
    bool lacks_copy; /* that could start */
} desk;

static void fail(const desk *d, symptom what, const char *text)
{
    const vehicle *v = d->vehicle;
    found(what, fleet_circumstances(v->fleet, v->name), "%s, after %s: %s", v->machine.label, d->cause, text);
}

/* -- logins -------------------------------------------------------------------------------------------------------- */

/* Greets and closes. The forwarded connection stays half open until the operator ends it. */
static void serve_login(evutil_socket_t listener, short what, void *ctx)
{
    (void)what, (void)ctx;
    tf_address from;
    const int fd = tf_os->accept(listener, &from);
    if (fd >= 0) {
        (void)tf_os->send(fd, "SSH", 3);
        (void)tf_os->close(fd);
    }
}

static struct event *start_sshd(const vehicle *v)
{
    const struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(SSH_PORT)};
    sim_host_enter(v->programs.host);
    const int fd = tf_os->socket(AF_INET, SOCK_STREAM, 0);
    REQUIRE(tf_os->bind(fd, (const struct sockaddr *)&any, sizeof(any)) == 0 && tf_os->listen(fd, 4) == 0);
    struct event *incoming = event_new(world_events(), fd, EV_READ | EV_PERSIST, serve_login, NULL);
    REQUIRE(tf_os->event_add(incoming, TF_NEVER) == 0);
    return incoming;
}

static void run_desk(void *ctx)
{
    const desk *d = ctx;
    if (d->node == NULL) {
        return;
    }
    tf_node_run(d->node, 0);
    bool has_work = tf_node_inspect(d->node).awake;
    while (tf_node_pull(d->node) != NULL) {
        has_work = true;
    }
    if (has_work) {
        sim_host_wake_at(d->process.host, world_now());
    }
}

static void enter(const desk *d)
{
    sim_host_enter(d->process.host);
    sim_host_wake_at(d->process.host, world_now());
}

static void ignore(void *user, tf_pipe *pipe)
{
    (void)user, (void)pipe;
}

static bool is_greeted(const tf_pipe *pipe)
{
    return tf_pipe_peek(pipe).len > 0;
}

static bool has_failed(const tf_pipe *pipe)
{
    return tf_pipe_get_info(pipe).state == TF_PIPE_FAILED;
}

static tf_pipe *open_service(const desk *d, const char *name, tf_time patience)
{
    tf_pipe *pipe = NULL;
    enter(d);
    REQUIRE(tf_peer_open_pipe(d->peer, tf_slice_str(name), &(tf_pipe_handler){ignore, NULL}, &pipe) == TF_OK);
    for (const tf_time limit = world_now() + patience; world_now() < limit && !is_greeted(pipe) && !has_failed(pipe);) {
        world_run(TF_SECOND);
    }
    enter(d);
    return pipe;
}

static void log_out(desk *d)
{
    enter(d);
    tf_pipe_free(d->login);
    world_run(ANSWER_TIME);
    enter(d);
    tf_node_free(d->node);
    d->node = NULL;
}

static void log_in(desk *d)
{
    const fleet *f = d->vehicle->fleet;
    char key[PATH_LEN];
    char second[128] = "";
    char uri[256];
    FORMAT(key, "%s/alice.key", world_directory());
    if (f->depot_count > 1) {
        FORMAT(second, "&via=%s@192.0.2.2:7420", f->depots[1].machine.id);
    }
    FORMAT(uri, "twofold://~car%u?via=%s@192.0.2.1:7420%s", d->vehicle->name, f->depots[0].machine.id, second);
    for (const tf_time limit = world_now() + LOGIN_TIME; world_now() < limit; log_out(d)) {
        enter(d);
        REQUIRE(tf_node_open(&d->node, TF_OPTIONS("identity", key)) == TF_OK);
        REQUIRE(tf_node_add_peer(d->node, uri, NULL, &d->peer) == TF_OK);
        d->login = open_service(d, "ssh", ANSWER_TIME);
        if (is_greeted(d->login)) {
            return;
        }
    }
    fail(d, NOT_CONVERGED, "the operator cannot log in");
}

static bool may_use(const desk *d, unsigned version)
{
    char name[LABEL_LEN];
    FORMAT(name, "job%u", version);
    tf_pipe *pipe = open_service(d, name, LOGIN_TIME);
    const bool may = is_greeted(pipe);
    tf_pipe_free(pipe);
    return may;
}

static void check_rights(const desk *d)
{
    if (may_use(d, d->withdrawn)) {
        fail(d, UNAUTHORIZED, "a withdrawn service is back");
    }
    if (has_failed(d->login)) {
        fail(d, SESSION_ENDED, "the login was interrupted");
    }
    if (!may_use(d, d->accepted)) {
        fail(d, NOT_CONVERGED, "the service of the last accepted file is missing");
    }
}

/* -- the file ------------------------------------------------------------------------------------------------------ */

static void replace(char text[FILE_LEN], const char *old, const char *new)
{
    char result[FILE_LEN];
    const char *at = strstr(text, old);
    REQUIRE(at != NULL);
    FORMAT(result, "%.*s%s%s", (int)(at - text), text, new, at + strlen(old));
    memcpy(text, result, strlen(result) + 1);
}

/* `wrong` may be NULL. */
static void write_file(desk *d, const mistake *wrong)
{
    char text[FILE_LEN];
    size_t len = 0;
    files_write_vehicle(d->vehicle);
    char *right = world_read_file(d->vehicle->machine.file, &len);
    FORMAT(text, "%s\n[service \"job%u\"]\naddress = " SSHD "\nallow = group:ops@depot\n", right, ++d->written);
    free(right);
    replace(text, "tcp:127.0.0.1:22", SSHD);
    if (wrong != NULL) {
        replace(text, wrong->old != NULL ? wrong->old : text, wrong->new);
    }
    world_write_file(d->vehicle->machine.file, tf_slice_str(text));
}

static void note_accepted(desk *d)
{
    d->withdrawn = d->accepted;
    d->accepted = d->written;
}

static void reload(desk *d, bool should_pass)
{
    json_t *reply = machine_ask(&d->vehicle->machine, "POST /api/v1/reload");
    if (json_is_true(json_object_get(reply, "ok")) != should_pass) {
        fail(d, NOT_CONVERGED, should_pass ? "the reload fails" : "the reload succeeds");
    }
    json_decref(reply);
    if (should_pass) {
        note_accepted(d);
    }
}

static void reboot(const desk *d)
{
    machine_restart(&d->vehicle->machine, world_draw(2) == 0 ? DISK_KILL : DISK_CRASH, TF_SECOND);
    world_run(2 * TF_SECOND);
}

/* A full card has this effect. */
static void lose_copy(desk *d)
{
    char path[PATH_LEN];
    FORMAT(path, "%s/fallback.conf", d->vehicle->machine.data);
    REQUIRE(unlink(path) == 0);
    d->lacks_copy = true;
}

static bool applies_at_boot(const desk *d, const mistake *wrong)
{
    const bool fails_before_checks = strstr(wrong->new, "previous_key") != NULL;
    return wrong->passes_reload && !(d->lacks_copy && fails_before_checks);
}

/* Returns whether the depot should show a warning. */
static bool make_mistake(desk *d, bool may_reload)
{
    const mistake *wrong = &mistakes[world_draw(COUNT(mistakes))];
    const bool reloads = may_reload && world_draw(3) > 0;
    const bool reboots = !reloads || world_draw(3) > 0;
    d->cause = wrong->name;
    world_log("== the operator writes %s (reload: %d, reboot: %d)", wrong->name, reloads, reboots);
    write_file(d, wrong);
    if (reloads) {
        reload(d, wrong->passes_reload);
        if (reboots && !wrong->passes_start && world_draw(2) == 0) {
            lose_copy(d);
        }
    } else if (applies_at_boot(d, wrong)) {
        note_accepted(d);
    }
    if (reboots) {
        reboot(d);
    }
    return reboots || wrong->passes_reload == wrong->passes_start;
}

static void await_warning(const desk *d, bool is_wanted)
{
    const tf_time limit = world_now() + LOGIN_TIME;
    while (operator_sees_warning(d->vehicle->fleet, d->vehicle->name) != is_wanted) {
        if (world_now() >= limit) {
            fail(d, NOT_CONVERGED, is_wanted ? "the depot shows no warning" : "the depot still shows a warning");
        }
        world_run(5 * TF_SECOND);
    }
}

static void run_round(desk *d)
{
    bool is_shown = make_mistake(d, true);
    if (world_draw(3) == 0) { /* an update brings a second one */
        world_run(world_draw(180) * TF_SECOND);
        is_shown = make_mistake(d, false);
    }
    log_in(d);
    await_warning(d, is_shown);
    if (world_draw(8) == 0) {
        world_run(LONG_LOGIN);
    }
    check_rights(d);
    world_log("== the operator corrects the file");
    write_file(d, NULL);
    reload(d, true);
    d->lacks_copy = false;
    check_rights(d);
    log_out(d);
    await_warning(d, false);
}

void mistakes_run(fleet *f)
{
    static desk d; /* its process stays until the world ends */
    d = (desk){.process = {.run = run_desk, .ctx = &d}, .vehicle = fleet_next(f, NULL), .cause = "no mistake"};
    world_add(&d.process, NULL);
    sim_interface *office = sim_interface_new(d.process.host, "eth0");
    for (EACH_DEPOT(relay, f)) {
        world_connect(office, relay->internet);
    }
    struct event *sshd = start_sshd(d.vehicle);
    for (unsigned i = 0; i < 2; i++) { /* the second version withdraws a right */
        write_file(&d, NULL);
        reload(&d, true);
    }
    for (unsigned i = 0; i < ROUNDS; i++) {
        run_round(&d);
    }
    sim_host_enter(d.vehicle->programs.host);
    (void)tf_os->close(event_get_fd(sshd));
    tf_event_free(sshd);
}
