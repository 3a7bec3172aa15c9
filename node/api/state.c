/* The state of nodes, peers and routes, read by name. */
#include <stdio.h>

#include "node/api/new_key.h"
#include "node/runtime/guard.h"
#include "node/runtime/inspect.h"
#include "node/runtime/node_api.h"
#include "node/runtime/peer.h"
#include "node/runtime/spools.h"
#include "node/runtime/watch.h"

typedef struct field {
    const char *name;
    uint64_t number;
    tf_slice text; /* without data: the field is a number */
} field;

static thread_local char last_text[TF_URI_TEXT_MAX];

static field find(const field *fields, size_t count, const char *name)
{
    field found = {.name = NULL};
    for (size_t i = 0; name != NULL && i < count; i++) {
        found = strcmp(fields[i].name, name) == 0 ? fields[i] : found;
    }
    if (found.text.data != NULL) {
        (void)snprintf(last_text, sizeof(last_text), "%.*s", (int)found.text.len, (const char *)found.text.data);
        found.text = tf_slice_str(last_text);
    }
    return found;
}

static tf_slice or_empty(tf_slice text)
{
    return text.len > 0 ? text : tf_slice_str("");
}

const char *tf_node_text(const tf_node *node, const char *name)
{
    char id[TF_NODE_ID_TEXT_LEN + 1];
    char uri[TF_URI_TEXT_MAX];
    if (node == NULL) {
        return NULL;
    }
    tf_node_id_format(tf_node_get_id(node), id);
    const field fields[] = {{"id", .text = tf_slice_str(id)},
                            {"new_key", .text = tf_slice_str(tf_node_new_key(node))},
                            {"uri", .text = tf_slice_str(tf_node_uri(node, uri, sizeof(uri)) ? uri : "")}};
    return (const char *)find(fields, sizeof(fields) / sizeof(fields[0]), name).text.data;
}

static field peer_field(const tf_peer *peer, const char *name)
{
    static const char *const causes[] = {[TF_WAIT_NONE] = "",
                                         [TF_WAIT_UNREACHABLE] = "unreachable",
                                         [TF_WAIT_WRONG_HOST] = "wrong_host",
                                         [TF_WAIT_REFUSED] = "refused",
                                         [TF_WAIT_NO_ANSWER] = "no_answer"};
    char id[TF_NODE_ID_TEXT_LEN + 1];
    tf_peer_stats stats;
    tf_traffic_stats traffic;
    tf_wait wait;
    if (peer == NULL) {
        return (field){.name = NULL};
    }
    tf_peer_lock(peer);
    const bool is_waiting = tf_peer_get_wait(peer, &wait);
    if (!is_waiting) {
        wait.text = tf_slice_str(tf_watch_describe_hold(peer));
    }
    tf_peer_get_stats(peer, &stats);
    tf_peer_get_traffic_stats(peer, &traffic);
    const tf_spools_stats spools = tf_spools_get_stats(tf_peer_spools(peer));
    tf_node_id_format(tf_peer_id(peer), id);
    const bool is_first_dial = stats.sessions == 0 && tf_peer_last_failure(peer)->cause == TF_WAIT_NONE;
    const field fields[] = {{"connected", .number = stats.connected},
                            {"first_dial", .number = is_first_dial},
                            {"in_handshake", .number = tf_peer_is_in_handshake(peer)},
                            {"routes", .number = stats.route_count},
                            {"unacked", .number = tf_peer_unacked(peer)},
                            {"spooled", .number = spools.waiting},
                            {"spool_refused", .number = spools.refused},
                            {"sessions", .number = stats.sessions},
                            {"resends", .number = stats.resends},
                            {"rate", .number = traffic.rate},
                            {"metered", .number = traffic.metered},
                            {"held", .number = traffic.held},
                            {"waiting_ms", .number = is_waiting ? (stats.now - wait.since) / TF_MS : 0},
                            {"id", .text = tf_slice_str(id)},
                            {"fanout_problem", .text = tf_slice_str(tf_peer_fanout_problem(peer))},
                            {"waiting", .text = tf_slice_str(causes[wait.cause])},
                            {"waiting_code", .text = or_empty(wait.code)},
                            {"waiting_text", .text = or_empty(wait.text)}};
    const field found = find(fields, sizeof(fields) / sizeof(fields[0]), name);
    tf_peer_unlock(peer);
    return found;
}

uint64_t tf_peer_number(const tf_peer *peer, const char *name)
{
    return peer_field(peer, name).number;
}

const char *tf_peer_text(const tf_peer *peer, const char *name)
{
    return (const char *)peer_field(peer, name).text.data;
}

static field route_field(const tf_peer *peer, unsigned id, const char *name)
{
    tf_peer_stats stats = {.route_count = 0};
    tf_peer_get_stats(peer, &stats);
    if (id >= stats.route_count) {
        return (field){.name = NULL};
    }
    const tf_peer_route *route = &stats.all_routes[id];
    const field fields[] = {{"agreed", .number = route->agreed},
                            {"carries", .number = route->carries},
                            {"metered", .number = route->metered},
                            {"rtt_us", .number = route->stats.srtt},
                            {"loss_ppm", .number = route->stats.loss_ppm},
                            {"sent_bytes", .number = route->stats.sent_bytes},
                            {"received_bytes", .number = route->stats.received_bytes},
                            {"kind", .text = tf_slice_str(tf_route_name(tf_route_kind(id)))},
                            {"state", .text = tf_slice_str(tf_verdict_name(route->stats.verdict))},
                            {"interface", .text = tf_slice_str(route->interface)},
                            {"local", .text = tf_slice_str(route->local)},
                            {"remote", .text = tf_slice_str(route->remote)}};
    return find(fields, sizeof(fields) / sizeof(fields[0]), name);
}

uint64_t tf_route_number(const tf_peer *peer, unsigned route, const char *name)
{
    return route_field(peer, route, name).number;
}

const char *tf_route_text(const tf_peer *peer, unsigned route, const char *name)
{
    return (const char *)route_field(peer, route, name).text.data;
}
