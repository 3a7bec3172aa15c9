/* What the backlogs of one channel share: its copies, its pass and its rounds. */
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/backlog_internal.h"

#define LOAD_RETRY (20 * TF_MS)
#define HEAR_PAUSE (20 * TF_MS) /* so that a busy relay does not read the notices in every turn */

static tf_mqtt_channel *next_channel(const tf_mqtt_backlogs *backlogs, const tf_mqtt_channel *after)
{
    tf_list_node *node = after == NULL ? backlogs->channels.head.next : after->in_backlogs.next;
    return node == &backlogs->channels.head ? NULL : TF_CONTAINER(node, tf_mqtt_channel, in_backlogs);
}

tf_mqtt_channel *tf_mqtt_channel_find(const tf_mqtt_backlogs *backlogs, const tf_mqtt_feed *feed)
{
    tf_mqtt_channel *channel = next_channel(backlogs, NULL);
    while (channel != NULL && channel->shelf.feed != feed) {
        channel = next_channel(backlogs, channel);
    }
    return channel;
}

tf_mqtt_channel *tf_mqtt_channel_get(tf_mqtt_backlogs *backlogs, tf_mqtt_feed *feed)
{
    tf_mqtt_channel *channel = tf_mqtt_channel_find(backlogs, feed);
    if (channel == NULL && (channel = tf_alloc(backlogs->broker->mem, sizeof(*channel))) != NULL) {
        channel->backlogs = backlogs;
        tf_mqtt_shelf_init(&channel->shelf, &backlogs->shelves, feed);
        tf_mqtt_pass_init(&channel->pass);
        tf_list_append(&backlogs->channels, &channel->in_backlogs);
    }
    return channel;
}

static void free_channel(tf_mqtt_channel *channel)
{
    tf_mqtt_shelf_clear(&channel->shelf);
    tf_list_remove(&channel->in_backlogs);
    tf_free(channel->backlogs->broker->mem, channel, sizeof(*channel));
}

void tf_mqtt_channels_free(tf_mqtt_backlogs *backlogs)
{
    for (tf_mqtt_channel *channel = next_channel(backlogs, NULL), *next = NULL; channel != NULL; channel = next) {
        next = next_channel(backlogs, channel);
        tf_mqtt_pass_stop(channel);
        tf_mqtt_trims_restart(channel, 0);
        free_channel(channel);
    }
}

void tf_mqtt_channel_restart(tf_mqtt_backlogs *backlogs, const tf_mqtt_feed *feed, uint64_t end)
{
    tf_mqtt_channel *channel = tf_mqtt_channel_find(backlogs, feed);
    backlogs->has_waiting_trims = true;
    if (channel == NULL) {
        return;
    }
    tf_mqtt_pass_stop(channel);
    tf_mqtt_trims_restart(channel, end);
    tf_mqtt_shelf_keep_only(&channel->shelf, 0, end);
    tf_mqtt_shelf_follow_feed(&channel->shelf);
    if (end == 0) {
        free_channel(channel);
    }
}

void tf_mqtt_backlogs_rewrite(tf_mqtt_backlogs *backlogs)
{
    for (tf_mqtt_channel *channel = NULL; (channel = next_channel(backlogs, channel)) != NULL;) {
        channel->relays.written = (tf_mqtt_notice){0};
        tf_mqtt_shelf_rewrite(&channel->shelf);
    }
    tf_mqtt_feeds_rewrite(backlogs->feeds);
    tf_mqtt_saves_touch_feeds(backlogs, true);
}

int64_t tf_mqtt_channel_oldest(const tf_mqtt_channel *channel)
{
    const tf_mqtt_broker *broker = channel->backlogs->broker;
    const tf_slice name = tf_mqtt_feed_name(channel->shelf.feed);
    const tf_retention *keeps = tf_hub_retention_of(broker->hub, name);
    tf_store_channel stored;
    if (keeps == NULL || keeps->max_age_ms == 0 || tf_hub_keeps_unread(name, keeps) ||
        tf_hub_find_stored(broker->hub, name, &stored) != TF_OK) {
        return 0;
    }
    return tf_hub_messages_floor(broker->hub, &stored, tf_hub_ago(broker->hub, keeps->max_age_ms));
}

