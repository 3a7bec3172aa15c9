#include "node/admin/admin.h"

#include <stdio.h>

#include "node/admin/ref_line.h"
#include "node/admin/socket.h"
#include "node/http/server.h"
#include "proto/version.h"

#define NDJSON "application/x-ndjson"

struct tf_admin {
    tf_admin_config config;
    tf_http_server *server;
    tf_admin_socket socket;
};

/* One piece of GET /refs; the next one when this has gone out. */
static size_t tell_refs(void *ctx, void *cursor, char text[TF_HTTP_PIECE], bool *last)
{
    const tf_admin_source *source = ctx;
    tf_node_ref ref;
    size_t len = 0;
    while (!*last && TF_HTTP_PIECE - len >= TF_REF_LINE_MAX) {
        if (source->next_ref(source->ctx, cursor, &ref)) {
            len += tf_ref_line(text + len, &ref);
            continue;
        }
        tf_router_stats stats;
        source->refs_stats(source->ctx, &stats);
        len += tf_ref_last_line(text + len, &stats);
        *last = true;
    }
    return len;
}

static tf_http_reply answer(const tf_http_request *request)
{
    if (!tf_slice_eq(request->method, tf_slice_str("GET"))) {
        return (tf_http_reply){"405 Method Not Allowed", "Allow: GET\r\n", "only GET\n", NULL};
    }
    if (tf_slice_eq(request->path, tf_slice_str("/version"))) {
        return (tf_http_reply){"200 OK", "", "twofold " TF_VERSION "\n", NULL};
    }
    if (tf_slice_eq(request->path, tf_slice_str("/refs"))) {
        return (tf_http_reply){"200 OK", "Content-Type: " NDJSON "\r\n", NULL, tell_refs};
    }
    return (tf_http_reply){"404 Not Found", "", "not found; use /refs or /version\n", NULL};
}

static tf_err start(tf_admin *admin)
{
    tf_http_server_config config = {.base = admin->config.base,
                                    .mem = admin->config.mem,
                                    .fd = admin->socket.fd,
                                    .connections = TF_ADMIN_CONNECTIONS,
                                    .span = TF_ADMIN_SPAN,
                                    .cursor_size = sizeof(tf_node_refs_cursor),
                                    .route = answer,
                                    .ctx = &admin->config.source};
    return tf_http_server_new(&admin->server, &config);
}

tf_err tf_admin_new(tf_admin **out, const tf_admin_config *config, char why[TF_WHY_MAX])
{
    tf_admin *admin = tf_alloc(config->mem, sizeof(*admin));
    (void)snprintf(why, TF_WHY_MAX, "%s", tf_err_text(TF_ERR_NOMEM));
    if (admin == NULL) {
        return TF_ERR_NOMEM;
    }
    *admin = (tf_admin){.config = *config, .socket = {.fd = -1}};
    tf_err err = tf_admin_socket_open(&admin->socket, config->directory, TF_ADMIN_NAME, why);
    if (err == TF_OK) {
        err = start(admin);
    }
    if (err != TF_OK) {
        tf_admin_free(admin);
        return err;
    }
    *out = admin;
    return TF_OK;
}

void tf_admin_free(tf_admin *admin)
{
    if (admin == NULL) {
        return;
    }
    tf_http_server_free(admin->server);
    tf_admin_socket_close(&admin->socket);
    tf_free(admin->config.mem, admin, sizeof(*admin));
}
