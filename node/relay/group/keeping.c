#include "node/relay/group/keeping.h"

#include "handshake/node_id.h"
#include "node/config/config_group.h"
#include "node/config/config_keepers.h"
#include "node/hub/archive.h"
#include "node/hub/hub_rights.h"
#include "node/hub/readers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/peer.h"
#include "proto/amounts.h"

/* -- pulls --------------------------------------------------------------------------------------------------------- */

/* A mark that stands for itself remains, and the bridge applies it to each third member. */
static tf_bridge_rule make_pull(const char *source, const char *target, const char *peer, const char *self,
                                tf_bridge_keeping keeping)
{
    const tf_marks marks = {tf_slice_str(peer), tf_slice_str(self), tf_slice_str("*")};
    tf_bridge_rule rule = {.direction = TF_BRIDGE_PULL, .keeping = keeping};
    (void)tf_marks_fill(source, &marks, rule.source);
    (void)tf_marks_fill(target, &marks, rule.target);
    return rule;
}

static tf_group_list all_but(const tf_group_list *members, const tf_group_member *member)
{
    tf_group_list others = {.count = 0};
    for (size_t i = 0; i < members->count; i++) {
        if (&members->members[i] != member) {
            others.members[others.count++] = members->members[i];
        }
    }
    return others;
}

void tf_keeping_plan(tf_bridge_config *bridge, tf_bridge_rule *rules, const tf_config *config,
                     const tf_group_list *members, const tf_group_member *member)
{
    char self[TF_PEER_NAME_MAX + 1] = "";
    (void)tf_config_own_name(config, tf_config_group_relay(config), self); /* the caller has expanded {self} */
    const tf_config_bridge_rules *pulls = &tf_config_group_bridge(config)->pull;
    const bool keeps = tf_config_keeps(config);
    const bool is_keeper = tf_config_is_keeper(config, member->name);
    const bool has_third_keeper = config->keepers.count > (size_t)keeps + (size_t)is_keeper;
    const tf_bridge_keeping copy = {.has_rivals = true, .is_copy = true};
    tf_bridge_keeping direct = {.has_rivals = has_third_keeper, .is_kept = keeps, .refills = true};
    memcpy(direct.writer, member->name, sizeof(direct.writer));
    memcpy(bridge->member, member->name, sizeof(bridge->member));
    bridge->is_keeper = is_keeper;
    if (keeps || is_keeper) {
        bridge->thirds = all_but(members, member);
    }
    for (size_t i = 0; i < pulls->count; i++) {
        const tf_bridge_rule *pull = &pulls->list[i].names;
        const tf_copy_form form = tf_config_copy_form(pull);
        const bool is_addressed = tf_config_pull_is_addressed(pull);
        rules[i].keeping = direct;
        if (is_addressed) { /* to this node, which must not get a command twice */
            rules[i].keeping.is_kept = rules[i].keeping.refills = false;
        }
        if (is_keeper) {
            rules[bridge->rule_count++] = make_pull(form.copy, pull->target, TF_MARK_PEER, self, copy);
        }
        if (is_addressed && keeps) {
            rules[bridge->rule_count++] = make_pull(form.original, form.copy, member->name, TF_MARK_SELF, direct);
        }
        if (is_addressed && keeps && is_keeper) {
            rules[bridge->rule_count++] = make_pull(form.copy, form.copy, TF_MARK_PEER, TF_MARK_SELF, copy);
        }
    }
}

/* -- this node's messages ------------------------------------------------------------------------------------------ */

/* All members have the same pulls, so this node's tell what the others fetch. */
static bool is_pulled(const tf_config *config, tf_slice channel, tf_marks *marks)
{
    const tf_config_bridge *bridge = tf_config_group_bridge(config);
    for (size_t i = 0; bridge != NULL && i < bridge->pull.count; i++) {
        if (tf_marks_match(bridge->pull.list[i].names.source, channel, marks)) {
            return !tf_name_is_archive(channel);
        }
    }
    return false;
}

/* The first seq that the key's pull has not stored. */
static uint64_t first_unfetched(const tf_hub *hub, const tf_store_channel *channel, const tf_node_id *key)
{
    uint64_t next = channel->first;
    tf_channel_reader reader;
    for (size_t at = 0; tf_readers_next(hub, channel->number, &at, &reader);) {
        if (reader.kind == TF_READER_PULL && tf_node_id_eq(&reader.cursor.owner, key)) {
            next = tf_max(next, reader.cursor.next);
        }
    }
    return next;
}

static bool offers_no_copies(const tf_front_host *host, const tf_group_member *keeper)
{
    const tf_peer *peer = tf_peer_find(host->node, &keeper->key);
    const tf_bridge *bridge = peer != NULL ? tf_bridge_next(peer, NULL) : NULL;
    return bridge != NULL && tf_bridge_finds_no_copies(bridge);
}

tf_unkept tf_keeping_count(const tf_front_host *host, const tf_group_member *keeper)
{
    const tf_node_view node = tf_node_inspect(host->node);
    const tf_hub_rights *rights = tf_hub_get_rights(node.hub);
    tf_unkept unkept = {0};
    tf_store_channel channel;
    tf_marks marks;
    for (uint64_t at = 0; rights != NULL && node.store->table->channel_next(node.store->ctx, &at, &channel);) {
        if (!is_pulled(host->config, channel.name, &marks)) {
            continue;
        }
        const bool may_read = (tf_hub_rights_named(rights, &keeper->key, channel.name) & TF_RIGHT_READ) != 0;
        const tf_known_key *addressee = tf_roster_find_name(tf_hub_rights_roster(rights), marks.self);
        const uint64_t kept_end = first_unfetched(node.hub, &channel, &keeper->key);
        if (marks.self.len == 0 && may_read) {
            unkept.pending += tf_excess(channel.head + 1, kept_end);
            unkept.passes_nothing |= kept_end > channel.first && offers_no_copies(host, keeper);
        } else if (marks.self.len > 0 && addressee != NULL) {
            const uint64_t safe_end = tf_max(kept_end, first_unfetched(node.hub, &channel, &addressee->id));
            *(may_read ? &unkept.pending : &unkept.withheld) += tf_excess(channel.head + 1, safe_end);
        }
    }
    return unkept;
}
