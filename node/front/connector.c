#include "node/front/connector.h"

#include <errno.h>
#include <event2/event.h>

#include "paths/listener.h"
#include "paths/system.h"
#include "proto/limits.h"

struct tf_connector {
    tf_connector_config config;
    tf_resolve *lookup; /* NULL: no further addresses will come */
    tf_resolved found;
    size_t tried;
    int fd; /* of the current attempt, or -1 */
    int error;
    struct event *writable;
    struct event *failed;
};

/* Returns the attempt's socket, or -1. */
static int take_socket(tf_connector *c)
{
    int fd = c->fd;
    tf_event_free(c->writable);
    c->writable = NULL;
    c->fd = -1;
    return fd;
}

static void close_socket(tf_connector *c)
{
    if (c->fd >= 0) {
        (void)tf_os->close(take_socket(c));
    }
}

static void stop_lookup(tf_connector *c)
{
    tf_resolve_free(c->lookup);
    c->lookup = NULL;
}

static void on_writable(evutil_socket_t fd, short what, void *ctx);

/* Returns 0 or an errno. */
static int start_attempt(tf_connector *c, const tf_address *address)
{
    c->fd = tf_os->socket(address->u.any.sa_family, c->config.type, 0);
    if (c->fd < 0) {
        return errno;
    }
    if (tf_descriptor_is_kept(c->fd)) {
        return EMFILE;
    }
    if (c->config.prepare != NULL) {
        c->config.prepare(c->fd);
    }
    if (tf_os->connect(c->fd, address) != 0 && errno != EINPROGRESS) {
        return errno;
    }
    tf_time limit = c->tried < c->found.count ? c->config.next_after : TF_DIAL_LIMIT;
    c->writable = event_new(c->config.base, c->fd, EV_WRITE, on_writable, c);
    return c->writable != NULL && tf_os->event_add(c->writable, limit) == 0 ? 0 : ENOMEM;
}

static void advance(tf_connector *c)
{
    while (c->fd < 0 && c->tried < c->found.count) {
        c->error = start_attempt(c, &c->found.addresses[c->tried++]);
        if (c->error != 0) {
            close_socket(c);
        }
    }
    if (c->fd < 0 && c->lookup == NULL) {
        tf_os->event_active(c->failed);
    }
}

static void on_writable(evutil_socket_t fd, short what, void *ctx)
{
    tf_connector *c = ctx;
    c->error = ETIMEDOUT;
    if ((what & EV_WRITE) != 0) {
        (void)tf_os->getsockopt(fd, SOL_SOCKET, SO_ERROR, &c->error, &(socklen_t){sizeof(c->error)});
    }
    if (c->error != 0) {
        close_socket(c);
        advance(c);
        return;
    }
    stop_lookup(c);
    c->config.done(c->config.ctx, &(tf_connected){.fd = take_socket(c)});
}

static void on_failed(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    const tf_connector *c = ctx;
    bool is_unknown = c->found.count == 0;
    c->config.done(c->config.ctx, &(tf_connected){-1, is_unknown, is_unknown ? c->found.error : strerror(c->error)});
}

static void on_resolved(void *ctx, const tf_resolved *result)
{
    tf_connector *c = ctx;
    if (c->config.sort != NULL && !result->complete) {
        return;
    }
    c->found = *result;
    if (c->found.complete) {
        stop_lookup(c);
    }
    if (c->config.sort != NULL) {
        c->config.sort(c->found.addresses, c->found.count);
    }
    advance(c);
}

static tf_err start(tf_connector *c, const tf_endpoint *server)
{
    if (tf_endpoint_literal(server, &c->found.addresses[0]) == TF_OK) {
        c->found.count = 1;
        advance(c);
        return TF_OK;
    }
    const tf_resolve_config resolver = {.base = c->config.base, .mem = c->config.mem};
    return tf_resolve_start(&c->lookup, &resolver, server, on_resolved, c);
}

tf_connector *tf_connector_new(const tf_connector_config *config, const tf_endpoint *server)
{
    tf_connector *c = tf_alloc(config->mem, sizeof(*c));
    if (c == NULL) {
        return NULL;
    }
    *c = (tf_connector){.config = *config, .fd = -1, .failed = evtimer_new(config->base, on_failed, c)};
    if (c->failed == NULL || start(c, server) != TF_OK) {
        tf_connector_free(c);
        return NULL;
    }
    return c;
}

void tf_connector_free(tf_connector *connector)
{
    if (connector == NULL) {
        return;
    }
    close_socket(connector);
    stop_lookup(connector);
    tf_event_free(connector->failed);
    tf_free(connector->config.mem, connector, sizeof(*connector));
}
