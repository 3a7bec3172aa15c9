/* Sets up each node as the manual's two files for a fleet do, and acts as the operator. */
#include "tests/sim/nodes/sim_fleet_world.h"

#include <inttypes.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/runtime/node_policy.h"
#include "node/sys/target.h"
#include "tests/sim/nodes/disk_real.h"

void fleet_fail(void *ctx, const char *what)
{
    const fleet *f = ctx;
    (void)fprintf(stderr, "seed %" PRIu64 " at %" PRIu64 " us: %s\n", f->seed, cluster_now(f->cluster), what);
    abort();
}

static void log_line(void *ctx, const sim_node *node, const char *line)
{
    const fleet *f = ctx;
    if (f->verbose) {
        (void)fprintf(stderr, "%" PRIu64 " %s %s\n", cluster_now(f->cluster), node->config.name, line);
    }
}

unsigned fleet_draw(fleet *f, unsigned below)
{
    return (unsigned)tf_test_random_below(cluster_random(f->cluster), below);
}

disk *fleet_new_disk(fleet *f, const disk_kind *kind)
{
    REQUIRE(f->disk_count < DISKS_MAX);
    f->disks[f->disk_count] = disk_new(kind, "disk", f->seed * DISKS_MAX + f->disk_count, &f->heap.mem);
    return f->disks[f->disk_count++];
}

/* Some are prefixes of others. */
const char *fleet_name(unsigned name)
{
    static const char *const names[NAMES] = {"car1", "car10", "car2", "car"};
    return names[name];
}

tf_slice fleet_command_channel(unsigned name, char out[NAME_LEN])
{
    (void)snprintf(out, NAME_LEN, "cmd/%s", fleet_name(name));
    return tf_slice_str(out);
}

const tf_rows *fleet_rows(const relay *r)
{
    return tf_registry_node_rows(tf_admitter_registry(r->admitter));
}

bool fleet_is_served_by(const vehicle *v, const relay *r)
{
    return tf_node_id_eq(tf_peer_id(v->node->dials[0]->peer), &r->node->side.id);
}

/* -- starting and ending ------------------------------------------------------------------------------------------- */

static bool is_depot(const fleet *f, const sim_node *node)
{
    return node->index < f->relay_count;
}

void fleet_set_listed(relay *r, bool is_listed)
{
    r->is_unlisted = !is_listed;
    if (r->admitter != NULL) {
        sim_host_enter(r->node->host);
        tf_admitter_set_address(r->admitter, is_listed ? &r->address : NULL);
    }
}

static void start_relay(fleet *f, relay *r)
{
    const tf_hub_members owner = {.owner = true};
    const tf_hub_members ops = {.groups = tf_slice_str("ops")};
    tf_node_policy policies[] = {{.rule.pattern = tf_slice_str("cars/{peer}/*")},
                                 {.rule.pattern = tf_slice_str("cmd/{peer}")}};
    const tf_hub_rule_extra extras[] = {{.read = ops, .write = owner, .manage = ops, .has_managers = true},
                                        {.read = owner, .write = ops}};
    const tf_node_policies all = {policies, 2, .restricted = true};
    REQUIRE(tf_node_set_rules(r->node->node, &all, extras, (uint32_t[]){16, 16}) == TF_OK);
    REQUIRE(tf_admitter_open(&r->admitter, r->node->node, &(tf_admitter_owner){0}) == TF_OK);
    fleet_set_listed(r, !r->is_unlisted);
}

/* This bridge names the channels of the next vehicle, so the depot must refuse it. */
static void add_wrong_bridge(fleet *f, const vehicle *v)
{
    char push[NAME_LEN];
    char pull[NAME_LEN];
    const char *other = fleet_name((v->name + 1) % NAMES);
    (void)snprintf(push, sizeof(push), "up/0 cars/%s/0", other);
    (void)snprintf(pull, sizeof(pull), "cmd/%s cmd", other);
    REQUIRE(tf_peer_add_bridge(v->node->dials[0]->peer, "wrong", TF_OPTIONS("push", push, "pull", pull)) == TF_OK);
}

