/* Finds a direct route that leads into a VPN whose datagrams the same session forwards, so that each packet would cause
 * another. The VPN hides the content of packets but not their sizes. So a route that leaves by another interface than
 * the relays' sends a few markers, and is a loop if the session is then given datagrams with the same steps in size. */
#ifndef TF_NODE_RUNTIME_DIRECT_LOOP_H
#define TF_NODE_RUNTIME_DIRECT_LOOP_H

#include "node/runtime/node_internal.h"
#include "paths/datagram.h"

#define TF_DIRECT_PROBE_TYPE 0x01u /* also of a marker. A sealed packet begins with 0x40 to 0x43 */

/* A plain struct to embed, which starts zeroed. */
typedef struct tf_direct_loop {
    tf_time test_at;
    unsigned tests;        /* since a route or the network changed */
    size_t last_len;       /* of the last forwarded datagram */
    size_t steps;          /* of the markers, which the last datagrams have matched */
    char tested[IFNAMSIZ]; /* the interface that the last markers took; "": none */
    char vpn[IFNAMSIZ];    /* the interface that was found to loop; "": none */
} tf_direct_loop;

/* A route or the network has changed. */
void tf_direct_loop_retest(tf_direct_loop *loop);
/* The session was given a datagram to forward. True: it has revealed a loop, and `vpn` is set. */
bool tf_direct_loop_note_datagram(tf_direct_loop *loop, const tf_connection *c, size_t len);
/* True if the path leaves by the interface that was found to loop. */
bool tf_direct_loop_includes(const tf_direct_loop *loop, const tf_datagram *socket, const tf_datagram_path *path);

#endif
