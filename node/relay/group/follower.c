#include "node/relay/group/follower.h"

#include <stdlib.h>

#include "node/config/config_group.h"
#include "node/runtime/enrollment.h"
#include "node/runtime/loop.h"
#include "node/runtime/node_api.h"
#include "node/runtime/peer.h"
#include "node/sys/data_dir.h"
#include "node/sys/edge_mem.h"
#include "node/sys/relays.h"

#define FILE_MAX (TF_GROUP_LINE_MAX + TF_GROUP_TEXT_MAX) /* a line "RELAY_ID GROUP", then the list */
#define PAUSE_MIN (250 * TF_MS)                          /* a removal should apply within a second */
#define PAUSE_MAX (60 * TF_SECOND)                       /* refusals then cost about as much as keepalives */

struct tf_group_follower {
    const tf_front_host *host;
    void (*changed)(void *ctx);
    void *ctx;
    tf_group_member source; /* the key of the relay that sent the list, and the name of the group */
    tf_group_list list;

    tf_data_path path;
    char save_error[TF_WHY_MAX];
    tf_timer save;

    tf_pipe *pipe;       /* it waits for a session by itself */
    bool is_current;     /* that pipe has brought a list */
    const char *refusal; /* of the last request, or NULL */
    tf_time pause;
    tf_timer ask;
    uint8_t input[TF_GROUP_TEXT_MAX];
    size_t input_len;
};

/* -- the file ------------------------------------------------------------------------------------------------------ */

static void load(tf_group_follower *f)
{
    uint8_t bytes[FILE_MAX];
    tf_slice text = tf_data_read(f->path.text, bytes, sizeof(bytes));
    if (text.data == NULL) {
        return;
    }
    if (tf_group_line_read(&f->source, &text) != TF_OK || tf_group_list_read(&f->list, &text) != TF_OK) {
        TF_LOG(f->host->log, TF_LOG_WARN, "group_not_loaded", NULL,
               tf_log_str("reason", "the saved list is damaged; waiting for the relay's"));
    }
}

