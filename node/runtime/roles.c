#include "node/runtime/roles.h"

#include <stdio.h>

#include "node/runtime/connection.h"
#include "node/runtime/guard.h"
#include "node/runtime/peer_internal.h"
#include "node/sys/log_copy.h"
#include "paths/plan/reason.h"

#define LOG_PAUSE (400 * TF_MS) /* the shortest trial */

static const struct {
    const char *role;
    const char *words;
} reasons[] = {
#define TF_X(name, role, words) {role, words},
    TF_REASONS(TF_X)
#undef TF_X
};

/* Only the dialler knows the names of the interfaces. */
static void name_carrier(const tf_connection *c, char *out, size_t size)
{
    unsigned id = tf_link_carrier_id(c->link);
    const tf_leg *leg = tf_leg_find(c, id);
    const char *interface = leg != NULL ? tf_dialler_interface(leg, TF_ROUTE_STREAM) : "";
    if (interface[0] != '\0') {
        (void)snprintf(out, size, "%s", interface);
    } else {
        (void)snprintf(out, size, "uplink %u", id);
    }
}

static tf_route_role describe(const tf_connection *c, tf_reason reason)
{
    tf_route_role out = {.role = reasons[reason].role};
    const char *words = reasons[reason].words;
    int before = (int)strcspn(words, "%");
    const char *after = "";
    char carrier[sizeof(out.reason) / 2] = "";
    if (c != NULL && words[before] != '\0') {
        name_carrier(c, carrier, sizeof(carrier));
        after = words + before + strlen("%s");
    }
    (void)snprintf(out.reason, sizeof(out.reason), "%.*s%s%s", before, words, carrier, after);
    return out;
}

tf_route_role tf_connection_role(const tf_connection *c, size_t id)
{
    const tf_leg *leg = c != NULL ? tf_leg_find(c, (unsigned)(id / TF_ROUTE_COUNT)) : NULL;
    return describe(c, leg != NULL ? tf_link_reason(leg->link, tf_route_kind(id)) : TF_REASON_DOWN);
}

tf_route_role tf_peer_role(const tf_peer *peer, size_t id)
{
    tf_peer_lock(peer);
    tf_route_role role = tf_connection_role(peer->connection, id);
    tf_peer_unlock(peer);
    return role;
}

static void log_role(const tf_leg *leg, tf_route route, tf_reason reason)
{
    const tf_connection *c = leg->connection;
    const tf_route_role role = describe(c, reason);
    const char *interface = tf_dialler_interface(leg, route);
    const tf_log_field fields[] = {tf_log_node("peer", &c->peer_id),  tf_log_str("role", role.role),
                                   tf_log_str("reason", role.reason), tf_log_str("route", tf_route_name(route)),
                                   tf_log_uint("leg", leg->offer.id), tf_log_str("interface", interface)};
    tf_log_write_unlimited(c->node->config.log, TF_LOG_DEBUG, "backlog_role", fields, interface[0] != '\0' ? 6 : 5);
}

/* The log's own rate limit would drop changes, and leave an outdated role as the last line. */
void tf_leg_log_roles(tf_leg *leg, tf_time now)
{
    if (now < leg->roles_logged_at + LOG_PAUSE) {
        return;
    }
    for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
        tf_reason reason = tf_link_reason(leg->link, route);
        if (reason != leg->logged_reasons[route]) {
            leg->logged_reasons[route] = (uint8_t)reason;
            leg->roles_logged_at = now;
            log_role(leg, route, reason);
        }
    }
}
