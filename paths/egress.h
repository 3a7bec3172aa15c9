/* Asks the kernel's routing table by which interface packets leave. Any thread. */
#ifndef TF_PATHS_EGRESS_H
#define TF_PATHS_EGRESS_H

#include "paths/address.h"

/* The interface of a socket with this binding that sends to `to`; "": unknown. */
void tf_egress_find(const tf_bind *bind, const tf_address *to, char out[IFNAMSIZ]);

#endif
