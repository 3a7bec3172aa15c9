/* Virtual hosts: the operating system of paths/system.h in virtual time, on which real nodes run.
 *
 *     sim_world *w = sim_world_new(seed);
 *     sim_host *car = sim_host_new(w, NULL, user), *relay = sim_host_new(w, NULL, user);
 *     sim_wire *lte = sim_wire_new(sim_interface_new(car, "wwan0"), sim_interface_new(relay, "eth0"));
 *     sim_host_enter(car);                        -- before every call into its node, tf_node_new included
 *     while ((host = sim_world_next(w, until)) != NULL) { tf_node_run(node_of(host), 0); ... }
 *
 * A host runs one node at a time and has IPv4 interfaces. A wire joins two interfaces by a net (net.h), which has the
 * faults. Either end may dial, and a wire carries any number of streams. A packet leaves by the interface that its socket
 * is bound to, or else by the first one with a wire to its destination. Without such a wire it is lost.
 *
 * TLS and the encryption of datagrams are real. Their keys differ between runs but their sizes do not, so everything
 * else follows from the seed and the calls. Processing takes no time. TCP has no receive window, and its SYN and RST
 * bypass the queues. One world per thread at a time; misuse aborts. */
#ifndef TF_NODE_LAB_SIM_HOST_H
#define TF_NODE_LAB_SIM_HOST_H

#include "node/lab/sim/net.h"
#include "paths/public_address.h"

typedef struct sim_world sim_world;
typedef struct sim_host sim_host;
typedef struct sim_interface sim_interface;
typedef struct sim_wire sim_wire;

/* -- the world ----------------------------------------------------------------------------------------------------- */

/* Its time begins at TF_SECOND, and is also that of all its nets. */
sim_world *sim_world_new(uint64_t seed);
/* After all nodes were freed. Frees the hosts and wires, and returns the thread to the real system. */
void sim_world_free(sim_world *world);
tf_time sim_world_now(const sim_world *world);
/* Lets time pass until a host has a callback due, then enters and returns that host; the caller runs its node. NULL:
 * the clock has reached `until` (TF_NEVER: nothing is left to happen). */
sim_host *sim_world_next(sim_world *world, tf_time until);
/* A hash of the times and sizes of all events so far. */
uint64_t sim_world_trace(const sim_world *world);
/* Adds the interface's public address to those of a host name. NULL removes the name. */
void sim_world_add_name(sim_world *world, const char *name, const sim_interface *interface);

/* -- hosts --------------------------------------------------------------------------------------------------------- */

typedef enum sim_host_state {
    SIM_HOST_RUNNING,
    SIM_HOST_PAUSED, /* no callback runs; its kernel still accepts, acks and buffers */
    SIM_HOST_KILLED, /* its sockets are closed, what was written still arrives, and dials are refused */
    SIM_HOST_OFF     /* its sockets are gone without notice, and nothing answers */
} sim_host_state;

/* mem: for its nodes, borrowed; NULL: malloc. It is RUNNING. */
sim_host *sim_host_new(sim_world *world, const tf_mem *mem, void *user);
void *sim_host_user(const sim_host *host);
/* Makes it the system of this thread (tf_os). */
void sim_host_enter(sim_host *host);
/* Free the node after KILLED or OFF, and make the next one after RUNNING. */
void sim_host_set_state(sim_host *host, sim_host_state state);
/* sim_world_next returns the host at `at` even if it has no callback due, or once its pause ends. Only the soonest
 * request is kept. */
void sim_host_wake_at(sim_host *host, tf_time at);
/* The pause between SYNs doubles, as before Linux 6.5. By default it stays at 1 s. */
void sim_host_set_syn_backoff(sim_host *host, bool on);
/* Its wall clock is SIM_EPOCH_MS, plus the world's time, plus this. */
void sim_host_set_clock_offset(sim_host *host, int64_t offset_ms);

typedef struct sim_clock_sources {
    bool lacks_ntp;          /* otherwise its clock is synchronized whenever it is right */
    bool has_hardware_clock; /* it agrees with the wall clock, even with a wrong one */
} sim_clock_sources;

void sim_host_set_clock_sources(sim_host *host, sim_clock_sources sources);

#define SIM_EPOCH_MS INT64_C(1700000000000)

/* -- interfaces ---------------------------------------------------------------------------------------------------- */

/* A NAT lets in no dial, and a datagram only from an address and port to which the socket has sent. */
typedef enum sim_nat {
    SIM_NAT_NONE,
    SIM_NAT_CONE,     /* one public port for each socket */
    SIM_NAT_SYMMETRIC /* one for each socket and destination */
} sim_nat;

/* The name is copied. Default routes rank in the order of creation. */
sim_interface *sim_interface_new(sim_host *host, const char *name);
/* The address by which other hosts see it: its own, or that of its NAT. */
tf_address sim_interface_address(const sim_interface *interface, uint16_t port);
/* Call these two before it has traffic. An interface with a chosen address, in host byte order, has no NAT. */
void sim_interface_set_address(sim_interface *interface, uint32_t address);
void sim_interface_set_nat(sim_interface *interface, sim_nat nat);
/* Removes the interface, which breaks its streams silently, or creates it again. The host's node is notified. */
void sim_interface_set_absent(sim_interface *interface, bool absent);

/* -- wires --------------------------------------------------------------------------------------------------------- */

typedef struct sim_wire_stats {
    uint64_t dials;   /* TCP connections that were attempted, from either end */
    uint64_t streams; /* of those, the established ones */
    uint64_t sockets; /* how often the source port of end 0's datagrams was new */
} sim_wire_stats;

/* `first` is end 0 of its net. May be added at any time. */
sim_wire *sim_wire_new(sim_interface *first, sim_interface *second);
/* Change and heal its paths, pipes and bottlenecks at any time; net_cut breaks all its streams. Its byte counts include
 * TLS and the headers and tags of packets. Its events are the world's: do not call net_next. */
net *sim_wire_net(const sim_wire *wire);
/* Its two ends are one site, without a NAT: the datagrams of each also use the other's wires, and so share their queues. */
void sim_wire_make_site(sim_wire *wire);
/* While closed, dials are refused. */
void sim_wire_set_closed(sim_wire *wire, bool closed);
/* A captive portal resets end 0's streams when they next send, and answers its dials with an HTTP redirect. */
void sim_wire_set_portal(sim_wire *wire, bool on);
/* A NAT forgets end 0's UDP flows: datagrams get a new source port, and those to the old port are lost. */
void sim_wire_rebind(sim_wire *wire);
sim_wire_stats sim_wire_get_stats(const sim_wire *wire);

#endif
