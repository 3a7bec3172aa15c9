/* Ends unresponsive sessions before session_timeout when another process needs their place or their published name. */
#include "node/runtime/node_internal.h"

#define STREAM_GRACE (2 * TF_SECOND)  /* a peer whose TCP connection is still open may only be busy */
#define PROBE_SPACING (5 * TF_SECOND) /* of the probes that refused clients cause in one session */

/* TF_NEVER while a route is live. */
static tf_time evictable_at(const tf_connection *c)
{
    return tf_time_add(c->silent_since, tf_connection_has_stream(c) ? STREAM_GRACE : 0);
}

static tf_connection *next_of(const tf_node *node, const tf_node_id *key, const tf_connection *after)
{
    if (key != NULL) {
        return tf_connection_next_of(node, key, after);
    }
    return after == NULL ? node->connections : after->next;
}

static void probe_sessions(tf_node *node, const tf_node_id *key, tf_time now)
{
    for (tf_connection *c = NULL; (c = next_of(node, key, c)) != NULL;) {
        if (!c->failed && now >= c->probe_allowed_at) {
            c->probe_allowed_at = now + PROBE_SPACING;
            tf_link_probe(c->link, now);
            tf_hub_touch(node->rpc, c->conn);
        }
    }
}

bool tf_eviction_make_room(tf_node *node, const tf_node_id *key)
{
    if (key == NULL && node->connection_count < node->limits.peers) {
        return true;
    }
    tf_time now = tf_edge_now();
    tf_connection *oldest = NULL;
    size_t count = 0;
    for (tf_connection *c = NULL; (c = next_of(node, key, c)) != NULL; count++) {
        if (!c->agreed.dialler && evictable_at(c) <= (oldest == NULL ? now : evictable_at(oldest))) {
            oldest = c;
        }
    }
    if (key != NULL && count < node->limits.instances) {
        return true;
    }
    if (oldest == NULL) {
        probe_sessions(node, key, now);
        return false;
    }
    tf_eviction_close(oldest, "unresponsive, and another process needs the place");
    return true;
}

tf_time tf_eviction_deadline(const tf_connection *c)
{
    return tf_conn_has_rival(c->conn) ? evictable_at(c) : TF_NEVER;
}

void tf_eviction_close(tf_connection *c, const char *reason)
{
    tf_log_peer who = tf_connection_log_peer(c);
    TF_LOG(c->node->config.log, TF_LOG_INFO, "session_evicted", &who, tf_log_str("reason", reason));
    c->node->awake = true; /* the hub has calls to reject */
    tf_connection_close(c, TF_CLOSE_TOO_MANY, reason);
}
