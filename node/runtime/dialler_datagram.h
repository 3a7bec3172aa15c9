/* The datagram route of a dialled leg: selects the peer's address and opens the socket. A route that stays down gets
 * another socket (a NAT may have forgotten the old one) and the next address, with backoff. Now and then it gets a new
 * generation too, because the peer may have lost its keys or moved. */
#ifndef TF_NODE_RUNTIME_DIALLER_DATAGRAM_H
#define TF_NODE_RUNTIME_DIALLER_DATAGRAM_H

#include "node/runtime/dialler.h"

typedef struct tf_udp_route tf_udp_route;

/* hosts: by route. They and the binding must outlive it. NULL: no memory. */
tf_udp_route *tf_udp_route_new(tf_binding *binding, tf_host hosts[TF_ROUTE_COUNT]);
void tf_udp_route_free(tf_udp_route *r); /* NULL is fine */
/* The leg has completed a handshake, or with NULL its session has ended. */
void tf_udp_route_set_leg(tf_udp_route *r, tf_leg *leg, tf_time hello_rtt);
/* Looks for an address, unless the route works. */
void tf_udp_route_find(tf_udp_route *r);
/* After a handshake over UDP: the next search starts with its address and binding. */
void tf_udp_route_follow_handshake(tf_udp_route *r, size_t bind_index);
/* The same, after the time of one request and its answer. */
void tf_udp_route_find_later(tf_udp_route *r);
/* Takes another socket and the next address at once. */
void tf_udp_route_reopen(tf_udp_route *r);
/* Moves a live route to a better uplink. */
void tf_udp_route_improve(tf_udp_route *r);
void tf_udp_route_close_socket(tf_udp_route *r);
/* Takes the verdicts of both routes. */
void tf_udp_route_verdict(tf_udp_route *r, const tf_link_event *event);
/* The datagram host has a new address. */
void tf_udp_route_host_changed(tf_udp_route *r);
/* gained: there is a new uplink. */
void tf_udp_route_network_changed(tf_udp_route *r, bool gained);

#endif
