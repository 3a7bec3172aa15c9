#include "node/monitor/summary.h"

#include <sys/statvfs.h>

#include "node/runtime/peer_internal.h"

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
    const char *directory = node->config.store.directory;
    *out = (tf_summary){.id = *tf_identity_node_id(node->config.identity),
                        .circuits = tf_circuits_get_stats(node->mesh.circuits),
                        .damaged_ranges = node->store_damage,
                        .store_kind = directory != NULL ? "disk" : "memory",
                        .accept_paused = node->full,
                        .draining = node->draining,
                        .reachable = tf_node_inspect(node).reachable};
    tf_node_get_stats(node, &out->node);
    tf_node_get_hub_stats(node, &out->hub);
    tf_node_get_store_stats(node, &out->store);
    for (size_t i = 0; i < TF_REFUSAL_COUNT; i++) {
        out->refused += out->hub.refused[i];
    }
    out->is_shared = node->store.table->sharing != NULL;
    out->store_kind = out->is_shared ? "postgres" : out->store_kind;
    out->store_problem = out->store.state == TF_STORE_FULL
                             ? "the store is full"
                             : "the store cannot be written, or one of its files cannot be read";
    out->store_problem = out->is_shared ? node->store.table->sharing->problem(node->store.ctx) : out->store_problem;
    out->free_bytes = free_bytes(directory, &out->store);
    out->ready = out->reachable && !out->draining && out->store.state == TF_STORE_WRITABLE;
}
