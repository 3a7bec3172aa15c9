/* The nodes of a mesh and the roles of their connections. */
#include <stdlib.h>

#include "node/lab/sim/mesh_internal.h"

#define CIRCUITS_PER_PEER 64u

void mesh_require(const mesh_place *place, tf_err err)
{
    if (err != TF_OK) {
        cluster_fail(place->mesh->cluster, place->node, NULL, tf_err_text(err));
    }
}

static tf_refusal admit(void *ctx, const tf_conn *conn, tf_slice service, tf_pipe_owner *owner)
{
    const mesh_place *place = ctx;
    return tf_circuits_admit(place->open.circuits, conn, service, owner);
}

static void on_circuit(void *user, tf_pipe *pipe)
{
    const mesh_place *place = user;
    tf_slice input = tf_pipe_peek(pipe);
    if (place->open.incoming.ready != NULL) {
        place->open.incoming.ready(place->open.incoming.user, pipe);
    } else if (input.len > 0 && input.data[0] < place->mesh->call_count) {
        mesh_call_accept(place->mesh->calls[input.data[0]], place, pipe);
    } else if (tf_pipe_get_info(pipe).state == TF_PIPE_FAILED) {
        tf_pipe_free(pipe);
    }
}

static void timer_tick(tf_service *timer)
{
    (void)timer; /* on_turn follows */
}

static tf_time timer_deadline(const tf_service *timer)
{
    const mesh_place *place = (const void *)timer;
    return tf_list_is_empty(&place->open.ready) ? place->due : cluster_now(place->mesh->cluster);
}

static void on_started(void *ctx, sim_node *node)
{
    mesh *m = ctx;
    mesh_place *place = &m->places[node->index];
    tf_rpc *rpc = tf_hub_rpc(node->side.hub);
    place->mesh = m;
    place->node = node;
    place->due = TF_NEVER;
    place->timer = (tf_service){.tick = timer_tick, .deadline = timer_deadline};
    tf_list_append(&rpc->clients, &place->timer.in_clients);
    tf_list_init(&place->open.ready);
    mesh_require(place, tf_pipes_new(&place->open.pipes, rpc, admit, place));
    tf_circuits_config config = {.self = node->side.id,
                                 .instance = node->side.instance,
                                 .rpc = rpc,
                                 .pipes = place->open.pipes,
                                 .rand = node->side.rand,
                                 .incoming = {.ready = &place->open.ready, {on_circuit, place}}};
    mesh_require(place, tf_circuits_new(&place->open.circuits, &config));
    tf_circuits_set_limits(place->open.circuits, CIRCUITS_PER_PEER, 0);
    for (size_t i = 0; i < m->call_count; i++) {
        mesh_call_start(m->calls[i], place);
    }
    if (m->host.started != NULL) {
        m->host.started(m->host.ctx, node);
    }
}

static void on_ending(void *ctx, sim_node *node)
{
    mesh *m = ctx;
    mesh_place *place = &m->places[node->index];
    if (m->host.ending != NULL) {
        m->host.ending(m->host.ctx, node);
    }
    for (size_t i = 0; i < m->call_count; i++) {
        mesh_call_stop(m->calls[i], place);
    }
    tf_circuits_free(place->open.circuits);
    tf_pipes_free(place->open.pipes);
    place->open.circuits = NULL;
    place->open.pipes = NULL;
    tf_list_remove(&place->timer.in_clients);
}

static void run_circuits(mesh_node *node, tf_test_heap *heap, tf_time now)
{
    uint64_t failing = heap->calls + node->failing_allocation;
    if (node->failing_allocation > 0) {
        tf_test_heap_fail_at(heap, node->failing_allocation - 1, false);
    }
    (void)tf_circuits_run(node->circuits, now); /* the cluster always runs the hub again */
    tf_test_heap_fail_never(heap);
    node->failing_allocation = failing > heap->calls ? failing - heap->calls : 0;
}

static void on_turn(void *ctx, sim_node *node)
{
    mesh *m = ctx;
    const cluster *c = m->cluster;
    mesh_place *place = &m->places[node->index];
    tf_pipe_handler handler;
    for (size_t i = 0; i < c->bearer_count * NET_ENDS; i++) {
        unsigned end = i % NET_ENDS;
        tf_conn *conn = c->ends[i / NET_ENDS][end] == node ? bearer_conn(c->bearers[i / NET_ENDS], end) : NULL;
        if (conn != NULL) {
            tf_circuits_set_live(place->open.circuits, c->now, conn, tf_link_live_routes(tf_conn_link(conn)) != 0);
        }
    }
    run_circuits(&place->open, &node->heap, c->now);
    for (tf_pipe *pipe; (pipe = tf_pipe_next_ready(&place->open.ready, &handler)) != NULL;) {
        handler.ready(handler.user, pipe);
    }
    place->due = TF_NEVER;
    for (size_t i = 0; i < m->call_count; i++) {
        place->due = tf_time_min(place->due, mesh_call_turn(m->calls[i], place));
    }
    if (m->host.turn != NULL) {
        m->host.turn(m->host.ctx, node);
    }
}

