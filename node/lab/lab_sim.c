/* One run of a scenario in virtual time. It follows from the scenario and its seed. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/lab/lab_sim.h"
#include "node/sys/edge_mem.h"

#define DRAIN_LIMIT (10 * TF_SECOND) /* as the relay has it */
#define END_SPAN TF_SECOND           /* in which CLOSE reaches the relay, and it ends */

typedef struct sim {
    const tf_scenario *s;
    cluster *cluster;
    tf_lab_shared *shared;
    tf_lab_reader reader;
    tf_lab_timeline timeline;
    tf_lab_sim_node nodes[TF_SCENARIO_NODES_MAX];
    tf_routes routes; /* that clients may use at most */
    tf_time set_up_until;
    tf_time ends_at; /* since when the run is over; 0: it is not */
    char failure[TF_LAB_TEXT_MAX];
} sim;

/* Keeps the first one. */
static void fail(sim *m, const char *who, const char *what)
{
    if (m->failure[0] == '\0') {
        (void)snprintf(m->failure, sizeof(m->failure), "%s%.300s", who, what);
    }
}

/* -- routes and acts ----------------------------------------------------------------------------------------------- */

static void apply(void *ctx, uint32_t node, unsigned route, tf_scenario_way way, const tf_scenario_state *state)
{
    sim *m = ctx;
    tf_lab_sim_node *n = &m->nodes[node];
    for (tf_lab_sim_routes *r = n->paths; r < n->paths + n->path_count; r++) {
        if (r->uplink == route / TF_ROUTE_COUNT) {
            tf_lab_sim_routes_apply(r, tf_route_kind(route), way, state, cluster_random(m->cluster),
                                    cluster_now(m->cluster));
        }
    }
}

static void rebind(const sim *m, uint32_t node)
{
    for (uint32_t i = 0; i < m->s->node_count; i++) {
        bool meant = (node == UINT32_MAX || node == i) && !m->s->nodes[i].is_direct;
        for (unsigned k = 0; meant && k < m->nodes[i].path_count; k++) {
            bearer_rebind(m->nodes[i].paths[k].bearer);
        }
    }
}

static void set_revoked(sim *m, const tf_scenario_act *a)
{
    for (uint32_t i = 0; i < m->s->node_count; i++) {
        if (m->s->nodes[i].is_relay && (a->on == UINT32_MAX || a->on == i)) {
            tf_lab_sim_set_revoked(m->cluster, &m->nodes[i], m->nodes[a->node].node, a->kind == TF_ACT_REVOKE);
        }
    }
}

static void end_node(const sim *m, tf_lab_sim_node *n, void (*how)(cluster *, sim_node *))
{
    how(m->cluster, n->node);
    if (n->starts_again) {
        cluster_start(m->cluster, n->node);
    }
    n->drains_until = 0;
    n->starts_again = false;
}

/* SIGTERM: a relay drains, and a client has no handler. */
static void terminate(const sim *m, tf_lab_sim_node *n)
{
    if (!n->node->is_relay) {
        end_node(m, n, cluster_kill);
    } else if (n->node->state == NODE_UP && n->drains_until == 0) {
        sim_host_enter(n->node->host);
        tf_node_drain(n->node->node);
        n->drains_until = cluster_now(m->cluster) + DRAIN_LIMIT;
    }
}

static void end_drained(sim *m, tf_time now)
{
    for (tf_lab_sim_node *n = m->nodes; n < m->nodes + m->s->node_count; n++) {
        if (n->drains_until != 0 && n->node->state == NODE_UP &&
            (now >= n->drains_until || tf_node_is_drained(n->node->node))) {
            end_node(m, n, cluster_stop);
        }
    }
}

