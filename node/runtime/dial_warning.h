/* Keeps a member of a group from warning of each failed dial to its relay. A LAN may lack the internet for good. */
#ifndef TF_NODE_RUNTIME_DIAL_WARNING_H
#define TF_NODE_RUNTIME_DIAL_WARNING_H

#include "node/runtime/peer_internal.h"

/* The last warning about one way to a relay. Zero it when a dial gets through. */
typedef struct tf_dial_warning {
    uint64_t cause;
    tf_time next_at;
} tf_dial_warning;

/* Records the failure. False: it only repeats a recent warning. */
bool tf_dial_warning_is_due(tf_dial_warning *last, const tf_peer *relay, tf_dial_fault fault, const char *text);

#endif
