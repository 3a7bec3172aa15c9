/* Decides whether a loopback connection comes from an owner of this process: its own user, root, or a member of the Unix
 * group USER-clients. The kernel says who owns the other socket. It may block on the system's user database. */
#ifndef TF_NODE_SYS_SOCKET_OWNER_H
#define TF_NODE_SYS_SOCKET_OWNER_H

#include "node/sys/why.h"
#include "paths/address.h"

/* `own` and `other` are the two ends of an open TCP connection. If the result is false, `why` begins with
 * TF_REASON_NO_OWNER, and says how to admit the user, or why the user is unknown. */
bool tf_socket_is_of_owner(const tf_address *own, const tf_address *other, char why[TF_WHY_MAX]);

#endif
