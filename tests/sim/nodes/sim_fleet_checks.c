/* The invariants of a fleet. They read the stores, so they cover every acked message that a vehicle still has. */
#include <stdio.h>

#include "tests/sim/nodes/sim_fleet_world.h"

/* 0: the channel has no such message. `origin` may be NULL. */
static uint64_t number_at(fleet *f, const sim_node *node, tf_slice channel, uint64_t seq, tf_node_id *origin)
{
    tf_stored stored;
    uint64_t number = 0;
    if (!disk_peek(node->config.disk, channel, seq, &stored)) {
        return 0;
    }
    REQUIRE(stored.body.len >= sizeof(number));
    memcpy(&number, stored.body.data, sizeof(number));
    REQUIRE(number > 0 && number <= f->sent);
    if (origin != NULL) {
        *origin = stored.origin;
    }
    return number;
}

/* -- keys ---------------------------------------------------------------------------------------------------------- */

unsigned fleet_uses_taken(const fleet *f)
{
    unsigned count = 0;
    for (const vehicle *v = f->vehicles; v < f->vehicles + NAMES; v++) {
        count += v->is_enrolled;
    }
    return count;
}

void fleet_check_admission(fleet *f)
{
    const tf_time now = cluster_now(f->cluster);
    REQUIRE(fleet_uses_taken(f) <= f->uses);
    for (vehicle *v = f->vehicles; v < f->vehicles + VEHICLES; v++) {
        for (const relay *r = f->relays; r < f->relays + f->relay_count; r++) {
            if (r->is_failing && v->cut_off_at != TF_NEVER && now < v->cut_off_at) { /* it cannot know yet */
                v->cut_off_at = now + 3 * TF_SECOND;
            }
            REQUIRE(cluster_conn(r->node, v->node) == NULL || (v->is_enrolled && now < v->cut_off_at));
        }
    }
}

vehicle *fleet_holder(fleet *f, const relay *r, unsigned name)
{
    tf_registry_peer peer;
    if (!tf_registry_find_name(fleet_rows(r), tf_slice_str(fleet_name(name)), &peer)) {
        return NULL;
    }
    for (vehicle *v = f->vehicles; v < f->vehicles + VEHICLES; v++) {
        if (tf_node_id_eq(&peer.key, &v->node->side.id)) {
            return v;
        }
    }
    fleet_fail(f, "the registry has an unknown key");
}

