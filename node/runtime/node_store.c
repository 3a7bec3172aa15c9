/* The store of a node: in memory, on disk with what its threads have to tell, or shared with other relays. */
#include <stdlib.h>
#include <unistd.h>

#include "node/runtime/node_internal.h"
#include "node/store/disk/disk.h"
#include "node/store/memory/memory.h"

/* -- what is told -------------------------------------------------------------------------------------------------- */

static const char *state_name(tf_store_state state)
{
    switch (state) {
    case TF_STORE_WRITABLE:
        return "writable";
    case TF_STORE_FULL:
        return "full";
    case TF_STORE_UNAVAILABLE:
        return "unavailable";
    }
    TF_UNREACHABLE();
}

static void tell_damage(tf_node *node)
{
    tf_store_damage damage;
    while (node->store.table->damage_next(node->store.ctx, &node->store_damage, &damage)) {
        TF_LOG(node->config.log, TF_LOG_ERROR, "store_damaged", NULL, tf_log_uint("channel", damage.channel),
               tf_log_uint("first", damage.first), tf_log_uint("last", damage.last));
    }
}

static void tell_unreadable(tf_node *node, const char *reason)
{
    TF_LOG(node->config.log, TF_LOG_ERROR, "store_unreadable", NULL, tf_log_str("reason", reason));
}

/* The store changed its state: said once. */
static void tell_state(tf_node *node)
{
    tf_store_stats stats;
    node->store.table->get_stats(node->store.ctx, &stats);
    if (stats.state == node->store_state) {
        return;
    }
    char problem[TF_WHY_MAX];
    if (node->disk != NULL && tf_disk_store_read_problem(node->disk, problem)) {
        tell_unreadable(node, problem);
        node->store_state = stats.state;
        return;
    }
    bool good = stats.state == TF_STORE_WRITABLE;
    const char *reason = node->disk != NULL ? strerror(tf_disk_store_errno(node->disk))
                                            : node->store.table->sharing->problem(node->store.ctx);
    TF_LOG(node->config.log, good ? TF_LOG_INFO : TF_LOG_ERROR, good ? "store_writable" : "store_not_writable", NULL,
           tf_log_str("state", state_name(stats.state)), tf_log_str("reason", good ? "" : reason),
           tf_log_uint("failures", stats.commits_failed));
    node->store_state = stats.state;
}

static void on_store(evutil_socket_t fd, short what, void *ctx)
{
    uint64_t count = 0;
    (void)what;
    ssize_t got = read(fd, &count, sizeof(count)); /* the turn that follows polls the store */
    (void)got;
    tell_damage(ctx);
}

static void tell_opened(tf_node *node)
{
    const tf_disk_report *report = tf_disk_store_report(node->disk);
    TF_LOG(node->config.log, report->damaged > 0 ? TF_LOG_ERROR : TF_LOG_INFO, "store_opened", NULL,
           tf_log_uint("channels", report->channels), tf_log_uint("messages", report->messages),
           tf_log_uint("replayed", report->replayed), tf_log_uint("torn", report->torn),
           tf_log_uint("damaged", report->damaged), tf_log_uint("new_epochs", report->new_epochs));
    if (report->unreadable[0] != '\0') {
        tell_unreadable(node, report->unreadable);
    }
    tell_damage(node);
}

