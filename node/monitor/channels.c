#include "node/monitor/channels.h"

#include "node/mesh/mirror_internal.h"
#include "node/runtime/node_internal.h"

static uint64_t lag_of(const tf_channel *channel)
{
    uint64_t slowest = channel->head + 1;
    for (tf_list_node *at = channel->subscribers.head.next; at != &channel->subscribers.head; at = at->next) {
        const tf_subscription *subscription = TF_CONTAINER(at, tf_subscription, in_subscribers);
        /* A message counts as sent from its first part on. */
        uint64_t next = subscription->next + (tf_source_offered(&subscription->source).len > 0);
        if (subscription->over.len == 0 && next < slowest) {
            slowest = next;
        }
    }
    return channel->head + 1 - slowest;
}

static bool describe(const tf_node *node, const tf_store_channel *stored, tf_channel_row *out)
{
    const tf_channel *open = tf_channels_find(&node->hub->channels, stored->name);
    *out = (tf_channel_row){.name = stored->name,
                            .head = stored->head,
                            .messages = stored->head + 1 - stored->first,
                            .bytes = stored->bytes,
                            .closed = stored->closed};
    if (open != NULL) {
        out->subscribers = open->subscriptions;
        out->lag = lag_of(open);
        out->is_mirror = open->upstream != NULL;
    }
    return true;
}

bool tf_monitor_next_channel(const tf_node *node, uint64_t *position, tf_channel_row *out)
{
    tf_store_channel stored;
    return node->store.table->channel_next(node->store.ctx, position, &stored) && describe(node, &stored, out);
}

bool tf_monitor_find_channel(const tf_node *node, const char *name, tf_channel_row *out)
{
    tf_store_channel stored;
    return node->store.table->channel_find(node->store.ctx, tf_slice_str(name), &stored) == TF_OK &&
           describe(node, &stored, out);
}

uint64_t tf_monitor_highest_lag(const tf_node *node)
{
    uint64_t highest = 0;
    uint64_t hash = 0;
    uint64_t value = 0;
    for (size_t position = 0; tf_map_next(&node->hub->channels.by_name, &position, &hash, &value);) {
        for (tf_chain *at = tf_chain_of(value); at != NULL; at = at->next) {
            uint64_t lag = lag_of(TF_CONTAINER(at, tf_channel, same_hash));
            highest = lag > highest ? lag : highest;
        }
    }
    return highest;
}

/* A channel that the home has deleted loses nothing, so any other reason takes precedence. */
static void note_stall(tf_home_row *row, tf_slice subject, const tf_mirror_stall *stall)
{
    tf_slice deleted = tf_refusal_code(TF_REFUSAL_CHANNEL_NOT_FOUND);
    bool is_minor = stall->len >= deleted.len && memcmp(stall->text, deleted.data, deleted.len) == 0;
    if (stall->len > 0 && (row->reason.len == 0 || !is_minor)) {
        row->subject = subject;
        row->reason = tf_slice_of(stall->text, stall->len);
    }
}

static void judge_home(const tf_home *home, tf_home_row *out)
{
    for (tf_list_node *at = home->channels.head.next; at != &home->channels.head; at = at->next) {
        const tf_mirror *mirror = TF_CONTAINER(at, tf_mirror, in_home);
        out->lag += mirror->upstream.head > mirror->channel->head ? mirror->upstream.head - mirror->channel->head : 0;
        out->stalled += mirror->stall.len > 0;
        out->held += home->conn != NULL && tf_source_is_held(&mirror->source, home->conn);
        note_stall(out, tf_channel_name(mirror->channel), &mirror->stall);
    }
    for (tf_list_node *at = home->rules.head.next; at != &home->rules.head; at = at->next) {
        const tf_mirror_rule *rule = TF_CONTAINER(at, tf_mirror_rule, in_home);
        note_stall(out, rule->watch.pattern, &rule->stall);
    }
    bool is_connected = home->conn != NULL && tf_connection_live_routes(tf_conn_owner(home->conn)) != 0;
    if (!is_connected || home->support == TF_HOME_TOO_OLD) {
        out->state = TF_HOME_DOWN;
        out->subject = tf_slice_str("");
        out->reason = tf_slice_str(is_connected ? TF_MIRROR_OLD_HOME : "");
    } else if (out->reason.len > 0) {
        out->state = TF_HOME_STALLED;
    } else if (home->channel_count == 0 && home->support == TF_HOME_SUPPORTED) {
        out->reason = tf_slice_str(TF_MIRROR_IDLE);
    }
}

bool tf_monitor_next_home(const tf_node *node, void **position, tf_home_row *out)
{
    if (node->hub->mirrors == NULL) {
        return false;
    }
    tf_list_node *head = &node->hub->mirrors->homes.head;
    const tf_list_node *last = *position != NULL ? *position : head;
    if (last->next == head) {
        return false;
    }
    *position = last->next;
    const tf_home *home = TF_CONTAINER(last->next, tf_home, in_mirrors);
    *out = (tf_home_row){.peer = tf_node_log_peer(node, &home->id),
                         .channels = home->channel_count,
                         .forwards = home->forward_count,
                         .subject = tf_slice_str(""),
                         .reason = tf_slice_str("")};
    judge_home(home, out);
    return true;
}
