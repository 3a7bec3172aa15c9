/* With --readers, the depot's channels have keep_unread and a tiny limit. Billing and an MQTT session are away during
 * every shift. With an odd seed, a pattern subscription and another session never return. */
#include <stdlib.h>

#include "tests/sim/fleet/fleet.h"

#define RETENTION_TIME (30 * TF_SECOND) /* several of its walks */
#define FORGOTTEN_PATTERN "cars/*/alarm"
#define RELEASE_TRIES 10u

struct readers {
    fleet *fleet;
    mqtt absent;
    mqtt forgotten;
    bool has_forgotten;
    bool has_news;
    bool has_received[MESSAGES_MAX]; /* the absent session */
};

static bool on_message(void *ctx, const tf_mqtt_packet *publish)
{
    readers *r = ctx;
    r->has_news = true;
    if (publish->payload.len > 0) {
        r->has_received[ledger_identify(&r->fleet->ledger, publish->payload)] = true;
    }
    return true;
}

static void on_session_lost(void *ctx)
{
    const readers *r = ctx;
    found(SESSION_LOST, fleet_circumstances(r->fleet, NAMES_MAX) | BIT(AT_DEPOT), "the absent reader");
}

static void init_session(readers *r, mqtt *session, const char *name, const char *filter)
{
    mqtt_init(session, &(mqtt_config){.host = r->fleet->depots[0].programs.host,
                                      .version = TF_MQTT_V5,
                                      .name = name,
                                      .user = "backend",
                                      .filter = filter,
                                      .on_message = on_message,
                                      .on_session_lost = on_session_lost,
                                      .ctx = r});
}

static void visit(readers *r, mqtt *session)
{
    mqtt_switch(session, true);
    do {
        r->has_news = false;
        world_run(5 * TF_SECOND);
    } while (r->has_news);
    REQUIRE(session->is_connected);
    mqtt_switch(session, false);
}

readers *readers_new(fleet *f)
{
    readers *r = world_alloc(sizeof(*r));
    r->fleet = f;
    r->has_forgotten = f->plan->seed % 2 == 1;
    init_session(r, &r->absent, "absent", "cars/#");
    init_session(r, &r->forgotten, "forgotten", "cars/+/data/#");
    visit(r, &r->absent);
    billing_catch_up(f->billing);
    if (r->has_forgotten) {
        visit(r, &r->forgotten);
        billing_start_as(f->billing, FORGOTTEN_PATTERN, "forgotten");
        world_run(TF_SECOND);
        billing_stop(f->billing);
    }
    return r;
}

void readers_free(readers *r)
{
    if (r != NULL) {
        mqtt_clear(&r->absent);
        mqtt_clear(&r->forgotten);
        free(r);
    }
}

/* They take turns at being the last, for whom alone the messages are then kept. */
void readers_catch_up(readers *r)
{
    if (r == NULL) {
        return;
    }
    if (r->fleet->audits % 2 == 0) {
        billing_catch_up(r->fleet->billing);
        world_run(RETENTION_TIME);
    }
    visit(r, &r->absent);
    world_run(RETENTION_TIME);
    billing_catch_up(r->fleet->billing);
    world_run(RETENTION_TIME);
}

bool readers_have_had(const readers *r, const message *m)
{
    if (r == NULL) {
        return false;
    }
    const fleet *f = r->fleet;
    const uint32_t number = (uint32_t)(m - f->ledger.messages);
    const channel_id channel = streams[m->stream].channel;
    const bool is_awaited = r->has_forgotten && (channel == ALARMS || channel == DATA);
    const bool is_missed = traffic_is_for(&f->depots[0].backend, m) && !r->has_received[number];
    const bool has_row = billing_has_row(f->billing, number);
    if (has_row && !is_missed && !is_awaited) {
        return true;
    }
    const bool has_reached_depot = has_row || f->depots[0].backend.arrivals[number] != 0;
    if (has_reached_depot && !m->is_before_restore) {
        found(UNREAD_DELETED, traffic_circumstances(f, m) | BIT(AT_DEPOT), "%s", ledger_describe(&f->ledger, number));
    }
    return false;
}

/* -- rewinds ------------------------------------------------------------------------------------------------------- */