static void start_vehicle(fleet *f, vehicle *v)
{
    tf_node *node = v->node->node;
    const tf_enrollment_config config = {
        .relays = &v->ticket.relays, .ticket = &v->ticket, .name = v < f->vehicles + NAMES ? fleet_name(v->name) : "x"};
    REQUIRE(tf_node_add_enrollment(node, &config, &v->enrollment) == TF_OK);
    REQUIRE(tf_local_open(node, tf_slice_str("up/0"), NULL, &v->ups[0]) == TF_OK);
    REQUIRE(tf_local_open(node, tf_slice_str("up/1"), NULL, &v->ups[1]) == TF_OK);
    REQUIRE(tf_peer_add_bridge(v->node->dials[0]->peer, "fleet",
                               TF_OPTIONS("push", "up/* cars/{self}/*", "pull", "cmd/{self} cmd")) == TF_OK);
    if (v == f->vehicles) {
        add_wrong_bridge(f, v);
    }
}

static void started(void *ctx, sim_node *node)
{
    fleet *f = ctx;
    log_line(f, node, "starts");
    sim_host_enter(node->host);
    if (is_depot(f, node)) {
        start_relay(f, node->user);
    } else {
        start_vehicle(f, node->user);
    }
}

static void ending(void *ctx, sim_node *node)
{
    fleet *f = ctx;
    log_line(f, node, "ends");
    if (is_depot(f, node)) {
        relay *r = node->user;
        tf_admitter_close(r->admitter);
        r->admitter = NULL;
        memset((void *)r->commands, 0, sizeof(r->commands));
        f->order.at = f->order.at == r ? NULL : f->order.at;
    }
}

static void watch_registry(fleet *f, const relay *r)
{
    const tf_time now = cluster_now(f->cluster);
    tf_registry_peer peer;
    for (vehicle *v = f->vehicles; v < f->vehicles + VEHICLES; v++) {
        if (v->cut_off_at == TF_NEVER && tf_registry_is_removed(fleet_rows(r), &v->node->side.id)) {
            v->cut_off_at = now + 2 * TF_SECOND;
            v->is_enrolled = true;
        } else if (!v->is_enrolled && tf_registry_find_peer(fleet_rows(r), &v->node->side.id, &peer)) {
            REQUIRE(strcmp(peer.name, fleet_name(v->name)) == 0);
            v->is_enrolled = true;
            f->newcomer = v;
            cluster_call_at(f->cluster, now + fleet_draw(f, 20) * TF_MS);
        }
    }
}