static void act(void *ctx, const tf_scenario_act *a)
{
    sim *m = ctx;
    tf_lab_sim_node *n = &m->nodes[a->node != UINT32_MAX ? a->node : 0];
    switch (a->kind) {
    case TF_ACT_KILL:
        end_node(m, n, cluster_kill);
        return;
    case TF_ACT_TERM:
        terminate(m, n);
        return;
    case TF_ACT_START:
        n->starts_again = n->drains_until != 0;
        cluster_start(m->cluster, n->node);
        return;
    case TF_ACT_PAUSE:
        cluster_pause(m->cluster, n->node);
        return;
    case TF_ACT_GO:
        cluster_go(m->cluster, n->node);
        return;
    case TF_ACT_REBIND:
        rebind(m, a->node);
        return;
    case TF_ACT_RELOAD:
        cluster_reload(m->cluster, n->node);
        return;
    case TF_ACT_REVOKE:
    case TF_ACT_RESTORE:
        set_revoked(m, a);
        return;
    }
}

/* -- the steps of a run -------------------------------------------------------------------------------------------- */

static void set_up(sim *m, tf_time now)
{
    if (tf_lab_reader_is_ready(&m->reader)) {
        m->reader.start = now + TF_LAB_POLL;
    } else if (now > m->set_up_until) {
        fail(m, "", TF_LAB_NOT_READY);
    }
}

static void look_for_failures(sim *m)
{
    for (uint32_t i = 0; i < m->s->node_count; i++) {
        if (m->nodes[i].client.player.failed) {
            char who[TF_SCENARIO_NAME_MAX + 32];
            (void)snprintf(who, sizeof(who), "%s exited unexpectedly: ", m->s->nodes[i].name);
            fail(m, who, m->shared->clients[i].error);
        }
    }
}

static tf_time clients_play(sim *m, tf_time now)
{
    tf_time next = TF_NEVER;
    for (tf_lab_sim_node *n = m->nodes; n < m->nodes + m->s->node_count; n++) {
        if (!n->node->is_relay && n->node->state == NODE_UP && !n->client.player.failed) {
            sim_host_enter(n->node->host);
            next = tf_time_min(next, tf_lab_client_play(&n->client, m->reader.start, now));
            next = tf_time_min(next, n->client.player.sample_at);
        }
    }
    return m->reader.start > now ? tf_time_min(next, m->reader.start) : next;
}

static tf_time on_time(void *ctx, tf_time now)
{
    sim *m = ctx;
    tf_time next = now + TF_LAB_POLL;
    if (m->ends_at != 0) {
        return TF_NEVER;
    }
    tf_lab_reader_read(&m->reader);
    look_for_failures(m);
    if (m->failure[0] != '\0' || tf_lab_reader_is_over(&m->reader, now)) {
        m->ends_at = now;
        cluster_halt(m->cluster);
        return TF_NEVER;
    }
    end_drained(m, now);
    if (m->reader.start == 0) {
        set_up(m, now);
    } else if (now >= m->reader.start) {
        next =
            tf_time_min(next, tf_time_add(m->reader.start, tf_lab_timeline_play(&m->timeline, now - m->reader.start)));
    }
    return tf_time_min(next, clients_play(m, now));
}

/* -- what the cluster tells ---------------------------------------------------------------------------------------- */

static void on_started(void *ctx, sim_node *node)
{
    const sim *m = ctx;
    tf_lab_client *c = &((tf_lab_sim_node *)node->user)->client;
    if (node->is_relay) {
        return;
    }
    *c = (tf_lab_client){.node = node->node, .peer = node->dials[0]->peer};
    tf_lab_player_init(&c->player, m->s, node->index, m->routes, m->shared);
    if (c->player.routes == 0 || !tf_lab_client_begin(c)) {
        tf_lab_player_fail(&c->player, "cannot start",
                           tf_slice_str(c->player.routes == 0 ? "no route is enabled" : "a channel cannot be opened"));
    }
}

static void on_turn(void *ctx, sim_node *node)
{
    const sim *m = ctx;
    tf_lab_client *c = &((tf_lab_sim_node *)node->user)->client;
    uint32_t was_full = c->player.full;
    if (!node->is_relay) {
        tf_lab_client_hear(c, cluster_now(m->cluster));
    }
    if (c->player.full != was_full) {
        cluster_call_at(m->cluster, cluster_now(m->cluster));
    }
}

/* A promise is broken: there is nothing to go on with. */
static void on_failed(void *ctx, const char *what)
{
    (void)ctx;
    (void)fprintf(stderr, "twofold-lab: %s\n", what);
    exit(TF_LAB_CANNOT);
}

