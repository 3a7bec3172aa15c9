/* Copies datagrams between flows and UDP sockets (N13). On the serving side each flow has a connected socket. On the
 * calling side one socket has a flow for each source address. A datagram that finds no room is dropped. */
#ifndef TF_NODE_TUNNEL_UDP_H
#define TF_NODE_TUNNEL_UDP_H

#include "node/base/list.h"
#include "node/twofold.h"

#define TF_UDP_TURN 32u /* datagrams read from one socket in one turn of the loop */
#define TF_UDP_SOURCES 512u
#define TF_UDP_SOURCES_MAX 1000u /* below TF_PIPES_MAX, which also counts flows that are closing */
#define TF_UDP_IDLE (120 * TF_SECOND)

/* -- udp_bridge.c -- */

/* Takes the flow and a connected socket, and frees both when the flow ends. */
void tf_udp_bridge_start(tf_list *bridges, struct event_base *base, tf_pipe *flow, int fd);
void tf_udp_bridges_clear(tf_list *bridges);
/* Moves an IPv4 address to the front. UDP cannot tell which address has a server, and most servers listen on IPv4. */
void tf_udp_prefer_ipv4(tf_address *addresses, size_t count);
/* Makes room for bursts, as far as the system allows. */
void tf_udp_enlarge_buffers(int fd);

/* -- udp_port.c -- */

typedef struct tf_udp_port tf_udp_port;

typedef struct tf_udp_port_config {
    tf_time idle;
    struct event_base *base;
    tf_peer *peer;
    tf_slice service; /* must outlive the port */
    size_t max_flows;
    /* A flow has failed or could not be opened; `why` has a code and a text. Called at most once a second. */
    void (*failed)(void *user, const tf_pipe_info *why);
    /* A flow works: it has brought a reply, or is still in use after the time that a refusal takes. */
    void (*worked)(void *user);
    void *user;
} tf_udp_port_config;

/* Binds to *address and stores the bound address there. Returns NULL and sets errno on failure. */
tf_udp_port *tf_udp_port_new(const tf_udp_port_config *config, tf_address *address);
/* Call it before tf_node_free. NULL is fine. */
void tf_udp_port_free(tf_udp_port *port);

#endif
