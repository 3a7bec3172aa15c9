/* What the files of the virtual hosts share: host.c (the world, hosts and their event loops), host_network.c
 * (interfaces, routes, NATs and wires), host_socket.c (the socket calls and UDP) and host_tcp.c. */
#ifndef TF_NODE_LAB_SIM_HOST_INTERNAL_H
#define TF_NODE_LAB_SIM_HOST_INTERNAL_H

#include "node/lab/sim/host.h"
#include "node/lab/sim/net_internal.h"
#include "paths/address.h"
#include "paths/link_flight.h"

#define SIM_FIRST_FD (1 << 24) /* above every real descriptor, so a call that bypasses the table fails */

/* A growing array of pointers. */
typedef struct sim_array {
    void **items;
    size_t count;
} sim_array;

/* Bytes that wait to be read. */
typedef struct sim_buffer {
    uint8_t *data;
    size_t from;
    size_t to;
    size_t room;
} sim_buffer;

typedef enum sim_socket_kind {
    SOCKET_NEW_TCP,
    SOCKET_LISTENER,
    SOCKET_DIALLING, /* this and the next two: at `step_at` a SYN leaves, arrives, and its answer arrives */
    SOCKET_SYN_SENT,
    SOCKET_SYN_ANSWERED,
    SOCKET_INCOMING, /* it can be accepted from `step_at` on */
    SOCKET_TCP,
    SOCKET_PAIR,
    SOCKET_UDP,
    SOCKET_NETLINK
} sim_socket_kind;

typedef struct sim_socket {
    sim_host *host;
    int fd;
    sim_socket_kind kind;
    bool closed; /* TCP still delivers what was written */
    tf_address local;
    tf_address remote;
    unsigned device; /* the index of the interface that it is bound to; 0: none */
    int error;
    sim_buffer in; /* of UDP: a sim_datagram before each payload */
    bool in_ended;
    bool is_subscribed; /* to changes of the network */
    int hops;           /* 0: the default */
    size_t send_buffer;
    struct sim_socket *partner;  /* of a pair */
    struct sim_socket *listener; /* while it is not accepted */
    sim_wire *wire;
    unsigned end;
    net_stream *stream;
    bool refused;
    tf_time step_at;
    tf_time syn_at;
    tf_time syn_timeout;
    tf_time user_timeout;
} sim_socket;

struct sim_wire {
    net *net;
    sim_interface *ends[NET_ENDS];
    bool closed;
    bool portal;
    uint16_t port_shift; /* of end 0's datagrams */
    uint16_t last_port;
    sim_wire_stats stats;
};

struct sim_interface {
    sim_host *host;
    char name[IFNAMSIZ];
    unsigned index; /* 0: it is absent */
    tf_address address;
    tf_address public_address;
    sim_nat nat;
    sim_array mappings;
    uint16_t mappings_made;
    sim_array wires;
    const sim_interface *neighbor; /* see sim_wire_make_site; or NULL */
};

struct sim_host {
    tf_system system; /* first, so that tf_os is the current host */
    sim_world *world;
    size_t number;
    void *user;
    sim_host_state state;
    tf_test_random random;
    int64_t clock_offset_ms;
    sim_clock_sources clock_sources;
    tf_time booted_at;
    sim_array interfaces;
    unsigned interfaces_made;
    sim_array sockets; /* by descriptor; NULL: free */
    uint16_t ports_given;
    struct sim_watch *watches;
    size_t watch_count;
    size_t watch_room;
    uint64_t watches_added;
    bool is_in_loop;
    tf_time wake_at;
    tf_time timer_at; /* of its soonest NET_TIMER */
    tf_time turn_at;  /* of its last turn */
    unsigned turns;   /* without a rest */
    bool is_queued;
    bool has_syn_backoff;
    sim_host *next_queued;
};

struct sim_world {
    net *clock; /* it has the events of all wires, and the timers of the hosts */
    sim_array hosts;
    sim_array wires;
    sim_array names;
    uint32_t addresses_given;
    sim_host *first_queued;
    sim_host *last_queued;
};

/* host.c */
void sim_array_add(sim_array *array, void *item);
/* Frees the items too. */
void sim_array_clear(sim_array *array);
sim_host *sim_current_host(void);
/* Something has changed: the world looks at the host before more time passes. */
void sim_host_touch(sim_host *host);

/* host_network.c */
void sim_network_install(tf_system *system);
/* The interface by which a packet leaves, or NULL. from and device may be unset. */
sim_interface *sim_route(const sim_host *host, const tf_address *from, unsigned device, const tf_address *to);
bool sim_host_has_address(const sim_host *host, const tf_address *address);
/* NULL: none. *end is that of the interface. */
sim_wire *sim_wire_to(const sim_interface *interface, const tf_address *to, unsigned *end);
void sim_send_datagram(const sim_socket *socket, sim_interface *by, const tf_address *to, tf_slice packet);
void sim_deliver_datagram(const sim_wire *wire, const net_event *event);
/* Answers a netlink request for a route. */
void sim_answer_route(sim_socket *socket, tf_slice request);

/* host_socket.c */
void sim_socket_install(tf_system *system);
sim_socket *sim_socket_new(sim_host *host, sim_socket_kind kind);
void sim_socket_close(sim_socket *socket);
void sim_socket_free(sim_socket *socket);
/* The open socket of this kind that has the port, or NULL. */
sim_socket *sim_socket_at(const sim_host *host, sim_socket_kind kind, const tf_address *address);
void sim_socket_put(sim_socket *socket, tf_slice bytes);
void sim_socket_put_datagram(const sim_interface *by, uint16_t port, const tf_address *from, tf_slice packet);
/* Those of EV_READ and EV_WRITE that are wanted and ready. */
int sim_socket_ready(const sim_host *host, int fd, int wanted);

/* host_tcp.c */
void sim_tcp_deliver(const sim_wire *wire, const net_event *event);
/* Does what is due, which may free the socket. Returns when more is due. */
tf_time sim_tcp_tick(sim_socket *socket);
/* Detaches the socket from its stream, which is freed with its second socket. */
void sim_tcp_release(sim_socket *socket);

#endif
