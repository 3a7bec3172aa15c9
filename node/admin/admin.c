#include "node/admin/admin.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/admin/page_text.h"
#include "node/admin/ref_line.h"
#include "node/admin/socket.h"
#include "paths/listener.h"
#include "proto/version.h"

#define TCP_CONNECTIONS 64u
#define TYPE(name) "Content-Type: " name "\r\n"
#define PAGE_POLICY                                                                                                    \
    "Content-Security-Policy: default-src 'self'; img-src data:; base-uri 'none'; frame-ancestors 'none'\r\n"

struct tf_admin {
    tf_admin_config config;
    tf_http_server *server;
    tf_admin_socket socket;
};

typedef struct refs {
    tf_node_refs_cursor cursor;
    const tf_admin_source *source;
} refs;

static tf_err refs_step(void *state, struct evbuffer *out)
{
    refs *r = state;
    char text[TF_REF_LINE_MAX];
    tf_node_ref ref;
    tf_router_stats stats;
    if (r->source->next_ref(r->source->ctx, &r->cursor, &ref)) {
        return evbuffer_add(out, text, tf_ref_line(text, &ref)) == 0 ? TF_ERR_AGAIN : TF_ERR_NOMEM;
    }
    r->source->refs_stats(r->source->ctx, &stats);
    return evbuffer_add(out, text, tf_ref_last_line(text, &stats)) == 0 ? TF_OK : TF_ERR_NOMEM;
}

static tf_http_reply get_refs(const tf_admin_config *config, const tf_http_request *request)
{
    (void)request;
    refs *r = malloc(sizeof(*r));
    if (r != NULL) {
        *r = (refs){.source = &config->source};
    }
    return (tf_http_reply){"200 OK", TYPE("application/x-ndjson"), NULL, {refs_step, free, r}};
}

/* Consumes the report. The status is `failure` unless its member `key` is true. */
static tf_http_reply report_reply(json_t *report, const char *key, const char *failure)
{
    return tf_front_json_reply(json_is_true(json_object_get(report, key)) ? "200 OK" : failure, report);
}

static tf_http_reply get_ready(const tf_admin_config *config, const tf_http_request *request)
{
    tf_http_reply unused;
    bool is_authorized = config->directory != NULL || tf_admin_admits(config->view, request, true, &unused);
    return report_reply(tf_admin_readiness(config->view, is_authorized), "ready", "503 Service Unavailable");
}

static tf_http_reply post_reload(const tf_admin_config *config, const tf_http_request *request)
{
    (void)request;
    return report_reply(config->reload(config->ctx), "ok", "422 Unprocessable Content");
}

static tf_http_reply get_config(const tf_admin_config *config, const tf_http_request *request)
{
    (void)request;
    const char *path = config->view->host->config_path;
    char *file = path != NULL ? realpath(path, NULL) : NULL;
    json_t *report = json_pack("{si so?}", "v", 1, "file", json_string(file));
    free(file);
    return tf_front_json_reply("200 OK", report);
}

static tf_http_reply get_metrics(const tf_admin_config *config, const tf_http_request *request)
{
    (void)request;
    return (tf_http_reply){"200 OK", TYPE("text/plain; version=0.0.4; charset=utf-8"), NULL,
                           tf_admin_metrics(config->view)};
}

static tf_http_reply get_status(const tf_admin_config *config, const tf_http_request *request)
{
    return tf_admin_status(config->view, request);
}

typedef struct route {
    const char *path;
    const char *fields; /* this and the next: a fixed reply */
    const void *text;
    tf_http_reply (*handle)(const tf_admin_config *config, const tf_http_request *request);
    const tf_front_route *added; /* by a front end, whose state is `front` */
    void *front;
    bool is_private; /* not served on TCP */
    bool is_post;
    bool is_check; /* for load balancers: needs no token, and answers OPTIONS like GET */
} route;

static const route routes[] = {
    {.path = "/", .fields = TYPE("text/html; charset=utf-8") PAGE_POLICY, .text = page_html},
    {.path = "/status.css", .fields = TYPE("text/css; charset=utf-8"), .text = page_css},
    {.path = "/status.js", .fields = TYPE("text/javascript; charset=utf-8"), .text = page_js},
    {.path = "/version", .fields = TF_HTTP_TEXT, .text = "twofold " TF_VERSION "\n"},
    {.path = "/healthz", .fields = TF_HTTP_TEXT, .text = "ok\n", .is_check = true},
    {.path = "/readyz", .handle = get_ready, .is_check = true},
    {.path = "/metrics", .handle = get_metrics},
    {.path = "/api/v1/status", .handle = get_status},
    {.path = "/api/v1/reload", .handle = post_reload, .is_private = true, .is_post = true},
    {.path = "/api/v1/config", .handle = get_config, .is_private = true},
    {.path = "/refs", .handle = get_refs, .is_private = true},
};

