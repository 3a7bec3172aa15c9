/* The admin socket and listeners as a front end of the relay. */
#include <stdlib.h>

#include "node/admin/admin.h"
#include "node/front/token.h"
#include "node/sys/edge_mem.h"

typedef struct admin_front {
    tf_admin_view view;
    tf_token_secret token;
    tf_token_secret prepared;
    tf_admin *socket; /* NULL: none */
    tf_admin *listeners[TF_GATEWAY_LIST_MAX];
    bool is_exposed; /* a listener is not on loopback */
} admin_front;

static bool next_ref(void *ctx, tf_node_refs_cursor *cursor, tf_node_ref *out)
{
    return tf_node_refs_next(ctx, cursor, out);
}

static void refs_stats(void *ctx, tf_router_stats *out)
{
    tf_node_refs_stats(ctx, out);
}

static void check(const tf_config *config, tf_findings *findings)
{
    if (config->admin.token_file[0] != '\0') {
        tf_findings_check_secret(findings, "[admin] token_file", config->admin.token_file, true);
    }
}

/* "": no token is required. */
static const char *token_path(const admin_front *a, const tf_config *config, char room[TF_PATH_MAX + 16])
{
    (void)snprintf(room, TF_PATH_MAX + 16, "%s/" TF_ADMIN_TOKEN_FILE, a->view.host->data);
    return a->is_exposed && config->admin.token_file[0] == '\0' ? room : config->admin.token_file;
}

static tf_err prepare(void *front, const tf_config *config, char why[TF_WHY_MAX])
{
    admin_front *a = front;
    char room[TF_PATH_MAX + 16];
    const char *path = token_path(a, config, room);
    return path[0] != '\0' ? tf_token_secret_load(&a->prepared, path, true, why) : TF_OK;
}

static tf_err reload(void *front, bool is_accepted)
{
    admin_front *a = front;
    if (is_accepted) {
        a->token = a->prepared;
        a->view.token = tf_slice_of(a->token.bytes, a->token.len);
        a->view.loaded_ms = tf_edge_wall_ms();
    }
    tf_wipe(&a->prepared, sizeof(a->prepared));
    return TF_OK;
}

static tf_err open_listeners(admin_front *a, tf_admin_config admin, char why[TF_WHY_MAX])
{
    const tf_front_host *host = a->view.host;
    const tf_config_list *addresses = &TF_CONFIG_CHOOSE(host->config, host->flags, admin.addresses)->admin.addresses;
    char problem[TF_WHY_MAX];
    char room[TF_PATH_MAX + 16];
    admin.directory = NULL;
    for (size_t i = 0; i < addresses->count; i++) {
        if (tf_config_address_parse(&admin.address, tf_slice_str(addresses->items[i]), why) != TF_OK ||
            tf_admin_new(&a->listeners[i], &admin, why) != TF_OK) {
            return TF_ERR_IO;
        }
        a->is_exposed = a->is_exposed || !tf_address_is_loopback(&admin.address);
    }
    if (prepare(a, host->config, problem) != TF_OK) {
        return tf_why(why, "[admin] token_file: %s", problem);
    }
    for (size_t i = 0; i < addresses->count; i++) {
        const tf_log_field fields[] = {tf_log_address("address", tf_admin_address(a->listeners[i])),
                                       tf_log_str("token_file", token_path(a, host->config, room))};
        tf_log_write(host->log, TF_LOG_INFO, "admin_listening", NULL, fields, a->prepared.len > 0 ? 2 : 1);
    }
    return reload(a, true);
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    char problem[TF_WHY_MAX];
    admin_front *a = *front = calloc(1, sizeof(*a));
    if (a == NULL) {
        return TF_ERR_NOMEM;
    }
    a->view = (tf_admin_view){.host = host,
                              .node = host->node,
                              .monitor = host->monitor,
                              .started = tf_edge_now(),
                              .started_ms = tf_edge_wall_ms()};
    tf_admin_config admin = {.base = tf_node_loop(host->node),
                             .mem = tf_edge_mem(),
                             .directory = host->data,
                             .no_socket = host->no_admin_socket,
                             .source = {.next_ref = next_ref, .refs_stats = refs_stats, .ctx = host->node},
                             .view = &a->view,
                             .reload = host->reload,
                             .ctx = host->relay};
    if (tf_admin_new(&a->socket, &admin, problem) != TF_OK) { /* the relay works without it */
        TF_LOG(host->log, TF_LOG_WARN, "no_admin_socket", NULL, tf_log_str("why", problem));
    }
    return open_listeners(a, admin, why);
}

static void admin_free(void *front)
{
    admin_front *a = front;
    for (size_t i = 0; i < TF_GATEWAY_LIST_MAX; i++) {
        tf_admin_free(a->listeners[i]);
    }
    tf_admin_free(a->socket);
    tf_wipe(a, sizeof(*a));
    free(a);
}

int tf_admin_front_connect(const tf_front_host *host)
{
    const admin_front *a = tf_fronts_find(host, &tf_admin_front);
    return a->socket != NULL ? tf_admin_connect(a->socket) : -1;
}

const tf_front_kind tf_admin_front = {
    .check = check, .start = start, .prepare = prepare, .reload = reload, .free = admin_free};
