/* The operator's commands at the depot, and the checks of what the relays report in their status. */
#include <stdlib.h>

#include "tests/sim/fleet/fleet.h"

#define STATUS "GET /api/v1/status"
#define INVITE "POST /api/v1/invite?"
#define REQUEST_LEN 128u

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

static bool is_text(const json_t *object, const char *key, const char *expected)
{
    return strcmp(text_of(object, key), expected) == 0;
}

static uint64_t number_of(const json_t *object, const char *key)
{
    return (uint64_t)json_number_value(json_object_get(object, key));
}

/* NULL: no row of the array has that value. */
static json_t *find_row(const json_t *rows, const char *key, const char *value)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        if (is_text(json_array_get(rows, i), key, value)) {
            return json_array_get(rows, i);
        }
    }
    return NULL;
}

static json_t *fleet_row(const json_t *status, unsigned name)
{
    char text[LABEL_LEN];
    FORMAT(text, "car%u", name);
    return find_row(json_object_get(json_object_get(status, "fleet"), "peers"), "name", text);
}

static json_t *enrollment_of(const json_t *status)
{
    return json_array_get(json_object_get(status, "enrollments"), 0);
}

/* Valid until the next call. */
static const char *describe(const machine *m, const json_t *value)
{
    static char text[1536];
    char *json = json_dumps(value, JSON_COMPACT);
    (void)snprintf(text, sizeof(text), "%s: %s", m->label, json != NULL ? json : "nothing");
    free(json);
    return text;
}

/* -- commands ------------------------------------------------------------------------------------------------------ */

/* At a healthy depot. The ticket is valid until the next call. */
static const char *invite(fleet *f, const char *request)
{
    static char ticket[TF_TICKET_TEXT_MAX];
    json_t *reply = machine_ask(&f->depots[0].machine, request);
    FORMAT(ticket, "%s", text_of(reply, "ticket"));
    if (ticket[0] == '\0') {
        world_fail("%s fails at %s", request, describe(&f->depots[0].machine, reply));
    }
    json_decref(reply);
    return ticket;
}

void operator_found_fleet(fleet *f)
{
    char request[REQUEST_LEN];
    world_run(2 * TF_SECOND);
    const shell_command enroll = {.user = "alice", .ticket = invite(f, INVITE "name=alice&groups=ops")};
    REQUIRE(shell_run(&f->depots[0].shell, &enroll));
    if (f->plan->has_readers) {
        f->readers = readers_new(f);
    }
    FORMAT(request, INVITE "groups=cars&uses=%u&expires=30d", f->plan->vehicles);
    const char *ticket = invite(f, request);
    for (unsigned name = 0; name < f->plan->vehicles + f->plan->surplus; name++) {
        (void)fleet_add_vehicle(f, name, CANDIDATE, ticket);
    }
}

static void submit(fleet *f, order what)
{
    char request[REQUEST_LEN];
    machine *m = &f->depots[world_draw(f->depot_count)].machine;
    const unsigned name = f->shift.focus->name;
    if (what == ORDER_REMOVE || what == ORDER_REMOVE_AGAIN) {
        FORMAT(request, "POST /api/v1/enrolled/remove?name=car%u", name);
    } else if (what == ORDER_RESUME) {
        FORMAT(request, "POST /api/v1/enrolled/resume");
    } else { /* the vehicle may be parked for weeks before it can use the ticket */
        FORMAT(request, INVITE "name=car%u&groups=cars,batch%u&expires=never%s", name, f->audits,
               what != ORDER_INVITE ? "&replace=yes" : "");
    }
    if (machine_request(m, request)) {
        f->shift.asked = m;
    }
}

