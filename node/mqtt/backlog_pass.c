/* The pass that lists the messages of cursors whose queues are incomplete, as they are after a start. It reads the copies
 * and then the channel once for all of them. Cursors that come during a pass wait for the next. */
#include "node/hub/hub_retention.h"
#include "node/mqtt/backlog_internal.h"

#define WORK_PER_RUN 8192u /* messages and matches: a few milliseconds */
#define RETRY (100 * TF_MS)

static tf_mqtt_owed *first_in(const tf_list *list)
{
    tf_list_node *node = tf_list_first(list);
    return node == NULL ? NULL : TF_CONTAINER(node, tf_mqtt_owed, in_pass);
}

void tf_mqtt_pass_init(tf_mqtt_pass *pass)
{
    *pass = (tf_mqtt_pass){0};
    tf_list_init(&pass->waiting);
    tf_list_init(&pass->riders);
}

bool tf_mqtt_pass_is_due(const tf_mqtt_pass *pass)
{
    return pass->next != 0 || !tf_list_is_empty(&pass->waiting);
}

void tf_mqtt_pass_join(tf_mqtt_cursor *at)
{
    tf_mqtt_backlogs *backlogs = at->backlog->backlogs;
    tf_mqtt_channel *channel = tf_mqtt_channel_get(backlogs, at->feed);
    if (channel == NULL) {
        at->queue->is_loaded = false;
    } else if (!tf_list_has(&at->queue->in_pass)) {
        tf_mqtt_trims_review(channel, at);
        tf_list_append(&channel->pass.waiting, &at->queue->in_pass);
        tf_mqtt_wake(backlogs->broker);
    }
}

void tf_mqtt_pass_leave(tf_mqtt_owed *queue)
{
    tf_list_remove(&queue->in_pass);
    queue->is_riding = false;
}

void tf_mqtt_pass_stop(tf_mqtt_channel *channel)
{
    tf_mqtt_pass *pass = &channel->pass;
    for (tf_mqtt_owed *queue; (queue = first_in(&pass->riders)) != NULL;) {
        tf_mqtt_pass_leave(queue);
        tf_list_append(&pass->waiting, &queue->in_pass);
    }
    tf_free(channel->backlogs->broker->mem, pass->copies, pass->copy_count * sizeof(uint64_t));
    pass->copies = NULL;
    pass->copy_count = pass->copies_done = 0;
    pass->next = 0;
}

uint64_t tf_mqtt_pass_listed_end(const tf_mqtt_channel *channel, const tf_mqtt_owed *queue)
{
    return queue->is_riding && channel->pass.next > queue->unlisted ? channel->pass.next : queue->unlisted;
}

void tf_mqtt_backlog_list(tf_mqtt_backlog *backlog, const tf_mqtt_message *message, uint8_t qos)
{
    tf_mqtt_cursor *at = tf_mqtt_cursor_find(backlog, message->feed);
    tf_mqtt_owed *queue = at == NULL ? NULL : at->queue;
    if (queue == NULL || !queue->is_riding || message->seq < queue->unlisted || message->seq > at->last ||
        (qos == 0 && (!backlog->is_online || message->seq < at->online_from))) {
        return;
    }
    if (message->is_former && (qos == 0 || !tf_mqtt_backlog_waits_for(backlog, message))) {
        return;
    }
    queue->unlisted = message->seq;
    if (tf_mqtt_owed_push(&backlog->backlogs->queues, queue, message, qos > 0)) {
        queue->unlisted++;
        if (qos > 0 && queue->copied + 1 == queue->count && tf_mqtt_cursor_hold(at, message->seq)) {
            queue->copied++;
        }
    } else {
        tf_mqtt_pass_leave(queue); /* it reads the rest by itself */
    }
    tf_mqtt_cursor_align(at);
    tf_mqtt_backlog_wake(backlog);
}

/* Nobody can tell whose these messages were, so all count as lost. */
static void lose_range(tf_mqtt_cursor *at, uint64_t first, uint64_t end, tf_gap_reason reason)
{
    if (first < at->queue->unlisted) {
        first = at->queue->unlisted;
    }
    if (end > at->last) {
        end = at->last + 1;
    }
    if (first < end) {
        at->queue->lost_reason = reason;
        tf_mqtt_cursor_lose(at, end - first);
    }
}

static void board(tf_mqtt_channel *channel, tf_mqtt_owed *queue)
{
    tf_mqtt_cursor *at = queue->cursor;
    tf_mqtt_pass_leave(queue);
    for (tf_mqtt_flight *flight = NULL; (flight = tf_mqtt_flight_next(at, flight)) != NULL;) {
        if (!flight->has_copy) {
            flight->has_copy = tf_mqtt_cursor_hold(at, flight->seq);
        }
    }
    if (queue->unlisted != 0) {
        /* A record is at one of its own messages. If that was copied or counted, then so were the later ones. */
        if (!queue->is_loaded || (queue->lost == 0 && tf_mqtt_shelf_find(&channel->shelf, at->next) == NULL)) {
            lose_range(at, 0, at->feed->tap.channel->first, TF_GAP_TRIMMED);
        }
        if (queue->unlisted < channel->pass.next) {
            channel->pass.next = queue->unlisted;
        }
        queue->is_riding = true;
        tf_list_append(&channel->pass.riders, &queue->in_pass);
    }
    queue->is_loaded = false;
    tf_mqtt_backlog_wake(at->backlog);
}

