/* The serving side of forwarding (N12): connects accepted pipes to TCP servers, and flows to UDP servers. */
#ifndef TF_NODE_TUNNEL_TCP_SERVICE_H
#define TF_NODE_TUNNEL_TCP_SERVICE_H

#include "node/twofold.h"

typedef struct tf_tcp_services tf_tcp_services;

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_tcp_services_new(tf_tcp_services **out, tf_node *node, tf_log *log);
/* Resets all connections. Call it before tf_node_free. NULL is fine. */
void tf_tcp_services_free(tf_tcp_services *services);
/* Takes the pipe. Tries the server's addresses in turn, and aborts the pipe with "unavailable" if none accepts. */
void tf_tcp_services_connect(tf_tcp_services *services, tf_pipe *pipe, const tf_endpoint *server);

#endif