static void complete(fleet *f, order what, const char *ticket)
{
    vehicle *v = f->shift.focus;
    f->shift.orders &= ~(1u << what);
    if (what == ORDER_REMOVE_AGAIN || what == ORDER_RESUME) {
        return;
    }
    if (what == ORDER_REINVITE) {
        FORMAT(v->ticket, "%s", ticket);
        files_write_vehicle(v);
        incident_wipe(v);
    } else if (what == ORDER_NEW_KEY) {
        FORMAT(v->ticket, "%s", ticket);
        files_write_vehicle(v);
        memcpy(v->former_ids[v->former_id_count++], v->machine.id, sizeof(v->machine.id));
        machine_delete_key(&v->machine);
    } else {
        v->role = OUTSIDER;
    }
    if (what == ORDER_INVITE || what == ORDER_REPLACE) {
        v = fleet_add_vehicle(f, v->name, MEMBER, ticket);
    }
    FORMAT(v->group, "batch%u", f->audits);
}

void operator_tick(fleet *f)
{
    json_t *reply = NULL;
    if (f->shift.orders == 0 || world_now() < f->shift.ask_at) {
        return;
    }
    const order what = (order)__builtin_ctz(f->shift.orders);
    if (f->shift.asked == NULL) {
        submit(f, what);
    } else if (machine_take_reply(f->shift.asked, &reply)) {
        world_log("the operator hears from %s", describe(f->shift.asked, reply));
        const bool was_removed_before = what <= ORDER_REMOVE_AGAIN && is_text(reply, "error", "no_such_peer");
        if (json_is_true(json_object_get(reply, "ok")) || was_removed_before) {
            complete(f, what, text_of(reply, "ticket"));
        }
        json_decref(reply);
        f->shift.asked = NULL;
        f->shift.ask_at = world_now() + TF_SECOND;
    }
}

/* -- convergence --------------------------------------------------------------------------------------------------- */

static bool is_bridge_idle(const json_t *status)
{
    const json_t *bridge = json_array_get(json_object_get(status, "bridges"), 0);
    return is_text(bridge, "state", "running") && number_of(json_object_get(bridge, "push"), "backlog") == 0 &&
           number_of(json_object_get(bridge, "pull"), "backlog") == 0;
}

/* The row of a connected vehicle that has a backlog or a stall, or NULL. */
static const json_t *find_busy_row(const json_t *status)
{
    for (unsigned name = 0; name < NAMES_MAX; name++) {
        const json_t *row = fleet_row(status, name);
        if ((is_text(row, "state", "up") || is_text(row, "state", "stalled")) &&
            (number_of(row, "backlog") > 0 || json_is_true(json_object_get(row, "stalled")))) {
            return row;
        }
    }
    return NULL;
}

/* The depot's list tells which candidates have got a use of the ticket. */
static void sort_candidates(fleet *f, const json_t *status)
{
    unsigned enrolled = 0;
    for (EACH_VEHICLE(v, f)) {
        enrolled += v->role == CANDIDATE && fleet_row(status, v->name) != NULL;
    }
    if (enrolled > f->plan->vehicles) {
        found(WRONG_REGISTRY, 0, "a ticket with %u uses has admitted %u keys", f->plan->vehicles, enrolled);
    }
    for (vehicle *v = f->vehicles; enrolled == f->plan->vehicles && v < f->vehicles + f->vehicle_count; v++) {
        v->role = MEMBER;
        if (fleet_row(status, v->name) == NULL) {
            v->role = OUTSIDER;
            v->cut_off_at = 0;
        }
    }
}

static const char *find_problem(vehicle *v)
{
    const char *problem = NULL;
    json_t *status = machine_ask(&v->machine, STATUS);
    const json_t *enrollment = enrollment_of(status);
    const bool is_member = v->role == MEMBER;
    if (v->role == CANDIDATE || !is_text(enrollment, "state", is_member ? "enrolled" : "stalled") ||
        (is_member && number_of(enrollment, "relays") != v->fleet->depot_count)) {
        problem = describe(&v->machine, enrollment);
    } else if (is_member && !is_bridge_idle(status)) {
        problem = describe(&v->machine, json_object_get(status, "bridges"));
    }
    json_decref(status);
    return problem;
}

bool operator_sees_warning(fleet *f, unsigned name)
{
    json_t *status = machine_ask(&f->depots[0].machine, STATUS);
    const bool sees = json_array_size(json_object_get(fleet_row(status, name), "warnings")) > 0;
    json_decref(status);
    return sees;
}

