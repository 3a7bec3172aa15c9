/* Frees a channel from the sessions that are owed little of it. When a trim is foreseen, they copy their messages, the
 * oldest first and as far as queued_bytes allows. Each keeps its claim until a round has committed its copies, so a copy
 * that cannot be made or saved costs no message. An absent session that is owed more gives up what has expired. */
#include "node/hub/hub_expiry.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/backlog_internal.h"
#include "proto/amounts.h"

#define PAUSE (100 * TF_MS) /* after a step that has copied nothing, since each looks at all cursors */
#define COPIES_PER_RUN 4096u
#define READS_PER_RUN 64u /* that wait for the store together */
#define LASTING_MAX 64u   /* that a search for expired messages looks past */
#define STEPS 8u          /* over the channel, so that a full queued_bytes has freed its oldest part */

typedef struct step {
    tf_mqtt_channel *channel;
    uint64_t end;
    size_t copies; /* and expired messages that were dropped */
    size_t reads;
} step;

void tf_mqtt_backlogs_foresee_trim(tf_mqtt_backlogs *backlogs, tf_mqtt_feed *feed, uint64_t before)
{
    tf_mqtt_channel *channel = tf_list_is_empty(&backlogs->cursors) ? NULL : tf_mqtt_channel_get(backlogs, feed);
    if (channel == NULL) {
        return;
    }
    if (channel->round.foreseen == 0) {
        tf_mqtt_wake(backlogs->broker);
    }
    channel->round.foreseen = tf_max(channel->round.foreseen, tf_min(before, feed->next));
}

tf_time tf_mqtt_copies_due_at(const tf_mqtt_channel *channel)
{
    const tf_mqtt_round *round = &channel->round;
    return round->foreseen != 0 || round->has_unsaved ? round->copied_at + PAUSE : TF_NEVER;
}

/* False: it has no copy. */
static bool copy_message(step *s, tf_mqtt_cursor *at, uint64_t seq)
{
    tf_mqtt_channel *channel = s->channel;
    if (tf_mqtt_shelf_find(&channel->shelf, seq) == NULL) {
        const tf_mqtt_tap *tap = &at->feed->tap;
        tf_stored stored;
        const tf_store_presence presence = tf_hub_read_stored(tap->port, tap->channel, tap->epoch, seq, &stored);
        s->reads += presence == TF_STORE_LATER;
        if (presence != TF_STORE_HERE) {
            return false;
        }
        if (!tf_mqtt_shelves_have_room(&channel->backlogs->shelves, tf_mqtt_shelved_size(&stored)) ||
            tf_mqtt_shelf_add(&channel->shelf, &stored) == NULL) {
            channel->round.lacks_room = true;
            return false;
        }
    }
    if (at->queue->unsaved_from == 0 || seq < at->queue->unsaved_from) {
        at->queue->unsaved_from = seq;
    }
    channel->round.has_unsaved = true;
    s->copies++;
    return tf_mqtt_cursor_hold(at, seq);
}

static bool may_go_on(const step *s)
{
    return s->copies < COPIES_PER_RUN && s->reads < READS_PER_RUN && !s->channel->round.lacks_room;
}

static void copy_queue(step *s, tf_mqtt_cursor *at)
{
    tf_mqtt_owed *queue = at->queue;
    for (tf_mqtt_flight *flight = NULL; (flight = tf_mqtt_flight_next(at, flight)) != NULL && flight->seq < s->end;) {
        if (!flight->has_copy && !(flight->has_copy = copy_message(s, at, flight->seq))) {
            return;
        }
    }
    while (queue->copied < queue->count && tf_mqtt_owed_seq(queue, queue->copied) < s->end && may_go_on(s) &&
           copy_message(s, at, tf_mqtt_owed_seq(queue, queue->copied))) {
        queue->copied++;
    }
    if (queue->copied == queue->count && queue->unlisted != 0) {
        tf_mqtt_pass_join(at);
    }
}

static bool has_expired(step *s, const tf_mqtt_cursor *at, uint64_t seq)
{
    const tf_mqtt_tap *tap = &at->feed->tap;
    tf_stored stored;
    const tf_store_presence presence = tf_hub_read_stored(tap->port, tap->channel, tap->epoch, seq, &stored);
    s->reads += presence == TF_STORE_LATER;
    return presence == TF_STORE_HERE && stored.expires_ms != 0 &&
           tf_hub_has_expired(tap->hub, tf_hub_expiry(tap->hub, tf_mqtt_feed_name(at->feed), &stored));
}