/* Each ticket was used in full. A key has lost its name only to a spare or by a removal, and knows that it has. */
static void check_key(fleet *f, const relay *r, const vehicle *v)
{
    const vehicle *holder = fleet_holder(f, r, v->name);
    const tf_enrollment_view *view = tf_enrollment_inspect(v->enrollment);
    const bool is_spare = v >= f->vehicles + NAMES;
    REQUIRE(is_spare ? v->is_enrolled : fleet_uses_taken(f) == f->uses);
    REQUIRE(tf_registry_is_removed(fleet_rows(r), &v->node->side.id) == (v->is_enrolled && v != holder));
    if (v == holder) {
        REQUIRE(view->state == TF_ENROLLMENT_ADMITTED && strcmp(view->name, fleet_name(v->name)) == 0);
        REQUIRE(v->cut_off_at == TF_NEVER);
        for (const relay *other = f->relays; other < f->relays + f->relay_count; other++) {
            const bool is_wanted = fleet_is_served_by(v, other) || !other->is_unlisted;
            REQUIRE(tf_relay_list_has(&view->relays, &other->node->side.id) == is_wanted);
        }
    } else {
        const bool has_asked = tf_relay_list_has(&v->ticket.relays, &r->node->side.id);
        REQUIRE(has_asked ? view->state == TF_ENROLLMENT_REFUSED : view->state != TF_ENROLLMENT_ADMITTED);
        REQUIRE(!v->is_enrolled || (holder != NULL ? holder >= f->vehicles + NAMES : f->may_be_removed[v->name]));
    }
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

/* The target has the messages of each key of this name once and in order, and all that the holder still has. */
static void check_push(fleet *f, const relay *r, unsigned name, unsigned channel)
{
    char target[NAME_LEN];
    char source[NAME_LEN];
    uint64_t last[VEHICLES] = {0};
    uint64_t wanted = 1;
    tf_node_id origin;
    const vehicle *holder = fleet_holder(f, r, name);
    (void)snprintf(target, sizeof(target), "cars/%s/%u", fleet_name(name), channel);
    (void)snprintf(source, sizeof(source), "up/%u", channel);
    for (uint64_t seq = 1, number = 0; (number = number_at(f, r->node, tf_slice_str(target), seq, &origin)) != 0;
         seq++) {
        const send_record *send = &f->sends[number];
        const vehicle *v = send->from;
        REQUIRE(v != NULL && v->name == name && send->channel == channel);
        REQUIRE(tf_node_id_eq(&origin, &v->node->side.id));
        REQUIRE(v->is_enrolled && send->at < v->cut_off_at);
        REQUIRE(number > last[v - f->vehicles]);
        last[v - f->vehicles] = number;
        wanted += v == holder && number == number_at(f, v->node, tf_slice_str(source), wanted, NULL);
    }
    REQUIRE(holder == NULL || number_at(f, holder->node, tf_slice_str(source), wanted, NULL) == 0);
}

void fleet_check_commands(fleet *f, const vehicle *v)
{
    for (uint64_t seq = 1, number = 0; (number = number_at(f, v->node, tf_slice_str("cmd"), seq, NULL)) != 0; seq++) {
        send_record *send = &f->sends[number];
        REQUIRE(send->from == NULL && send->channel == v->name);
        REQUIRE(v->is_enrolled && send->at < v->cut_off_at);
        send->has_arrived = true;
    }
}

/* The vehicle has its commands once and in the depot's order. A spare continues at the cursor of its predecessor. */
static void check_pull(fleet *f, const relay *r, const vehicle *v)
{
    char text[NAME_LEN];
    const tf_slice source = fleet_command_channel(v->name, text);
    uint64_t at = v->first_command > 0 ? v->first_command : 1;
    for (uint64_t seq = 1, number = 0; (number = number_at(f, v->node, tf_slice_str("cmd"), seq, NULL)) != 0; seq++) {
        for (uint64_t found = 0; found != number; at++) {
            found = number_at(f, r->node, source, at, NULL);
            REQUIRE(found != 0);
        }
    }
    fleet_check_commands(f, v);
}

/* Each command has been in a store of a vehicle with this name. */
static void check_arrivals(fleet *f, const relay *r, unsigned name)
{
    char text[NAME_LEN];
    const tf_slice source = fleet_command_channel(name, text);
    for (uint64_t seq = 1, number = 0; (number = number_at(f, r->node, source, seq, NULL)) != 0; seq++) {
        REQUIRE(f->sends[number].has_arrived);
    }
}

static void check_bridge(fleet *f, const vehicle *v)
{
    sim_host_enter(v->node->host);
    const tf_peer *peer = v->node->dials[0]->peer;
    REQUIRE(strcmp(tf_bridge_text(peer, "fleet", "state"), "running") == 0);
    REQUIRE(tf_bridge_number(peer, "fleet", "backlog") == 0 && tf_bridge_number(peer, "fleet", "lost") == 0);
}

void fleet_check_all(fleet *f, const relay *r)
{
    REQUIRE(f->order.verb == 0 && tf_admitter_problem(r->admitter) == NULL);
    for (const vehicle *v = f->vehicles; v < f->vehicles + VEHICLES; v++) {
        if (v->has_ticket) {
            check_key(f, r, v);
            check_pull(f, r, v);
        }
    }
    for (unsigned name = 0; name < NAMES; name++) {
        const vehicle *holder = fleet_holder(f, r, name);
        for (unsigned channel = 0; channel < CHANNELS; channel++) {
            check_push(f, r, name, channel);
        }
        if (holder != NULL) {
            check_arrivals(f, r, name);
            check_bridge(f, holder);
        }
    }
}
