/* After a shift has settled: a new MQTT client asks each relay for its retained messages. They must be the last that were
 * published, and the broker must have the same. */
#include <stdlib.h>

#include "tests/sim/fleet/fleet.h"

typedef struct visitor {
    const fleet *fleet;
    unsigned name; /* of the vehicle that it visits; NAMES_MAX: the depot */
    values *seen;
    mqtt mqtt;
} visitor;

static bool is_topic(tf_slice topic, const char *prefix, unsigned name, stream_id id)
{
    char expected[64];
    if (prefix == NULL) {
        return tf_slice_eq(topic, tf_slice_str(streams[id].topic));
    }
    FORMAT(expected, "%scars/car%u/%s", prefix, name, streams[id].topic);
    return tf_slice_eq(topic, tf_slice_str(expected));
}

void retained_take(const fleet *f, values *into, const tf_mqtt_packet *publish, const char *prefix, unsigned name)
{
    if (!publish->retain) {
        return;
    }
    const uint32_t number = publish->payload.len > 0 ? ledger_identify(&f->ledger, publish->payload) : 0;
    for (unsigned n = 0; n < NAMES_MAX; n++) {
        for (stream_id id = DOOR; (prefix != NULL || n == name) && id < STREAM_COUNT; id++) {
            if (is_topic(publish->topic, prefix, n, id)) {
                into->of[n][id] = number;
                return;
            }
        }
    }
    found(ALTERED, 0, "nobody has retained %.*s", (int)publish->topic.len, publish->topic.data);
}

void retained_write_off(fleet *f, unsigned name, direction way)
{
    f->values_after[name][way] = f->ledger.last;
}

/* -- asking -------------------------------------------------------------------------------------------------------- */

static bool on_message(void *ctx, const tf_mqtt_packet *publish)
{
    const visitor *v = ctx;
    retained_take(v->fleet, v->seen, publish, v->name == NAMES_MAX ? "" : NULL, v->name);
    return true;
}

static void visit(const fleet *f, sim_host *host, unsigned name, values *seen)
{
    visitor *v = world_alloc(sizeof(*v));
    v->fleet = f;
    v->name = name;
    v->seen = seen;
    mqtt_init(&v->mqtt, &(mqtt_config){.host = host,
                                       .version = TF_MQTT_V5,
                                       .name = "visitor",
                                       .user = name == NAMES_MAX ? "backend" : NULL,
                                       .filter = name == NAMES_MAX ? "cars/#" : "#",
                                       .is_transient = true,
                                       .on_message = on_message,
                                       .ctx = v});
    mqtt_switch(&v->mqtt, true);
    world_run(2 * TF_SECOND);
    REQUIRE(v->mqtt.subscribed_at != TF_NEVER);
    mqtt_clear(&v->mqtt);
    free(v);
}

/* -- judging ------------------------------------------------------------------------------------------------------- */

static void write_off_shift(fleet *f)
{
    const unsigned name = f->shift.focus->name;
    if (HAS(f->shift.so_far, CLONE)) { /* either machine may have sent last, or fetched a command */
        retained_write_off(f, name, UP);
        retained_write_off(f, name, DOWN);
    }
    /* A new computer gets only the values that are still in the depot's channel. */
    uint32_t *after = &f->values_after[name][DOWN];
    const bool is_new = HAS(f->shift.so_far, REPLACE) || HAS(f->shift.so_far, REMOVE);
    while (is_new && *after < f->ledger.last && f->ledger.messages[*after + 1].sent_at + COMMAND_AGE < world_now()) {
        ++*after;
    }
}

/* The topic's last acked message; 0: there is none that every place must have. */
static uint32_t find_last_acked(const vehicle *v, stream_id id)
{
    const fleet *f = v->fleet;
    const direction way = streams[id].direction;
    for (uint32_t number = f->ledger.last; number > f->values_after[v->name][way]; number--) {
        const message *m = &f->ledger.messages[number];
        if (m->name != v->name || m->stream != id) {
            continue;
        }
        const bool is_of_predecessor = way == UP && m->vehicle != v->index;
        if (is_of_predecessor && m->sent_at < f->vehicles[m->vehicle].cut_off_at) {
            return 0;
        }
        if (!is_of_predecessor && m->acked_at != 0) {
            return number;
        }
    }
    return 0;
}

/* A later message without an ack may have been stored too. */
static bool is_current(const ledger *l, uint32_t last_acked, uint32_t value)
{
    const message *acked = &l->messages[last_acked];
    for (uint32_t number = last_acked; number <= l->last; number++) {
        const message *m = &l->messages[number];
        if (m->name == acked->name && m->stream == acked->stream && value == (m->size > 0 ? number : 0)) {
            return true;
        }
    }
    return false;
}

static void report(const fleet *f, circumstance place, uint32_t last_acked, uint32_t value)
{
    char actual[128];
    FORMAT(actual, "%s", value != 0 ? ledger_describe(&f->ledger, value) : "nothing");
    found(WRONG_VALUE, traffic_circumstances(f, &f->ledger.messages[last_acked]) | BIT(place),
          "%s is retained after %s", actual, ledger_describe(&f->ledger, last_acked));
}

static void check_topic(const vehicle *v, stream_id id, const values *on_vehicles, const values at_depots[RELAYS_MAX])
{
    const fleet *f = v->fleet;
    const uint32_t last_acked = find_last_acked(v, id);
    const uint32_t value = on_vehicles->of[v->name][id];
    if (last_acked == 0) {
        return;
    }
    if (!is_current(&f->ledger, last_acked, value)) {
        report(f, AT_VEHICLE, last_acked, value);
    }
    if (streams[id].direction == DOWN) { /* the depot does not show the values of {peer} topics */
        return;
    }
    for (unsigned i = 0; i < f->depot_count; i++) {
        if (at_depots[i].of[v->name][id] != value) {
            report(f, AT_DEPOT, last_acked, at_depots[i].of[v->name][id]);
        }
    }
    if (f->at_broker.of[v->name][id] != value) {
        report(f, AT_BROKER, last_acked, f->at_broker.of[v->name][id]);
    }
}

void retained_check(fleet *f)
{
    values on_vehicles = {0};
    values at_depots[RELAYS_MAX] = {0};
    if (HAS(f->shift.so_far, ENROLLMENT)) { /* that shift has no retained messages */
        return;
    }
    write_off_shift(f);
    for (EACH_DEPOT(d, f)) {
        visit(f, d->programs.host, NAMES_MAX, &at_depots[d - f->depots]);
    }
    for (EACH_VEHICLE(v, f)) {
        if (v->role != MEMBER) {
            continue;
        }
        visit(f, v->programs.host, v->name, &on_vehicles);
        for (stream_id id = DOOR; id < STREAM_COUNT; id++) {
            check_topic(v, id, &on_vehicles, at_depots);
        }
    }
}
