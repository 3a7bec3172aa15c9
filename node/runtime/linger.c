#include "node/runtime/linger.h"

#include "node/runtime/grants.h"
#include "node/runtime/node_internal.h"
#include "node/runtime/peer_internal.h"

#define LINGER_MAX (30 * TF_SECOND) /* a third of the time that systemd gives a service to stop */
#define SILENCE_MAX (5 * TF_SECOND) /* between two answers: enough for a few retransmissions or a redial */
#define SLOW_BYTES_PER_SECOND 8000u /* a large message gets the additional time that it needs at 64 kbit/s */

static tf_client_unanswered count_sendable(const tf_node *node)
{
    tf_client_unanswered total = {0};
    for (const tf_peer *peer = tf_peers_first(node); peer != NULL; peer = peer->next) {
        if (!peer->stopped && !peer->closed) {
            tf_client_count_unanswered(peer->client, &total);
        }
    }
    return total;
}

static void send_overtaken(tf_node *node)
{
    const tf_time end = tf_edge_now() + LINGER_MAX;
    tf_time deadline = end;
    size_t before = 0;
    for (tf_client_unanswered left; (left = count_sendable(node)).overtaken > 0; before = left.overtaken) {
        tf_time now = tf_edge_now();
        if (left.overtaken != before) {
            deadline = tf_time_min(end, now + SILENCE_MAX + left.size_max * TF_SECOND / SLOW_BYTES_PER_SECOND);
        }
        if (now >= deadline) {
            return;
        }
        tf_node_run(node, deadline - now);
        for (tf_node_event event; tf_node_next_event(node, &event);) {
            if (event.type == TF_EVENT_REFUSED && event.peer != NULL) {
                TF_LOG_ABOUT(node, tf_peer_id(event.peer), TF_LOG_WARN, "sends_discarded", tf_log_uint("count", 1),
                             tf_log_bytes("reason", event.code));
            }
        }
    }
}

void tf_node_linger(tf_node *node)
{
    for (tf_peer *peer = tf_peers_first(node); peer != NULL; peer = peer->next) {
        peer->options.waiting = NULL; /* the program may have freed the callback's data */
    }
    if (tf_os == &tf_real_system) { /* virtual time does not pass inside a call */
        send_overtaken(node);
    }
    for (const tf_peer *peer = tf_peers_first(node); peer != NULL; peer = peer->next) {
        tf_client_unanswered left = {0};
        tf_client_count_unanswered(peer->client, &left);
        if (left.count > 0) {
            TF_LOG_ABOUT(node, tf_peer_id(peer), TF_LOG_WARN, "sends_discarded", tf_log_uint("count", left.count),
                         tf_log_str("reason", "the node was freed before their acks; they may not be stored"));
        }
    }
}