static void turn(void *ctx, sim_node *node)
{
    fleet *f = ctx;
    for (tf_node_event event; tf_node_next_event(node->node, &event);) {
        cluster_mix(f->cluster, (uint64_t)event.type);
    }
    if (is_depot(f, node)) {
        watch_registry(f, node->user);
    }
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

static void send_next(fleet *f, tf_local_channel *local, const vehicle *from, unsigned channel)
{
    static uint8_t body[12000]; /* large enough to travel in parts */
    const uint64_t number = ++f->sent;
    REQUIRE(number < SENDS_MAX);
    f->sends[number] = (send_record){.at = cluster_now(f->cluster), .from = from, .channel = channel};
    memcpy(body, &number, sizeof(number));
    tf_remote_send_args send = {.body = tf_slice_of(body, fleet_draw(f, 60) == 0 ? sizeof(body) : sizeof(number))};
    REQUIRE(tf_local_send(local, &send) == TF_OK);
}

void fleet_publish(fleet *f, vehicle *v)
{
    if (v->node->state == NODE_UP) {
        const unsigned channel = fleet_draw(f, CHANNELS);
        sim_host_enter(v->node->host);
        send_next(f, v->ups[channel], v, channel);
    }
}

/* The channel does not exist before its first command. */
void fleet_command(fleet *f, relay *r, unsigned name)
{
    char channel[NAME_LEN];
    if (r->node->state == NODE_UP) {
        sim_host_enter(r->node->host);
        REQUIRE(r->commands[name] != NULL ||
                tf_local_open(r->node->node, fleet_command_channel(name, channel), NULL, &r->commands[name]) == TF_OK);
        send_next(f, r->commands[name], NULL, name);
    }
}

/* -- the operator -------------------------------------------------------------------------------------------------- */

static void give_ticket(fleet *f, vehicle *v, unsigned name)
{
    char text[TF_TICKET_TEXT_MAX];
    char uri[TF_URI_TEXT_MAX];
    char why[TF_WHY_MAX];
    const char *options = fleet_draw(f, 2) == 0 ? "uplinks=wlan0,wwan0&metered=wwan0" : "uplinks=wlan0,wwan0";
    REQUIRE(tf_ticket_parse(&v->ticket, tf_slice_str(tf_ticket_format(&f->order.ticket, text)), why) == TF_OK);
    REQUIRE(tf_relay_list_uri(&v->ticket.relays, options, uri, why) == TF_OK);
    REQUIRE(tf_target_parse_literal(&v->node->dials[0]->uri, uri, why) == TF_OK);
    v->name = name;
    v->has_ticket = true;
}

static uint64_t command_cursor(const relay *r, unsigned name)
{
    char text[NAME_LEN];
    tf_store_channel channel;
    tf_store_cursor cursor;
    uint64_t next = 0;
    const tf_store store = disk_store(r->node->config.disk);
    if (disk_peek_channel(r->node->config.disk, fleet_command_channel(name, text), &channel)) {
        for (size_t at = 0; store.table->cursor_next(store.ctx, channel.number, &at, &cursor);) {
            next = cursor.next > next ? cursor.next : next;
        }
    }
    return next;
}

static void invited(fleet *f, const relay *r, const tf_registry_invitation *invitation)
{
    order *o = &f->order;
    tf_admitter_relays(r->admitter, &r->address, &o->ticket.relays);
    o->ticket.expires_ms = invitation->expires_ms;
    if (o->spare != NULL) {
        give_ticket(f, o->spare, o->name);
        o->spare->first_command = command_cursor(r, o->name);
    }
    for (unsigned i = 0; o->spare == NULL && i < NAMES; i++) {
        give_ticket(f, &f->vehicles[i], i);
    }
}

static void answered(void *ctx, const tf_registry_answer *answer)
{
    fleet *f = ctx;
    order *o = &f->order;
    const relay *r = o->at;
    log_line(f, r->node, tf_registry_outcome_text(answer->outcome));
    o->at = NULL;
    if (tf_registry_outcome_is_retryable(answer->outcome)) {
        return;
    }
    if (answer->outcome != TF_REGISTRY_OK) {
        REQUIRE(answer->outcome == TF_REGISTRY_NO_SUCH_PEER && (o->spare != NULL || o->verb == TF_REGISTRY_REMOVE));
    } else if (o->verb == TF_REGISTRY_INVITE) {
        invited(f, r, &answer->invitation);
    } else { /* a spare may have taken the name since */
        const vehicle *holder = fleet_holder(f, r, o->name);
        REQUIRE(holder == NULL || holder >= f->vehicles + NAMES);
    }
    *o = (order){0};
}

/* Each attempt has a new secret, as each run of `twofold invite` has. */
void fleet_ask(fleet *f, relay *r)
{
    order *o = &f->order;
    if (o->verb == 0 || o->at != NULL || r->node->state != NODE_UP) {
        return;
    }
    const bool is_named = o->spare != NULL || o->verb == TF_REGISTRY_REMOVE;
    const tf_rand *rand = &cluster_random(f->cluster)->rand;
    (void)snprintf(o->ticket.name, sizeof(o->ticket.name), "%s", is_named ? fleet_name(o->name) : "");
    tf_registry_request request = {.verb = o->verb,
                                   .name = tf_slice_str(o->ticket.name),
                                   .uses = is_named ? 1 : f->uses,
                                   .lifetime_ms = UINT64_C(24) * 3600 * 1000,
                                   .replaces = o->spare != NULL};
    rand->fill(rand->ctx, o->ticket.secret, TF_TICKET_SECRET_LEN);
    REQUIRE(SHA256(o->ticket.secret, TF_TICKET_SECRET_LEN, request.hash) != NULL);
    log_line(f, r->node, o->verb == TF_REGISTRY_INVITE ? "is asked to invite" : "is asked to remove");
    sim_host_enter(r->node->host);
    REQUIRE(tf_registry_node_request(tf_admitter_registry(r->admitter), &request, answered, f) == TF_OK);
    o->at = r;
}

/* -- the fleet ----------------------------------------------------------------------------------------------------- */

static void add_vehicle(fleet *f, vehicle *v, const char *label)
{
    const sim_node_config config = {.name = label,
                                    .disk = fleet_new_disk(f, DISK_SLOW),
                                    .interfaces = {"wlan0", "wwan0"},
                                    .nat = SIM_NAT_CONE,
                                    .user = v};
    v->node = cluster_relay(f->cluster, &config);
    v->cut_off_at = TF_NEVER;
    for (unsigned i = 0; i < UPLINKS * f->relay_count; i++) {
        const unsigned uplink = i % UPLINKS;
        bearer *b = v->links[uplink][i / UPLINKS] =
            cluster_wire(f->cluster, v->node, uplink, f->relays[i / UPLINKS].node, 0);
        const tf_time delay = (5 + fleet_draw(f, 60)) * TF_MS;
        for (unsigned end = 0; end < NET_ENDS; end++) {
            net_path_of(bearer_net(b), end)->delay = net_pipe_of(bearer_net(b), end)->delay = delay;
        }
    }
    sim_node *first = f->relays[0].node;
    cluster_call(v->node, first)->join = true;
    first->rights[v->node->index] = v->node->rights[first->index] = 0; /* only the ticket introduces them */
}

fleet *fleet_new(uint64_t seed, bool verbose, tf_time (*act)(void *ctx, tf_time now))
{
    static const char *const relays[RELAYS_MAX] = {"A", "B"};
    static const char *const vehicles[VEHICLES] = {"V0", "V1", "V2", "V3", "S0", "S1", "S2", "S3"};
    fleet *f = calloc(1, sizeof(*f));
    TF_ASSERT(f != NULL);
    const cluster_handlers handlers = {f,          .started = started,   .ending = ending, .turn = turn,
                                       .act = act, .failed = fleet_fail, .log = log_line};
    f->seed = seed;
    f->verbose = verbose;
    f->cluster = cluster_new(seed, &handlers);
    f->relay_count = seed % 2 == 0 ? RELAYS_MAX : 1;
    f->uses = NAMES - fleet_draw(f, 3);
    f->order.verb = TF_REGISTRY_INVITE;
    tf_test_heap_init(&f->heap);
    for (unsigned i = 0; i < f->relay_count; i++) {
        relay *r = &f->relays[i];
        disk *d = fleet_new_disk(f, seed % 4 == 3 ? DISK_REAL : DISK_SLOW);
        r->node = cluster_relay(f->cluster, &(sim_node_config){.name = relays[i], .disk = d, .user = r});
        r->address = cluster_address(r->node, 0).address;
        if (i > 0) {
            disk_share(d, f->disks[0]);
        }
    }
    for (unsigned i = 0; i < VEHICLES; i++) {
        add_vehicle(f, &f->vehicles[i], vehicles[i]);
    }
    return f;
}

uint64_t fleet_free(fleet *f)
{
    const uint64_t trace = cluster_trace(f->cluster);
    cluster_free(f->cluster);
    while (f->disk_count > 0) {
        disk_free(f->disks[--f->disk_count]);
    }
    TF_ASSERT(f->heap.live_blocks == 0);
    free(f);
    return trace;
}
