/* The address of a node, whose port may be left out. Not part of the library's API. */
#ifndef TF_NODE_SYS_ENDPOINT_NODE_H
#define TF_NODE_SYS_ENDPOINT_NODE_H

#include "node/sys/endpoint.h"

/* Like tf_endpoint_parse, but HOST and [IPV6] alone mean port 7420. */
TF_MUST_CHECK tf_err tf_endpoint_parse_node(tf_endpoint *out, tf_slice text, bool allow_zero, char why[TF_WHY_MAX]);

#endif
