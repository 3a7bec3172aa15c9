/* Shared by metrics.c (peers) and metrics_node.c (everything else). False means out of memory. */
#ifndef TF_NODE_ADMIN_METRICS_H
#define TF_NODE_ADMIN_METRICS_H

#include "node/admin/view.h"

/* Writes HELP and TYPE for a name, which may be followed by labels. A name that ends in _total is a counter. */
bool tf_metrics_head(struct evbuffer *out, const char *name, const char *help);
bool tf_metrics_node(struct evbuffer *out, const tf_admin_view *view, const tf_survey *survey);

#endif
