/* Reasons that peers recognize by their exact text, because the code beside them is not specific enough. Released peers
 * compare them, so their wording is part of the protocol. */
#ifndef TF_NODE_BASE_WIRE_REASONS_H
#define TF_NODE_BASE_WIRE_REASONS_H

#define TF_REASON_NAME_TAKEN "the name is in use, or was used before"
#define TF_REASON_NO_OWNER "accept = owner refuses " /* only the beginning; the rest has the remedy */
#define TF_MESH_CALLER_WITHDRAWN "the relay no longer authorizes the caller's key"
#define TF_PIPE_IS_UDP "a UDP service needs a local port (--listen), or a flow in libtwofold"
#define TF_PIPE_IS_TCP "the service carries a byte stream, not datagrams"

#endif
