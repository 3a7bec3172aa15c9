/* Connects an accepted pipe or flow to a service of a member. A splice has no buffer of its own. */
#ifndef TF_NODE_TUNNEL_SPLICE_H
#define TF_NODE_TUNNEL_SPLICE_H

#include "node/base/list.h"
#include "node/twofold.h"

#define TF_MEMBER_IS_AWAY "the member is away"

/* Takes the pipe. The splice stays in the list until both directions have ended, or one pipe has failed.
 * The pipe fails with "unavailable" if the peer is NULL, or is offline before it has answered. */
void tf_splice_start(tf_list *splices, tf_pipe *pipe, tf_peer *peer, tf_slice service);
void tf_splices_clear(tf_list *splices);

#endif
