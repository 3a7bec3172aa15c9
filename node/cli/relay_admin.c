#include "node/cli/relay_admin.h"

#include "node/cli/cli.h"

static bool next_ref(void *ctx, tf_node_refs_cursor *cursor, tf_node_ref *out)
{
    return tf_node_refs_next(ctx, cursor, out);
}

static void refs_stats(void *ctx, tf_router_stats *out)
{
    tf_node_refs_stats(ctx, out);
}

/* "": no token is required. */
static const char *token_path(const tf_relay_admin *r, const tf_config *config, char room[TF_PATH_MAX + 16])
{
    (void)snprintf(room, TF_PATH_MAX + 16, "%s/admin.token", r->view.data);
    return r->is_exposed && config->admin.token_file[0] == '\0' ? room : config->admin.token_file;
}

tf_err tf_relay_admin_read_token(const tf_relay_admin *r, const tf_config *config, tf_token_secret *out,
                                 char why[TF_WHY_MAX])
{
    char room[TF_PATH_MAX + 16];
    const char *path = token_path(r, config, room);
    *out = (tf_token_secret){.len = 0};
    return path[0] != '\0' ? tf_token_secret_load(out, path, true, why) : TF_OK;
}

tf_err tf_relay_admin_apply(tf_relay_admin *r, const tf_config *config, const tf_token_secret *token)
{
    tf_err err = tf_monitor_configure(r->view.monitor);
    if (err == TF_OK) {
        memmove(&r->token, token, sizeof(*token));
        r->view.token = tf_slice_of(r->token.bytes, r->token.len);
        r->view.config = &config->admin;
        r->view.loaded_ms = tf_edge_wall_ms();
    }
    return err;
}

void tf_relay_admin_count_reload(tf_relay_admin *r, bool ok, bool needs_restart)
{
    r->view.reloads_succeeded += ok;
    r->view.reloads_failed += !ok;
    r->view.reload_failed = !ok;
    r->view.needs_restart = ok ? needs_restart : r->view.needs_restart;
}

static int open_listeners(tf_relay_admin *r, tf_log *log, const tf_config *config, tf_admin_config admin)
{
    char why[TF_WHY_MAX];
    char room[TF_PATH_MAX + 16];
    const tf_config_list *addresses = r->addresses;
    admin.directory = NULL;
    for (size_t i = 0; i < addresses->count; i++) {
        if (tf_config_address_parse(&admin.address, tf_slice_str(addresses->items[i]), why) != TF_OK ||
            tf_admin_new(&r->listeners[i], &admin, why) != TF_OK) {
            tf_complain("relay", "%s", why);
            return TF_EXIT_NEGATIVE;
        }
        r->is_exposed = r->is_exposed || !tf_address_is_loopback(&admin.address);
    }
    if (tf_relay_admin_read_token(r, config, &r->token, why) != TF_OK) {
        tf_complain("relay", "[admin] token_file: %s", why);
        return TF_EXIT_CONFIG;
    }
    for (size_t i = 0; i < addresses->count; i++) {
        const tf_log_field fields[] = {tf_log_address("address", tf_admin_address(r->listeners[i])),
                                       tf_log_str("token_file", token_path(r, config, room))};
        tf_log_write(log, TF_LOG_INFO, "admin_listening", NULL, fields, r->token.len > 0 ? 2 : 1);
    }
    return tf_relay_admin_apply(r, config, &r->token) == TF_OK ? TF_EXIT_OK : TF_EXIT_INTERNAL;
}

int tf_relay_admin_start(tf_relay_admin *r, tf_log *log, const tf_config *config, json_t *(*reload)(void *), void *ctx)
{
    char why[TF_WHY_MAX];
    tf_admin_view *view = &r->view;
    tf_admin_config admin = {.base = tf_node_loop(view->node),
                             .mem = tf_edge_mem(),
                             .directory = view->data,
                             .source = {.next_ref = next_ref, .refs_stats = refs_stats, .ctx = view->node},
                             .view = view,
                             .reload = reload,
                             .ctx = ctx};
    view->started = tf_edge_now();
    view->started_ms = tf_edge_wall_ms();
    view->monitor = tf_monitor_new(view->node);
    if (view->monitor == NULL) {
        tf_complain("relay", "out of memory");
        return TF_EXIT_INTERNAL;
    }
    if (tf_admin_new(&r->socket, &admin, why) != TF_OK) { /* the relay works without it */
        TF_LOG(log, TF_LOG_WARN, "no_admin_socket", NULL, tf_log_str("why", why));
    }
    return open_listeners(r, log, config, admin);
}

void tf_relay_admin_stop(tf_relay_admin *r)
{
    for (size_t i = 0; i < TF_GATEWAY_LIST_MAX; i++) {
        tf_admin_free(r->listeners[i]);
    }
    tf_admin_free(r->socket);
    tf_monitor_free(r->view.monitor);
    tf_events_close(&r->view.events);
    tf_wipe(&r->token, sizeof(r->token));
}