static void on_session(void *ctx, bearer *b, unsigned end, bearer_event_type type, const char *why)
{
    static const unsigned roles[][NET_ENDS] = {[MESH_CALL] = {0, TF_CIRCUIT_CALLER},
                                               [MESH_JOIN] = {TF_CIRCUIT_RELAY, TF_CIRCUIT_CALLER | TF_CIRCUIT_MEMBER},
                                               [MESH_TRANSIT] = {TF_CIRCUIT_TRANSIT, TF_CIRCUIT_TRANSIT}};
    const mesh *m = ctx;
    const mesh_place *place = &m->places[cluster_end(m->cluster, b, end)->index];
    if (place->open.circuits != NULL) {
        unsigned given = type == BEARER_LOST ? 0 : roles[m->ties[cluster_index_of(m->cluster, b)]][end];
        mesh_require(place, tf_circuits_set_roles(place->open.circuits, m->cluster->now, bearer_conn(b, end), given));
    }
    if (m->host.session != NULL) {
        m->host.session(m->host.ctx, b, end, type, why);
    }
}

static tf_time on_act(void *ctx, tf_time now)
{
    const mesh *m = ctx;
    return m->host.act != NULL ? m->host.act(m->host.ctx, now) : TF_NEVER;
}

static void on_check(void *ctx)
{
    const mesh *m = ctx;
    if (m->host.check != NULL) {
        m->host.check(m->host.ctx);
    }
}

static void on_failed(void *ctx, const char *what)
{
    const mesh *m = ctx;
    m->host.failed(m->host.ctx, what);
}

mesh *mesh_new(uint64_t seed, const cluster_handlers *handlers)
{
    mesh *m = cluster_must(calloc(1, sizeof(*m)));
    m->host = *handlers;
    m->cluster = cluster_new(seed, &(cluster_handlers){.ctx = m,
                                                       .started = on_started,
                                                       .ending = on_ending,
                                                       .turn = on_turn,
                                                       .act = on_act,
                                                       .check = on_check,
                                                       .session = on_session,
                                                       .failed = on_failed});
    return m;
}

void mesh_free(mesh *m)
{
    cluster_free(m->cluster);
    for (size_t i = 0; i < m->call_count; i++) {
        free(m->calls[i]);
    }
    free(m);
}

cluster *mesh_cluster(const mesh *m)
{
    return m->cluster;
}

mesh_node *mesh_node_of(mesh *m, const sim_node *node)
{
    return &m->places[node->index].open;
}

bearer *mesh_connect(mesh *m, sim_node *dialler, sim_node *acceptor, mesh_tie tie)
{
    bearer *b = cluster_join(m->cluster, dialler, acceptor);
    m->ties[cluster_index_of(m->cluster, b)] = tie;
    return b;
}

void mesh_run(mesh *m, tf_time duration)
{
    cluster_call_at(m->cluster, m->cluster->now);
    (void)cluster_run(m->cluster, m->cluster->now + duration);
}

void mesh_partition(bearer *b, bool on)
{
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(bearer_net(b), end)->hole = on;
        if (on) {
            net_pipe_of(bearer_net(b), end)->hole = true;
        } else {
            net_heal_stream(bearer_net(b), end);
        }
    }
}

void mesh_set_delay(bearer *b, tf_time delay)
{
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(bearer_net(b), end)->delay = delay;
        net_pipe_of(bearer_net(b), end)->delay = delay;
    }
}

static const char *node_leftover(const mesh_node *node)
{
    tf_circuits_stats stats = tf_circuits_get_stats(node->circuits);
    if (stats.circuits != 0 || stats.lookups != 0) {
        return stats.circuits != 0 ? "a circuit is left" : "a lookup is left";
    }
    return tf_pipes_count(node->pipes) != 0 ? "a pipe is left" : NULL;
}

bool mesh_conn_has_references(const tf_conn *conn)
{
    tf_session_stats stats;
    if (conn == NULL) {
        return false;
    }
    tf_session_get_stats(tf_conn_session(conn), &stats);
    bool only_roots = stats.imports == 1 && stats.exports == 1;
    return !only_roots || stats.promises_ours + stats.promises_theirs + stats.retirements != 0;
}

const char *mesh_find_leftover(const mesh *m)
{
    const char *found = NULL;
    for (size_t i = 0; found == NULL && i < m->cluster->node_count; i++) {
        found = m->places[i].open.pipes != NULL ? node_leftover(&m->places[i].open) : NULL;
    }
    for (size_t i = 0; found == NULL && i < m->cluster->bearer_count * NET_ENDS; i++) {
        const tf_conn *conn = bearer_conn(m->cluster->bearers[i / NET_ENDS], i % NET_ENDS);
        found = mesh_conn_has_references(conn) ? "a reference is left" : NULL;
    }
    return found;
}
