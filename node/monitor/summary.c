#include "node/monitor/summary.h"

#include <sys/statvfs.h>

#include "node/hub/hub_room.h"
#include "node/runtime/inspect.h"

static uint64_t free_bytes(const char *directory, const tf_store_stats *store)
{
    struct statvfs disk;
    if (directory == NULL) {
        return store->bytes_max > store->bytes ? store->bytes_max - store->bytes : 0;
    }
    return statvfs(directory, &disk) == 0 ? (uint64_t)disk.f_bavail * disk.f_frsize : 0;
}

void tf_monitor_summarize(const tf_node *node, tf_summary *out)
{
    const tf_node_view view = tf_node_inspect(node);
    *out = (tf_summary){.id = view.id,
                        .circuits = tf_circuits_get_stats(view.circuits),
                        .filter = view.filter,
                        .damaged_ranges = view.damaged_ranges,
                        .damage_is_old = view.damaged_ranges > 0 && !tf_node_has_new_damage(node),
                        .unchecked_channels = tf_node_unchecked_channels(node),
                        .store_kind = view.directory != NULL ? "disk" : "memory",
                        .lacks_store = tf_node_store_damage(node) != NULL,
                        .accept_paused = view.accept_paused,
                        .draining = view.draining,
                        .reachable = tf_node_is_reachable(node)};
    tf_node_get_stats(node, &out->node);
    tf_node_get_hub_stats(node, &out->hub);
    tf_node_get_store_stats(node, &out->store);
    for (size_t i = 0; i < TF_REFUSAL_COUNT; i++) {
        out->refused += out->hub.refused[i];
    }
    out->is_shared = view.store->table->sharing != NULL;
    out->store_kind = out->is_shared ? "postgres" : out->store_kind;
    out->store_problem = out->store.state == TF_STORE_FULL
                             ? "the store is full"
                             : "the store cannot be written, or one of its files cannot be read";
    const bool is_at_limit = out->store.state == TF_STORE_FULL && tf_hub_is_holding_back(view.hub);
    if (out->is_shared && !is_at_limit) {
        out->store_problem = view.store->table->sharing->problem(view.store->ctx);
    }
    if (tf_node_store_damage(node) != NULL) {
        out->store_problem = tf_node_store_damage(node);
    }
    out->shortage = tf_hub_shortage_reason(view.hub);
    out->free_bytes = free_bytes(view.directory, &out->store);
    const tf_store_space limit = tf_hub_size_limit(view.hub);
    out->max_size = limit.size;
    if (limit.size != 0 && (out->is_shared || limit.free < out->free_bytes)) {
        out->free_bytes = limit.free;
    }
    out->ready = out->reachable && !out->draining && out->store.state == TF_STORE_WRITABLE;
}