/* Returns the header fields of a refusal, or NULL if the route takes the method. */
static const char *refuse_method(const route *r, const char *method)
{
    if (r->is_post) {
        return strcmp(method, "POST") == 0 ? NULL : TF_HTTP_TEXT "Allow: POST\r\n";
    }
    if (strcmp(method, "GET") == 0 || (!r->is_private && strcmp(method, "HEAD") == 0)) {
        return NULL;
    }
    if (r->is_check) {
        return strcmp(method, "OPTIONS") == 0 ? NULL : TF_HTTP_TEXT "Allow: GET, HEAD, OPTIONS\r\n";
    }
    return r->is_private ? TF_HTTP_TEXT "Allow: GET\r\n" : TF_HTTP_TEXT "Allow: GET, HEAD\r\n";
}

static tf_http_reply follow(const route *r, const tf_admin_config *config, const tf_http_request *request)
{
    if (r->is_private && config->directory == NULL) {
        return tf_http_text("403 Forbidden", "available only on " TF_ADMIN_NAME " in the data directory\n");
    }
    const char *fields = refuse_method(r, request->method);
    if (fields != NULL) {
        return (tf_http_reply){
            .status = "405 Method Not Allowed", .fields = fields, .text = r->is_post ? "use POST\n" : "use GET\n"};
    }
    if (r->added != NULL) {
        return r->added->handle(r->front, request);
    }
    return r->handle != NULL ? r->handle(config, request)
                             : (tf_http_reply){.status = "200 OK", .fields = r->fields, .text = r->text};
}

static tf_http_reply answer(void *ctx, const tf_http_request *request)
{
    const tf_admin_config *config = ctx;
    tf_http_reply refusal;
    const route *r = NULL;
    for (size_t i = 0; r == NULL && i < sizeof(routes) / sizeof(routes[0]); i++) {
        r = tf_slice_eq(request->path, tf_slice_str(routes[i].path)) ? &routes[i] : NULL;
    }
    if (config->directory == NULL && !tf_admin_admits(config->view, request, r == NULL || !r->is_check, &refusal)) {
        return refusal;
    }
    if (r != NULL) {
        return follow(r, config, request);
    }
    route other = {.is_private = true};
    other.added = config->view != NULL ? tf_fronts_find_route(config->view->host, request->path, &other.front) : NULL;
    if (other.added != NULL) {
        other.is_post = other.added->is_post;
        return follow(&other, config, request);
    }
    return tf_http_text("404 Not Found",
                        "not found; use /, /healthz, /readyz, /metrics, /api/v1/status, /refs or /version\n");
}

static tf_err start(tf_admin *admin)
{
    bool is_tcp = admin->config.directory == NULL;
    tf_http_server_config config = {.base = admin->config.base,
                                    .mem = admin->config.mem,
                                    .fd = admin->socket.fd,
                                    .evicts = is_tcp,
                                    .connections = is_tcp ? TCP_CONNECTIONS : TF_ADMIN_CONNECTIONS,
                                    .span = TF_ADMIN_SPAN,
                                    .route = answer,
                                    .ctx = &admin->config};
    return tf_http_server_new(&admin->server, &config);
}

static tf_err listen_tcp(tf_admin *admin, char why[TF_WHY_MAX])
{
    char text[TF_ADDRESS_TEXT_MAX];
    (void)tf_address_format(&admin->config.address, text);
    admin->socket.fd = tf_listen_tcp_early(&admin->config.address);
    if (admin->socket.fd < 0 || tf_os->getsockname(admin->socket.fd, &admin->config.address) != 0) {
        return tf_why(why, "cannot listen for admin requests on %s: %s", text, strerror(errno));
    }
    return TF_OK;
}

int tf_admin_connect(tf_admin *admin)
{
    int fds[2];
    if (tf_os->socketpair(fds) != 0) {
        return -1;
    }
    tf_http_server_adopt(admin->server, fds[0]);
    return fds[1];
}

const tf_address *tf_admin_address(const tf_admin *admin)
{
    return &admin->config.address;
}

tf_err tf_admin_new(tf_admin **out, const tf_admin_config *config, char why[TF_WHY_MAX])
{
    tf_admin *admin = tf_alloc(config->mem, sizeof(*admin));
    (void)snprintf(why, TF_WHY_MAX, "%s", tf_err_text(TF_ERR_NOMEM));
    if (admin == NULL) {
        return TF_ERR_NOMEM;
    }
    *admin = (tf_admin){.config = *config, .socket = {.fd = -1}};
    tf_err err = TF_OK;
    if (config->directory == NULL) {
        err = listen_tcp(admin, why);
    } else if (!config->no_socket) {
        err = tf_admin_socket_open(&admin->socket, config->directory, TF_ADMIN_NAME, why);
    }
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
