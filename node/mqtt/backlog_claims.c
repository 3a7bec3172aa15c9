/* What backlogs need from their channels. Only a persistent one holds messages there: those that it is owed at QoS 1 or 2,
 * until copies of them are committed. */
#include "node/hub/hub_retention.h"
#include "node/mqtt/backlog_internal.h"
#include "proto/amounts.h"

#define SPARSE_SHARE 16u /* copies take memory, so they must free much more than they take */

bool tf_mqtt_cursor_claims_unread(const tf_mqtt_cursor *at)
{
    const tf_mqtt_owed *queue = at->queue;
    if (queue == NULL) {
        return tf_mqtt_cursor_has_unread(at);
    }
    const uint64_t first = queue->copied < queue->count ? tf_mqtt_owed_seq(queue, queue->copied) : queue->unlisted;
    return first != 0 && first <= queue->last_acked;
}

/* The first seq that it is owed at QoS 1 or 2, and has no copy of; UINT64_MAX: there is none. */
static uint64_t first_uncopied(const tf_mqtt_cursor *at)
{
    const tf_mqtt_owed *queue = at->queue;
    for (const tf_mqtt_flight *flight = NULL; (flight = tf_mqtt_flight_next(at, flight)) != NULL;) {
        if (!flight->has_copy) {
            return flight->seq;
        }
    }
    if (!tf_mqtt_cursor_claims_unread(at)) {
        return UINT64_MAX;
    }
    if (queue == NULL) {
        return at->next;
    }
    for (size_t i = queue->copied; i < queue->count; i++) {
        if (tf_mqtt_owed_is_acked(queue, i)) {
            return tf_mqtt_owed_seq(queue, i);
        }
    }
    return queue->unlisted != 0 && queue->unlisted <= queue->last_acked ? queue->unlisted : UINT64_MAX;
}

uint64_t tf_mqtt_cursor_claim(const tf_mqtt_cursor *at)
{
    if (!at->backlog->is_durable) {
        return UINT64_MAX;
    }
    const bool has_unsaved = at->queue != NULL && at->queue->unsaved_from != 0;
    return has_unsaved ? tf_min(at->queue->unsaved_from, first_uncopied(at)) : first_uncopied(at);
}

uint64_t tf_mqtt_cursor_owed_count(const tf_mqtt_cursor *at)
{
    const uint64_t listed = at->queue == NULL ? 0 : at->queue->count;
    const uint64_t unlisted = at->queue == NULL ? at->next : at->queue->unlisted;
    return tf_mqtt_cursor_flight_count(at) + listed + (unlisted != 0 ? tf_excess(at->last + 1, unlisted) : 0);
}

/* An estimate, since the held messages count with the channel's mean size. */
static bool is_sparse_by_size(const tf_mqtt_cursor *at, uint64_t owed, uint64_t held)
{
    tf_store_channel stored;
    if (at->queue->count == 0 || at->queue->unlisted != 0 ||
        tf_hub_find_stored(at->backlog->backlogs->broker->hub, tf_mqtt_feed_name(at->feed), &stored) != TF_OK ||
        stored.first > stored.head) {
        return false;
    }
    const uint64_t mean = stored.bytes / (stored.head + 1 - stored.first);
    return owed * (at->queue->largest + TF_MQTT_COPY_OVERHEAD) <= held * mean / SPARSE_SHARE;
}

bool tf_mqtt_cursor_is_sparse(const tf_mqtt_cursor *at)
{
    if (at->queue == NULL) {
        return false;
    }
    const uint64_t held = tf_excess(at->feed->next, first_uncopied(at));
    const uint64_t owed = tf_excess(tf_mqtt_cursor_owed_count(at), at->queue->copies);
    return owed <= held / SPARSE_SHARE || is_sparse_by_size(at, owed, held);
}

uint64_t tf_mqtt_backlogs_first_owed(const tf_mqtt_backlogs *backlogs, const tf_mqtt_feed *feed)
{
    uint64_t first = feed->next;
    for (const tf_mqtt_cursor *at = NULL; (at = tf_mqtt_cursors_next(backlogs, at)) != NULL;) {
        if (at->feed == feed) {
            first = tf_min(first, tf_mqtt_cursor_claim(at));
        }
    }
    return first;
}

const tf_mqtt_backlog *tf_mqtt_backlogs_next_debt(const tf_mqtt_backlogs *backlogs, const tf_mqtt_feed *feed,
                                                  const void **position, tf_session_debt *out)
{
    const tf_mqtt_cursor *at = *position;
    do {
        at = tf_mqtt_cursors_next(backlogs, at);
    } while (at != NULL && at->feed != feed);
    if (at == NULL) {
        return NULL;
    }
    *position = at;
    const tf_mqtt_channel *channel = tf_mqtt_channel_find(backlogs, feed);
    *out =
        (tf_session_debt){.name = at->backlog->name,
                          .first = tf_mqtt_cursor_claim(at),
                          .messages = tf_mqtt_cursor_owed_count(at),
                          .unseen = feed->next,
                          .is_reader = at->is_kept && at->backlog->is_durable,
                          .is_sparse = tf_mqtt_cursor_is_sparse(at) && (channel == NULL || !channel->round.lacks_room),
                          .lacks_right = at->awaits_right && at->backlog->is_online,
                          .is_online = at->backlog->is_online};
    out->joined_at = at->kept_from;
    out->reads_until = out->is_online ? at->backlog->reads_until : 0;
    out->fits_queue = out->messages <= backlogs->broker->limits.max_queued;
    return at->backlog;
}
