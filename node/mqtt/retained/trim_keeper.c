#include "node/mqtt/retained/trim_keeper.h"

#include <xxhash.h>

#include "node/base/pattern.h"
#include "node/hub/hub_retention.h"
#include "node/hub/readers.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/topics/peers.h"
#include "node/runtime/local_hub.h"

static uint64_t hash_of(tf_slice text)
{
    return XXH3_64bits(text.data, text.len);
}

/* Empty unless a {peer} section names the channel. */
static tf_slice addressee_of(const tf_config *config, tf_slice channel)
{
    const tf_config_mqtt *mqtt = &config->mqtt;
    for (size_t i = 0; i < mqtt->topic_count; i++) {
        tf_slice peer;
        if (mqtt->topics[i].kind == TF_TOPIC_PEER &&
            tf_rule_pattern_matches(tf_slice_str(mqtt->topics[i].channels.items[0]), channel, &peer)) {
            return peer;
        }
    }
    return tf_slice_str("");
}

/* A broker bridge knows its pulled messages by their ids (tf_mqtt_bridge_mark), so it would push a copy back. */
static bool would_return(const tf_config *config, tf_slice client_id, tf_slice topic)
{
    uint64_t mark = 0;
    uint64_t counter = 0;
    if (!tf_client_id_split(client_id, &mark, &counter)) {
        return false;
    }
    bool found = false;
    for (const tf_config_bridge *b = config->bridges; b != config->bridges + config->bridge_count; b++) {
        for (size_t i = 0; !found && i < b->broker.push.count; i++) {
            found = mark == hash_of(tf_slice_str(b->name)) &&
                    tf_mqtt_filter_matches(tf_slice_str(b->broker.push.list[i].filter), topic);
        }
    }
    return found;
}

static bool is_owed(const tf_mqtt_reappend *job, const tf_stored *value)
{
    const tf_mqtt_reappend_context *context = job->cause->context;
    const tf_front_host *host = context->host;
    const tf_slice channel = tf_slice_str(job->channel);
    tf_mqtt_message message;
    if (!tf_mqtt_reappend_read(job, value, &message)) {
        return false;
    }
    if (message.has_moved) { /* a copy could follow a newer value in the topic's present channel */
        return false;
    }
    if (message.channel.len == 0) {
        return tf_mqtt_peers_of(host).has_name(host, addressee_of(host->config, channel));
    }
    return !would_return(host->config, value->client_id, message.topic) &&
           !tf_mqtt_routes_is_removed(context->routes, tf_slice_of(message.topic.data, message.prefix_len)) &&
           tf_mqtt_routes_is_bridged(context->routes, channel, message.topic);
}

static uint64_t passed_by_bridges(const tf_mqtt_reappend *job)
{
    return tf_readers_passed_by_bridges(job->cause->context->view.hub, tf_slice_str(job->channel), job->number);
}

/* Each copy makes retention delete another message. With more than half, the copies would chase each other for ever. */
static const char *check_room(const tf_mqtt_reappend *job, uint64_t copies, uint64_t bytes)
{
    const tf_retention *keeps = tf_hub_retention_of(job->cause->context->view.hub, tf_slice_str(job->channel));
    const bool are_too_many = keeps != NULL && keeps->max_count != 0 && copies > keeps->max_count / 2;
    const bool are_too_large = keeps != NULL && keeps->max_bytes != 0 && bytes > keeps->max_bytes / 2;
    return are_too_many || are_too_large ? "copies may take only half of max_count and max_bytes; raise that limit"
                                         : NULL;
}

static void resume_trim(tf_mqtt_reappend *job)
{
    tf_hub_resume_trim(tf_local_hub_enter(job->cause->context->host->node), tf_slice_str(job->channel), job->cleared);
}

static void discard(tf_mqtt_reappend *job)
{
    tf_mqtt_trim_keeper *keeper = TF_CONTAINER(job->cause, tf_mqtt_trim_keeper, cause);
    (void)tf_map_remove(&keeper->jobs, hash_of(tf_slice_str(job->channel)));
    tf_mqtt_reappend_free(job);
}

static tf_mqtt_reappend *add_job(tf_mqtt_trim_keeper *keeper, tf_slice name, const tf_store_channel *channel,
                                 uint64_t passed)
{
    tf_mqtt_reappend *job = tf_mqtt_reappend_new(&keeper->cause, name, channel, passed, NULL);
    if (job != NULL && tf_map_put(&keeper->jobs, hash_of(name), (uintptr_t)job) != TF_OK) {
        tf_mqtt_reappend_free(job);
        return NULL;
    }
    return job;
}

/* A peer that has never pulled its own channel has no cursor there, and is owed all of it. */
static uint64_t limit_retention(void *ctx, tf_slice name, uint64_t before, tf_trim_cause cause)
{
    if (cause != TF_TRIM_POLICY) {
        return UINT64_MAX;
    }
    tf_mqtt_trim_keeper *keeper = ctx;
    const tf_mqtt_reappend_context *context = keeper->cause.context;
    size_t route = 0;
    tf_store_channel channel;
    const bool is_routed = tf_mqtt_routes_find_channel(context->routes, name, &route);
    const bool is_mqtt = is_routed || addressee_of(context->host->config, name).len > 0;
    if (!is_mqtt || tf_hub_find_stored(context->view.hub, name, &channel) != TF_OK || tf_store_is_mirror(&channel)) {
        return UINT64_MAX;
    }
    const uint64_t passed = tf_readers_passed_by_bridges(context->view.hub, name, channel.number);
    uint64_t found = 0;
    tf_mqtt_reappend *job =
        tf_map_get(&keeper->jobs, hash_of(name), &found) ? (tf_mqtt_reappend *)(uintptr_t)found : NULL;
    const bool is_idle = job != NULL && job->wish == job->cleared;
    if (is_idle && (!tf_mqtt_reappend_is_of(job, &channel) || passed >= job->read)) {
        discard(job);
        job = NULL;
    }
    if (passed >= before || (passed == 0 && is_routed)) {
        return UINT64_MAX;
    }
    if (job == NULL && (job = add_job(keeper, name, &channel, passed)) == NULL) {
        return UINT64_MAX;
    }
    tf_mqtt_reappend_request(job, before);
    return tf_mqtt_reappend_is_of(job, &channel) ? job->cleared : 1;
}

/* Its jobs do not wait for room, because a full store may need the trim to make some. */
void tf_mqtt_trim_keeper_start(tf_mqtt_trim_keeper *keeper, tf_mqtt_reappend_context *context)
{
    keeper->cause = (tf_mqtt_reappend_cause){.context = context,
                                             .is_owed = is_owed,
                                             .passed = passed_by_bridges,
                                             .check_room = check_room,
                                             .ended = resume_trim,
                                             .discard = discard};
    tf_list_init(&keeper->cause.jobs);
    tf_map_init(&keeper->jobs, context->view.mem, context->view.instance);
    keeper->hold = (tf_trim_hold){.limit = limit_retention, .ctx = keeper, .leads[TF_TRIM_POLICY] = true};
    tf_trim_hold_add(context->view.hub, &keeper->hold);
}

void tf_mqtt_trim_keeper_stop(tf_mqtt_trim_keeper *keeper)
{
    if (keeper->cause.context == NULL) {
        return;
    }
    tf_trim_hold_remove(&keeper->hold);
    size_t position = 0;
    for (uint64_t name = 0, found = 0; tf_map_next(&keeper->jobs, &position, &name, &found);) {
        tf_mqtt_reappend_free((tf_mqtt_reappend *)(uintptr_t)found);
    }
    tf_map_clear(&keeper->jobs);
}
