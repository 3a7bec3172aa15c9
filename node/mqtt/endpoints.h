/* The listening sockets of all listeners, with their TLS settings. Those of [mqtt] stay as they were at the start. A reload
 * opens and closes the addresses of named listeners, and can hand an open one to another name. */
#ifndef TF_NODE_MQTT_ENDPOINTS_H
#define TF_NODE_MQTT_ENDPOINTS_H

#include "node/base/list.h"
#include "node/front/listeners.h"

/* All addresses of [mqtt], which may be none, or one address of a named listener. The callbacks of the kind get it as
 * their context. */
typedef struct tf_mqtt_endpoint {
    tf_list_node in_all;
    struct tf_mqtt_server *server;
    tf_listeners sockets;
    char name[TF_PEER_NAME_MAX + 1];         /* of its listener */
    const tf_config_mqtt_listener *claimant; /* during a reload; NULL: the new configuration does not have it */
    bool is_new;                             /* opened by a reload that is not accepted yet */
    char address[];                          /* as configured; "" for [mqtt] */
} tf_mqtt_endpoint;

/* Embed it; it must not move. */
typedef struct tf_mqtt_endpoints {
    const tf_listeners_kind *kind;
    const tf_front_host *host;
    struct tf_mqtt_server *server;
    tf_list all;
    size_t handshakes;
    tf_time oldest_handshake;
} tf_mqtt_endpoints;

void tf_mqtt_endpoints_init(tf_mqtt_endpoints *endpoints, const tf_listeners_kind *kind, const tf_front_host *host,
                            struct tf_mqtt_server *server);
void tf_mqtt_endpoints_clear(tf_mqtt_endpoints *endpoints);

/* These three mean the same as in tf_front_kind, but `prepare` already binds new addresses, and so can fail with
 * TF_ERR_IO. The loop must not run before `reload`. */
void tf_mqtt_endpoints_check(const tf_config_mqtt_listener *listener, tf_findings *findings);
TF_MUST_CHECK tf_err tf_mqtt_endpoints_prepare(tf_mqtt_endpoints *endpoints, const tf_config *config,
                                               char why[TF_WHY_MAX]);
void tf_mqtt_endpoints_reload(tf_mqtt_endpoints *endpoints, bool is_accepted);

/* As in listeners.h. All listeners share the limit. */
void tf_mqtt_endpoints_set_handshakes(tf_mqtt_endpoints *endpoints, size_t count, tf_time oldest);
/* Iterates; start with NULL. */
tf_mqtt_endpoint *tf_mqtt_endpoints_next(const tf_mqtt_endpoints *endpoints, const tf_mqtt_endpoint *after);
/* The first endpoint of a listener. NULL: the configuration in force has no such listener. */
const tf_mqtt_endpoint *tf_mqtt_endpoints_find(const tf_mqtt_endpoints *endpoints, const char *name);

#endif
