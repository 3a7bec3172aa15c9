/* The role of each route in sending a backlog, in words for the status, `--stats` and the log. */
#ifndef TF_NODE_RUNTIME_ROLES_H
#define TF_NODE_RUNTIME_ROLES_H

#include "node/runtime/inspect.h"

struct tf_leg;

typedef struct tf_route_role {
    const char *role; /* static */
    char reason[64];
} tf_route_role;

/* By route id. Without a session (NULL), every route is unused. */
tf_route_role tf_connection_role(const tf_connection *c, size_t id);
tf_route_role tf_peer_role(const tf_peer *peer, size_t id);
/* Logs the roles that have changed. */
void tf_leg_log_roles(struct tf_leg *leg, tf_time now);

#endif