bool tf_node_run_hub(tf_node *node)
{
    const tf_hub_notice *notice = NULL;
    tf_time now = tf_edge_now();
    bool more = tf_hub_run(node->hub, now, tf_edge_wall_ms());
    for (size_t count = tf_hub_take_notices(node->hub, &notice); count > 0; count--, notice++) {
        tf_log_peer peer = tf_node_log_peer(node, &notice->peer);
        tf_log_field fields[] = {tf_log_bytes("reason", tf_slice_of(notice->reason, notice->reason_len)),
                                 tf_log_bytes("name", tf_slice_of(notice->name, notice->name_len))};
        tf_log_write(node->config.log, TF_LOG_WARN, notice->event, notice->has_peer ? &peer : NULL, fields,
                     notice->name_len > 0 ? 2 : 1);
    }
    if (node->store.table->sharing != NULL) {
        tell_state(node);
    }
    tf_node_clock_save(node, now, false);
    return more;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err open_memory(tf_node *node)
{
    tf_memory_store_config config = {.mem = node->mem,
                                     .hash_key = tf_rand_u64(node->rand),
                                     .bytes_max = node->limits.store_bytes,
                                     .channels_max = node->limits.channels};
    tf_err err = tf_memory_store_new(&node->memory, &config);
    if (err == TF_OK) {
        node->store = tf_memory_store_get(node->memory);
    }
    return err;
}

static tf_err watch_store(tf_node *node, int fd, event_callback_fn callback)
{
    if (fd < 0) { /* a simulated store */
        return TF_OK;
    }
    node->store_event = event_new(node->base, fd, EV_READ | EV_PERSIST, callback, node);
    return node->store_event != NULL && tf_os->event_add(node->store_event, TF_NEVER) == 0 ? TF_OK : TF_ERR_NOMEM;
}

static tf_err open_disk(tf_node *node, char why[TF_WHY_MAX])
{
    tf_node_store *store = &node->config.store;
    store->directory = memcpy(node->directory, store->directory, strlen(store->directory) + 1);
    tf_disk_store_config config = {.directory = store->directory,
                                   .mem = node->mem,
                                   .rand = node->rand,
                                   .segment_size = store->segment_size,
                                   .segments_max = store->segment_size == 0 ? 0 : store->log_bytes / store->segment_size,
                                   .channels_max = node->limits.channels};
    tf_err err = tf_disk_store_open(&node->disk, &config, why);
    if (err != TF_OK) {
        TF_LOG(node->config.log, TF_LOG_ERROR, "store_failed", NULL, tf_log_str("reason", why));
        return err;
    }
    node->store = tf_disk_store_get(node->disk);
    tell_opened(node);
    return watch_store(node, tf_disk_store_fd(node->disk), on_store);
}

/* It only ends the loop's wait: the turn that follows polls the store. */
static void on_shared_store(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what, (void)ctx;
}

static tf_err take_shared(tf_node *node, const tf_store *shared)
{
    const tf_store_sharing *sharing = shared->table->sharing;
    tf_store_stats stats;
    node->store = *shared;
    node->config.store = (tf_node_store){0};
    if (sharing == NULL) {
        return TF_OK;
    }
    _Static_assert(sizeof(node->store_id) == TF_SHARED_STORE_ID_LEN, "the identity is announced as it is");
    memcpy(node->store_id, sharing->id(shared->ctx), sizeof(node->store_id));
    shared->table->get_stats(shared->ctx, &stats);
    TF_LOG(node->config.log, TF_LOG_INFO, "store_opened", NULL, tf_log_uint("channels", stats.channels),
           tf_log_uint("messages", stats.messages));
    return watch_store(node, sharing->fd(shared->ctx), on_shared_store);
}

tf_err tf_node_store_open(tf_node *node, const tf_store *shared, char why[TF_WHY_MAX])
{
    if (shared != NULL) {
        return take_shared(node, shared);
    }
    return node->config.store.directory == NULL ? open_memory(node) : open_disk(node, why);
}

bool tf_node_store_watch(tf_node *node)
{
    return node->disk != NULL &&
           (tf_node_store_sleep(node) || tf_hub_has_work(node->rpc) || !tf_list_is_empty(&node->locals_ready));
}

bool tf_node_store_sleep(tf_node *node)
{
    if (node->disk == NULL) {
        return false;
    }
    tf_disk_store_set_sleeping(node->disk, true);
    return tf_disk_store_has_news(node->disk);
}

void tf_node_store_awake(tf_node *node)
{
    if (node->disk == NULL) {
        return;
    }
    tf_disk_store_set_sleeping(node->disk, false);
    uint64_t turns = tf_disk_store_turns(node->disk);
    if (turns != node->store_turns) {
        node->store_turns = turns;
        tell_state(node);
    }
}

void tf_node_store_close(tf_node *node)
{
    tf_event_free(node->store_event);
    if (node->env.close_store != NULL) {
        node->env.close_store(node->env.ctx);
    }
    tf_node_clock_save(node, tf_edge_now(), true);
    tf_disk_store_close(node->disk);
    tf_memory_store_free(node->memory);
}
