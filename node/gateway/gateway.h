/* The WebSocket gateway of a relay (deploy/docs/websocket.md). It runs in the node's event loop. */
#ifndef TF_NODE_GATEWAY_GATEWAY_H
#define TF_NODE_GATEWAY_GATEWAY_H

#include <event2/buffer.h>
#include <jansson.h>

#include "node/config/config.h"
#include "node/twofold.h"

typedef struct tf_gateway tf_gateway;

/* The configuration is copied and must name a realm. The node, the log and the path of the data directory are borrowed. */
TF_MUST_CHECK tf_err tf_gateway_new(tf_gateway **out, tf_node *node, tf_log *log, const tf_config *config,
                                    const char *data, char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_gateway_listen(tf_gateway *gateway, const char *address, char why[TF_WHY_MAX]);
/* Reloads secrets, keys, certificate and limits, and closes connections that are no longer authorized. An error changes nothing. */
TF_MUST_CHECK tf_err tf_gateway_reload(tf_gateway *gateway, const tf_config *config, char why[TF_WHY_MAX]);

/* Appends the gateway's metrics in the text format of Prometheus; for NULL, only their descriptions. False: out
 * of memory. */
bool tf_gateway_metrics(const tf_gateway *gateway, struct evbuffer *out);
/* The member `websocket` of the status document. It lists at most `limit` users, whose names contain `match`. */
json_t *tf_gateway_status(const tf_gateway *gateway, tf_slice match, uint64_t limit);

/* These accept NULL. Draining closes each connection once its accepted sends are acked. */
void tf_gateway_drain(tf_gateway *gateway);
bool tf_gateway_is_drained(const tf_gateway *gateway);
void tf_gateway_free(tf_gateway *gateway);

#endif
