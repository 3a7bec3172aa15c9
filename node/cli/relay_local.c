#include "node/cli/relay_local.h"

#include <errno.h>
#include <event2/event.h>
#include <event2/event_struct.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/runtime/network.h"
#include "node/runtime/own_keys.h"
#include "node/sys/local_relay.h"

struct tf_relay_local {
    struct event asked;
    struct event resumed;
    const tf_node_id *previous;
    char uri[TF_URI_TEXT_MAX];
};

static void on_asked(evutil_socket_t fd, short what, void *context)
{
    (void)what;
    tf_relay_local *local = context;
    if (!tf_local_relay_answer(fd, local->uri, local->previous)) {
        (void)event_del(&local->asked);
        (void)event_add(&local->resumed, &(struct timeval){.tv_sec = 1});
    }
}

static void on_resumed(evutil_socket_t fd, short what, void *context)
{
    (void)fd, (void)what;
    (void)event_add(&((tf_relay_local *)context)->asked, NULL);
}

/* The first usable listener, without the relays that the node has joined. Programs ask by the first one's port. */
static bool find_listener(const tf_node *node, tf_target *out, uint16_t *port)
{
    char text[TF_URI_TEXT_MAX];
    if (!tf_node_uri(node, text, sizeof(text))) {
        return false;
    }
    text[strcspn(text, "?")] = '\0';
    if (tf_target_parse_literal(out, text, NULL) != TF_OK) {
        return false;
    }
    *port = out->stream.port;
    const tf_address *usable = tf_network_usable_listener(node);
    if (usable != NULL) {
        tf_endpoint_from_address(&out->stream, usable);
    }
    if (strcmp(out->stream.host, "0.0.0.0") == 0 || strcmp(out->stream.host, "::") == 0) {
        (void)snprintf(out->stream.host, sizeof(out->stream.host), "127.0.0.1");
    }
    out->datagram = out->stream;
    return true;
}

tf_relay_local *tf_relay_local_new(tf_node *node, tf_log *log)
{
    tf_target uri;
    uint16_t port = 0;
    if (!find_listener(node, &uri, &port)) {
        return NULL;
    }
    tf_relay_local *local = calloc(1, sizeof(*local));
    const int fd = local != NULL ? tf_local_relay_listen(port) : -1;
    if (fd < 0) {
        TF_LOG(log, TF_LOG_WARN, "not_found_as_local", NULL, tf_log_str("reason", strerror(errno)));
        free(local);
        return NULL;
    }
    local->previous = tf_node_previous_id(node);
    (void)tf_target_format(&uri, local->uri);
    (void)event_assign(&local->asked, tf_node_loop(node), fd, EV_READ | EV_PERSIST, on_asked, local);
    (void)event_assign(&local->resumed, tf_node_loop(node), -1, 0, on_resumed, local);
    (void)event_add(&local->asked, NULL);
    return local;
}

void tf_relay_local_free(tf_relay_local *local)
{
    if (local != NULL) {
        (void)event_del(&local->asked);
        (void)event_del(&local->resumed);
        (void)close(event_get_fd(&local->asked));
        free(local);
    }
}