bool tf_mqtt_channel_decode(const tf_mqtt_channel *channel, const tf_stored *stored, tf_mqtt_message *out)
{
    tf_mqtt_feed *feed = channel->shelf.feed;
    tf_activity activity;
    tf_hub_stored_activity(feed->tap.hub, feed->tap.channel, stored, &activity);
    return tf_mqtt_feed_decode(feed, &activity, out);
}

static tf_mqtt_shelf *shelf_of(void *ctx, tf_mqtt_feed *feed)
{
    tf_mqtt_channel *channel = tf_mqtt_channel_get(ctx, feed);
    return channel == NULL ? NULL : &channel->shelf;
}

/* Each change of another relay's records causes a turn. */
static tf_time hear_others(tf_mqtt_backlogs *backlogs)
{
    const tf_mqtt_broker *broker = backlogs->broker;
    if (broker->roaming == NULL) {
        return TF_NEVER;
    }
    if (broker->now < backlogs->heard_at + HEAR_PAUSE) {
        return backlogs->heard_at + HEAR_PAUSE;
    }
    backlogs->heard_at = broker->now;
    for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(backlogs->feeds, feed)) != NULL;) {
        tf_mqtt_channel *channel = tf_mqtt_channel_get(backlogs, feed);
        if (channel != NULL && feed->source != NULL) {
            tf_mqtt_relays_hear(channel);
        }
    }
    return TF_NEVER;
}

tf_time tf_mqtt_channels_run(tf_mqtt_backlogs *backlogs)
{
    const tf_mqtt_broker *broker = backlogs->broker;
    if (!backlogs->has_copies &&
        tf_mqtt_shelves_load(&backlogs->shelves, backlogs->feeds, shelf_of, backlogs) != TF_OK) {
        return broker->now + LOAD_RETRY;
    }
    backlogs->has_copies = true;
    if (backlogs->has_waiting_trims) {
        backlogs->has_waiting_trims = false;
        tf_hub_retry_trims(broker->hub);
    }
    tf_time deadline = hear_others(backlogs);
    for (tf_mqtt_channel *channel = NULL; (channel = next_channel(backlogs, channel)) != NULL;) {
        deadline = tf_time_min(deadline, tf_mqtt_pass_run(channel));
        deadline = tf_time_min(deadline, tf_mqtt_trims_run(channel));
        deadline = tf_time_min(deadline, tf_mqtt_relays_run(channel));
    }
    return tf_time_min(deadline, tf_mqtt_shelves_run(&backlogs->shelves));
}

/* -- the copies of a cursor ---------------------------------------------------------------------------------------- */

tf_mqtt_shelved *tf_mqtt_cursor_copy(const tf_mqtt_cursor *at, uint64_t seq)
{
    const tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    const tf_mqtt_channel *channel =
        backlogs->broker->counters.queued_bytes == 0 ? NULL : tf_mqtt_channel_find(backlogs, at->feed);
    return channel == NULL ? NULL : tf_mqtt_shelf_find(&channel->shelf, seq);
}

bool tf_mqtt_cursor_hold(tf_mqtt_cursor *at, uint64_t seq)
{
    tf_mqtt_shelved *copy = tf_mqtt_cursor_copy(at, seq);
    if (copy == NULL) {
        return false;
    }
    tf_mqtt_shelved_hold(copy, at->backlog->is_durable);
    at->queue->copies++;
    return true;
}

void tf_mqtt_cursor_release(tf_mqtt_cursor *at, uint64_t seq)
{
    tf_mqtt_shelved *copy = tf_mqtt_cursor_copy(at, seq);
    TF_ASSERT(copy != NULL);
    at->queue->copies--;
    tf_mqtt_shelved_release(copy);
}
