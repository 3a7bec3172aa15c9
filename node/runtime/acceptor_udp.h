/* The acceptor's end of handshakes over UDP (H21). Until a sender has returned a cookie, it causes no state, no log
 * line, and no more bytes than it sent. */
#ifndef TF_NODE_RUNTIME_ACCEPTOR_UDP_H
#define TF_NODE_RUNTIME_ACCEPTOR_UDP_H

#include "node/twofold.h"
#include "paths/datagram.h"

typedef struct tf_udp_acceptor tf_udp_acceptor;

/* Takes the socket of a new stream. */
typedef void tf_udp_accepted(tf_node *node, int fd, const tf_address *peer);

/* NULL: no memory. */
tf_udp_acceptor *tf_udp_acceptor_new(tf_node *node, tf_udp_accepted *accepted);
void tf_udp_acceptor_free(tf_udp_acceptor *acceptor);
/* The socket must outlive the acceptor. False: the packet was not used. */
bool tf_udp_acceptor_take(tf_udp_acceptor *acceptor, tf_datagram *socket, const tf_datagram_path *from, tf_slice bytes);

#endif
