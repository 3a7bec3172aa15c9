/* Counts the messages that were deleted with their source channel before a push had sent them, and tells the peer
 * (PROTOCOL.md C46). The total is a note (pattern_cursor.h), because the push's own record goes with the channel. */
#ifndef TF_NODE_BRIDGE_UNSENT_H
#define TF_NODE_BRIDGE_UNSENT_H

#include "node/client/client_position.h"

struct tf_lanes;

/* To be embedded. */
typedef struct tf_unsent {
    struct tf_lanes *lanes;
    bool is_due;   /* the total has grown since tf_unsent_report */
    tf_list ready; /* the answers need no action */
    tf_lease query;
    tf_exchange exchange;
} tf_unsent;

void tf_unsent_init(tf_unsent *unsent, struct tf_lanes *lanes);
void tf_unsent_end(tf_unsent *unsent);
void tf_unsent_add(tf_unsent *unsent, uint64_t messages);
/* Call it when it is due or the client has changed. The client repeats the total in each of its sessions. */
void tf_unsent_report(tf_unsent *unsent);

#endif