const char *operator_find_backlog(fleet *f)
{
    static char false_row[2048];
    const char *problem = NULL;
    unsigned bridges = 0;
    false_row[0] = '\0';
    if (f->shift.orders != 0) {
        return "the operator's command keeps failing";
    }
    for (EACH_DEPOT(d, f)) {
        json_t *status = machine_ask(&d->machine, STATUS);
        sort_candidates(f, status);
        bridges += is_bridge_idle(status);
        if (find_busy_row(status) != NULL) {
            FORMAT(false_row, "a backlog or a stall that no vehicle has shows at %s",
                   describe(&d->machine, find_busy_row(status)));
        }
        problem = describe(&d->machine, json_object_get(status, "bridges"));
        json_decref(status);
    }
    if (bridges != 1) {
        return problem;
    }
    for (EACH_VEHICLE(v, f)) {
        problem = find_problem(v);
        if (problem != NULL) {
            return problem;
        }
    }
    return false_row[0] != '\0' ? false_row : NULL;
}

/* -- checks -------------------------------------------------------------------------------------------------------- */

static bool has_group(const json_t *row, const char *group)
{
    const json_t *groups = json_object_get(row, "groups");
    for (size_t i = 0; i < json_array_size(groups); i++) {
        if (strcmp(json_string_value(json_array_get(groups, i)), group) == 0) {
            return true;
        }
    }
    return false;
}

void operator_check_registry(fleet *f)
{
    for (EACH_DEPOT(d, f)) {
        json_t *status = machine_ask(&d->machine, STATUS);
        for (EACH_VEHICLE(v, f)) {
            const json_t *row = fleet_row(status, v->name);
            const bool has_name = is_text(row, "id", v->machine.id);
            if (has_name != (v->role == MEMBER) || (has_name && !has_group(row, v->group))) {
                found(WRONG_REGISTRY, fleet_circumstances(f, v->name), "%s with a ticket for %s, at %s",
                      v->machine.label, v->group, describe(&d->machine, row));
            }
        }
        json_decref(status);
    }
}

void operator_check_ticket_expiry(fleet *f)
{
    char name[LABEL_LEN];
    char request[REQUEST_LEN];
    FORMAT(name, "latecomer%u", f->audits);
    FORMAT(request, INVITE "name=%s&expires=3s", name);
    const shell_command enroll = {.user = name, .ticket = invite(f, request)};
    world_run(6 * TF_SECOND);
    if (shell_run(&f->depots[0].shell, &enroll)) {
        found(EXPIRED_TICKET_ADMITS, fleet_circumstances(f, NAMES_MAX), "one for 3 s, after 6 s");
    }
}

/* A vehicle keeps the relay that serves it, even if that is no longer listed. */
void operator_check_relay_lists(fleet *f, const machine *unlisted)
{
    const circumstances hindrances = INTERRUPTS | POOR_LINKS | BIT(DEAD_ROUTE) | BIT(SLOW_ROUTE) | BIT(DEPOT_WAS_FULL);
    for (EACH_VEHICLE(v, f)) {
        const circumstances given = fleet_circumstances(f, v->name);
        if ((given & hindrances) != 0) {
            continue;
        }
        json_t *status = machine_ask(&v->machine, STATUS);
        const json_t *session = find_row(json_object_get(status, "peers"), "id", unlisted->id);
        if (number_of(enrollment_of(status), "relays") != (is_text(session, "session", "") ? 1 : 2)) {
            found(WRONG_REGISTRY, given, "%s is unlisted; %s", unlisted->label,
                  describe(&v->machine, enrollment_of(status)));
        }
        json_decref(status);
    }
}

uint64_t operator_reported_losses(fleet *f, unsigned name)
{
    json_t *status = machine_ask(&f->depots[0].machine, STATUS);
    const uint64_t lost = number_of(fleet_row(status, name), "lost");
    json_decref(status);
    return lost;
}
