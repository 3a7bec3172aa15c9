#include "node/hub/metered_limit.h"

#include "node/hub/hub_internal.h"

/* A member that is back on Wi-Fi spends nothing, even if the other end of its circuit is on a metered uplink. */
static bool is_limited(const tf_hub *hub, const tf_conn *conn)
{
    const bool is_at_limit = hub->config.traffic != NULL && hub->config.traffic->is_at_metered_limit;
    if (conn == NULL) {
        return is_at_limit;
    }
    const bool is_peer_at_limit = tf_warnings_have(conn->bridges.warnings, TF_WARNING_METERED_LIMIT);
    if (conn->metered_ends.own == conn->metered_ends.peer) {
        return is_at_limit || is_peer_at_limit;
    }
    return conn->metered_ends.own ? is_at_limit : is_peer_at_limit;
}

tf_traffic tf_hub_traffic_on(const tf_hub *hub, const tf_conn *conn, tf_slice channel)
{
    tf_traffic traffic = tf_hub_traffic_of(hub, channel);
    if (traffic.priority != TF_PRIORITY_HIGH && is_limited(hub, conn)) {
        traffic.unmetered_only = true;
    }
    return traffic;
}

uint64_t tf_hub_traffic_version_on(const tf_hub *hub, const tf_conn *conn)
{
    return 2 * tf_hub_traffic_version(hub) + is_limited(hub, conn);
}
