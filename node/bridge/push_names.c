#include "node/bridge/push_names.h"

#include <stdio.h>

#include "node/base/pattern.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_mirror.h"
#include "node/hub/readers.h"
#include "node/runtime/enrollment.h"
#include "node/runtime/local_hub.h"
#include "proto/amounts.h"

static const tf_bridge_rule *find_rule(const tf_bridge_config *config, tf_slice source, tf_slice target,
                                       const char *self)
{
    char mapped[TF_CHANNEL_NAME_MAX + 1];
    for (const tf_bridge_rule *rule = config->rules; rule < config->rules + config->rule_count; rule++) {
        if (rule->direction == TF_BRIDGE_PUSH && tf_pattern_matches(tf_slice_str(rule->source), source) &&
            tf_bridge_rule_map_as(rule, source, self, mapped) && tf_slice_eq(tf_slice_str(mapped), target)) {
            return rule;
        }
    }
    return NULL;
}

/* Returns the rank. No channel name has a space, so the record is not the generation of any push. */
static uint64_t load_rank(const tf_lanes *lanes, uint64_t channel, const char *target, const char *self,
                          char record[TF_CURSOR_NAME_MAX + 1])
{
    char both[TF_CHANNEL_NAME_MAX + TF_PEER_NAME_MAX + 2];
    tf_store_cursor stored;
    (void)snprintf(both, sizeof(both), "%s %s", target, self);
    tf_cursor_name_bridge(tf_slice_str(lanes->config->name), tf_slice_str(both), record);
    return tf_hidden_cursor_find(lanes->view.store, channel, tf_slice_str(record), &stored)
               ? tf_push_generation_decode(&stored).start
               : 0;
}

static uint64_t load_cursor(const tf_lanes *lanes, const tf_store_channel *source, const char *target)
{
    const tf_store *store = lanes->view.store;
    const tf_node_id *owner = &tf_hub_get_config(lanes->view.hub)->node_id;
    char name[TF_CURSOR_NAME_MAX + 1];
    tf_store_cursor stored;
    tf_cursor_name_bridge(tf_slice_str(lanes->config->name), tf_slice_str(target), name);
    const tf_err err = store->table->cursor_find(store->ctx, source->number, owner, tf_slice_str(name), &stored);
    return err == TF_OK && stored.epoch == source->epoch ? stored.next : 0;
}

bool tf_push_names_load(tf_push_names *out, const tf_lanes *lanes, const tf_store_channel *source, tf_slice target)
{
    char self[TF_PEER_NAME_MAX + 1];
    char present_target[TF_CHANNEL_NAME_MAX + 1];
    char former_target[TF_CHANNEL_NAME_MAX + 1];
    const char *former = tf_node_former_name(lanes->node, &lanes->config->peer);
    if (!tf_node_own_name(lanes->node, &lanes->config->peer, self)) {
        return false;
    }
    const tf_bridge_rule *rule = find_rule(lanes->config, source->name, target, self);
    if (rule == NULL || !tf_bridge_rule_map(rule, source->name, present_target) ||
        !tf_bridge_rule_map_as(rule, source->name, former, former_target)) {
        return false;
    }
    out->rank = load_rank(lanes, source->number, present_target, self, out->record);
    out->former_rank = load_rank(lanes, source->number, former_target, former, out->former_record);
    out->former_next = load_cursor(lanes, source, former_target);
    out->has_same_target = strcmp(present_target, former_target) == 0;
    return true;
}

static void save_rank(tf_hub *hub, const tf_store_channel *source, const char *record, uint64_t rank)
{
    const tf_store_cursor cursor =
        tf_push_generation_encode(source->number, tf_slice_str(record), (tf_push_generation){.start = rank});
    (void)tf_hub_cursor_put(hub, NULL, source, &cursor);
}

void tf_push_names_save(const tf_push_names *names, const tf_lanes *lanes, const tf_store_channel *source)
{
    tf_hub *hub = tf_local_hub_enter(lanes->node);
    const uint64_t former_rank = tf_max(names->former_rank, 1);
    save_rank(hub, source, names->former_record, former_rank);
    save_rank(hub, source, names->record, former_rank + 1);
}