uint64_t readers_rewind(machine *m, const char *pattern, const char *name)
{
    char request[256];
    FORMAT(request, "POST /api/v1/unread/rewind?pattern=%s&name=%s&from_ms=0", pattern, name);
    json_t *reply = machine_ask(m, request);
    FORMAT(request, "POST /api/v1/unread/rewind?job=%.0f", json_number_value(json_object_get(reply, "job")));
    while (json_is_false(json_object_get(reply, "done"))) {
        json_decref(reply);
        world_run(100 * TF_MS);
        reply = machine_ask(m, request);
    }
    if (!json_is_true(json_object_get(reply, "done"))) {
        found(NOT_CONVERGED, BIT(AT_DEPOT), "the rewind of %s has failed: %s", name, json_dumps(reply, JSON_COMPACT));
    }
    const uint64_t count = (uint64_t)json_number_value(json_object_get(reply, "messages"));
    json_decref(reply);
    return count;
}

/* It must then get again all that the audit has found, before any of that is deleted. */
void readers_lose_database(readers *r)
{
    if (r == NULL || world_draw(2) == 0) {
        return;
    }
    fleet *f = r->fleet;
    for (uint32_t number = 1; number <= f->ledger.last; number++) {
        const message *m = &f->ledger.messages[number];
        if (m->stored_in == f->audits && !IS_RETAINED(m->stream)) {
            r->has_received[number] = false;
        }
    }
    (void)readers_rewind(&f->depots[0].machine, "cars/*", "absent");
}

/* -- the release --------------------------------------------------------------------------------------------------- */

static const char *find_command(const readers *r, const json_t *status, const char *name)
{
    const json_t *rows = json_object_get(json_object_get(status, "unread"), "readers");
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        if (strstr(json_string_value(json_object_get(row, "reader")), name) != NULL) {
            return json_string_value(json_object_get(row, "release"));
        }
    }
    found(READER_NOT_NAMED, fleet_circumstances(r->fleet, NAMES_MAX), "%s is not in %s", name,
          json_dumps(rows, JSON_COMPACT));
    return "";
}

void readers_repeat_until_gone(machine *m, const char *request)
{
    bool is_found = true;
    for (unsigned tries = 0; is_found; tries++) {
        REQUIRE(tries < RELEASE_TRIES);
        json_t *reply = machine_ask(m, request);
        is_found = !json_is_false(json_object_get(reply, "found"));
        json_decref(reply);
        world_run(TF_SECOND);
    }
}

static void release_forgotten(const readers *r, machine *m)
{
    char request[256];
    char id[64];
    json_t *status = machine_ask(m, "GET /api/v1/status");
    REQUIRE(sscanf(find_command(r, status, "session \"forgotten\""),
                   "twofold channel forget-session --data '%*[^']' %63s", id) == 1);
    FORMAT(request, "POST /api/v1/unread/forget-session?id=%s", id);
    readers_repeat_until_gone(m, request);
    REQUIRE(sscanf(find_command(r, status, "cursor \"forgotten\""),
                   "twofold channel forget-cursor --data '%*[^']' --owner %63s", id) == 1);
    FORMAT(request, "POST /api/v1/unread/forget-cursor?owner=%s&pattern=" FORGOTTEN_PATTERN, id);
    readers_repeat_until_gone(m, request);
    json_decref(status);
}

void readers_release(readers *r)
{
    if (r == NULL) {
        return;
    }
    machine *m = &r->fleet->depots[0].machine;
    if (r->has_forgotten) {
        release_forgotten(r, m);
    }
    readers_catch_up(r);
    json_t *status = machine_ask(m, "GET /api/v1/status?match=cars/");
    const json_t *channels = json_object_get(status, "channels");
    const json_t *unread = json_object_get(status, "unread");
    REQUIRE(json_array_size(channels) > 0);
    for (size_t i = 0; i < json_array_size(channels); i++) {
        const json_t *row = json_array_get(channels, i);
        if (json_number_value(json_object_get(row, "messages")) > READ_KEPT) {
            found(READ_NOT_DELETED, fleet_circumstances(r->fleet, NAMES_MAX), "%s",
                  json_string_value(json_object_get(row, "name")));
        }
    }
    if (json_array_size(json_object_get(unread, "readers")) > 0) {
        found(NOT_CONVERGED, fleet_circumstances(r->fleet, NAMES_MAX), "a reader that has had everything is behind");
    }
    json_decref(status);
}