/* Something in the process, the net or the disk found itself broken, and has said so. */
static void on_abort(int number)
{
    (void)number;
    _exit(TF_LAB_CANNOT);
}

/* -- around it ----------------------------------------------------------------------------------------------------- */

static void make_world(sim *m)
{
    const cluster_handlers handlers = {
        .ctx = m, .started = on_started, .turn = on_turn, .act = on_time, .failed = on_failed};
    m->cluster = cluster_new(m->s->seed, &handlers);
    for (uint32_t i = 0; i < m->s->node_count; i++) {
        tf_lab_player_init(&m->nodes[i].client.player, m->s, i, m->routes, m->shared);
    }
    tf_lab_sim_build(m->cluster, m->s, m->nodes);
    m->timeline = (tf_lab_timeline){.s = m->s, .apply = apply, .act = act, .ctx = m};
    tf_lab_timeline_begin(&m->timeline);
}

static void run(sim *m)
{
    m->set_up_until = cluster_now(m->cluster) + TF_LAB_SETUP;
    for (uint32_t i = 0; i < m->s->node_count; i++) {
        if (!m->s->nodes[i].is_cold) {
            cluster_start(m->cluster, m->nodes[i].node);
        }
    }
    cluster_call_at(m->cluster, cluster_now(m->cluster));
    (void)cluster_run(m->cluster, TF_NEVER);
}

/* The clients end, then the relay. */
static void end(sim *m)
{
    for (tf_lab_sim_node *n = m->nodes; n < m->nodes + m->s->node_count; n++) {
        if (!n->node->is_relay && n->node->state == NODE_UP) {
            sim_host_enter(n->node->host);
            tf_lab_client_sample(&n->client, m->reader.start, m->ends_at);
            cluster_stop(m->cluster, n->node);
        }
    }
    (void)cluster_run(m->cluster, m->ends_at + END_SPAN);
    cluster_stop(m->cluster, m->nodes[m->s->relay].node);
    tf_lab_reader_read(&m->reader);
}

static void free_world(const sim *m)
{
    disk *disks[TF_SCENARIO_NODES_MAX] = {NULL};
    for (uint32_t i = 0; i < m->s->node_count; i++) {
        disks[i] = m->nodes[i].node->config.disk;
    }
    cluster_free(m->cluster);
    for (uint32_t i = 0; i < m->s->node_count; i++) {
        disk_free(disks[i]);
    }
}

bool tf_lab_sim_run(const tf_scenario *s, const tf_lab_options *options, tf_lab_verdict **out,
                    const tf_lab_results **results, char why[TF_LAB_TEXT_MAX])
{
    if (tf_scenario_needs_processes(s) != NULL) {
        (void)snprintf(why, TF_LAB_TEXT_MAX,
                       "'%s' needs --mode forwarders or --mode namespaces: sim runs no real programs",
                       tf_scenario_needs_processes(s));
        return false;
    }
    sim *m = calloc(1, sizeof(*m));
    tf_lab_verdict *verdict = NULL;
    *out = NULL;
    (void)snprintf(why, TF_LAB_TEXT_MAX, "out of memory");
    if (m == NULL) {
        return false;
    }
    m->s = s;
    m->routes = options->routes;
    m->shared = tf_lab_shared_new(s);
    if (m->shared == NULL || tf_lab_verdict_new(&verdict, s, m->shared->clients[0].capacity, tf_edge_mem()) != TF_OK) {
        goto out;
    }
    m->reader = (tf_lab_reader){.s = s, .shared = m->shared, .verdict = verdict};
    (void)signal(SIGABRT, on_abort);
    make_world(m);
    run(m);
    end(m);
    free_world(m);
    (void)snprintf(why, TF_LAB_TEXT_MAX, "%s", m->failure);
    if (m->failure[0] == '\0') {
        *results = tf_lab_reader_end(&m->reader, m->ends_at);
        *out = verdict;
        verdict = NULL; /* handed over */
    }
out:
    tf_lab_verdict_free(verdict);
    tf_lab_shared_free(m->shared);
    free(m);
    return *out != NULL;
}