/* True if a session that may have come from another relay is owed messages that have left the channel. */
static bool lacks_copies(const tf_mqtt_channel *channel)
{
    const tf_list *waiting = &channel->pass.waiting;
    const tf_mqtt_feed *feed = channel->shelf.feed;
    for (const tf_list_node *node = waiting->head.next; node != &waiting->head; node = node->next) {
        const tf_mqtt_owed *queue = TF_CONST_CONTAINER(node, tf_mqtt_owed, in_pass);
        const uint64_t first = tf_mqtt_backlog_first_owed(queue->cursor->backlog, feed);
        if (queue->is_loaded && (first < feed->tap.channel->first || first < channel->round.wish)) {
            return true;
        }
    }
    return false;
}

/* False: out of memory. */
static bool begin(tf_mqtt_channel *channel)
{
    tf_mqtt_pass *pass = &channel->pass;
    if (lacks_copies(channel) && tf_mqtt_relays_adopt(channel) != TF_OK) {
        return false;
    }
    /* A relay may have been away when another deleted them. */
    tf_mqtt_shelf_keep_only(&channel->shelf, channel->round.asked, UINT64_MAX);
    if (channel->shelf.count > 0 && (pass->copies = tf_mqtt_shelf_list(&channel->shelf)) == NULL) {
        return false;
    }
    pass->copy_count = channel->shelf.count;
    pass->first = channel->shelf.feed->tap.channel->first;
    pass->next = pass->feed_next = channel->shelf.feed->next;
    for (tf_mqtt_owed *queue; (queue = first_in(&pass->waiting)) != NULL;) {
        board(channel, queue);
    }
    return true;
}

static void finish(tf_mqtt_channel *channel)
{
    for (tf_mqtt_owed *queue; (queue = first_in(&channel->pass.riders)) != NULL;) {
        tf_mqtt_pass_leave(queue);
        queue->unlisted = 0;
        tf_mqtt_backlog_wake(queue->cursor->backlog);
        tf_mqtt_cursor_refresh(queue->cursor);
    }
    tf_mqtt_pass_stop(channel);
}

static void list(const tf_mqtt_channel *channel, const tf_stored *stored, size_t *work)
{
    const tf_mqtt_backlogs *backlogs = channel->backlogs;
    tf_mqtt_message message;
    tf_mqtt_feed *feed = channel->shelf.feed;
    tf_activity activity;
    tf_hub_stored_activity(feed->tap.hub, feed->tap.channel, stored, &activity);
    if (tf_mqtt_feed_decode(feed, &activity, &message)) {
        backlogs->list(backlogs->ctx, &message, work);
    }
    for (size_t era = 0; tf_mqtt_feed_next_former(feed, &activity, &era, &message);) {
        backlogs->list(backlogs->ctx, &message, work);
    }
}

static void skip_gap(tf_mqtt_pass *pass, uint64_t end, tf_gap_reason reason)
{
    for (tf_list_node *node = pass->riders.head.next; node != &pass->riders.head; node = node->next) {
        lose_range(TF_CONTAINER(node, tf_mqtt_owed, in_pass)->cursor, pass->next, end, reason);
    }
    pass->next = end;
}

/* False: the store is reading. */
static bool step(tf_mqtt_channel *channel, size_t *work)
{
    tf_mqtt_pass *pass = &channel->pass;
    const uint64_t copy_seq = pass->copies_done < pass->copy_count ? pass->copies[pass->copies_done] : UINT64_MAX;
    if (copy_seq <= pass->next) {
        const tf_mqtt_shelved *copy = tf_mqtt_shelf_find(&channel->shelf, copy_seq);
        pass->copies_done++;
        if (copy != NULL && copy_seq == pass->next) {
            list(channel, &copy->stored, work);
            pass->next++;
        }
        return true;
    }
    if (pass->next < pass->first) {
        pass->next = copy_seq < pass->first ? copy_seq : pass->first;
        return true;
    }
    const tf_mqtt_tap *tap = &channel->shelf.feed->tap;
    tf_stored stored;
    const tf_store_presence presence = tf_hub_read_stored(tap->port, tap->channel, tap->epoch, pass->next, &stored);
    if (presence == TF_STORE_HERE) {
        list(channel, &stored, work);
        pass->next++;
    } else if (presence != TF_STORE_LATER) {
        skip_gap(pass, stored.seq < copy_seq ? stored.seq : copy_seq,
                 presence == TF_STORE_DAMAGED ? TF_GAP_DAMAGED : TF_GAP_TRIMMED);
    }
    return presence != TF_STORE_LATER;
}

tf_time tf_mqtt_pass_run(tf_mqtt_channel *channel)
{
    tf_mqtt_pass *pass = &channel->pass;
    const tf_mqtt_feed *feed = channel->shelf.feed;
    const tf_time now = channel->backlogs->broker->now;
    if (!tf_mqtt_pass_is_due(pass)) {
        tf_mqtt_shelf_end_claims(&channel->shelf);
        return TF_NEVER;
    }
    if (feed->source == NULL) {
        return TF_NEVER;
    }
    if (pass->next == 0 && !begin(channel)) {
        return now + RETRY;
    }
    const uint64_t budget = WORK_PER_RUN + (feed->next - pass->feed_next); /* so that it gains on the feed */
    pass->feed_next = feed->next;
    for (size_t work = 0; pass->next < feed->next && !tf_list_is_empty(&pass->riders); work++) {
        if (work >= budget) {
            return now;
        }
        if (!step(channel, &work)) {
            return TF_NEVER;
        }
    }
    finish(channel);
    return now;
}
