/* Explains why a dialled peer makes no progress, and reports each cause of a long wait once. */
#ifndef TF_NODE_RUNTIME_WATCH_H
#define TF_NODE_RUNTIME_WATCH_H

#include "node/twofold.h"

typedef struct tf_watch tf_watch;

/* NULL: no memory. */
tf_watch *tf_watch_new(const tf_peer *peer);
void tf_watch_free(tf_watch *watch); /* NULL is fine */
/* Call it once per turn. Returns the time of the next call. */
tf_time tf_watch_run(tf_watch *watch, tf_time now);
tf_time tf_watch_online_since(const tf_watch *watch);
/* Explains a wait that is no fault, so that tf_peer_get_wait does not report it. "": there is none. */
const char *tf_watch_describe_hold(const tf_peer *peer);
/* Appends "PREFIX ADDRESS: REASON" to a list of reasons. */
void tf_watch_add_reason(char *list, size_t cap, const char *prefix, const tf_endpoint *address, const char *reason);

#endif