static void save(void *ctx)
{
    tf_group_follower *f = ctx;
    uint8_t bytes[FILE_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_group_line_write(&w, &f->source);
    tf_group_list_write(&w, &f->list);
    const bool had_failed = f->save_error[0] != '\0';
    if (tf_secret_file_replace(f->path.text, tf_slice_of(bytes, tf_wr_len(&w)), f->save_error) == TF_OK) {
        f->save_error[0] = '\0';
        tf_timer_stop(&f->save);
        return;
    }
    (void)tf_data_delete(f->path.text); /* a removed member must not return with a restart */
    if (!had_failed) {
        TF_LOG(f->host->log, TF_LOG_WARN, "group_not_saved", NULL, tf_log_str("reason", f->save_error));
    }
    tf_timer_set(&f->save, tf_edge_now() + PAUSE_MAX);
}

/* -- the relay ----------------------------------------------------------------------------------------------------- */

static tf_peer *find_relay(const tf_group_follower *f)
{
    return tf_peer_find(f->host->node, &tf_config_group_relay(f->host->config)->key);
}

static void take_list(tf_group_follower *f, const tf_group_list *list)
{
    const tf_slice group = tf_config_group_name(f->host->config);
    tf_group_member source = {.key = tf_pipe_get_info(f->pipe).peer};
    memcpy(source.name, group.data, group.len);
    if (memcmp(&source, &f->source, sizeof(source)) != 0 || !tf_group_list_eq(list, &f->list)) {
        f->source = source;
        f->list = *list;
        save(f);
        f->changed(f->ctx);
    }
}

/* Takes the last complete list of the input. False: the input is invalid. */
static bool read_input(tf_group_follower *f)
{
    tf_group_list list;
    bool has_list = false;
    tf_err err = TF_ERR_AGAIN;
    for (tf_slice part; err == TF_ERR_AGAIN && (part = tf_pipe_peek(f->pipe)).len > 0;) {
        const size_t room = sizeof(f->input) - f->input_len;
        const size_t taken = part.len < room ? part.len : room;
        memcpy(f->input + f->input_len, part.data, taken);
        tf_pipe_consume(f->pipe, taken);
        tf_slice text = tf_slice_of(f->input, f->input_len + taken);
        while ((err = tf_group_list_read(&list, &text)) == TF_OK) {
            has_list = true;
        }
        memmove(f->input, text.data, text.len);
        f->input_len = text.len;
    }
    if (has_list) {
        f->is_current = true;
        f->refusal = NULL;
        f->pause = PAUSE_MIN;
        take_list(f, &list);
    }
    return err == TF_ERR_AGAIN;
}

void tf_group_follower_stop(tf_group_follower *f)
{
    tf_timer_stop(&f->ask);
    tf_pipe_free(f->pipe);
    f->pipe = NULL;
    f->input_len = 0;
    f->is_current = false;
}

static void ask_later(tf_group_follower *f)
{
    tf_group_follower_stop(f);
    tf_timer_set(&f->ask, tf_edge_now() + f->pause);
    f->pause = tf_time_min(2 * f->pause, PAUSE_MAX);
}

static void log_new_stall(const tf_group_follower *f, const char *old_reason)
{
    char reason[TF_WHY_MAX];
    if (tf_group_follower_state(f, reason) == TF_GROUP_STALLED && strcmp(reason, old_reason) != 0) {
        TF_LOG(f->host->log, TF_LOG_WARN, "group_stalled", NULL, tf_log_str("group", f->host->config->group),
               tf_log_str("reason", reason));
    }
}

static void on_ready(void *user, tf_pipe *pipe)
{
    tf_group_follower *f = user;
    char old_reason[TF_WHY_MAX];
    (void)tf_group_follower_state(f, old_reason);
    const bool is_valid = read_input(f);
    const tf_pipe_info info = tf_pipe_get_info(pipe);
    if (tf_slice_eq(info.code, tf_slice_str("forbidden"))) {
        f->refusal = "the relay does not have this node in the group";
        take_list(f, &(tf_group_list){.count = 0});
    } else if (tf_slice_eq(info.code, tf_slice_str("not_found"))) {
        f->refusal = "the relay does not list the group; set [mesh] list there";
    } else if (!is_valid) {
        f->refusal = "the relay has sent an invalid list";
    }
    log_new_stall(f, old_reason);
    if (!is_valid || info.state == TF_PIPE_FAILED || info.input_ended) {
        ask_later(f);
    }
}

static void ask(void *ctx)
{
    tf_group_follower *f = ctx;
    char service[TF_CHANNEL_NAME_MAX + 1];
    const tf_slice group = tf_config_group_name(f->host->config);
    (void)snprintf(service, sizeof(service), TF_GROUP_SERVICE "%.*s", (int)group.len, (const char *)group.data);
    if (tf_peer_open_pipe(find_relay(f), tf_slice_str(service), &(tf_pipe_handler){on_ready, f}, &f->pipe) != TF_OK) {
        ask_later(f);
    }
    tf_node_wake(f->host->node);
}

void tf_group_follower_restart(tf_group_follower *f)
{
    tf_group_follower_stop(f);
    f->refusal = NULL;
    f->pause = PAUSE_MIN;
    if (tf_config_group_relay(f->host->config) != NULL && !tf_config_is_isolated(f->host->config)) {
        tf_timer_set(&f->ask, tf_edge_now());
    }
}

/* -- the list ------------------------------------------------------------------------------------------------------ */

/* The list may be from another relay of the same store, or from a key that was replaced since. */
static bool is_for(const tf_group_follower *f, const tf_config *config)
{
    const tf_config_peer *relay = tf_config_group_relay(config);
    if (relay == NULL || !tf_slice_eq(tf_config_group_name(config), tf_slice_str(f->source.name))) {
        return false;
    }
    const tf_relay_keys keys = tf_node_relay_keys(f->host->node, &relay->key);
    for (size_t i = 0; i < keys.count; i++) {
        if (tf_node_id_eq(&keys.ids[i], &f->source.key)) {
            return true;
        }
    }
    return tf_target_has_relay(&relay->uri, &f->source.key);
}

bool tf_group_follower_applies(const tf_group_follower *f, const tf_config *config)
{
    return is_for(f, config) && tf_group_list_has(&f->list, tf_node_get_id(f->host->node));
}

tf_group_list tf_group_follower_others(const tf_group_follower *f, const tf_config *config)
{
    tf_group_list others = {.count = 0};
    const size_t count = tf_group_follower_applies(f, config) ? f->list.count : 0;
    for (size_t i = 0; i < count; i++) {
        if (!tf_node_id_eq(&f->list.members[i].key, tf_node_get_id(f->host->node))) {
            others.members[others.count++] = f->list.members[i];
        }
    }
    return others;
}

const char *tf_group_follower_refusal(const tf_group_follower *f)
{
    const tf_peer *relay = find_relay(f);
    if (relay == NULL || tf_peer_is_online(relay)) {
        return NULL;
    }
    const tf_peer_failure *failure = tf_peer_last_failure(relay);
    return failure->cause == TF_WAIT_REFUSED ? failure->text : NULL;
}

tf_group_state tf_group_follower_state(const tf_group_follower *f, char reason[TF_WHY_MAX])
{
    const bool is_listed = tf_group_follower_applies(f, f->host->config);
    reason[0] = '\0';
    if (f->refusal != NULL) {
        (void)tf_why(reason, "%s", f->refusal);
    } else if (f->is_current && !is_listed) {
        (void)tf_why(reason, "this node is left out, because the list holds only the group's %u earliest enrollments",
                     TF_GROUP_MEMBERS_MAX);
    } else if (f->save_error[0] != '\0') {
        (void)tf_why(reason, "the list applies, but cannot be saved: %s", f->save_error);
    }
    if (reason[0] != '\0') {
        return TF_GROUP_STALLED;
    }
    const tf_peer *relay = find_relay(f);
    if (f->is_current && relay != NULL && tf_peer_is_online(relay)) {
        return TF_GROUP_CURRENT;
    }
    const char *refusal = tf_group_follower_refusal(f);
    if (refusal != NULL) {
        (void)tf_why(reason, "the relay refuses this node: %s", refusal);
    }
    return is_listed ? TF_GROUP_SAVED : TF_GROUP_WAITING;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_group_follower *tf_group_follower_new(const tf_front_host *host, void (*changed)(void *ctx), void *ctx)
{
    tf_group_follower *f = malloc(sizeof(*f));
    if (f == NULL) {
        return NULL;
    }
    *f = (tf_group_follower){.host = host, .changed = changed, .ctx = ctx};
    f->path = tf_data_path_of(host->data, TF_GROUP_FILE);
    tf_timer_init(&f->ask, host->node, ask, f);
    tf_timer_init(&f->save, host->node, save, f);
    load(f);
    return f;
}

void tf_group_follower_free(tf_group_follower *f)
{
    if (f != NULL) {
        tf_group_follower_stop(f);
        tf_timer_stop(&f->save);
        free(f);
    }
}
