#include "tests/sim/mesh/shape.h"

static sim_node *need_node(shape *s, char name)
{
    size_t index = (unsigned char)name;
    if (s->nodes[index] == NULL) {
        s->names[index][0] = name;
        s->nodes[index] = cluster_client(s->cluster, &(sim_node_config){.name = s->names[index]});
    }
    return s->nodes[index];
}

void shape_build(shape *s, uint64_t seed, const cluster_handlers *handlers, const char *text)
{
    *s = (shape){.mesh = mesh_new(seed, handlers)};
    s->cluster = mesh_cluster(s->mesh);
    for (size_t at = 0; at < strlen(text); at += 4) {
        mesh_tie tie = text[at + 1] == '+' ? MESH_JOIN : MESH_CALL;
        sim_node *dialler = need_node(s, text[at]);
        (void)mesh_connect(s->mesh, dialler, need_node(s, text[at + 2]), text[at + 1] == '=' ? MESH_TRANSIT : tie);
    }
}

void shape_start(const shape *s)
{
    for (size_t i = 0; i < cluster_node_count(s->cluster); i++) {
        cluster_go(s->cluster, cluster_node(s->cluster, i));
        cluster_start(s->cluster, cluster_node(s->cluster, i));
    }
}

tf_circuits_stats shape_totals(const shape *s)
{
    tf_circuits_stats sum = {0};
    for (size_t i = 0; i < cluster_node_count(s->cluster); i++) {
        const tf_circuits *circuits = mesh_node_of(s->mesh, cluster_node(s->cluster, i))->circuits;
        tf_circuits_stats stats = circuits != NULL ? tf_circuits_get_stats(circuits) : (tf_circuits_stats){0};
        sum.members += stats.members;
        sum.circuits += stats.circuits;
        sum.lookups += stats.lookups;
        sum.spliced += stats.spliced;
        sum.refused += stats.refused;
        sum.bytes += stats.bytes;
        sum.queries_sent += stats.queries_sent;
        sum.queries_repeated += stats.queries_repeated;
        sum.lookups_limited += stats.lookups_limited;
    }
    return sum;
}

uint64_t shape_messages(const shape *s)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < cluster_bearer_count(s->cluster) * NET_ENDS; i++) {
        const tf_conn *conn = bearer_conn(cluster_bearer(s->cluster, i / NET_ENDS), i % NET_ENDS);
        sum += conn != NULL ? tf_session_sent(tf_conn_session(conn)) : 0;
    }
    return sum;
}
