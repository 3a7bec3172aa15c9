/* The runtime of the mesh: roles (node_mesh.c), the ends of circuits (circuit_end.c), their uplinks (circuit_uplink.c)
 * and direct routes (direct.c). */
#ifndef TF_NODE_RUNTIME_NODE_MESH_H
#define TF_NODE_RUNTIME_NODE_MESH_H

#include "node/mesh/circuits.h"
#include "node/twofold.h"
#include "paths/datagram.h"
#include "paths/stream.h"

/* The reason with which a member closes a session on its relay's behalf. Clients recognize it. */
#define TF_MESH_CALLER_WITHDRAWN "the relay no longer authorizes the caller's key"

struct tf_connection;
struct tf_leg;

/* The local uplinks of a connection that carries circuits. */
typedef struct tf_carrier {
    uint64_t uplinks; /* a digest of the interfaces that carry its messages; 0: unknown */
    bool doubled;     /* one of them carries two copies */
    bool metered;
} tf_carrier;

typedef struct tf_mesh {
    tf_circuits *circuits;
    tf_list ready; /* pipes of circuits that end here */
    tf_list ends;
    tf_map ends_by_socket; /* by the socket of their stream */
    uint64_t accepted;     /* circuits so far */
    bool no_direct;
} tf_mesh;

TF_MUST_CHECK tf_err tf_mesh_init(tf_node *node);
/* Closes the sessions that run over circuits, then the links below them, so that no CLOSE overtakes another. */
void tf_mesh_close(tf_node *node);
void tf_mesh_free(tf_node *node);
/* Call it after each run of the hub. True: run the hub again. */
bool tf_mesh_run(tf_node *node);
/* Tells the core what the peer is, by its last handshake and the grants. */
void tf_mesh_set_roles(struct tf_connection *c);
/* The leg's circuit is no longer authorized. Closes the session, direct route included, unless another leg has a stream. */
void tf_mesh_withdraw_leg(struct tf_leg *leg, tf_close_code code, const char *reason);

/* A relay's last answer to a dial through it. */
typedef struct tf_circuit_answer {
    char text[TF_STREAM_TEXT_MAX];
    bool refused; /* it will not serve this key */
    bool fresh;   /* it answers the current dial */
    tf_relay_tags relays;
} tf_circuit_answer;

/* Opens a circuit and returns a socket for its bytes, or -1. *answer gets the relays on its path, or the reason if it
 * fails. */
int tf_circuit_dial(struct tf_connection *relay, const tf_node_id *member, tf_circuit_answer *answer);
/* The handler of incoming circuits; user is the node. */
void tf_circuit_end_accept(void *user, tf_pipe *pipe);
/* The pipe under a leg's stream; NULL: there is none. A report on the pipe wakes the leg's connection from then on. */
tf_pipe *tf_circuit_end_of(const struct tf_leg *leg);
void tf_circuit_ends_pump(tf_node *node);
/* Call it before freeing a peer that has via=. Its circuits still deliver their last bytes. */
void tf_circuit_ends_forget(tf_node *node, const tf_peer *member);
void tf_circuit_ends_free(tf_node *node);

/* After a flush of a connection that carries circuits or runs over them: applies changes of its uplinks. */
void tf_circuit_uplinks_review(struct tf_connection *c);

/* After a flush: starts an attempt at a direct route if one is due. */
void tf_direct_watch(struct tf_connection *c);
/* Writes the leg's ADDRESSES frame if one is due. */
void tf_direct_write(struct tf_leg *leg);
/* One of our addresses is new, so attempts that have failed may now succeed. */
void tf_direct_restart(tf_node *node);
/* Takes the payload of an ADDRESSES frame. TF_ERR_PEER_SYNTAX. */
TF_MUST_CHECK tf_err tf_direct_take_addresses(struct tf_leg *leg, tf_slice payload);
/* False: the packet is not a probe. */
bool tf_direct_take_probe(tf_node *node, tf_datagram *socket, const tf_datagram_path *from, tf_slice packet);
void tf_direct_free(struct tf_connection *c);

#endif
