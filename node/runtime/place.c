#include "node/runtime/place.h"

#include "node/runtime/connection.h"

tf_connection *tf_place_holder(const tf_node *node, const tf_node_id *key)
{
    tf_connection *c = tf_connection_next_of(node, key, NULL);
    while (c != NULL && !c->agreed.peer_exclusive) {
        c = tf_connection_next_of(node, key, c);
    }
    return c;
}

tf_time tf_place_held_since(const tf_connection *holder)
{
    return holder->started_at;
}

tf_place_probe tf_place_ask(tf_connection *holder)
{
    const tf_place_probe probe = {holder->session, tf_edge_now()};
    tf_link_probe(holder->link, probe.asked_at);
    tf_connection_touch(holder);
    return probe;
}

/* A holder whose packets still arrive gets two round trips to answer. */
static bool may_still_answer(const tf_place_probe *probe, const tf_connection *holder)
{
    tf_time patience = tf_time_min(2 * tf_link_least_srtt(holder->link), TF_PLACE_PROBE_MAX);
    return tf_link_heard(holder->link) >= probe->asked_at && tf_edge_now() < probe->asked_at + patience;
}

tf_place_state tf_place_decide(const tf_node *node, const tf_place_probe *probe)
{
    tf_connection *holder = tf_connection_by_session(node, probe->session);
    if (holder == NULL) {
        return TF_PLACE_FREE;
    }
    if (tf_link_alive_at(holder->link) >= probe->asked_at) {
        return TF_PLACE_HELD;
    }
    if (may_still_answer(probe, holder)) {
        return TF_PLACE_UNDECIDED;
    }
    tf_place_evict(holder);
    return TF_PLACE_FREE;
}

bool tf_place_has_overlapped(const tf_connection *holder, tf_time accepted_at)
{
    return accepted_at >= holder->started_at;
}

void tf_place_contest(tf_connection *holder)
{
    TF_LOG_SESSION(holder, TF_LOG_WARN, "key_conflict",
                   tf_log_str("reason", "two running nodes use this key; the second was refused"));
    tf_connection_contest(holder);
}

void tf_place_evict(tf_connection *holder)
{
    tf_connection_close(holder, TF_CLOSE_KEY_IN_USE, "replaced by another instance");
}