/* A few lasting messages may stand between the expired ones, and get copies once the rest has gone. This may free the
 * cursor. */
static void drop_expired(step *s, tf_mqtt_cursor *at)
{
    tf_mqtt_owed *queue = at->queue;
    const size_t reads = s->reads;
    size_t kept = queue->copied;
    size_t index = kept;
    for (; index < queue->count && kept - queue->copied < LASTING_MAX && may_go_on(s); index++) {
        const bool is_dropped = has_expired(s, at, tf_mqtt_owed_seq(queue, index));
        if (s->reads != reads) {
            break;
        }
        if (is_dropped) {
            s->copies++;
        } else {
            tf_mqtt_owed_move(queue, index, kept++);
        }
    }
    if (kept < index) {
        tf_mqtt_owed_cut(queue, kept, index);
        if (queue->count == kept && queue->unlisted != 0) {
            tf_mqtt_pass_join(at);
        }
        tf_mqtt_backlog_touch(at->backlog);
        tf_mqtt_cursor_refresh(at);
    }
}

static bool may_have_expired(const tf_mqtt_cursor *at)
{
    const tf_mqtt_owed *queue = at->queue;
    return !at->backlog->is_online && queue != NULL && queue->has_expiry && !tf_list_has(&queue->in_pass);
}

/* A queue whose list is being made takes part later. */
static bool takes_copies(const tf_mqtt_cursor *at)
{
    return tf_mqtt_cursor_is_sparse(at) && !at->queue->is_loaded && !tf_list_has(&at->queue->in_pass);
}

/* The end of the next step, or 0 if copies would free nothing. */
static uint64_t plan_step(const tf_mqtt_channel *channel)
{
    const tf_mqtt_feed *feed = channel->shelf.feed;
    uint64_t oldest = UINT64_MAX;
    uint64_t end = channel->round.foreseen;
    for (const tf_mqtt_cursor *at = NULL; (at = tf_mqtt_cursors_next(channel->backlogs, at)) != NULL;) {
        const uint64_t claim = at->feed == feed ? tf_mqtt_cursor_claim(at) : UINT64_MAX;
        if (claim < end && takes_copies(at)) {
            oldest = tf_min(oldest, claim);
        } else if (claim < end) {
            end = claim;
        }
    }
    return oldest < end ? tf_min(end, oldest + (feed->next - feed->tap.channel->first) / STEPS + 1) : 0;
}

bool tf_mqtt_copies_make(tf_mqtt_channel *channel)
{
    tf_mqtt_backlogs *backlogs = channel->backlogs;
    tf_mqtt_round *round = &channel->round;
    if (tf_mqtt_copies_due_at(channel) > backlogs->broker->now) {
        return true;
    }
    step s = {.channel = channel, .end = plan_step(channel)};
    round->lacks_room = false;
    for (tf_mqtt_cursor *at = tf_mqtt_cursors_next(backlogs, NULL), *next = NULL; at != NULL && may_go_on(&s);
         at = next) {
        next = tf_mqtt_cursors_next(backlogs, at);
        const uint64_t claim = at->feed == channel->shelf.feed ? tf_mqtt_cursor_claim(at) : UINT64_MAX;
        if (claim < s.end && takes_copies(at)) {
            copy_queue(&s, at);
        } else if (claim < round->foreseen && may_have_expired(at) && !tf_mqtt_cursor_is_sparse(at)) {
            drop_expired(&s, at);
        }
    }
    const bool is_done = round->lacks_room || (s.reads == 0 && s.copies < COPIES_PER_RUN);
    if (is_done && s.copies == 0) {
        round->copied_at = backlogs->broker->now;
        round->foreseen = round->has_unsaved || tf_mqtt_pass_is_due(&channel->pass) ? round->foreseen : 0;
    }
    return is_done;
}

/* Other relays learn from a session's record that its claim has moved. The trim comes again by itself. */
void tf_mqtt_copies_saved(tf_mqtt_channel *channel)
{
    tf_mqtt_backlogs *backlogs = channel->backlogs;
    const bool is_shared = backlogs->broker->roaming != NULL;
    if (!channel->round.has_unsaved) {
        return;
    }
    channel->round.has_unsaved = false;
    for (tf_mqtt_cursor *at = NULL; (at = tf_mqtt_cursors_next(backlogs, at)) != NULL;) {
        if (at->feed == channel->shelf.feed && at->queue != NULL && at->queue->unsaved_from != 0) {
            at->queue->unsaved_from = 0;
            if (is_shared) {
                tf_mqtt_backlog_save_soon(at->backlog);
            }
        }
    }
}
